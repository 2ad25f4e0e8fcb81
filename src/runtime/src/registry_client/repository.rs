//! Tells whether two digests of a repository are the same image.
//!
//! The digest of an image for several platforms is that of an *index*, which lists a manifest for each platform. It changes
//! whenever any platform is rebuilt. So digests are compared by the manifests that they select.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use fizz_io::lock;
use fizz_model::registry::{
    Reference,
    manifest::tolerant::{BlobDescriptor, DOCUMENT_BYTES_MAX, ImageDocument},
    oci::Platform,
};
use hyper::{Method, StatusCode};

use super::{LookupError, RegistryClient, RegistryError, check_status, manifest_types};
use crate::Credentials;

const CACHED_DIGESTS_MAX: usize = 512;

/// The most manifests of an index. Real ones have a few dozen.
const MANIFESTS_MAX: usize = 256;

/// The platform that BuildKit gives to the attestations in an index.
const ATTESTATION_PLATFORM: &str = "unknown/unknown";

/// What a digest names.
enum Target {
    /// An image for one platform, with this digest.
    Manifest(String),
    /// The manifests of an index.
    Index(Vec<BlobDescriptor>),
}

/// What digests name, by their references. That never changes, and Docker Hub limits the requests for it.
#[derive(Default)]
pub struct DigestCache(Mutex<BTreeMap<String, Arc<Target>>>);

/// A repository in a registry.
pub struct Repository<'a> {
    client: RegistryClient,
    cache: &'a DigestCache,
}

impl<'a> Repository<'a> {
    /// The repository of an image.
    pub fn of(
        image: &str,
        credentials: Option<Credentials>,
        cache: &'a DigestCache,
    ) -> Result<Self, LookupError> {
        let reference = Reference::parse(image).map_err(LookupError::permanent)?;
        Ok(Self { client: RegistryClient::new(reference, credentials), cache })
    }

    /// Whether a digest can be used in place of another on all of these platforms. It can't once the registry has deleted
    /// it, as no further node could pull it.
    pub async fn can_stand_in(
        &self,
        digest: &str,
        other: &str,
        platforms: &BTreeSet<String>,
    ) -> Result<bool, LookupError> {
        if digest == other {
            return Ok(true);
        }
        let Some(target) = self.target(digest).await? else { return Ok(false) };
        let Some(other) = self.target(other).await? else { return Ok(false) };
        for platform in platforms {
            let platform = Platform::parse(platform);
            if target.manifests_for(&platform) != other.manifests_for(&platform) {
                return Ok(false);
            }
        }
        let path = format!("manifests/{digest}");
        let head = self.client.request(Method::HEAD, &path, &manifest_types()).await?;
        Ok(head.status != StatusCode::NOT_FOUND)
    }

    /// Whether the registry confirms that it has a digest.
    #[doc(hidden)]
    pub async fn has(&self, digest: &str) -> bool {
        let path = format!("manifests/{digest}");
        let head = self.client.request(Method::HEAD, &path, &manifest_types()).await;
        head.is_ok_and(|head| head.status.is_success())
    }

    /// Which of the digests that an engine lists for one image is right for all platforms: the one that the image's name
    /// has now, or else the first index. Podman also lists the manifest of its own platform, and Docker earlier indexes.
    pub async fn select_digest<'d>(
        &self,
        digests: &[&'d str],
    ) -> Result<Option<&'d str>, LookupError> {
        let reference = &self.client.reference;
        let current = match &reference.digest {
            Some(digest) => Some(digest.clone()),
            None => self.client.head_digest(reference.version()).await?,
        };
        if let Some(digest) = digests.iter().copied().find(|it| current.as_deref() == Some(*it)) {
            return Ok(Some(digest));
        }
        for &digest in digests {
            if matches!(self.target(digest).await?.as_deref(), Some(Target::Index(_))) {
                return Ok(Some(digest));
            }
        }
        Ok(None)
    }

    /// What a digest names. `None` if the registry does not have it.
    async fn target(&self, digest: &str) -> Result<Option<Arc<Target>>, LookupError> {
        let key = self.client.reference.with_digest(digest).full();
        // A digest from a client becomes a part of the URL.
        Reference::parse(&key).map_err(LookupError::permanent)?;
        let cached = lock(&self.cache.0).get(&key).cloned();
        if cached.is_some() {
            return Ok(cached);
        }
        let path = format!("manifests/{digest}");
        let response = self.client.request(Method::GET, &path, &manifest_types()).await?;
        let bytes = match check_status(response).await {
            Ok(response) => response.read_body(DOCUMENT_BYTES_MAX).await?,
            Err(RegistryError::NotFound) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let target = Arc::new(Target::parse(digest, &bytes)?);
        let mut cache = lock(&self.cache.0);
        if cache.len() >= CACHED_DIGESTS_MAX {
            cache.clear();
        }
        cache.insert(key, Arc::clone(&target));
        Ok(Some(target))
    }
}

impl Target {
    fn parse(digest: &str, bytes: &[u8]) -> Result<Self, LookupError> {
        let document: ImageDocument = serde_json::from_slice(bytes).map_err(|error| {
            LookupError::permanent(format!("the registry's manifest {digest} is invalid: {error}"))
        })?;
        match document.manifests {
            None => Ok(Self::Manifest(digest.to_owned())),
            Some(manifests) if manifests.len() <= MANIFESTS_MAX => Ok(Self::Index(manifests)),
            Some(_) => Err(LookupError::permanent(format!(
                "the registry's index {digest} has more than {MANIFESTS_MAX} manifests"
            ))),
        }
    }

    /// The digests of the manifests that an engine on a platform may select. Engines choose among variants by their CPU, so
    /// all of those count. If the index does not name the platform, all of its images do.
    fn manifests_for(&self, platform: &Platform) -> BTreeSet<&str> {
        let manifests = match self {
            Self::Manifest(digest) => return BTreeSet::from([digest.as_str()]),
            Self::Index(manifests) => manifests,
        };
        let attestation = Platform::parse(ATTESTATION_PLATFORM);
        let mut matching = BTreeSet::new();
        let mut images = BTreeSet::new();
        for manifest in manifests {
            if manifest.platform.as_ref().is_none_or(|it| it.matches(platform)) {
                matching.insert(manifest.digest.as_str());
            }
            if manifest.platform.as_ref() != Some(&attestation) {
                images.insert(manifest.digest.as_str());
            }
        }
        if matching.is_empty() { images } else { matching }
    }
}

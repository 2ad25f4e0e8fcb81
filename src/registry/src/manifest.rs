//! Manifests and indexes, of the OCI image specification and of Docker's schema 2.

use std::collections::BTreeMap;

use fizz_model::registry::oci::{INDEX_TYPES, MANIFEST_TYPES, Platform};
use serde::{Deserialize, de::IgnoredAny};

use super::{Digest, error::RegistryError};

/// The maximum size of a manifest, as the distribution specification recommends it, and of an image's configuration.
pub(super) const MANIFEST_BYTES_MAX: u64 = 4 << 20;

/// The maximum number of manifests in one image. It also bounds the nesting of indexes.
pub(super) const MANIFESTS_MAX: usize = 256;

/// The maximum number of layers in one manifest. Container engines run up to 128.
pub(super) const LAYERS_MAX: usize = 512;

/// A reference to a blob.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Descriptor {
    #[serde(default)]
    pub(super) media_type: String,
    pub(super) digest: Digest,
    pub(super) size: u64,
    pub(super) annotations: Option<BTreeMap<String, String>>,
}

impl Descriptor {
    pub(super) fn annotation(&self, key: &str) -> Option<&str> {
        self.annotations.as_ref()?.get(key).map(String::as_str)
    }

    /// Whether this is BuildKit's statement about another manifest, which no engine runs.
    pub(super) fn is_attestation(&self) -> bool {
        self.annotation("vnd.docker.reference.type") == Some("attestation-manifest")
    }
}

/// A manifest of one image, or an index of manifests.
#[derive(Clone, Debug)]
pub(super) struct Manifest {
    pub(super) media_type: &'static str,
    /// `None` in an index.
    pub(super) config: Option<Descriptor>,
    pub(super) layers: Vec<Descriptor>,
    /// Empty, except in an index.
    pub(super) manifests: Vec<Descriptor>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    schema_version: u32,
    media_type: Option<String>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
    manifests: Option<Vec<Descriptor>>,
}

impl Manifest {
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, RegistryError> {
        let invalid = |why: &str| Err(RegistryError::InvalidManifest(why.to_owned()));
        let document: Document = match serde_json::from_slice(bytes) {
            Ok(document) => document,
            Err(why) => return invalid(&why.to_string().chars().take(400).collect::<String>()),
        };
        if document.schema_version != 2 {
            return invalid("its `schemaVersion` is not 2; build the image with a newer tool");
        }
        // A document with the keys of both kinds could mean another image to each engine (CVE-2021-41190).
        let media_types = match (&document.config, &document.layers, &document.manifests) {
            (Some(_), _, None) => MANIFEST_TYPES,
            (None, None, Some(_)) => INDEX_TYPES,
            _ => return invalid("it must have either `config` and `layers`, or `manifests`"),
        };
        let declared = document.media_type.as_deref().unwrap_or(media_types[0]);
        let Some(media_type) = media_types.into_iter().find(|known| *known == declared) else {
            return invalid(&format!("its `mediaType` is not {}", media_types.join(" or ")));
        };
        let layers = document.layers.unwrap_or_default();
        let manifests = document.manifests.unwrap_or_default();
        if layers.len() > LAYERS_MAX || manifests.len() > MANIFESTS_MAX {
            return invalid(&format!(
                "it has over {LAYERS_MAX} layers or {MANIFESTS_MAX} manifests"
            ));
        }
        Ok(Self { media_type, config: document.config, layers, manifests })
    }

    /// The configuration and the layers.
    pub(super) fn blobs(&self) -> impl Iterator<Item = &Descriptor> {
        self.config.iter().chain(&self.layers)
    }
}

/// The platform in an image's configuration, if that names an operating system and an architecture.
pub(super) fn platform(config: &[u8]) -> Option<Platform> {
    let keys: BTreeMap<String, IgnoredAny> = serde_json::from_slice(config).ok()?;
    if !keys.contains_key("os") || !keys.contains_key("architecture") {
        return None;
    }
    serde_json::from_slice(config).ok()
}

pub(super) fn too_large(digest: &Digest) -> RegistryError {
    let mebibytes = MANIFEST_BYTES_MAX >> 20;
    RegistryError::InvalidManifest(format!("{digest} is larger than {mebibytes} MiB"))
}

pub(super) fn too_many_manifests() -> RegistryError {
    RegistryError::InvalidManifest(format!("the image has more than {MANIFESTS_MAX} manifests"))
}

#[cfg(test)]
mod tests {
    use fizz_model::registry::oci::{OCI_INDEX, OCI_MANIFEST};
    use serde_json::{Value, json};

    use super::*;

    fn parse(document: &Value) -> Result<&'static str, String> {
        let manifest = Manifest::parse(document.to_string().as_bytes());
        manifest.map(|manifest| manifest.media_type).map_err(|why| why.to_string())
    }

    #[test]
    fn the_kind_follows_from_the_keys_and_must_agree_with_the_media_type() {
        let blob = json!({ "digest": Digest::of(b""), "size": 0 });
        assert_eq!(parse(&json!({ "schemaVersion": 2, "config": blob })), Ok(OCI_MANIFEST));
        assert_eq!(parse(&json!({ "schemaVersion": 2, "manifests": [blob] })), Ok(OCI_INDEX));
        for (document, expected) in [
            (json!({ "schemaVersion": 1, "fsLayers": [] }), "is not 2"),
            (json!({ "schemaVersion": 2, "config": blob, "manifests": [] }), "either"),
            (json!({ "schemaVersion": 2, "config": blob, "mediaType": OCI_INDEX }), "`mediaType`"),
            (json!({ "schemaVersion": 2, "config": { "digest": "md5:0", "size": 0 } }), "a digest"),
            (json!({ "schemaVersion": 2, "config": blob, "layers": vec![&blob; 513] }), "over 512"),
        ] {
            let message = parse(&document).unwrap_err();
            assert!(message.contains(expected), "{message}");
        }
    }
}

//! Pulls an image: downloads its blobs from a registry into containerd's content store, and unpacks its layers.
//!
//! Blobs that are in the store already are not downloaded. The image gets its name after all its blobs are stored.
//! Until then, a lease protects them from containerd's garbage collection.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::Bytes;
use containerd_client::types::Descriptor;
use fizz_io::lock;
use fizz_model::{
    ImageId,
    registry::{
        Reference,
        manifest::tolerant::{BlobDescriptor, ImageDocument},
        oci::{OCI_INDEX, OCI_MANIFEST, Platform},
    },
};
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::mpsc;

use super::{
    connect::Connection,
    content,
    errors::{CallError, error_context},
    images, oci,
    unpack::{self, Lease},
};
use crate::{
    Credentials, Progress, RuntimeError,
    progress::Reporter,
    registry_client::{RawDocument, RegistryClient, RegistryError},
};

/// The maximum number of concurrent downloads.
const CONCURRENT_DOWNLOADS_MAX: usize = 3;

/// The progress of a layer is reported each time that it has grown by this number of bytes.
const REPORT_INTERVAL_BYTES: u64 = 1 << 19;

/// The reporter of the progress, which concurrent downloads share.
type SharedReporter = Arc<Mutex<Reporter>>;

/// The state of one pull.
struct Pull<'a> {
    connection: &'a Connection,
    registry: Arc<RegistryClient>,
    reference: &'a Reference,
    /// The image's name as the caller wrote it.
    image: &'a str,
    lease: String,
    reporter: SharedReporter,
}

pub(super) async fn pull(
    connection: &Connection,
    image: &str,
    platform: Option<&str>,
    credentials: Option<Credentials>,
    progress: mpsc::Sender<Progress>,
) -> Result<ImageId, RuntimeError> {
    let context = error_context("pull", "image", image);
    let reference = Reference::parse(image)?;
    let requested = platform.map_or_else(oci::current_platform, Platform::parse);
    connection.version().await?;
    let reporter = Arc::new(Mutex::new(Reporter::new(progress)));
    let lease =
        Lease::acquire(connection).await.map_err(|error| connection.error(error, &context))?;
    let pull = Pull {
        connection,
        registry: Arc::new(RegistryClient::new(reference.clone(), credentials)),
        reference: &reference,
        image,
        lease: lease.id.clone(),
        reporter: Arc::clone(&reporter),
    };
    let result = pull.run(&requested, platform).await;
    drop(pull);
    lease.release(connection).await;
    if let Some(reporter) = Arc::into_inner(reporter) {
        reporter.into_inner().unwrap_or_else(PoisonError::into_inner).finish().await;
    }
    result
}

impl Pull<'_> {
    async fn run(
        &self,
        requested: &Platform,
        platform: Option<&str>,
    ) -> Result<ImageId, RuntimeError> {
        self.report(None, &format!("Pulling from {}", self.reference.repository), None);
        let (mut indexes, manifest, document) = self.download_manifest(requested).await?;
        let config = document.config.unwrap_or_default();
        self.download_blobs(&config, &document.layers).await?;
        let mut labels = BTreeMap::new();
        add_reference(&mut labels, "config", &config.digest);
        for (index, layer) in document.layers.iter().enumerate() {
            add_reference(&mut labels, &format!("l.{index}"), &layer.digest);
        }
        self.store_document(&manifest, labels).await?;
        let mut child = manifest;
        while let Some(index) = indexes.pop() {
            let mut labels = BTreeMap::new();
            // An index may refer to several manifests in the store, one for each platform.
            let short: String = child.digest.chars().skip("sha256:".len()).take(12).collect();
            add_reference(&mut labels, &format!("m.{short}"), &child.digest);
            self.store_document(&index, labels).await?;
            child = index;
        }
        let target = Descriptor {
            media_type: child.media_type,
            digest: child.digest.clone(),
            size: i64::try_from(child.bytes.len()).unwrap_or(i64::MAX),
            ..Descriptor::default()
        };
        let name = self.reference.full();
        let named = images::set_name(self.connection, &name, target).await;
        named.map_err(|error| self.call_error(error))?;
        let found = images::resolve(self.connection, &name, platform).await?;
        let found = found.ok_or_else(|| {
            RegistryError::NotFound.into_runtime_error(self.reference, self.image)
        })?;
        unpack::unpack(self.connection, &found).await?;
        for layer in &document.layers {
            self.report(Some(&layer.digest), "Pull complete", None);
        }
        self.report(None, &format!("Digest: {}", child.digest), None);
        self.report(None, &format!("Status: Downloaded image for {}", self.image), None);
        Ok(ImageId(found.id.into()))
    }

    /// Downloads the manifest for a platform. Returns the indexes that lead to it, the manifest, and its content.
    async fn download_manifest(
        &self,
        requested: &Platform,
    ) -> Result<(Vec<RawDocument>, RawDocument, ImageDocument), RuntimeError> {
        let mut indexes = Vec::new();
        let mut version = self.reference.version().to_owned();
        // This is queried even if the reference has a digest, because the registry decides who may pull the image.
        let digest = self.registry.digest(&version).await;
        let mut digest = digest.map_err(|error| self.registry_error(error))?;
        while indexes.len() < images::INDEX_DEPTH_MAX {
            let mut manifest = self.document(&version, digest.as_deref()).await?;
            let document: ImageDocument = serde_json::from_slice(&manifest.bytes)
                .map_err(|error| self.failed(format!("can't parse its manifest: {error}")))?;
            if let Some(media_type) = &document.media_type {
                manifest.media_type.clone_from(media_type);
            } else if manifest.media_type.is_empty() {
                // Only OCI documents may leave out their media type.
                let media_type =
                    if document.manifests.is_some() { OCI_INDEX } else { OCI_MANIFEST };
                media_type.clone_into(&mut manifest.media_type);
            }
            let Some(manifests) = &document.manifests else {
                if document.config.is_none() {
                    return Err(self.failed(
                        "its manifest has an outdated format; push the image again".to_owned(),
                    ));
                }
                return Ok((indexes, manifest, document));
            };
            let found = oci::select_manifest(manifests, requested);
            let found =
                found.ok_or_else(|| self.failed(format!("it is not available for {requested}")))?;
            version.clone_from(&found.digest);
            digest = Some(found.digest.clone());
            indexes.push(manifest);
        }
        Err(self.failed("its image indexes are nested too deeply".to_owned()))
    }

    /// Reads a manifest or an index from containerd's store, if its digest is known and it is there, or else downloads
    /// it.
    async fn document(
        &self,
        version: &str,
        digest: Option<&str>,
    ) -> Result<RawDocument, RuntimeError> {
        if let Some(digest) = digest {
            let exists = content::exists(self.connection, digest).await;
            if exists.map_err(|error| self.call_error(error))? {
                let bytes = content::read(self.connection, digest).await;
                let bytes = bytes.map_err(|error| self.call_error(error))?.into();
                let digest = digest.to_owned();
                return Ok(RawDocument { media_type: String::new(), digest, bytes });
            }
        }
        self.registry.manifest(version).await.map_err(|error| self.registry_error(error))
    }

    /// Downloads the configuration and the layers.
    async fn download_blobs(
        &self,
        config: &BlobDescriptor,
        layers: &[BlobDescriptor],
    ) -> Result<(), RuntimeError> {
        let blobs = layers.iter().map(|blob| (blob, true)).chain([(config, false)]);
        let downloads = blobs.map(|(blob, is_layer)| self.download_blob(blob, is_layer));
        stream::iter(downloads.collect::<Vec<_>>())
            .buffer_unordered(CONCURRENT_DOWNLOADS_MAX)
            .try_collect::<()>()
            .await
    }

    async fn download_blob(
        &self,
        blob: &BlobDescriptor,
        is_layer: bool,
    ) -> Result<(), RuntimeError> {
        let layer = is_layer.then_some(blob.digest.as_str());
        let exists = content::exists(self.connection, &blob.digest).await;
        if exists.map_err(|error| self.call_error(error))? {
            self.report(layer, "Already exists", None);
            return Ok(());
        }
        if !blob.urls.is_empty() {
            return Err(self.failed(format!(
                "layer {} is non-distributable, and is available only at {}",
                blob.digest, blob.urls[0]
            )));
        }
        let total_bytes = u64::try_from(blob.size).unwrap_or(0);
        let chunks = self.registry.blob(&blob.digest, total_bytes).await;
        let chunks = chunks.map_err(|error| self.registry_error(error))?;
        let mut received_bytes = 0;
        let mut next_report_bytes = 0;
        let reporter = Arc::clone(&self.reporter);
        let digest = layer.map(str::to_owned);
        let chunks = chunks.inspect_ok(move |bytes| {
            received_bytes += bytes.len() as u64;
            if digest.is_some()
                && (received_bytes >= next_report_bytes || received_bytes == total_bytes)
            {
                next_report_bytes = received_bytes + REPORT_INTERVAL_BYTES;
                report(
                    &reporter,
                    digest.as_deref(),
                    "Downloading",
                    Some((received_bytes, total_bytes)),
                );
            }
        });
        let digest = &blob.digest;
        let labels = BTreeMap::new();
        let lease = &self.lease;
        content::write(self.connection, digest, blob.size, labels, lease, chunks.boxed())
            .await
            .map_err(|error| self.call_error(error))?;
        self.report(layer, "Download complete", None);
        Ok(())
    }

    /// Writes a manifest or an index to the store, with labels for the blobs that it refers to.
    async fn store_document(
        &self,
        manifest: &RawDocument,
        labels: BTreeMap<String, String>,
    ) -> Result<(), RuntimeError> {
        let bytes: Bytes = manifest.bytes.clone();
        let size = i64::try_from(bytes.len()).unwrap_or(i64::MAX);
        let chunks = stream::iter([Ok(bytes)]).boxed();
        let digest = &manifest.digest;
        let lease = &self.lease;
        let result =
            content::write(self.connection, digest, size, labels.clone(), lease, chunks).await;
        result.map_err(|error| self.call_error(error))?;
        // If the document was stored already, for instance for another platform, it does not have these labels yet.
        for (name, value) in &labels {
            let labelled = content::add_label(self.connection, digest, name, value).await;
            labelled.map_err(|error| self.call_error(error))?;
        }
        Ok(())
    }

    fn report(&self, layer: Option<&str>, status: &str, bytes: Option<(u64, u64)>) {
        report(&self.reporter, layer, status, bytes);
    }

    fn failed(&self, why: String) -> RuntimeError {
        error_context("pull", "image", self.image).failed(why)
    }

    fn registry_error(&self, error: RegistryError) -> RuntimeError {
        error.into_runtime_error(self.reference, self.image)
    }

    fn call_error(&self, error: CallError) -> RuntimeError {
        match error {
            // A blob is missing, not the whole image.
            CallError::NotFound(why) => self.failed(why),
            CallError::Unavailable(_)
            | CallError::AlreadyExists(_)
            | CallError::FailedPrecondition(_)
            | CallError::Other(_) => {
                self.connection.error(error, &error_context("pull", "image", self.image))
            }
        }
    }
}

/// Adds a garbage collection label, so that containerd keeps a blob as long as the document that refers to it.
fn add_reference(labels: &mut BTreeMap<String, String>, name: &str, digest: &str) {
    labels.insert(format!("containerd.io/gc.ref.content.{name}"), digest.to_owned());
}

fn report(reporter: &SharedReporter, layer: Option<&str>, status: &str, bytes: Option<(u64, u64)>) {
    let progress = Progress {
        // Docker shortens a layer's digest in the same way.
        layer: layer.map(|text| text.trim_start_matches("sha256:").chars().take(12).collect()),
        status: status.to_owned(),
        current_bytes: bytes.map(|bytes| bytes.0),
        total_bytes: bytes.map(|bytes| bytes.1),
    };
    lock(reporter).report(progress);
}

//! Reads a manifest or an index of an image that another registry or containerd stores.

use serde::Deserialize;

use crate::registry::oci::Platform;

/// The longest document that is read, in bytes.
pub const DOCUMENT_BYTES_MAX: usize = 8 << 20;

/// An index, which has a manifest for each platform, or a manifest.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ImageDocument {
    /// The document's media type.
    pub media_type: Option<String>,
    /// The manifests of an index.
    pub manifests: Option<Vec<BlobDescriptor>>,
    /// The configuration of a manifest's image.
    pub config: Option<BlobDescriptor>,
    /// The layers of a manifest's image, the lowest first.
    pub layers: Vec<BlobDescriptor>,
}

/// A blob's digest, type and size.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BlobDescriptor {
    /// The blob's media type.
    pub media_type: String,
    /// Its digest, with any algorithm.
    pub digest: String,
    /// Its size in bytes.
    pub size: i64,
    /// What the image runs on, if an index says so.
    pub platform: Option<Platform>,
    /// Further URLs of the blob. Layers that may not be distributed are available only there.
    pub urls: Vec<String>,
}

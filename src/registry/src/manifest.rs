//! Reads the manifests, indexes and configurations of stored images, with the errors of this crate.

use std::collections::BTreeMap;

use fizz_model::registry::{
    manifest::strict::{MANIFESTS_MAX, Manifest},
    oci::Platform,
};
use serde::de::IgnoredAny;

use super::{Digest, error::RegistryError};

/// The maximum size of a manifest, as the distribution specification recommends it, and of an image's configuration.
pub(super) const MANIFEST_BYTES_MAX: u64 = 4 << 20;

/// Reads a manifest or an index.
pub(super) fn parse_manifest(bytes: &[u8]) -> Result<Manifest, RegistryError> {
    Manifest::parse(bytes).map_err(RegistryError::InvalidManifest)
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

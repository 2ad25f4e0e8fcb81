//! Follows an image's manifests to all of its blobs. All functions here block.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::registry::manifest::strict::{Descriptor, MANIFESTS_MAX};

use super::blobs::Blobs;
use crate::{
    Digest,
    error::RegistryError,
    manifest::{self, parse_manifest, too_many_manifests},
};

/// What an image consists of, as far as its manifests are present.
#[derive(Default)]
pub(super) struct Contents {
    /// The size of each blob, including the manifests.
    pub(super) sizes: BTreeMap<Digest, u64>,
    /// The manifests below an index.
    pub(super) children: BTreeSet<Digest>,
    /// The configuration of an image that is no index.
    pub(super) config: Option<Digest>,
    /// The configurations of all platforms.
    configs: Vec<Digest>,
    /// One of the blobs that are not present, or are present in another size.
    pub(super) missing: Option<Digest>,
}

impl Contents {
    pub(super) fn read(blobs: &Blobs, root: &Digest) -> Result<Self, RegistryError> {
        let mut contents = Self::default();
        let mut queue = vec![(root.clone(), false)];
        while let Some((digest, is_attestation)) = queue.pop() {
            let Some(bytes) = blobs.read_document(&digest)? else {
                contents.missing = Some(digest);
                continue;
            };
            let manifest = parse_manifest(&bytes)?;
            for descriptor in manifest.blobs().chain(&manifest.manifests) {
                contents.add(blobs, descriptor)?;
            }
            for child in &manifest.manifests {
                if contents.children.insert(child.digest.clone()) {
                    queue.push((child.digest.clone(), child.is_attestation()));
                }
            }
            if contents.children.len() > MANIFESTS_MAX {
                return Err(too_many_manifests());
            }
            let config = manifest.config.map(|config| config.digest);
            if !is_attestation {
                contents.configs.extend(config.clone());
            }
            if digest == *root {
                contents.config = config;
                contents.sizes.insert(digest, bytes.len() as u64);
            }
        }
        Ok(contents)
    }

    /// Like [`Self::read`], but reports an invalid image as incomplete, so that it can be listed and removed.
    pub(super) fn read_leniently(blobs: &Blobs, root: &Digest) -> Result<Self, RegistryError> {
        match Self::read(blobs, root) {
            Err(RegistryError::InvalidManifest(_)) => {
                Ok(Self { missing: Some(root.clone()), ..Self::default() })
            }
            result => result,
        }
    }

    fn add(&mut self, blobs: &Blobs, descriptor: &Descriptor) -> Result<(), RegistryError> {
        if blobs.size(&descriptor.digest)? != Some(descriptor.size) {
            self.missing = Some(descriptor.digest.clone());
        }
        self.sizes.insert(descriptor.digest.clone(), descriptor.size);
        Ok(())
    }

    /// The platforms that the present configurations name, such as `linux/arm64/v8`, sorted.
    pub(super) fn platforms(&self, blobs: &Blobs) -> Vec<String> {
        let platforms: BTreeSet<String> = self
            .configs
            .iter()
            .filter_map(|config| {
                let bytes = blobs.read_document(config).ok()??;
                manifest::platform(&bytes).map(|platform| platform.to_string())
            })
            .collect();
        platforms.into_iter().collect()
    }
}

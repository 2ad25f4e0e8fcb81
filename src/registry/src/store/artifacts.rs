//! Artifacts: manifests whose layers are plain bytes, which no engine runs. The nodes exchange and collect them like images.

use std::{fs::File, io::Read};

use super::{CHUNK_BYTES, Pin, Store};
use crate::{Digest, error::RegistryError, hasher::Hasher, manifest::parse_manifest};

/// Keeps an artifact from garbage collection until it is dropped.
pub struct HeldArtifact {
    _manifest: Pin,
}

impl Store {
    /// Stores an artifact, unless it is complete already. Fails if these are not the blobs of its manifest. Blocks.
    #[doc(hidden)]
    pub fn add_artifact(
        &self,
        manifest: &[u8],
        blobs: &mut [&mut dyn Read],
    ) -> Result<HeldArtifact, RegistryError> {
        let manifest = self.blobs.put(manifest)?;
        if self.add(manifest.digest()).is_err() {
            let mut pins = vec![];
            for blob in blobs {
                pins.push(self.add_blob(&mut **blob)?);
            }
            self.add(manifest.digest())?;
        }
        Ok(HeldArtifact { _manifest: manifest })
    }

    fn add_blob(&self, blob: &mut dyn Read) -> Result<Pin, RegistryError> {
        let mut writer = self.blobs.create()?;
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            match blob.read(&mut chunk).map_err(|error| RegistryError::io("read a file", error))? {
                0 => return self.blobs.commit(&writer.finish()),
                length => writer.append(&chunk[..length])?,
            }
        }
    }

    /// Opens the layers of a complete artifact. The caller verifies what it reads. Blocks.
    #[doc(hidden)]
    pub fn open_layers(&self, digest: &Digest) -> Result<Vec<(Digest, File)>, RegistryError> {
        let manifest = self.blobs.read_document(digest)?;
        let manifest = manifest.ok_or_else(|| RegistryError::UnknownImage(digest.clone()))?;
        let mut layers = vec![];
        for layer in parse_manifest(&manifest)?.layers {
            let path = self.blobs.path(&layer.digest);
            let file = File::open(&path).map_err(RegistryError::file("read", &path))?;
            layers.push((layer.digest, file));
        }
        Ok(layers)
    }

    /// Removes a blob if it no longer has its digest, so that the next fetch replaces it. Blocks.
    #[doc(hidden)]
    pub fn remove_if_corrupt(&self, digest: &Digest) -> Result<(), RegistryError> {
        let path = self.blobs.path(digest);
        let mut file = File::open(&path).map_err(RegistryError::file("read", &path))?;
        let mut hasher = Hasher::new();
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            match file.read(&mut chunk).map_err(RegistryError::file("read", &path))? {
                0 => break,
                length => hasher.update(&chunk[..length]),
            }
        }
        if hasher.digest() == *digest { Ok(()) } else { self.blobs.remove_corrupt(digest) }
    }
}

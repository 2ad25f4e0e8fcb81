//! The list of a store's images with their names: one JSON file, which every change replaces.

use std::{collections::BTreeMap, fs, io, path::Path};

use fizz_io::atomic_file;
use serde::{Deserialize, Serialize, de::IgnoredAny};
use tracing::warn;

use super::blobs::if_found;
use crate::{Digest, error::RegistryError};

const VERSION: u32 = 1;

/// The maximum number of images, and of names.
const ENTRIES_MAX: usize = 10_000;

/// The file: the version of its format, and then the content.
#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    #[serde(flatten)]
    content: T,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Catalog {
    pub(super) images: BTreeMap<Digest, Entry>,
}

/// Times are milliseconds since the Unix epoch.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// Each name, and when it was given.
    pub(super) names: BTreeMap<String, u64>,
    pub(super) used: u64,
}

impl Catalog {
    /// Reads the file. A damaged one is renamed and does not stop the node: deployed projects name images by digest.
    pub(super) fn read(path: &Path) -> Result<Self, RegistryError> {
        let bytes = if_found(fs::read(path)).map_err(RegistryError::file("read", path))?;
        let Some(bytes) = bytes else { return Ok(Self::default()) };
        if let Ok(Versioned { version, content: IgnoredAny }) = serde_json::from_slice(&bytes)
            && version != VERSION
        {
            let why = format!("it has version {version}; run the release of Fizz that wrote it");
            return Err(RegistryError::file("read", path)(io::Error::other(why)));
        }
        serde_json::from_slice(&bytes).or_else(|why| {
            let aside = path.with_extension("damaged");
            warn!(%why, file = %aside.display(), "the image list is damaged; starting with an empty one");
            fs::rename(path, &aside).map_err(RegistryError::file("rename", path))?;
            Ok(Self::default())
        })
    }

    /// Makes `changed` durable, and then the current value.
    pub(super) fn replace(&mut self, changed: Self, path: &Path) -> Result<(), RegistryError> {
        if changed == *self {
            return Ok(());
        }
        let names: usize = changed.images.values().map(|entry| entry.names.len()).sum();
        if changed.images.len().max(names) > ENTRIES_MAX {
            return Err(RegistryError::Full(format!(
                "this node has reached its limit of {ENTRIES_MAX} images or names; remove unused ones with `fizz image \
                 prune`"
            )));
        }
        let bytes = serde_json::to_vec(&Versioned { version: VERSION, content: &changed });
        let bytes = bytes.map_err(|why| RegistryError::file("write", path)(why.into()))?;
        atomic_file::write_durably(path, &bytes, 0o666)
            .map_err(RegistryError::file("write", path))?;
        *self = changed;
        Ok(())
    }
}

//! The files of the image store. All functions here block.
//!
//! A blob is written under `partial/`, synced to disk, and renamed to `blobs/` and its digest. So a crash leaves only
//! whole blobs, and files under `partial/`, which the next start removes.

use std::{
    fs::{self, DirBuilder, File, Permissions},
    io::{self, Read},
    os::unix::fs::{DirBuilderExt, FileExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use tracing::warn;

use super::pins::{Pin, Pins};
use crate::{
    Digest,
    error::RegistryError,
    hasher::Hasher,
    manifest::{MANIFEST_BYTES_MAX, too_large},
};

const BLOBS: &str = "blobs";
const PARTIAL: &str = "partial";

/// For each uncompressed layer, a file with the digest of its compressed blob. It only saves time.
const DIFF_IDS: &str = "diff-ids";

/// The maximum size of a blob.
pub(crate) const BLOB_BYTES_MAX: u64 = 128 << 30;

/// The space that blobs leave free, as the node's state is on the same disk.
const FREE_BYTES_MIN: u64 = 64 << 20;

/// How many bytes are read or written at once.
pub(crate) const CHUNK_BYTES: usize = 256 << 10;

pub(crate) struct Blobs {
    directory: PathBuf,
    pub(crate) pins: Pins,
    next_partial: AtomicU64,
}

impl Blobs {
    /// Never fails, as a node must start and run its containers while its disk is full or read-only.
    pub(super) fn open(directory: &Path) -> Self {
        if let Err(why) = prepare(directory) {
            warn!(%why, "the node may be unable to store images until its disk is repaired");
        }
        let pins = Pins::default();
        let next_partial = AtomicU64::new(0);
        Self { directory: directory.to_owned(), pins, next_partial }
    }

    pub(super) fn path(&self, digest: &Digest) -> PathBuf {
        self.directory.join(BLOBS).join(digest.hex())
    }

    fn temporary(&self) -> Temporary {
        let number = self.next_partial.fetch_add(1, Ordering::Relaxed);
        Temporary(self.directory.join(PARTIAL).join(number.to_string()))
    }

    /// The size of a blob, if it is present.
    pub(crate) fn size(&self, digest: &Digest) -> Result<Option<u64>, RegistryError> {
        let path = self.path(digest);
        let metadata = if_found(fs::metadata(&path)).map_err(RegistryError::file("read", &path))?;
        Ok(metadata.map(|metadata| metadata.len()))
    }

    /// The verified content of a manifest or a configuration, if it is present.
    pub(crate) fn read_document(&self, digest: &Digest) -> Result<Option<Vec<u8>>, RegistryError> {
        let path = self.path(digest);
        let bytes = if_found(read_document(&path)).map_err(RegistryError::file("read", &path))?;
        match bytes {
            None => Ok(None),
            Some(None) => Err(too_large(digest)),
            Some(Some(bytes)) if Digest::of(&bytes) == *digest => Ok(Some(bytes)),
            Some(Some(_)) => self.remove_corrupt(digest).map(|()| None),
        }
    }

    /// Removes a blob whose file has changed, so that it is fetched again.
    pub(super) fn remove_corrupt(&self, digest: &Digest) -> Result<(), RegistryError> {
        warn!(%digest, "removing an image blob that is corrupt on disk");
        let path = self.path(digest);
        if_found(fs::remove_file(&path)).map(drop).map_err(RegistryError::file("remove", &path))
    }

    pub(crate) fn create(&self) -> Result<BlobWriter, RegistryError> {
        // The disk may have refused the folders at the start.
        if !self.directory.join(PARTIAL).is_dir() {
            create_folders(&self.directory)?;
        }
        let path = self.temporary();
        let file = File::create_new(&path.0).map_err(RegistryError::file("create", &path.0))?;
        Ok(BlobWriter { path, file: Arc::new(file), hasher: Hasher::new(), size: 0 })
    }

    /// Makes a staged blob present and durable.
    pub(crate) fn commit(&self, staged: &Staged) -> Result<Pin, RegistryError> {
        let pin = self.pins.pin(&staged.digest);
        if self.size(&staged.digest)? != Some(staged.size) {
            fsync(&staged.path.0)?;
            let path = self.path(&staged.digest);
            fs::rename(&staged.path.0, &path).map_err(RegistryError::file("create", &path))?;
        }
        fsync(&self.directory.join(BLOBS))?;
        Ok(pin)
    }

    pub(crate) fn put(&self, bytes: &[u8]) -> Result<Pin, RegistryError> {
        let mut writer = self.create()?;
        writer.append(bytes)?;
        self.commit(&writer.finish())
    }

    /// The blob that is the compressed form of this layer, and its size, if it is present.
    pub(crate) fn compressed(&self, diff_id: &Digest) -> Option<(Pin, u64)> {
        let pin = self.pins.pin(&self.compressed_digest(diff_id)?);
        let size = self.size(pin.digest()).ok()??;
        Some((pin, size))
    }

    fn compressed_digest(&self, diff_id: &Digest) -> Option<Digest> {
        fs::read_to_string(self.directory.join(DIFF_IDS).join(diff_id.hex())).ok()?.parse().ok()
    }

    /// Remembers the compressed form of a layer. A file that a crash cuts short holds no digest, and is ignored.
    pub(crate) fn set_compressed(
        &self,
        diff_id: &Digest,
        blob: &Digest,
    ) -> Result<(), RegistryError> {
        let path = self.directory.join(DIFF_IDS).join(diff_id.hex());
        fs::write(&path, blob.to_string()).map_err(RegistryError::file("write", &path))
    }

    /// Removes the blobs that are neither needed nor pinned (in use by a load, fetch or push), and returns the sum of
    /// their sizes.
    pub(super) fn sweep(&self, is_needed: impl Fn(&Digest) -> bool) -> Result<u64, RegistryError> {
        let mut bytes = 0;
        for digest in self.list(BLOBS)?.iter().filter(|digest| !is_needed(digest)) {
            let path = self.path(digest);
            // Removing a large file takes long, so it happens after the rename, outside the lock.
            let removed = self.temporary();
            let size = self.size(digest)?;
            if let Some(renamed) = self.pins.unless_held(digest, || fs::rename(&path, &removed.0)) {
                if_found(renamed).map_err(RegistryError::file("remove", &path))?;
                bytes += size.unwrap_or(0);
            }
        }
        for diff_id in self.list(DIFF_IDS)? {
            if !self.compressed_digest(&diff_id).is_some_and(|blob| self.path(&blob).exists()) {
                let path = self.directory.join(DIFF_IDS).join(diff_id.hex());
                if_found(fs::remove_file(&path)).map_err(RegistryError::file("remove", &path))?;
            }
        }
        Ok(bytes)
    }

    fn list(&self, folder: &str) -> Result<Vec<Digest>, RegistryError> {
        let path = self.directory.join(folder);
        let names = fs::read_dir(&path)
            .and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect());
        let names: Vec<_> = names.map_err(RegistryError::file("list", &path))?;
        Ok(names.iter().filter_map(|name| Digest::from_hex(name.to_str()?)).collect())
    }
}

/// A path under `partial/`. Its file is removed when this is dropped.
struct Temporary(PathBuf);

impl Drop for Temporary {
    fn drop(&mut self) {
        // The file was renamed or never created, or else the next start removes it.
        fs::remove_file(&self.0).ok();
    }
}

/// A blob that is being written.
pub(crate) struct BlobWriter {
    path: Temporary,
    pub(super) file: Arc<File>,
    hasher: Hasher,
    pub(super) size: u64,
}

impl BlobWriter {
    /// Appends all of the bytes, or none.
    pub(crate) fn append(&mut self, bytes: &[u8]) -> Result<(), RegistryError> {
        let size = self.size + bytes.len() as u64;
        if size > BLOB_BYTES_MAX {
            let limit = BLOB_BYTES_MAX >> 30;
            return Err(RegistryError::Full(format!("a layer is larger than {limit} GiB")));
        }
        let disk = rustix::fs::fstatvfs(&*self.file).ok().filter(|disk| disk.f_blocks > 0);
        if disk.is_some_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) < FREE_BYTES_MIN) {
            return Err(RegistryError::Full(format!(
                "the disk of the node's data directory has less than {} MiB free; remove unused images or other files",
                FREE_BYTES_MIN >> 20
            )));
        }
        if let Err(error) = self.file.write_all_at(bytes, self.size) {
            self.file.set_len(self.size).ok();
            return Err(RegistryError::file("write", &self.path.0)(error));
        }
        self.hasher.update(bytes);
        self.size = size;
        Ok(())
    }

    pub(crate) fn finish(self) -> Staged {
        Staged { path: self.path, digest: self.hasher.digest(), size: self.size }
    }
}

/// A blob that is written, and not yet in the store.
pub(crate) struct Staged {
    path: Temporary,
    pub(crate) digest: Digest,
    pub(crate) size: u64,
}

impl Staged {
    pub(crate) fn open(&self) -> Result<File, RegistryError> {
        File::open(&self.path.0).map_err(RegistryError::file("read", &self.path.0))
    }

    /// The content, unless it is too large for a manifest.
    pub(crate) fn read_document(&self) -> Result<Option<Vec<u8>>, RegistryError> {
        read_document(&self.path.0).map_err(RegistryError::file("read", &self.path.0))
    }
}

/// Creates the missing folders, and removes the files of interrupted transfers.
fn prepare(directory: &Path) -> Result<(), RegistryError> {
    create_folders(directory)?;
    // The folder stays, as a full disk would have no space for a new one.
    let partial = directory.join(PARTIAL);
    fs::read_dir(&partial)
        .and_then(|mut entries| entries.try_for_each(|entry| fs::remove_file(entry?.path())))
        .map_err(RegistryError::file("empty", &partial))
}

/// Creates the missing folders, that of partial files last.
fn create_folders(directory: &Path) -> Result<(), RegistryError> {
    for path in [BLOBS, DIFF_IDS, PARTIAL].map(|folder| directory.join(folder)) {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&path);
        created.map_err(RegistryError::file("create", &path))?;
    }
    fs::set_permissions(directory, Permissions::from_mode(0o700))
        .map_err(RegistryError::file("protect", directory))?;
    fsync(directory)?;
    directory.parent().filter(|parent| parent.is_dir()).map_or(Ok(()), fsync)
}

fn read_document(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MANIFEST_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    Ok((bytes.len() as u64 <= MANIFEST_BYTES_MAX).then_some(bytes))
}

fn fsync(path: &Path) -> Result<(), RegistryError> {
    File::open(path).and_then(|file| file.sync_all()).map_err(RegistryError::file("write", path))
}

/// Turns the error of a missing file into `None`.
pub(super) fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

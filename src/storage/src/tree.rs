//! The files of a volume, or of a copy of it, as one side of a pass. Digests are remembered between passes, in memory
//! and for a day.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use nix::{
    fcntl::AT_FDCWD,
    sys::{
        stat::{UtimensatFlags, utimensat},
        time::TimeSpec,
    },
};
use tokio::{sync::OwnedMutexGuard, time::Instant};

use super::{
    copies,
    job::{self, Progress},
    listing::{KnownDigests, Listing, Writers, resolve},
    rsync::WriteMode,
};

/// After this time all files are read again. That finds what changes without a trace in the metadata, as on a bad disk.
const DIGEST_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// A pass writes in place, unless that would fill holes of this size in total.
const FILLED_HOLE_BYTES_MAX: u64 = 1 << 20;

/// The modification time of a file that rsync must compare, in Unix seconds. Any time that files rarely have would do.
const STALE_TIME: i64 = 12_345;

const STICKY_BIT: u32 = 0o1000;

/// Work on a tree. It starts before it is polled, and is cancelled when it is dropped. Its error is text for users.
pub type Job<T> = BoxFuture<'static, Result<T, String>>;

/// A volume's name, and for a copy the inode of its directory, which stays the same when that is renamed.
type TreeKey = (String, Option<u64>);

/// The remembered digests of all trees of a node, each with the time at which the oldest was computed.
#[derive(Default)]
pub(super) struct DigestCache(Mutex<BTreeMap<TreeKey, (Instant, Arc<KnownDigests>)>>);

impl DigestCache {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<TreeKey, (Instant, Arc<KnownDigests>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forgets the digests of a volume's own files, or those of its copies.
    pub(super) fn forget(&self, volume: &str, of_copies: bool) {
        self.lock().retain(|(name, copy), _| name != volume || copy.is_some() != of_copies);
    }
}

/// The files at and below a path.
pub struct Tree {
    pub(super) root: PathBuf,
    pub(super) key: TreeKey,
    pub(super) cache: Arc<DigestCache>,
    /// The lock of a copy's volume. Jobs share it, as they end a moment after they are cancelled.
    pub(super) guard: Option<Arc<OwnedMutexGuard<()>>>,
}

impl Tree {
    /// The path of the top directory, or of the only file.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Makes the next listing read all files again.
    pub fn forget_digests(&self) {
        self.cache.lock().remove(&self.key);
    }

    /// Makes the next listing read all files again if that was last done a day ago. Also frees the digests of trees
    /// that are no longer copied.
    pub fn forget_old_digests(&self) {
        self.cache.lock().retain(|key, (since, _)| {
            // Another tree may be in a last pass, which must not read everything.
            since.elapsed() < DIGEST_AGE_MAX * if *key == self.key { 1 } else { 2 }
        });
    }

    /// Lists the files. Only those that have not changed since they were hashed have a digest.
    pub fn list(&self) -> Job<Listing> {
        let known = self.known_digests();
        self.start("read", move |root, progress| Listing::read(root, &known, progress))
    }

    /// Hashes the files of a listing that lack a digest.
    pub fn hash(&self, listing: Listing, writers: Writers) -> Job<Listing> {
        self.hash_listing(writers, move |_, _| Ok(listing))
    }

    /// Lists the files, and hashes those that have changed.
    pub fn list_and_hash(&self, writers: Writers) -> Job<Listing> {
        let known = self.known_digests();
        self.hash_listing(writers, move |root, progress| Listing::read(root, &known, progress))
    }

    /// Makes sure that rsync updates each file of this copy that is not known to equal the original. Returns the
    /// original's listing, and how rsync must write.
    ///
    /// rsync skips a file whose size and modification time match, so such a file gets another time. A hard link is
    /// removed instead: the original may be a separate file now, and a write in place would change all links. So is
    /// an entry of another type, as rsync 3.2.7 fails on some of those.
    pub fn prepare(&self, own: Listing, original: Listing) -> Job<(Listing, WriteMode)> {
        self.start("prepare the copy of", move |root, progress| {
            let differences = own.differences_from(&original);
            // The entries of a directory come before it.
            for path in differences.paths.iter().rev() {
                progress.step()?;
                match own.file_type(path) {
                    None => {}
                    kind if kind == original.file_type(path) => mark_stale(&resolve(root, path))?,
                    Some(_) => copies::remove(&resolve(root, path))?,
                }
            }
            if differences.new_hole_bytes <= FILLED_HOLE_BYTES_MAX {
                Ok((original, WriteMode::InPlace))
            } else {
                Ok((original, WriteMode::Sparse))
            }
        })
    }

    /// Returns the paths at which this copy differs from the original. The files there are removed, so that rsync sends
    /// them whole.
    pub fn remove_differing(&self, own: Listing, original: Listing) -> Job<Vec<Vec<u8>>> {
        self.start("verify the copy of", move |root, progress| {
            let paths = own.differences_from(&original).paths;
            for path in paths.iter().filter(|path| own.file_type(path).is_some()) {
                progress.step()?;
                let path = resolve(root, path);
                if !fs::symlink_metadata(&path)?.is_dir() {
                    fs::remove_file(path)?;
                }
            }
            Ok(paths)
        })
    }

    /// Writes the files to the disk.
    pub fn flush(&self) -> Job<()> {
        self.start("store the copy of", |root, _| {
            Ok(rustix::fs::syncfs(File::open(root.parent().unwrap_or(root))?)?)
        })
    }

    fn known_digests(&self) -> Arc<KnownDigests> {
        let mut cache = self.cache.lock();
        let entry = cache.entry(self.key.clone());
        Arc::clone(&entry.or_insert_with(|| (Instant::now(), Arc::default())).1)
    }

    fn hash_listing(
        &self,
        writers: Writers,
        list: impl FnOnce(&Path, &Progress) -> io::Result<Listing> + Send + 'static,
    ) -> Job<Listing> {
        let cache = Arc::clone(&self.cache);
        let key = self.key.clone();
        let since = cache.lock().get(&key).map(|(since, _)| *since);
        self.start("read", move |root, progress| {
            let mut listing = list(root, progress)?;
            listing.hash(root, writers, progress)?;
            if writers != Writers::Waiting {
                let digests = Arc::new(listing.reusable_digests());
                // Digests that were forgotten meanwhile must not return.
                if let Some(entry) = cache.lock().get_mut(&key).filter(|old| Some(old.0) == since) {
                    entry.1 = digests;
                }
            }
            Ok(listing)
        })
    }

    /// `verb`, such as `read`, names the operation in the error message.
    pub(super) fn start<T: Send + 'static>(
        &self,
        verb: &'static str,
        work: impl FnOnce(&Path, &Progress) -> io::Result<T> + Send + 'static,
    ) -> Job<T> {
        let root = self.root.clone();
        let guard = self.guard.clone();
        let name = self.key.0.clone();
        let job = job::start(move |progress| (work(&root, progress), guard).0);
        job.map(move |result| result.map_err(|error| format!("can't {verb} `{name}`: {error}")))
            .boxed()
    }
}

fn mark_stale(path: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    if !metadata.is_dir() && (!metadata.is_file() || metadata.nlink() > 1) {
        return fs::remove_file(path);
    }
    // rsync sets a wrong ACL on a file that also loses the setuid or setgid bit, and on a directory that also gains the
    // sticky bit. The opposite changes work. A new directory is not here yet, so the next run of rsync corrects it.
    let special_bits = if metadata.is_dir() { STICKY_BIT } else { 0 };
    if metadata.mode() & 0o7000 != special_bits {
        let mode = metadata.mode() & 0o777 | special_bits;
        fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
    }
    if metadata.is_dir() {
        return Ok(());
    }
    let time = TimeSpec::new(STALE_TIME, 0);
    let flags = UtimensatFlags::NoFollowSymlink;
    Ok(utimensat(AT_FDCWD, path, &TimeSpec::UTIME_OMIT, &time, flags)?)
}

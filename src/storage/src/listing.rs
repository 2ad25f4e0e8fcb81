//! A *listing* has the name and the digest of every file of a volume. A copy is correct if its listing equals that of
//! the original. Functions that take a path block.
//!
//! A file is hashed again only if its change time (ctime) differs. Unlike the modification time, no program can set it.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs::{self, File, Metadata},
    io::{self, ErrorKind},
    os::unix::{
        ffi::OsStrExt,
        fs::{FileTypeExt, MetadataExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
};

use nix::{
    errno::Errno,
    sys::{
        stat::SFlag,
        statfs::{TMPFS_MAGIC, statfs},
    },
    time::{ClockId, clock_gettime},
};
use serde::{Deserialize, Serialize};

use super::{
    digest::{Digest, Hasher},
    job::Progress,
};

const SECOND_NS: i64 = 1_000_000_000;

/// How long after a file's change time the write that set it may still be in progress. It is also the coarsest
/// resolution of file times.
const SETTLE_NS: i64 = 2 * SECOND_NS;

/// Smaller differences between a file's size and its allocation are not holes: small files may be stored inline.
const HOLE_BYTES_MIN: u64 = 8 << 10;

/// The state of a file. It differs after every change of the file's contents or metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version {
    inode: u64,
    device: u64,
    changed_ns: i64,
}

impl Version {
    fn of(metadata: &Metadata) -> Self {
        let changed_ns = nanoseconds(metadata.ctime(), metadata.ctime_nsec());
        Self { inode: metadata.ino(), device: metadata.dev(), changed_ns }
    }
}

/// The digests of files that need not be read again, sorted.
pub(super) type KnownDigests = Vec<(Version, Digest)>;

/// Who may write to files while they are hashed, and afterwards. That decides which digests can be reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writers {
    /// Services that are running.
    Running,
    /// Services that are stopped or paused, and wait for the result.
    Waiting,
    /// Only rsync, between two listings.
    OnlyRsync,
}

/// A file, directory, link or device in a listing.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// Its path below the root. The root's own is empty.
    path: Vec<u8>,
    /// The bits of its mode that have the type, such as directory (inode(7)).
    file_type: u32,
    /// The first path in the listing that is a hard link to the same regular file, unless that is `path`.
    first_link: Option<Vec<u8>>,
    /// How much of its size takes no space on the disk. A copy may differ in this.
    hole_bytes: u64,
    /// `None` until it is hashed, and if it has vanished before that.
    digest: Option<Digest>,
    #[serde(skip)]
    version: Version,
    /// Whether `digest` holds as long as the file has `version`.
    #[serde(skip)]
    is_reusable: bool,
    #[serde(skip)]
    has_links: bool,
    #[serde(skip)]
    bytes: u64,
}

/// The entries at and below a root, sorted by path. Sockets are left out, as they hold no data.
#[derive(Debug, Default)]
pub struct Listing(pub Vec<Entry>);

/// The differences between a copy and its original.
#[derive(Debug, Default)]
pub(super) struct Differences {
    /// The paths that are only in one listing, differ, or lack a digest, sorted.
    pub(super) paths: Vec<Vec<u8>>,
    /// How many more bytes of holes the original's files at these paths have.
    pub(super) new_hole_bytes: u64,
}

impl Listing {
    /// Lists the files, with those digests that are known. It reads no contents, and follows no symbolic links.
    pub(super) fn read(root: &Path, known: &KnownDigests, progress: &Progress) -> io::Result<Self> {
        let mut entries = vec![];
        let mut pending = vec![];
        pending.extend(unless_changed(root, fs::symlink_metadata(root))?.map(|top| (vec![], top)));
        while let Some((path, metadata)) = pending.pop() {
            if metadata.is_dir() {
                let directory = resolve(root, &path);
                let children = read_directory(&directory, &path, progress);
                pending.extend(unless_changed(&directory, children)?.into_iter().flatten());
            }
            if !metadata.file_type().is_socket() {
                entries.push(Entry::new(path, &metadata, known));
            }
        }
        entries.sort_unstable_by(|a, b| a.path.cmp(&b.path));
        let mut first_links = BTreeMap::new();
        for entry in entries.iter_mut().filter(|entry| entry.has_links) {
            let file = (entry.version.device, entry.version.inode);
            let first = first_links.entry(file).or_insert_with(|| entry.path.clone());
            entry.first_link = (*first != entry.path).then(|| first.clone());
        }
        Ok(Self(entries))
    }

    /// Hashes the files that lack a digest.
    pub(super) fn hash(
        &mut self,
        root: &Path,
        writers: Writers,
        progress: &Progress,
    ) -> io::Result<()> {
        let is_reusable = self.prepare_reuse(root, writers)?;
        let mut hasher = Hasher::new(progress);
        let mut linked = BTreeMap::new();
        for entry in self.0.iter_mut().filter(|entry| entry.digest.is_none()) {
            progress.step()?;
            let path = resolve(root, &entry.path);
            let Some(metadata) = unless_changed(&path, fs::symlink_metadata(&path))? else {
                continue;
            };
            // The version is read before the contents, so that a write in between changes it.
            entry.version = Version::of(&metadata);
            entry.digest = match linked.get(&entry.version) {
                Some(digest) => Some(*digest),
                None => unless_changed(&path, hasher.digest(&path, &metadata))?,
            };
            entry.is_reusable = is_reusable(entry.version);
            if entry.has_links
                && let Some(digest) = entry.digest
            {
                linked.insert(entry.version, digest);
            }
        }
        Ok(())
    }

    /// Returns whether the next write to a file that is hashed from now on is certain to change its version.
    ///
    /// A write through a memory mapping changes the version only if its page was clean. So the pages are cleaned first,
    /// and only files that have not changed since qualify. tmpfs never cleans pages.
    fn prepare_reuse(
        &self,
        root: &Path,
        writers: Writers,
    ) -> io::Result<impl Fn(Version) -> bool + use<>> {
        let now = clock_gettime(ClockId::CLOCK_REALTIME_COARSE)?;
        let now_ns = nanoseconds(now.tv_sec(), now.tv_nsec());
        let is_settled = move |version: Version| version.changed_ns < now_ns - SETTLE_NS;
        let mut flushed_device = None;
        if writers == Writers::Running
            && self.0.iter().any(|entry| entry.digest.is_none() && is_settled(entry.version))
            && statfs(root)?.filesystem_type() != TMPFS_MAGIC
        {
            // The root may be a pipe.
            let file = File::options().read(true).custom_flags(nix::libc::O_NONBLOCK).open(root)?;
            rustix::fs::syncfs(&file)?;
            flushed_device = Some(file.metadata()?.dev());
        }
        Ok(move |version: Version| match writers {
            Writers::Running => flushed_device == Some(version.device) && is_settled(version),
            Writers::Waiting => false,
            Writers::OnlyRsync if version.changed_ns % SECOND_NS == 0 => is_settled(version),
            Writers::OnlyRsync => version.changed_ns < now_ns,
        })
    }

    /// The digests that the next listing can reuse.
    pub(super) fn reusable_digests(&self) -> KnownDigests {
        let reusable = self.0.iter().filter(|entry| entry.is_reusable);
        let mut known: KnownDigests =
            reusable.filter_map(|entry| Some((entry.version, entry.digest?))).collect();
        known.sort_unstable_by_key(|(version, _)| version.inode);
        known.shrink_to_fit();
        known
    }

    /// The positions of the entries that lack a digest.
    #[must_use]
    pub fn unhashed(&self) -> Vec<usize> {
        (0..self.0.len()).filter(|index| self.0[*index].digest.is_none()).collect()
    }

    /// The digests of the entries at these positions.
    #[must_use]
    pub fn digests_at(&self, positions: &[usize]) -> Vec<Option<Digest>> {
        positions.iter().map(|index| self.0.get(*index)?.digest).collect()
    }

    /// Gives the entries that lack a digest theirs, in order.
    pub fn add_digests(&mut self, digests: Vec<Option<Digest>>) {
        let unhashed = self.0.iter_mut().filter(|entry| entry.digest.is_none());
        unhashed.zip(digests).for_each(|(entry, digest)| entry.digest = digest);
    }

    /// Forgets the digests of these paths.
    pub fn forget_digests(&mut self, paths: &[Vec<u8>]) {
        for path in paths {
            if let Ok(index) = self.0.binary_search_by(|entry| entry.path.cmp(path)) {
                self.0[index].digest = None;
            }
        }
    }

    /// Compares this listing of a copy with that of its original.
    pub(super) fn differences_from(&self, original: &Self) -> Differences {
        let mut differences = Differences::default();
        let mut own = self.0.iter().peekable();
        for expected in &original.0 {
            while let Some(surplus) = own.next_if(|entry| entry.path < expected.path) {
                differences.paths.push(surplus.path.clone());
            }
            let found = own.next_if(|entry| entry.path == expected.path);
            if !found.is_some_and(|found| found.equals(expected)) {
                differences.paths.push(expected.path.clone());
                let hole_bytes = found.map_or(0, |found| found.hole_bytes);
                differences.new_hole_bytes = (differences.new_hole_bytes)
                    .saturating_add(expected.hole_bytes.saturating_sub(hole_bytes));
            }
        }
        differences.paths.extend(own.map(|surplus| surplus.path.clone()));
        differences
    }

    /// The type of the entry at a path, if there is one. Then no part of that path but the last is a symbolic link.
    pub(super) fn file_type(&self, path: &[u8]) -> Option<u32> {
        Some(self.entry(path)?.file_type)
    }

    pub(super) fn entry(&self, path: &[u8]) -> Option<&Entry> {
        self.0.get(self.0.binary_search_by(|entry| entry.path.as_slice().cmp(path)).ok()?)
    }

    /// Whether a path that comes from another node names a place in one of this listing's directories.
    pub(super) fn has_parent_of(&self, path: &[u8]) -> bool {
        let (parent, name) = match path.iter().rposition(|byte| *byte == b'/') {
            Some(0) => return false,
            Some(index) => (&path[..index], &path[index + 1..]),
            None => (&path[..0], path),
        };
        !matches!(name, b"" | b"." | b"..") && self.file_type(parent) == Some(SFlag::S_IFDIR.bits())
    }

    /// The paths of the regular files of at least this size that have no other hard links.
    pub(super) fn unlinked_files(&self, bytes_min: u64) -> Vec<Vec<u8>> {
        let files =
            self.0.iter().filter(|entry| entry.is_unlinked_file() && entry.bytes >= bytes_min);
        files.map(|entry| entry.path.clone()).collect()
    }
}

impl Entry {
    /// Whether this entry of a copy is known to equal that of the original.
    pub(super) fn equals(&self, original: &Self) -> bool {
        self.digest.is_some()
            && self.digest == original.digest
            && self.first_link == original.first_link
    }

    /// Whether it is a regular file without other hard links. Only the node that has listed it knows the links.
    pub(super) fn is_unlinked_file(&self) -> bool {
        self.file_type == SFlag::S_IFREG.bits() && !self.has_links
    }

    fn new(path: Vec<u8>, metadata: &Metadata, known: &KnownDigests) -> Self {
        let version = Version::of(metadata);
        let first = known.partition_point(|(other, _)| other.inode < version.inode);
        let mut candidates =
            known[first..].iter().take_while(|(other, _)| other.inode == version.inode);
        let digest = candidates.find(|(other, _)| *other == version).map(|(_, digest)| *digest);
        let hole_bytes = metadata.len().saturating_sub(metadata.blocks().saturating_mul(512));
        let has_holes = metadata.is_file() && hole_bytes >= HOLE_BYTES_MIN;
        Self {
            path,
            file_type: metadata.mode() & SFlag::S_IFMT.bits(),
            first_link: None,
            hole_bytes: if has_holes { hole_bytes } else { 0 },
            digest,
            version,
            is_reusable: digest.is_some(),
            has_links: metadata.is_file() && metadata.nlink() > 1,
            bytes: metadata.len(),
        }
    }
}

/// The absolute path of an entry.
pub(super) fn resolve(root: &Path, path: &[u8]) -> PathBuf {
    // `join` would append a slash to a root that is a file.
    if path.is_empty() { root.to_owned() } else { root.join(OsStr::from_bytes(path)) }
}

/// The entries of a directory. `prefix` is its path below the root.
fn read_directory(
    directory: &Path,
    prefix: &[u8],
    progress: &Progress,
) -> io::Result<Vec<(Vec<u8>, Metadata)>> {
    let mut children = vec![];
    for child in fs::read_dir(directory)? {
        progress.step()?;
        let child = child?;
        let Some(metadata) = unless_changed(directory, child.metadata())? else { continue };
        let mut path = prefix.to_vec();
        if !path.is_empty() {
            path.push(b'/');
        }
        path.extend_from_slice(child.file_name().as_bytes());
        children.push((path, metadata));
    }
    Ok(children)
}

/// `None` if the error means that a service has removed, replaced or truncated the file meanwhile. Other errors get the
/// file's path.
fn unless_changed<T>(path: &Path, result: io::Result<T>) -> io::Result<Option<T>> {
    use Errno::{EINVAL, EISDIR, ELOOP, ENODATA, ENOENT, ENOTDIR, ENXIO, ESPIPE};
    let error = match result {
        Ok(value) => return Ok(Some(value)),
        Err(error) => error,
    };
    let errno = error.raw_os_error().map(Errno::from_raw);
    let is_changed = error.kind() == ErrorKind::UnexpectedEof
        || matches!(
            errno,
            Some(ENOENT | ENOTDIR | EISDIR | ELOOP | ENXIO | ESPIPE | EINVAL | ENODATA)
        );
    if is_changed {
        Ok(None)
    } else {
        Err(io::Error::new(error.kind(), format!("{}: {error}", path.display())))
    }
}

fn nanoseconds(seconds: i64, fraction_ns: i64) -> i64 {
    seconds.saturating_mul(SECOND_NS).saturating_add(fraction_ns)
}

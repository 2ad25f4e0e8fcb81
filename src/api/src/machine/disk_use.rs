//! Measures the disk space of volumes and paths, as `du -x` does, but within limits. All functions block.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use fizz_model::{Millis, MonotonicTime};

/// How long a measurement is used. It is repeated only when a client asks.
const LIFETIME: Millis = Millis::from_secs(60);

/// The limits of one measurement. A node begins no further one for a request after `TIME_MAX`.
const TIME_MAX: Millis = Millis::from_secs(1);
const FILES_MAX: usize = 100_000;

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Size {
    pub(crate) bytes: u64,
    /// Whether all files were counted.
    pub(crate) is_complete: bool,
}

/// The last measurement of each path, with its time. It has no size if the path could not be read.
#[derive(Default)]
pub(crate) struct DiskUse(BTreeMap<PathBuf, (MonotonicTime, Option<Size>)>);

impl DiskUse {
    /// Measures those paths that are due, the longest due first, and forgets all others.
    pub(crate) fn refresh(&mut self, paths: &BTreeSet<PathBuf>, clock: impl Fn() -> MonotonicTime) {
        self.0.retain(|path, _| paths.contains(path));
        let start = clock();
        let last = paths.iter().map(|path| (self.0.get(path).map(|(time, _)| *time), path));
        let due: BTreeSet<_> =
            last.filter(|(time, _)| time.is_none_or(|time| time + LIFETIME <= start)).collect();
        for (_, path) in due {
            if clock() >= start + TIME_MAX {
                break;
            }
            let deadline = clock() + TIME_MAX;
            let size = measure(path, FILES_MAX, || clock() >= deadline).ok();
            self.0.insert(path.clone(), (clock(), size));
        }
    }

    pub(crate) fn of(&self, path: &Path) -> Option<Size> {
        self.0.get(path)?.1
    }
}

/// Counts a file with several links once, and follows no symbolic link below `root`.
fn measure(root: &Path, files_max: usize, is_late: impl Fn() -> bool) -> io::Result<Size> {
    fizz_storage::confined_mounts::refuse_links(root)?;
    let top = fs::metadata(root)?;
    let mut size = Size { bytes: top.blocks() * BLOCK_BYTES, is_complete: true };
    let mut directories: Vec<_> = top.is_dir().then(|| root.to_owned()).into_iter().collect();
    let mut linked = BTreeSet::new();
    let mut files = 0;
    while let Some(directory) = directories.pop() {
        if is_late() {
            return Ok(Size { is_complete: false, ..size });
        }
        let entries = fs::read_dir(directory);
        // A running service removes files at any time.
        size.is_complete &=
            entries.as_ref().err().is_none_or(|it| it.kind() == io::ErrorKind::NotFound);
        for entry in entries.into_iter().flatten().map_while(Result::ok) {
            files += 1;
            if files > files_max || is_late() {
                return Ok(Size { is_complete: false, ..size });
            }
            let Some(file) = entry.metadata().ok().filter(|it| it.dev() == top.dev()) else {
                continue;
            };
            if file.is_dir() {
                directories.push(entry.path());
            }
            if file.is_dir() || file.nlink() == 1 || linked.insert(file.ino()) {
                size.bytes = size.bytes.saturating_add(file.blocks().saturating_mul(BLOCK_BYTES));
            }
        }
    }
    Ok(size)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn each_file_counts_once_within_the_limits_and_a_result_is_reused() {
        let root = std::env::temp_dir().join(format!("fizz-disk-use-{}", std::process::id()));
        let contents: Vec<u8> = (0..=u8::MAX).cycle().take(1 << 20).collect();
        fs::create_dir_all(root.join("tables")).unwrap();
        fs::write(root.join("tables/rows"), &contents).unwrap();
        fs::hard_link(root.join("tables/rows"), root.join("same")).unwrap();
        symlink("/usr", root.join("elsewhere")).unwrap();
        let size = measure(&root, FILES_MAX, || false).unwrap();
        assert!(size.is_complete && size.bytes >> 20 == 1, "{size:?}");
        assert!(!measure(&root, 2, || false).unwrap().is_complete);
        assert!(!measure(&root, FILES_MAX, || true).unwrap().is_complete);

        let mut disk_use = DiskUse::default();
        let mut mebibytes_at = |time| {
            disk_use.refresh(&[root.clone()].into(), || MonotonicTime(time));
            disk_use.of(&root).map(|size| size.bytes >> 20)
        };
        assert_eq!(mebibytes_at(0), Some(1));
        fs::write(root.join("more"), &contents).unwrap();
        assert_eq!([mebibytes_at(LIFETIME.0 - 1), mebibytes_at(LIFETIME.0)], [Some(1), Some(2)]);
        fs::remove_dir_all(&root).unwrap();
        assert_eq!(mebibytes_at(2 * LIFETIME.0), None);
    }
}

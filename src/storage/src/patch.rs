//! *Patches* a large file of a copy: both sides hash the file in blocks, and the blocks that differ are overwritten.
//!
//! rsync reads a changed file three times, and searches for moved data at every byte of a changed block. A database
//! changes its pages in place and waits during the last pass, so comparing the blocks at equal offsets shortens its
//! downtime. Nothing relies on the result: the copy is verified afterwards, like any other.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    ops::Range,
    os::unix::fs::{FileExt, MetadataExt},
    path::Path,
    sync::Arc,
};

use rustix::fs::{Mode, OFlags, Timespec, Timestamps, UTIME_OMIT};
use serde::{Deserialize, Serialize};

use super::{
    job::Progress,
    listing::{Listing, resolve},
    tree::{Job, Tree},
};

/// Smaller files are left to rsync, which needs no round trip for each.
const FILE_BYTES_MIN: u64 = 8 << 20;

/// The size of a page of PostgreSQL.
const BLOCK_BYTES: usize = 8 << 10;

/// A *segment* is the part of a file that is compared in one step.
const SEGMENT_BYTES: u64 = 4 << 20;

/// A buffer of this size stays in the processor's cache, and needs no new pages from the kernel.
const READ_BYTES: usize = 8 * BLOCK_BYTES;

/// The first bytes of a block's BLAKE3 hash.
pub type BlockDigest = u64;

/// A file of the original that can be patched.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LargeFile {
    path: Vec<u8>,
    bytes: u64,
    /// The modification time in Unix seconds, and its nanoseconds.
    modified: (i64, u32),
}

impl LargeFile {
    fn at(root: &Path, path: Vec<u8>, progress: &Progress) -> io::Result<Self> {
        progress.step()?;
        let metadata = resolve(root, &path).symlink_metadata()?;
        let modified = (metadata.mtime(), metadata.mtime_nsec() as u32);
        Ok(Self { path, bytes: metadata.len(), modified })
    }

    /// The offsets of its segments.
    pub fn segments(&self) -> impl Iterator<Item = Range<u64>> + use<> {
        let bytes = self.bytes;
        let starts = (0..bytes.div_ceil(SEGMENT_BYTES)).map(|index| index * SEGMENT_BYTES);
        starts.map(move |start| start..bytes.min(start.saturating_add(SEGMENT_BYTES)))
    }
}

/// The blocks of a segment that differ.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Blocks {
    /// Their numbers within the segment.
    pub numbers: Vec<u16>,
    /// Their contents, one after the other.
    pub contents: Vec<u8>,
}

impl Blocks {
    /// Room for the contents of these blocks. `None` if the segment does not have them.
    #[must_use]
    pub fn with_numbers(segment: &Range<u64>, numbers: Vec<u16>) -> Option<Self> {
        if !numbers.is_sorted_by(|a, b| a < b) {
            return None;
        }
        let lengths = numbers.iter().map(|number| Some(block_at(segment, *number)?.1));
        let contents = vec![0; lengths.sum::<Option<usize>>()?];
        Some(Self { numbers, contents })
    }
}

/// The offset and the length of a block of a segment.
fn block_at(segment: &Range<u64>, number: u16) -> Option<(u64, usize)> {
    let offset = segment.start.checked_add(u64::from(number) * BLOCK_BYTES as u64)?;
    let length = segment.end.checked_sub(offset)?.min(BLOCK_BYTES as u64);
    (length > 0).then_some((offset, length as usize))
}

/// A large file, opened on either side.
pub struct OpenFile<'a> {
    tree: &'a Tree,
    file: Arc<File>,
}

impl Tree {
    /// The large files of this original.
    pub fn large_files(&self, listing: &Listing) -> Job<Vec<LargeFile>> {
        let paths = listing.unlinked_files(FILE_BYTES_MIN);
        self.start("read", move |root, progress| {
            paths.into_iter().map(|path| LargeFile::at(root, path, progress)).collect()
        })
    }

    /// Renames the large files of this copy that seem to be renamed in the original: they have the size and the
    /// modification time of a new file. PostgreSQL renames the files of its log when it stops, often a gigabyte of them.
    pub fn follow_renames(
        &self,
        own: &Listing,
        original: &Listing,
        large_files: &[LargeFile],
    ) -> Job<()> {
        let mut surplus = own.unlinked_files(FILE_BYTES_MIN);
        surplus.retain(|path| original.entry(path).is_none());
        let new = large_files
            .iter()
            .filter(|large| own.entry(&large.path).is_none() && own.has_parent_of(&large.path));
        let mut new_paths: BTreeMap<_, _> =
            new.map(|it| ((it.bytes, it.modified), it.path.clone())).collect();
        self.start("prepare the copy of", move |root, progress| {
            for path in surplus {
                let old = LargeFile::at(root, path, progress)?;
                if let Some(new_path) = new_paths.remove(&(old.bytes, old.modified)) {
                    fs::rename(resolve(root, &old.path), resolve(root, &new_path))?;
                }
            }
            Ok(())
        })
    }

    /// Opens a large file of this original.
    pub async fn open_original(&self, large: &LargeFile) -> Result<OpenFile<'_>, String> {
        let path = large.path.clone();
        let file = self.start("read", move |root, _| open(&resolve(root, &path), OFlags::RDONLY));
        Ok(OpenFile { tree: self, file: Arc::new(file.await?) })
    }

    /// Opens a file of this copy that [`Listing::patchable`] has chosen, and gives it the size of the original.
    pub async fn open_copy(&self, large: &LargeFile) -> Result<OpenFile<'_>, String> {
        let large = large.clone();
        let file = self.start("write the copy of", move |root, _| {
            let file = open(&resolve(root, &large.path), OFlags::RDWR)?;
            file.set_len(large.bytes)?;
            Ok(file)
        });
        Ok(OpenFile { tree: self, file: Arc::new(file.await?) })
    }
}

impl Listing {
    /// The positions of those large files of the original that this copy has, but not with a digest that is known to be
    /// right. As they are in this listing, their paths lead through no symbolic link.
    #[must_use]
    pub fn patchable(&self, original: &Self, large_files: &[LargeFile]) -> Vec<usize> {
        (0..large_files.len())
            .filter(|index| self.is_patchable(original, &large_files[*index]))
            .collect()
    }

    fn is_patchable(&self, original: &Self, large: &LargeFile) -> bool {
        let entries = self.entry(&large.path).zip(original.entry(&large.path));
        entries.is_some_and(|(own, expected)| own.is_unlinked_file() && !own.equals(expected))
    }
}

impl OpenFile<'_> {
    /// Hashes the blocks of a segment.
    pub fn digests(&self, segment: Range<u64>) -> Job<Vec<BlockDigest>> {
        let file = Arc::clone(&self.file);
        self.tree.start("read the copy of", move |_, _| {
            let mut digests = vec![];
            for_each_block(&file, &segment, |_, block| digests.push(digest(block)))?;
            Ok(digests)
        })
    }

    /// The blocks of a segment that do not have these digests.
    pub fn differing_blocks(&self, segment: Range<u64>, digests: Vec<BlockDigest>) -> Job<Blocks> {
        let file = Arc::clone(&self.file);
        self.tree.start("read", move |_, _| {
            let mut blocks = Blocks::default();
            for_each_block(&file, &segment, |number, block| {
                if digests.get(usize::from(number)) != Some(&digest(block)) {
                    blocks.numbers.push(number);
                    blocks.contents.extend_from_slice(block);
                }
            })?;
            Ok(blocks)
        })
    }

    /// Overwrites blocks of a segment.
    pub fn write(&self, segment: Range<u64>, blocks: Blocks) -> Job<()> {
        let file = Arc::clone(&self.file);
        self.tree.start("write the copy of", move |_, _| {
            let contents = blocks.contents.chunks(BLOCK_BYTES);
            blocks.numbers.iter().zip(contents).try_for_each(|(number, block)| {
                let (offset, _) = block_at(&segment, *number).ok_or(io::ErrorKind::InvalidData)?;
                file.write_all_at(block, offset)
            })
        })
    }

    /// Gives the copy the modification time of the original. rsync then updates only its other attributes.
    pub fn finish(self, large: &LargeFile) -> Job<()> {
        let (seconds, nanoseconds) = large.modified;
        let times = Timestamps {
            last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT },
            last_modification: Timespec { tv_sec: seconds, tv_nsec: nanoseconds.into() },
        };
        let file = self.file;
        self.tree.start("write the copy of", move |_, _| Ok(rustix::fs::futimens(&*file, &times)?))
    }
}

/// A container may have replaced the file with a link or a pipe.
fn open(path: &Path, access: OFlags) -> io::Result<File> {
    let flags = access | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

/// Visits the blocks of a segment with their numbers.
fn for_each_block(
    file: &File,
    segment: &Range<u64>,
    mut visit: impl FnMut(u16, &[u8]),
) -> io::Result<()> {
    let mut buffer = vec![0; READ_BYTES];
    let mut numbers = 0..=u16::MAX;
    for offset in segment.clone().step_by(READ_BYTES) {
        let bytes = &mut buffer[..(segment.end - offset).min(READ_BYTES as u64) as usize];
        file.read_exact_at(bytes, offset)?;
        bytes
            .chunks(BLOCK_BYTES)
            .zip(&mut numbers)
            .for_each(|(block, number)| visit(number, block));
    }
    Ok(())
}

fn digest(block: &[u8]) -> BlockDigest {
    let [a, b, c, d, e, f, g, h, ..] = *blake3::hash(block).as_bytes();
    BlockDigest::from_be_bytes([a, b, c, d, e, f, g, h])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_blocks_of_the_segment_are_accepted_and_its_last_one_may_be_short() {
        let large = LargeFile { path: vec![], bytes: SEGMENT_BYTES + 9000, modified: (0, 0) };
        let last = large.segments().last().unwrap();
        let bytes =
            |numbers: &[u16]| Some(Blocks::with_numbers(&last, numbers.to_vec())?.contents.len());
        assert_eq!([bytes(&[]), bytes(&[0]), bytes(&[0, 1])], [Some(0), Some(8192), Some(9000)]);
        assert_eq!([bytes(&[2]), bytes(&[1, 0]), bytes(&[0, 0])], [None; 3]);
    }
}

//! Reads a tar stream into *staged* blobs: temporary files that are not in the image store yet. The manifests of an
//! archive may come last, so every file is staged.
//!
//! Paths and links of the archive are only keys of a map: none of them reaches the file system.

use std::{
    cell::Cell,
    collections::BTreeMap,
    io::{self, BufRead, Read},
};

use flate2::bufread::MultiGzDecoder;

use crate::{
    error::RegistryError,
    store::{Blobs, CHUNK_BYTES, Staged},
};

const ENTRIES_MAX: usize = 20_000;
const PATH_BYTES_MAX: usize = 1024;

/// How many bytes may lie between the contents of two files. The tar reader keeps long names in memory.
const HEADER_BYTES_MAX: u64 = 1 << 20;

/// How many links are followed from one path.
const LINKS_MAX: usize = 8;

pub(super) const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
pub(super) const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// The files of an archive, by their normalised paths.
#[derive(Default)]
pub(super) struct Archive(BTreeMap<String, Entry>);

enum Entry {
    File(Staged),
    Link(String),
}

pub(super) fn invalid(why: impl ToString) -> RegistryError {
    RegistryError::InvalidArchive(why.to_string())
}

impl Archive {
    /// Reads a tar stream, gzipped or not.
    pub(super) fn read(blobs: &Blobs, mut input: impl BufRead) -> Result<Self, RegistryError> {
        let magic = read_up_to(&mut input, 6).map_err(invalid)?;
        if magic.is_empty() {
            return Err(invalid("it is empty"));
        }
        if let Some(program) = other_compression(&magic) {
            return Err(invalid(format!("it is compressed; pipe it through `{program} -d` first")));
        }
        let input = magic.as_slice().chain(input);
        if magic.starts_with(&GZIP_MAGIC) {
            Self::read_tar(blobs, MultiGzDecoder::new(input))
        } else {
            Self::read_tar(blobs, input)
        }
    }

    fn read_tar(blobs: &Blobs, input: impl Read) -> Result<Self, RegistryError> {
        let budget = Cell::new(HEADER_BYTES_MAX);
        let mut tar = tar::Archive::new(Budgeted { input, budget: &budget });
        let mut archive = Self::default();
        for (count, entry) in tar.entries().map_err(invalid)?.enumerate() {
            let mut entry = entry.map_err(|why| unreadable(count, &why))?;
            if count == ENTRIES_MAX {
                return Err(invalid(format!("it has more than {ENTRIES_MAX} files")));
            }
            let path = normalise("", &entry.path_bytes())?;
            let kind = entry.header().entry_type();
            if kind.is_file() {
                let size = entry.size();
                budget.set(size);
                let staged = stage(blobs, &mut entry, &path)?;
                if staged.size != size {
                    return Err(invalid(format!("it ends in the middle of {path:?}")));
                }
                archive.0.insert(path, Entry::File(staged));
            } else if let Some(target) = entry.link_name_bytes() {
                let folder = match path.rsplit_once('/') {
                    Some((folder, _)) if kind.is_symlink() => folder,
                    Some(_) | None => "",
                };
                let target = normalise(folder, &target)?;
                archive.0.insert(path, Entry::Link(target));
            }
            budget.set(HEADER_BYTES_MAX);
        }
        // The padding, and after it the checksum of gzip.
        let mut rest = tar.into_inner().input.take(HEADER_BYTES_MAX);
        io::copy(&mut rest, &mut io::sink()).map_err(invalid)?;
        Ok(archive)
    }

    /// The file at a path, after links.
    pub(super) fn file(&self, path: &str) -> Option<&Staged> {
        let mut entry = self.0.get(&normalise("", path.as_bytes()).ok()?)?;
        for _ in 0..LINKS_MAX {
            match entry {
                Entry::File(staged) => return Some(staged),
                Entry::Link(target) => entry = self.0.get(target)?,
            }
        }
        None
    }
}

/// The program for a compression that is not supported, by the first bytes of a file.
pub(super) fn other_compression(magic: &[u8]) -> Option<&'static str> {
    let known: [(&[u8], _); 3] = [(&ZSTD_MAGIC, "zstd"), (b"\xfd7zXZ\0", "xz"), (b"BZh9", "bzip2")];
    known.into_iter().find(|(start, _)| magic.starts_with(start)).map(|(_, program)| program)
}

/// The tar reader's own errors repeat the bytes of a header, which may be anything.
fn unreadable(entries_read: usize, why: &io::Error) -> RegistryError {
    let why: String = why.to_string().chars().take(100).collect();
    let why = why.escape_debug();
    match entries_read {
        0 => invalid(format!("it is not a tar archive ({why}); create one with `docker save`")),
        _ => invalid(format!("it is damaged or truncated after {entries_read} files: {why}")),
    }
}

fn stage(blobs: &Blobs, content: &mut impl Read, path: &str) -> Result<Staged, RegistryError> {
    let mut writer = blobs.create()?;
    loop {
        let chunk = read_up_to(content, CHUNK_BYTES);
        let chunk = chunk.map_err(|why| invalid(format!("can't read {path:?}: {why}")))?;
        if chunk.is_empty() {
            return Ok(writer.finish());
        }
        writer.append(&chunk)?;
    }
}

/// Reads this many bytes, or fewer at the end.
pub(super) fn read_up_to(input: &mut impl Read, bytes: usize) -> io::Result<Vec<u8>> {
    let mut chunk = vec![0; bytes];
    let mut filled = 0;
    while filled < bytes {
        match input.read(&mut chunk[filled..])? {
            0 => break,
            count => filled += count,
        }
    }
    chunk.truncate(filled);
    Ok(chunk)
}

/// Resolves `.` and `..` in a path that starts at `folder`.
fn normalise(folder: &str, path: &[u8]) -> Result<String, RegistryError> {
    if path.len() > PATH_BYTES_MAX {
        return Err(invalid(format!("it has a path longer than {PATH_BYTES_MAX} bytes")));
    }
    let path = String::from_utf8_lossy(path);
    let mut parts = Vec::new();
    for part in folder.split('/').chain(path.split('/')) {
        match part {
            "" | "." => {}
            ".." if parts.pop().is_some() => {}
            ".." => return Err(invalid(format!("the path {path:?} points outside the archive"))),
            name => parts.push(name),
        }
    }
    Ok(parts.join("/"))
}

/// A reader that fails once it has used up a budget of bytes, which its owner refills.
struct Budgeted<'a, R> {
    input: R,
    budget: &'a Cell<u64>,
}

impl<R: Read> Read for Budgeted<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        let left = self.budget.get().checked_sub(count as u64);
        self.budget.set(left.ok_or_else(|| io::Error::other("a header is too large"))?);
        Ok(count)
    }
}

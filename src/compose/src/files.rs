//! The loader's access to files. It is an argument, so that loading is a pure function and tests can load from memory.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

/// The file name for standard input.
pub const STDIN: &str = "-";

/// The maximum size of a file of a project, in bytes.
pub const FILE_BYTES_MAX: usize = 16 << 20;

/// Access to files. The command line uses the disk; tests and fuzzers use [`MemoryFiles`].
pub trait Files {
    /// The whole content of a file of at most [`FILE_BYTES_MAX`] bytes.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Whether a path exists.
    fn exists(&self, path: &Path) -> bool;

    /// Whether a path is a directory.
    fn is_dir(&self, path: &Path) -> bool;
}

/// Files that exist only in memory.
#[derive(Clone, Debug, Default)]
pub struct MemoryFiles(pub BTreeMap<PathBuf, Vec<u8>>);

impl Files for MemoryFiles {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.0.get(path).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn exists(&self, path: &Path) -> bool {
        self.0.contains_key(path) || self.is_dir(path)
    }

    fn is_dir(&self, path: &Path) -> bool {
        self.0.keys().any(|file| file != path && file.starts_with(path))
    }
}

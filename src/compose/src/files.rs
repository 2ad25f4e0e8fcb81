//! The loader's access to files. It is an argument, so that loading is a pure function and tests can load from memory.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    io,
    path::{Path, PathBuf},
};

use crate::recipe::Recipe;

/// The file name for standard input.
pub const STDIN: &str = "-";

/// The maximum size of a file of a project, in bytes.
pub const FILE_BYTES_MAX: usize = 16 << 20;

/// The maximum number of entries that are listed for a directory.
pub const DIRECTORY_ENTRIES_MAX: usize = 1000;

/// Access to files. The command line uses the disk; tests and fuzzers use [`MemoryFiles`].
pub trait Files {
    /// The whole content of a file of at most [`FILE_BYTES_MAX`] bytes.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// The content of a file that is read for its variables, as those of `env_file` are.
    #[doc(hidden)]
    fn read_variables(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.read(path)
    }

    /// The recipes that a project can include.
    #[doc(hidden)]
    fn recipes(&self) -> &[Recipe] {
        &[]
    }

    /// Whether a path exists.
    fn exists(&self, path: &Path) -> bool;

    /// Whether a path is a directory.
    fn is_dir(&self, path: &Path) -> bool;

    /// The names in a directory, in any order. The list may end after one more than [`DIRECTORY_ENTRIES_MAX`].
    fn list(&self, _directory: &Path) -> io::Result<Vec<OsString>> {
        Err(io::ErrorKind::Unsupported.into())
    }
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

    fn list(&self, directory: &Path) -> io::Result<Vec<OsString>> {
        let names =
            self.0.keys().filter_map(|file| file.strip_prefix(directory).ok()?.iter().next());
        let names: BTreeSet<OsString> = names.map(OsString::from).collect();
        if names.is_empty() {
            Err(io::ErrorKind::NotFound.into())
        } else {
            Ok(Vec::from_iter(names))
        }
    }
}

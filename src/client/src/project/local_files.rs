//! Gives the Compose loader access to the files of this machine.

use std::{
    cell::OnceCell,
    ffi::OsString,
    fs::{self, File},
    io::{self, Read as _},
    path::Path,
};

use fizz_compose::{
    files::{DIRECTORY_ENTRIES_MAX, FILE_BYTES_MAX, Files, STDIN},
    recipe::Recipe,
};

/// The local files. The path `-` is standard input, whose content is kept so that it can be read several times.
#[derive(Debug, Default)]
pub struct LocalFiles {
    stdin: OnceCell<Vec<u8>>,
}

impl Files for LocalFiles {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        if path.as_os_str() != STDIN {
            return read_limited(File::open(path)?);
        }
        if let Some(text) = self.stdin.get() {
            return Ok(text.clone());
        }
        let text = read_limited(io::stdin().lock())?;
        Ok(self.stdin.get_or_init(|| text).clone())
    }

    fn recipes(&self) -> &[Recipe] {
        fizz_recipes::RECIPES
    }

    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }

    fn is_dir(&self, path: &Path) -> bool {
        fs::metadata(path).is_ok_and(|metadata| metadata.is_dir())
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<OsString>> {
        let entries = fs::read_dir(directory)?.take(DIRECTORY_ENTRIES_MAX + 1);
        entries.map(|entry| Ok(entry?.file_name())).collect()
    }
}

/// Reads at most one byte more than [`FILE_BYTES_MAX`], by which the loader recognizes a file that is too long.
fn read_limited(reader: impl io::Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

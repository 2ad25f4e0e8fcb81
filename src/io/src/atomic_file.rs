//! Writes files atomically, so that neither an interruption nor a full disk leaves an incomplete file: a temporary file
//! is written, and then renamed. All functions here block, and the umask applies to the modes that they take.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    path::{Path, PathBuf},
};

use crate::platform::options_with_mode;

/// Creates or replaces a file with the one that `fill` writes. Nothing is synced to disk, unless `fill` does so. A path
/// must have only one writer at a time.
pub fn replace(
    path: &Path,
    mode: u32,
    fill: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    replace_through(&temporary_path(path), path, mode, fill)
}

/// Like [`replace`], and durable: after a crash the file has either the old or the new content.
pub fn write_durably(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    replace(path, mode, |file| file.write_all(content).and_then(|()| file.sync_all()))?;
    sync_directory(path)
}

/// Creates or replaces a file at a path that a user has chosen. Only its owner can read it. If the path is no regular
/// file, such as a pipe, this writes to it. The directory is not synced, as the user may not be allowed to read it.
pub fn write_atomically(path: &Path, content: &[u8]) -> io::Result<()> {
    if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
        return OpenOptions::new().write(true).open(path)?.write_all(content);
    }
    // If the path is a symbolic link, its target is replaced.
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    // Several commands may write the file at once.
    let temporary = with_suffix(&path, &format!(".{}", std::process::id()));
    replace_through(&temporary, &path, 0o600, |file| {
        file.write_all(content).and_then(|()| file.sync_all())
    })
}

fn replace_through(
    temporary: &Path,
    path: &Path,
    mode: u32,
    fill: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    let replaced = fill(&mut create(temporary, mode)?).and_then(|()| fs::rename(temporary, path));
    replaced.inspect_err(|_| drop(fs::remove_file(temporary)))
}

/// Moves a complete file, whose content is on the disk, to its final path, durably.
pub fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_directory(to)
}

/// Syncs the directory of a path, which makes the creation or rename of the path durable.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}

/// A path in the same directory, for a file that is not complete yet.
#[must_use]
pub fn temporary_path(path: &Path) -> PathBuf {
    with_suffix(path, ".new")
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Creates an empty file, and replaces the one that an earlier attempt may have left.
pub fn create(path: &Path, mode: u32) -> io::Result<File> {
    remove(path)?;
    options_with_mode(mode).write(true).create_new(true).open(path)
}

/// Removes a file, if it exists.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_file_is_replaced_atomically_or_stays_unchanged() {
        let directory = std::env::temp_dir().join(format!("fizz-whole-{}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        let path = directory.join("file");
        for content in ["one", "two"] {
            write_atomically(&path, content.as_bytes()).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), content);
        }
        assert!(replace(&path, 0o600, |_| Err(io::ErrorKind::StorageFull.into())).is_err());
        assert_eq!(fs::read_to_string(&path).unwrap(), "two");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1, "a temporary file is left");
        assert!(write_atomically(&directory.join("none/file"), b"x").is_err());
        // A device is written to, not replaced.
        write_atomically(Path::new("/dev/null"), b"x").unwrap();
        assert!(!fs::metadata("/dev/null").unwrap().is_file());
        fs::remove_dir_all(&directory).unwrap();
    }
}

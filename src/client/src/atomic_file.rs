//! Writes files atomically, so that neither an interruption nor a full disk leaves an incomplete file.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

/// Creates or replaces a file atomically. Only its owner can read it.
/// If the path is no regular file, such as a pipe, this writes to it.
pub fn write_atomically(path: &Path, content: &[u8]) -> io::Result<()> {
    if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
        return OpenOptions::new().write(true).open(path)?.write_all(content);
    }
    // If the path is a symbolic link, its target is replaced.
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let mut temporary_path = path.as_os_str().to_owned();
    temporary_path.push(format!(".{}", std::process::id()));
    let write_and_rename = || {
        let mut file =
            OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary_path)?;
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(&temporary_path, &path)
    };
    write_and_rename().inspect_err(|_| drop(fs::remove_file(&temporary_path)))
}

#[cfg(test)]
mod tests {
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
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1, "a temporary file is left");
        assert!(write_atomically(&directory.join("none/file"), b"x").is_err());
        // A device is written to, not replaced.
        write_atomically(Path::new("/dev/null"), b"x").unwrap();
        assert!(!fs::metadata("/dev/null").unwrap().is_file());
        fs::remove_dir_all(&directory).unwrap();
    }
}

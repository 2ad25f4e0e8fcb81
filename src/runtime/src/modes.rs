//! Creates files and directories that other users can read, such as those of containers. Their modes are set explicitly, because the
//! daemon's umask allows access only to root.

use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt,
    path::Path,
};

/// Writes a file that everybody may read.
pub(crate) fn write(path: &Path, text: &str) -> io::Result<()> {
    fs::write(path, text)?;
    fs::set_permissions(path, Permissions::from_mode(0o644))
}

/// Creates a directory that everybody may enter, and its missing parents.
pub(crate) fn create_directory(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    if let Some(parent) = path.parent() {
        create_directory(parent)?;
    }
    match fs::create_dir(path) {
        Ok(()) => fs::set_permissions(path, Permissions::from_mode(0o755)),
        // Another task has created it meanwhile.
        Err(_) if path.is_dir() => Ok(()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_for_containers_are_world_readable_regardless_of_the_umask() {
        let root = std::env::temp_dir().join(format!("fizz-modes-{}", std::process::id()));
        fs::create_dir_all(&root).unwrap();
        let file = root.join("file");
        let directory = root.join("a/b");
        // The umask belongs to the whole process, so its effect is simulated here.
        fs::write(&file, "").unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        write(&file, "text").unwrap();
        create_directory(&directory).unwrap();
        create_directory(&directory).unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        let modes = [&file, &directory, &root.join("a")].map(|path| mode(path));
        assert_eq!(modes, [0o644, 0o755, 0o755]);
        fs::remove_dir_all(root).unwrap();
    }
}

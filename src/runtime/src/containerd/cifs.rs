//! The passwords of volumes on Windows shares. They are passed to mount.cifs(8) in a file, because every user of the
//! node can see the arguments of a command.

use super::ids::random_id;
use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

/// A file with a password that only root can read. Dropping this removes it.
#[derive(Debug)]
pub(super) struct Credentials(PathBuf);

impl Credentials {
    /// Moves the password in a mount's options, if there is one, to a file, and replaces it by the file's name.
    pub(super) fn move_to_file(options: &mut String, directory: &Path) -> io::Result<Option<Self>> {
        // Of several passwords, the last one counts.
        let Some(value) = options.rsplit(',').find_map(password) else { return Ok(None) };
        fs::create_dir_all(directory)?;
        let path = directory.join(format!("credentials-{}", random_id()));
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        let credentials = Self(path);
        file.write_all(format!("password={value}\n").as_bytes())?;
        let file_option = format!("credentials={}", credentials.0.display());
        let others = options.split(',').filter(|option| password(option).is_none());
        *options = others.chain([file_option.as_str()]).collect::<Vec<_>>().join(",");
        Ok(Some(credentials))
    }
}

impl Drop for Credentials {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(&self.0) {
            tracing::warn!(path = %self.0.display(), %error, "can't delete a volume's password file; remove it");
        }
    }
}

/// The password in an option, if it is one.
fn password(option: &str) -> Option<&str> {
    let (name, value) = option.split_once('=')?;
    matches!(name, "pass" | "password").then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_cifs_password_is_in_a_root_only_file_during_the_mount() {
        let directory = std::env::temp_dir().join(format!("fizz-cifs-{}", std::process::id()));
        let mut options = "username=ann,password=a=b c,vers=3.0".to_owned();
        let credentials = Credentials::move_to_file(&mut options, &directory).unwrap().unwrap();
        let path = credentials.0.clone();
        assert_eq!(options, format!("username=ann,vers=3.0,credentials={}", path.display()));
        assert_eq!(fs::read_to_string(&path).unwrap(), "password=a=b c\n");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        drop(credentials);
        assert!(!path.exists());
        let mut guest = "guest,vers=3.0".to_owned();
        assert!(Credentials::move_to_file(&mut guest, &directory).unwrap().is_none());
        assert_eq!(guest, "guest,vers=3.0");
        fs::remove_dir(directory).unwrap();
    }
}

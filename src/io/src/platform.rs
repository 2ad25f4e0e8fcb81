//! The differences between Unix and Windows in files and in the environment, for code that a client runs, too.

use std::{
    ffi::OsString,
    fs::{Metadata, OpenOptions},
};

/// Options that create a file with a mode. On Windows, the file inherits the permissions of its directory.
#[must_use]
pub fn options_with_mode(mode: u32) -> OpenOptions {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
    #[cfg(not(unix))]
    let _ = (&mut options, mode);
    options
}

/// The owner and the permissions of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ownership {
    /// The id of its user.
    pub uid: u32,
    /// The id of its group.
    pub gid: u32,
    /// Its permission bits.
    pub mode: u32,
}

/// The owner and the permissions of a file. `None` on Windows.
#[must_use]
pub fn ownership(metadata: &Metadata) -> Option<Ownership> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::MetadataExt;
        Some(Ownership { uid: metadata.uid(), gid: metadata.gid(), mode: metadata.mode() & 0o7777 })
    }
    #[cfg(not(unix))]
    {
        let _ = metadata;
        None
    }
}

/// The value of an environment variable. On Windows, `HOME` defaults to the user's profile.
#[must_use]
pub fn variable(name: &str) -> Option<OsString> {
    let value = std::env::var_os(name);
    if value.is_none() && cfg!(windows) && name == "HOME" {
        return std::env::var_os("USERPROFILE");
    }
    value
}

/// Bytes as the value of an environment variable. `None` on Windows if they are not UTF-8.
#[must_use]
pub fn variable_value(bytes: Vec<u8>) -> Option<OsString> {
    #[cfg(unix)]
    return Some(std::os::unix::ffi::OsStringExt::from_vec(bytes));
    #[cfg(not(unix))]
    return String::from_utf8(bytes).ok().map(OsString::from);
}

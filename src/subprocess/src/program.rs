//! A program that is part of Fizz's binary, and the identity of that binary.

use std::{
    ffi::{CStr, OsString},
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

/// A program that runs as `fizz COMMAND --control PATH`.
#[derive(Debug)]
pub struct Program {
    /// Its name in messages, with an article.
    pub title: &'static str,
    /// The argument that selects it.
    pub command: &'static str,
    /// The name that `top` shows, of up to 15 bytes.
    pub process_name: &'static CStr,
    /// The name of the file for its fatal error.
    pub error_log: &'static str,
}

impl Program {
    /// The arguments that precede the path of the control socket.
    pub(crate) fn arguments(&self) -> [&'static str; 2] {
        [self.command, "--control"]
    }

    /// The path of the control socket, if these arguments of the binary ask for this program.
    pub fn control_socket(&self, arguments: impl Iterator<Item = OsString>) -> Option<PathBuf> {
        let arguments: Vec<OsString> = arguments.collect();
        let (path, command) = arguments.split_last()?;
        (command == self.arguments()).then(|| path.into())
    }
}

/// The identity of a binary's file. A version number would not distinguish two development builds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Build(pub String);

impl Build {
    pub(crate) fn of_binary(binary: &Path) -> io::Result<Self> {
        let file = fs::metadata(binary)?;
        Ok(Self(format!("{}:{}:{}.{}", file.dev(), file.ino(), file.mtime(), file.mtime_nsec())))
    }
}

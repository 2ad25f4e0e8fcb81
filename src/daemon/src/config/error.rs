//! Errors in the configuration.

use std::{io, path::PathBuf};

/// Why the configuration can't be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("can't read {}: {error}; choose another file with --config", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The system's error.
        error: io::Error,
    },
    /// The file has an invalid key or value.
    #[error("{position}: {message}; see examples/config.yaml for all keys")]
    InvalidFile {
        /// The position, as `file:line:column`.
        position: String,
        /// What is wrong there, and how to correct it.
        message: String,
    },
    /// A setting is invalid, or does not fit another one.
    #[error("{0}")]
    Invalid(String),
}

//! The settings of images.

use std::time::Duration;

use super::{error::ConfigError, file::ImagesFile};

/// The default of `images.copies`: one node may fail.
const COPIES_DEFAULT: u8 = 2;

/// The lowest `images.keep`.
const KEEP_MIN: Duration = Duration::from_secs(1);

/// Copies and garbage collection of images.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImageSettings {
    /// How many nodes keep a copy of each deployed image that the cluster stores itself, without a registry.
    pub copies: u8,
    /// How long an image that Fizz pulled may be unused before it is removed. `None`: it stays.
    pub keep: Option<Duration>,
}

impl ImageSettings {
    pub(super) fn new(file: &ImagesFile) -> Result<Self, ConfigError> {
        let keep = file.keep.map(|keep| Duration::from_millis(keep.0));
        if keep.is_some_and(|keep| keep < KEEP_MIN) {
            let message = "`images.keep` must be at least 1s; leave it out to keep all images";
            return Err(ConfigError::Invalid(message.to_owned()));
        }
        Ok(Self { copies: file.copies.unwrap_or(COPIES_DEFAULT), keep })
    }
}

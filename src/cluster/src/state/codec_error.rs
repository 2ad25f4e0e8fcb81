//! Errors of encoding and decoding the replicated state, on disk and in messages.

use fizz_model::InvalidName;

/// The version of the encoding of row keys, version vectors and inventories (lists of the writes that a node has).
/// Writes have their own: [`super::EncodingVersion`].
pub(super) const VERSION: u8 = 1;

/// A row or a message that cannot be encoded or decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// A newer release has written it.
    #[error("it has version {0}, which this version of fizz can't read: upgrade fizz")]
    Version(u8),
    /// Its bytes are invalid.
    #[error("it is damaged: {0}")]
    Damaged(String),
    /// It is too long.
    #[error("it has {bytes} bytes, but the limit is {bytes_max}: make it smaller")]
    TooLong {
        /// Its length in bytes.
        bytes: usize,
        /// The maximum length in bytes.
        bytes_max: usize,
    },
}

impl From<InvalidName> for CodecError {
    fn from(error: InvalidName) -> Self {
        Self::Damaged(error.to_string())
    }
}

//! The errors of the built-in image registry, and a function for blocking work.

use std::{io, path::Path};

use fizz_model::NodeId;

use super::Digest;

/// Why an image could not be stored, read or fetched.
#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    /// No reachable node delivered a blob.
    #[error("no reachable node has {digest}: {} queried, {} of them failed", asked.len(), failed.len())]
    Unavailable {
        /// The blob: the image's manifest, or one that the manifest names.
        digest: Digest,
        /// The nodes that were asked, including those that failed.
        asked: Vec<NodeId>,
        /// The nodes that did not answer or from which the download failed, each with the reason.
        failed: Vec<(NodeId, String)>,
    },
    /// An archive is damaged, or of another kind.
    #[error("invalid image archive: {0}")]
    InvalidArchive(String),
    /// A manifest or an index is damaged, or of an unknown kind.
    #[error("invalid manifest: {0}")]
    InvalidManifest(String),
    /// The store has no image with this digest.
    #[error("this node has no image {0}")]
    UnknownImage(Digest),
    /// A manifest names a blob that the store does not have, or has in another size.
    #[error("this node has no blob {0} with the size given in the manifest")]
    MissingBlob(Digest),
    /// Bytes do not have the digest that names them.
    #[error("the content does not match the digest {0}")]
    DigestMismatch(Digest),
    /// A limit of the store is reached.
    #[error("{0}")]
    Full(String),
    /// A file or a stream failed.
    #[error("can't {action}: {error}")]
    Io {
        /// What failed, such as `write /var/lib/fizz/images/partial/1`.
        action: String,
        /// The system's error.
        error: io::Error,
    },
}

impl RegistryError {
    /// Converts the error of an operation on a file.
    pub(super) fn file(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Io { action: format!("{verb} {}", path.display()), error }
    }

    pub(super) fn io(action: &str, error: io::Error) -> Self {
        Self::Io { action: action.to_owned(), error }
    }
}

/// Runs work with files on a thread that may block. The work goes on to its end if the future is dropped.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, RegistryError> + Send + 'static,
) -> Result<T, RegistryError> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|why| RegistryError::io("access the image store", io::Error::other(why)))?
}

//! Computes the digests of blobs while they are transferred.

use fizz_model::{BlobDigest, registry::Digest};
use ring::digest::{Context, SHA256};

/// Computes the digest of bytes that arrive in parts.
pub(super) struct Hasher(Context);

impl Hasher {
    pub(super) fn new() -> Self {
        Self(Context::new(&SHA256))
    }

    pub(super) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The digest of the bytes so far.
    pub(super) fn digest(&self) -> Digest {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(self.0.clone().finish().as_ref());
        Digest(BlobDigest(bytes))
    }
}

//! Writes to the replicated state in a newer encoding than this member can read.
//!
//! They are neither applied nor acknowledged. So each anti-entropy exchange with a peer brings them again, until this
//! member is upgraded. All other writes of the exchange are applied. The sender's version vector is merged (*joined*)
//! without the entries of those writers whose writes the unreadable ones may have superseded.

use std::collections::BTreeSet;

use super::{
    change::Write,
    clock::WriterId,
    cluster::ClusterState,
    codec_error::CodecError,
    encoding_version::EncodingVersion,
    vector::VersionVector,
    wire::{decode_envelope, decode_write_up_to},
};

/// The writes of an exchange that this member cannot read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnreadableWrites {
    /// Their writers, and the writers in their causal pasts: the earlier writes of the same keys that they supersede.
    writers: BTreeSet<WriterId>,
}

impl UnreadableWrites {
    /// Adds an encoded write.
    pub fn add(&mut self, bytes: &[u8]) -> Result<(), CodecError> {
        let envelope = decode_envelope(bytes)?;
        self.writers.insert(envelope.dot.writer);
        self.writers.extend(envelope.past.iter().map(|dot| dot.writer));
        Ok(())
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.writers.is_empty()
    }

    /// Adds the writes of another set.
    pub fn append(&mut self, mut other: Self) {
        self.writers.append(&mut other.writers);
    }

    /// The part of the sender's version vector that may be joined after all readable writes were applied.
    ///
    /// If the sender has seen a write that it no longer has, another write has superseded it. That must be known here
    /// before the first one counts as seen. If an unreadable write did it, the first write has the same writer, or its
    /// writer is in the causal past of the unreadable one.
    #[must_use]
    pub fn joinable_part(&self, vector: &VersionVector) -> VersionVector {
        vector.iter().filter(|dot| !self.writers.contains(&dot.writer)).collect()
    }
}

impl ClusterState {
    /// Decodes a write, if it is in an encoding version that this member reads.
    #[doc(hidden)]
    pub fn decode_readable_write(&self, bytes: &[u8]) -> Result<Write, CodecError> {
        decode_write_up_to(bytes, self.encoding_version_max())
    }
}

/// Decodes the writes whose encoding version is not newer than `newest`. The others are returned as unreadable.
pub fn decode_writes(
    encoded_writes: &[Vec<u8>],
    newest: EncodingVersion,
) -> Result<(Vec<Write>, UnreadableWrites), CodecError> {
    let mut writes = vec![];
    let mut unreadable = UnreadableWrites::default();
    for bytes in encoded_writes {
        match decode_write_up_to(bytes, newest) {
            Ok(write) => writes.push(write),
            Err(CodecError::Version(_)) => unreadable.add(bytes)?,
            Err(error) => return Err(error),
        }
    }
    Ok((writes, unreadable))
}

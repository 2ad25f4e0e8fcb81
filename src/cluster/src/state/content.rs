//! A hash of a state's visible content, which is equal on nodes that have seen the same writes.

use std::collections::BTreeMap;

use sha2::{Digest as _, Sha256};

use super::{
    change::{RecordKey, Write},
    cluster::ClusterState,
    codec_error::CodecError,
    wire,
};

impl ClusterState {
    /// The SHA-256 of the visible content: all values that no write has superseded, with the ids and timestamps of
    /// their writes, and for each map key with a value whether a removal has won. Other tombstones are left out,
    /// because nodes garbage-collect them at different times.
    ///
    /// States with the same version vector and without out-of-order writes have the same hash.
    pub fn content_hash(&self) -> Result<[u8; 32], CodecError> {
        let mut writes_by_key: BTreeMap<&RecordKey, Vec<Write>> = BTreeMap::new();
        for record_key in self.context.live().values() {
            writes_by_key
                .entry(record_key)
                .or_insert_with(|| self.collections.live_writes(record_key));
        }
        let mut hash = Sha256::new();
        for (record_key, writes) in writes_by_key {
            if record_key.collection().is_map()
                && writes.iter().any(|write| !write.change.is_removal())
            {
                let winner = self.collections.latest_write(record_key);
                hash.update([u8::from(winner.is_some_and(|write| write.change.is_removal()))]);
            }
            for write in writes.iter().filter(|write| !write.change.is_removal()) {
                let bytes = wire::encode_write(write)?;
                hash.update((bytes.len() as u64).to_be_bytes());
                hash.update(bytes);
            }
        }
        Ok(hash.finalize().into())
    }
}

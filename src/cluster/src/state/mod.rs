//! The replicated state of the cluster: collections of records, without a leader.
//!
//! The collections are delta-state CRDTs (Almeida, Shoker, Baquero, 2018) with one causal context. Every write has a
//! [`Dot`], which is the id of its writer (a node) and a sequence number; a [`Stamp`] of hybrid logical time (Kulkarni
//! et al., 2014); and its causal past, which are the writes of the same key that its writer had seen. A write
//! supersedes those.
//!
//! [`DottedMap`] stores the *live* writes: those that no other write has superseded. Last-writer-wins maps and
//! observed-remove sets are two ways to read it. Writes may arrive in any order and repeatedly. A write is sent to
//! other nodes only after it is durable.
//!
//! `docs/protocol/state.md` has the invariants and their proofs.

mod change;
mod clock;
mod cluster;
mod codec;
mod collections;
mod container_index;
mod containers;
mod content;
mod context;
mod codec_error;
mod data;
mod digest;
mod dotted_map;
mod exchange;
mod federation;
mod journal;
mod keys;
mod lists;
mod lww_map;
mod unreadable_writes;
mod or_set;
mod encoding_version;
mod records;
mod set_back;
mod standby;
mod update;
#[cfg(test)]
mod tests;
mod vector;
mod volumes;
mod wire;

pub use change::{Change, ChangedRecord, Collection, RecordKey, Write};
pub use clock::{Dot, HybridClock, Stamp, WriterId};
pub use cluster::ClusterState;
pub use codec::{Row, decode_row, encode_rows};
pub use codec_error::CodecError;
pub use context::CLOUD_DOTS_MAX;
pub use data::DATA_RECORDS;
pub use digest::{BUCKETS, BucketSet, Digest, bucket_of};
pub use dotted_map::{DottedMap, Sibling};
pub use encoding_version::{EncodingVersion, Feature, NodesTooOld};
pub use exchange::Inventory;
pub use federation::{FEDERATION, GATEWAYS, Pairing};
pub use journal::StateChanges;
pub use lww_map::LwwMap;
pub use or_set::OrSet;
pub use records::*;
pub use set_back::SetBack;
pub use standby::StandbyCopy;
pub use unreadable_writes::{UnreadableWrites, decode_writes};
pub use update::{ApplyOutcome, StateUpdate};
pub use vector::VersionVector;
pub use wire::{
    INVENTORY_BYTES_MAX, VECTOR_BYTES_MAX, WRITE_BYTES_MAX, decode_dot, decode_inventory,
    decode_vector, decode_write, encode_inventory, encode_vector, encode_write, encode_write_in,
};

//! The replicated state as rows of a key-value store on disk. There is a row for each write that no other has
//! superseded. The other rows have the set of writes seen so far, the clock, and this node's id as a writer.
//!
//! Keys and values are a version byte and a document of `postcard`, a binary format for `serde`. The version byte of a
//! write's value is its [encoding version](super::EncodingVersion). Its key is the same in every encoding version, so
//! that the row is found when the write is removed.

use fizz_model::WallTime;
use serde::{Deserialize, Serialize};

use super::{
    change::{Collection, RecordKey, Write},
    clock::{Dot, HybridClock, WriterId},
    cluster::ClusterState,
    codec_error::{CodecError, VERSION},
    keys::{self, RecordKeyEncoding},
    update::StateUpdate,
    wire,
};

/// A row to insert or delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The row's key.
    pub key: Vec<u8>,
    /// The row's value; `None` deletes the row.
    pub value: Option<Vec<u8>>,
}

/// The key of a row, as it is encoded. `Seen` is an entry of the version vector, `Cloud` a superseded write that the
/// vector does not cover yet, and `Collected` the last garbage-collected tombstone of a writer.
#[derive(Serialize, Deserialize)]
enum RowKey {
    WriterId,
    Clock,
    Seen(u64),
    Cloud(u64, u64),
    Collected(u8, u64),
    Write(RecordKeyEncoding, u64, u64),
}

/// The rows that make an update durable. They must be written in this order and in one transaction.
pub fn encode_rows(update: &StateUpdate) -> Result<Vec<Row>, CodecError> {
    let mut rows = vec![];
    if let Some(writer) = update.writer {
        rows.push(row(&RowKey::WriterId, &writer.0)?);
    }
    if let Some(clock) = update.clock {
        rows.push(row(&RowKey::Clock, &(clock.wall.0, clock.count))?);
    }
    for write in &update.writes {
        let key = write_key(&write.change.key(), write.dot);
        let encoding_version = update.encoding_version.max(write.change.encoding_version_min());
        let value = Some(wire::append_body(write, vec![encoding_version.0])?);
        rows.push(Row { key: to_versioned_bytes(&key)?, value });
    }
    for (record_key, dot) in &update.dropped {
        rows.push(deletion(&write_key(record_key, *dot))?);
    }
    for dot in &update.seen {
        rows.push(row(&RowKey::Seen(dot.writer.0), &dot.sequence)?);
    }
    for dot in &update.added_to_cloud {
        rows.push(row(&RowKey::Cloud(dot.writer.0, dot.sequence), &())?);
    }
    for dot in &update.removed_from_cloud {
        rows.push(deletion(&RowKey::Cloud(dot.writer.0, dot.sequence))?);
    }
    for (collection, dot) in &update.collected {
        let key = RowKey::Collected(collection.tag(), dot.writer.0);
        rows.push(row(&key, &dot.sequence)?);
    }
    Ok(rows)
}

/// Restores a stored row into a state.
pub fn decode_row(state: &mut ClusterState, key: &[u8], value: &[u8]) -> Result<(), CodecError> {
    let key: RowKey = wire::decode_all(wire::strip_version(key)?)?;
    let value = match key {
        RowKey::Write(..) => wire::split_encoding_version(value, state.encoding_version_max())?.1,
        RowKey::WriterId
        | RowKey::Clock
        | RowKey::Seen(_)
        | RowKey::Cloud(..)
        | RowKey::Collected(..) => wire::strip_version(value)?,
    };
    match key {
        RowKey::WriterId => state.restore_writer_id(WriterId(wire::decode_all(value)?)),
        RowKey::Clock => {
            let (wall, count) = wire::decode_all(value)?;
            state.restore_clock(HybridClock { wall: WallTime(wall), count });
        }
        RowKey::Seen(writer) => {
            state.restore_seen(keys::decode_dot(writer, wire::decode_all(value)?)?)
        }
        RowKey::Cloud(writer, sequence) => {
            wire::decode_all::<()>(value)?;
            state.restore_cloud(keys::decode_dot(writer, sequence)?);
        }
        RowKey::Collected(collection, writer) => {
            let dot = keys::decode_dot(writer, wire::decode_all(value)?)?;
            state.restore_gc_watermark(Collection::from_tag(collection)?, dot);
        }
        RowKey::Write(record_key, writer, sequence) => {
            let write: Write = wire::decode_body(
                record_key.into_record_key()?,
                keys::decode_dot(writer, sequence)?,
                value,
            )?;
            state.restore_write(&write);
        }
    }
    Ok(())
}

fn write_key(record_key: &RecordKey, dot: Dot) -> RowKey {
    RowKey::Write(RecordKeyEncoding::from(record_key), dot.writer.0, dot.sequence)
}

fn row(key: &RowKey, value: &impl Serialize) -> Result<Row, CodecError> {
    Ok(Row { key: to_versioned_bytes(key)?, value: Some(to_versioned_bytes(value)?) })
}

fn deletion(key: &RowKey) -> Result<Row, CodecError> {
    Ok(Row { key: to_versioned_bytes(key)?, value: None })
}

fn to_versioned_bytes(value: &impl Serialize) -> Result<Vec<u8>, CodecError> {
    wire::append_encoded(vec![VERSION], value)
}

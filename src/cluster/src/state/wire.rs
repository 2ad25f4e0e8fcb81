//! The encodings of writes, version vectors and inventories between members. The value of a write is encoded as in its
//! row on disk.
//!
//! A message is a version byte and a document of `postcard`, a binary format for `serde`. Decoding checks everything,
//! as messages come from other machines, and uses no more memory than a few times their length (see [`super::lists`]).
//!
//! The version byte of a write is its [encoding version](EncodingVersion). From the second one on, all start with the
//! same fields. So a member can decode the dot and the causal past of a write whose encoding version is too new
//! ([`Envelope`]).
//!
//! An *inventory* lists the dots of a node's live writes.

use std::sync::Arc;

use fizz_model::WallTime;
use serde::{Deserialize, Serialize};

use super::{
    change::{Change, Collection, RecordKey, Write},
    clock::{Dot, Stamp, WriterId},
    codec_error::{CodecError, VERSION},
    encoding_version::EncodingVersion,
    exchange::Inventory,
    keys::{self, RecordKeyEncoding, VectorEncoding},
    lists::{Bytes, List, LongList},
    records::*,
    vector::VersionVector,
};

/// The maximum length of a write. The API accepts deployments of up to 16 MiB, and their records have some parts twice.
pub const WRITE_BYTES_MAX: usize = 24 << 20;

/// The room that a write's buffer has from the start. Growing to it byte by byte would take longer than encoding.
const USUAL_WRITE_BYTES: usize = 256;

/// The maximum length of a version vector.
pub const VECTOR_BYTES_MAX: usize = 1 << 20;

/// The maximum length of an inventory. It is enough for about two million live writes.
pub const INVENTORY_BYTES_MAX: usize = 4 << 20;

/// The encoding of a write without its key and its dot. The writer of the timestamp is that of the dot. A removal has
/// no value.
#[derive(Serialize, Deserialize)]
struct Body<T> {
    wall: u64,
    count: u32,
    past: VectorEncoding,
    value: Option<T>,
}

#[derive(Serialize, Deserialize)]
struct InventoryEncoding {
    seen: VectorEncoding,
    /// The sequence numbers of each writer's live writes, each as the difference from the previous one.
    live: List<(u64, LongList<u64>)>,
    collected: List<(u8, VectorEncoding)>,
}

/// The first fields of a write, in all encoding versions from the second on.
pub(super) struct Envelope {
    /// The identity of the write.
    pub(super) dot: Dot,
    /// The causal past of the write.
    pub(super) past: VersionVector,
}

/// Encodes a write in the oldest encoding version that has its key. So the bytes are the same on all members, and can
/// be hashed to compare their states.
pub fn encode_write(write: &Write) -> Result<Vec<u8>, CodecError> {
    encode_write_in(write, EncodingVersion::FIRST)
}

/// Encodes a write in this encoding version, which its receivers must read. If its key needs a newer one, that is used.
pub fn encode_write_in(
    write: &Write,
    encoding_version: EncodingVersion,
) -> Result<Vec<u8>, CodecError> {
    let encoding_version = encoding_version.max(write.change.encoding_version_min());
    let record_key = RecordKeyEncoding::from(&write.change.key());
    let writer = write.dot.writer.0;
    let sequence = write.dot.sequence;
    let mut bytes = Vec::with_capacity(USUAL_WRITE_BYTES);
    bytes.push(encoding_version.0);
    let bytes = if encoding_version == EncodingVersion::FIRST {
        append_encoded(bytes, &(record_key, writer, sequence))?
    } else {
        // The key has its length, so that members that do not know the collection can skip it.
        let record_key = Bytes(append_encoded(vec![], &record_key)?);
        append_encoded(bytes, &(record_key, writer, sequence))?
    };
    with_checked_length(append_body(write, bytes)?, WRITE_BYTES_MAX)
}

/// Decodes a write in any encoding version that this release reads.
pub fn decode_write(bytes: &[u8]) -> Result<Write, CodecError> {
    decode_write_up_to(bytes, EncodingVersion::NEWEST)
}

/// Decodes a write in any encoding version up to `newest`.
pub(super) fn decode_write_up_to(
    bytes: &[u8],
    newest: EncodingVersion,
) -> Result<Write, CodecError> {
    let (encoding_version, rest) =
        split_encoding_version(check_length(bytes, WRITE_BYTES_MAX)?, newest)?;
    let ((record_key, writer, sequence), rest) = if encoding_version == EncodingVersion::FIRST {
        decode_first::<(RecordKeyEncoding, u64, u64)>(rest)?
    } else {
        let ((record_key, writer, sequence), rest) = decode_first::<(Bytes, u64, u64)>(rest)?;
        ((decode_all(&record_key.0)?, writer, sequence), rest)
    };
    decode_body(record_key.into_record_key()?, keys::decode_dot(writer, sequence)?, rest)
}

/// Decodes the first fields of a write, in any encoding version after the first, even if it is too new for this
/// release.
pub(super) fn decode_envelope(bytes: &[u8]) -> Result<Envelope, CodecError> {
    let (encoding_version, rest) =
        split_encoding_version(check_length(bytes, WRITE_BYTES_MAX)?, EncodingVersion(u8::MAX))?;
    if encoding_version == EncodingVersion::FIRST {
        return Err(CodecError::Damaged("it has no envelope".to_owned()));
    }
    let ((_, writer, sequence), rest) = decode_first::<(Bytes, u64, u64)>(rest)?;
    let ((_, _, past), _) = decode_first::<(u64, u32, VectorEncoding)>(rest)?;
    Ok(Envelope { dot: keys::decode_dot(writer, sequence)?, past: keys::decode_vector(past)? })
}

/// Decodes the dot of a write, in any encoding version. `None`: the bytes are invalid.
#[must_use]
pub fn decode_dot(bytes: &[u8]) -> Option<Dot> {
    match decode_write(bytes) {
        Ok(write) => Some(write.dot),
        Err(_) => Some(decode_envelope(bytes).ok()?.dot),
    }
}

/// Encodes a version vector.
pub fn encode_vector(vector: &VersionVector) -> Result<Vec<u8>, CodecError> {
    let bytes = append_encoded(vec![VERSION], &keys::encode_vector(vector))?;
    with_checked_length(bytes, VECTOR_BYTES_MAX)
}

/// Decodes a version vector.
pub fn decode_vector(bytes: &[u8]) -> Result<VersionVector, CodecError> {
    keys::decode_vector(decode_all(message_content(bytes, VECTOR_BYTES_MAX)?)?)
}

/// Encodes an inventory.
pub fn encode_inventory(inventory: &Inventory) -> Result<Vec<u8>, CodecError> {
    let mut live: Vec<(u64, LongList<u64>)> = vec![];
    let mut previous = Dot { writer: WriterId(0), sequence: 0 };
    for &dot in &inventory.live {
        if live.is_empty() || dot.writer != previous.writer {
            live.push((dot.writer.0, LongList(vec![])));
            previous = Dot { sequence: 0, ..dot };
        }
        if let Some((_, differences)) = live.last_mut() {
            differences.0.push(dot.sequence - previous.sequence);
        }
        previous = dot;
    }
    let collected = inventory.collected.iter();
    let encoding = InventoryEncoding {
        seen: keys::encode_vector(&inventory.seen),
        live: List(live),
        collected: List(
            collected
                .map(|(collection, vector)| (collection.tag(), keys::encode_vector(vector)))
                .collect(),
        ),
    };
    with_checked_length(append_encoded(vec![VERSION], &encoding)?, INVENTORY_BYTES_MAX)
}

/// Decodes an inventory.
pub fn decode_inventory(bytes: &[u8]) -> Result<Inventory, CodecError> {
    let encoding: InventoryEncoding = decode_all(message_content(bytes, INVENTORY_BYTES_MAX)?)?;
    let mut inventory =
        Inventory { seen: keys::decode_vector(encoding.seen)?, ..Inventory::default() };
    for (writer, differences) in encoding.live.0 {
        let mut sequence = 0u64;
        for difference in differences.0 {
            sequence = sequence.saturating_add(difference);
            inventory.live.insert(keys::decode_dot(writer, sequence)?);
        }
    }
    for (collection, vector) in encoding.collected.0 {
        let collection = Collection::from_tag(collection)?;
        inventory.collected.insert(collection, keys::decode_vector(vector)?);
    }
    Ok(inventory)
}

/// Derives the functions that select the encoding of a write's value.
macro_rules! derive_value_codec {
    ($(
        $(#[$_doc:meta])*
        $Kind:ident $(($key:ident: $_Key:ty))? => $_Record:ty {
            collection: $_vis:vis $_name:ident as $_Crdt:ident, encoding: $Encoding:ident $(($argument:expr))?,
            $($_columns:tt)*
        }
    )*) => {
        /// Appends the encoding of a write without its key and its dot.
        pub(super) fn append_body(write: &Write, bytes: Vec<u8>) -> Result<Vec<u8>, CodecError> {
            match &write.change {
                $(Change::$Kind(.., value) => append_value(write, value.as_deref().map($Encoding::from), bytes),)*
            }
        }

        /// Decodes a write whose key and dot are decoded already.
        pub(super) fn decode_body(record_key: RecordKey, dot: Dot, bytes: &[u8]) -> Result<Write, CodecError> {
            match record_key {
                $(RecordKey::$Kind $(($key))? => {
                    let into_record = |encoding: $Encoding| encoding.into_record($($argument)?);
                    decode_value(dot, bytes, into_record, |value| Change::$Kind($($key,)? value))
                })*
            }
        }
    };
}
record_kinds!(derive_value_codec);

fn append_value(
    write: &Write,
    value: Option<impl Serialize>,
    bytes: Vec<u8>,
) -> Result<Vec<u8>, CodecError> {
    let wall = write.stamp.wall.0;
    let count = write.stamp.count;
    append_encoded(bytes, &Body { wall, count, past: keys::encode_vector(&write.past), value })
}

fn decode_value<F: for<'a> Deserialize<'a>, V>(
    dot: Dot,
    bytes: &[u8],
    into_record: impl FnOnce(F) -> Result<V, CodecError>,
    into_change: impl FnOnce(Option<Arc<V>>) -> Change,
) -> Result<Write, CodecError> {
    let body: Body<F> = decode_all(bytes)?;
    let stamp = Stamp { wall: WallTime(body.wall), count: body.count, writer: dot.writer };
    let past = keys::decode_vector(body.past)?;
    if past.last_sequence(dot.writer) != 0 {
        return Err(CodecError::Damaged("a write's past includes its own writer".to_owned()));
    }
    let value = body.value.map(into_record).transpose()?.map(Arc::new);
    Ok(Write { dot, stamp, past, change: into_change(value) })
}

/// The content of a message after its version byte. The message must not be too long.
fn message_content(bytes: &[u8], bytes_max: usize) -> Result<&[u8], CodecError> {
    strip_version(check_length(bytes, bytes_max)?)
}

/// Returns a message if it is not too long.
fn check_length(bytes: &[u8], bytes_max: usize) -> Result<&[u8], CodecError> {
    if bytes_max < bytes.len() {
        return Err(CodecError::TooLong { bytes: bytes.len(), bytes_max });
    }
    Ok(bytes)
}

/// The encoding version of a write, which must not be newer than `newest`, and the bytes after it.
pub(super) fn split_encoding_version(
    bytes: &[u8],
    newest: EncodingVersion,
) -> Result<(EncodingVersion, &[u8]), CodecError> {
    match bytes.split_first() {
        Some((&encoding_version, rest))
            if (EncodingVersion::FIRST..=newest).contains(&EncodingVersion(encoding_version)) =>
        {
            Ok((EncodingVersion(encoding_version), rest))
        }
        Some((&encoding_version, _)) => Err(CodecError::Version(encoding_version)),
        None => Err(CodecError::Damaged("it is empty".to_owned())),
    }
}

/// The bytes after the version byte.
pub(super) fn strip_version(bytes: &[u8]) -> Result<&[u8], CodecError> {
    match bytes.split_first() {
        Some((&VERSION, rest)) => Ok(rest),
        Some((&version, _)) => Err(CodecError::Version(version)),
        None => Err(CodecError::Damaged("it is empty".to_owned())),
    }
}

/// Decodes a value that must end with the last byte.
pub(super) fn decode_all<T: for<'a> Deserialize<'a>>(bytes: &[u8]) -> Result<T, CodecError> {
    match decode_first(bytes)? {
        (value, []) => Ok(value),
        (_, rest) => Err(CodecError::Damaged(format!("{} trailing bytes", rest.len()))),
    }
}

/// Decodes a value, and returns it with the bytes after it.
fn decode_first<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, &'a [u8]), CodecError> {
    postcard::take_from_bytes(bytes).map_err(damaged)
}

/// Appends the encoding of a value.
pub(super) fn append_encoded(
    bytes: Vec<u8>,
    value: &impl Serialize,
) -> Result<Vec<u8>, CodecError> {
    postcard::to_extend(value, bytes).map_err(damaged)
}

/// Returns an encoded message if it is not too long.
fn with_checked_length(bytes: Vec<u8>, bytes_max: usize) -> Result<Vec<u8>, CodecError> {
    check_length(&bytes, bytes_max)?;
    Ok(bytes)
}

#[expect(clippy::needless_pass_by_value, reason = "map_err passes it by value")]
fn damaged(error: postcard::Error) -> CodecError {
    CodecError::Damaged(error.to_string())
}

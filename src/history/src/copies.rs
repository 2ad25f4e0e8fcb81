//! Copies of a node's entries on other nodes.
//!
//! The origin sends batches, and the holder answers with the last sequence number that it has of each kind. The first
//! batch is empty, and asks for these numbers.

use std::collections::BTreeMap;

use fizz_model::{NodeId, WallTime};
use rusqlite::{Connection, params};

use crate::{
    Error, History,
    database::{Durability, FORMAT_VERSION, integer},
    entries::{self, EntryKind, EntryWriter, StoredEntry},
    retention,
};

/// The maximum size of a batch that a node accepts.
pub const COPIES_BYTES_MAX: usize = 8 << 20;

/// The size at which a batch gets no further entries.
const BATCH_BYTES: usize = 512 << 10;

/// How far back a new holder gets samples. They are too many to send them all whenever a node fails.
const SAMPLES_BACKLOG_MS: u64 = 3_600_000;

/// The kinds that are copied, the most important first.
const COPIED: [EntryKind; 5] =
    [EntryKind::Audit, EntryKind::Exit, EntryKind::Run, EntryKind::Event, EntryKind::Sample];

/// A kind of entries that a holder gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// An event.
    Event = 1,
    /// An entry of the audit trail.
    Audit = 2,
    /// The exit of a container, and the output that a version keeps of it.
    Exit = 3,
    /// One measurement of a node and its services.
    Sample = 4,
    /// The measurements of five minutes. Each node derives them from the samples that it has.
    Rollup = 5,
}

impl Kind {
    fn includes(self, kind: EntryKind) -> bool {
        self as u8 == kind as u8 || (self, kind) == (Self::Exit, EntryKind::Run)
    }
}

/// The last sequence number that a holder has of each kind, by the number of the kind.
pub type CopyCursor = BTreeMap<u8, i64>;

/// The entries of each kind, by the number of the kind.
type Batch = Vec<(u8, Vec<StoredEntry>)>;

impl History {
    /// The next batch for a holder, and the cursor after it. `None` if the holder has all entries of these kinds. Without
    /// a cursor, the batch is empty.
    pub async fn next_copies(
        &self,
        kinds: &'static [Kind],
        cursor: Option<CopyCursor>,
    ) -> Result<Option<(Vec<u8>, CopyCursor)>, Error> {
        let me = self.me();
        // This is frequent and short, so it uses the open connection.
        self.write(move |database, now| {
            let Some(mut cursor) = cursor else {
                return Ok(Some((encode(&vec![])?, CopyCursor::new())));
            };
            let batch = read_batch(database.connection()?, me, kinds, &mut cursor, now)?;
            if batch.is_empty() { Ok(None) } else { Ok(Some((encode(&batch)?, cursor))) }
        })
        .await
    }

    /// Stores a batch of another node, and returns what this node has of that node now.
    pub async fn store_copies(&self, origin: NodeId, bytes: &[u8]) -> Result<CopyCursor, Error> {
        let (version, rest) = postcard::take_from_bytes::<u8>(bytes)?;
        if version != FORMAT_VERSION {
            return Err(Error::NewerFormat(version.into()));
        }
        let batch: Batch = postcard::from_bytes(rest)?;
        let has_audit = batch.iter().any(|(kind, _)| *kind == EntryKind::Audit as u8);
        let durability = if has_audit { Durability::Immediate } else { Durability::Eventual };
        self.write(move |database, now| {
            let cursor = database.transaction(durability, |transaction| {
                let mut writer = EntryWriter::new(transaction)?;
                let mut cursor = CopyCursor::new();
                for kind in COPIED {
                    let lists = batch.iter().filter(|(number, _)| *number == kind as u8);
                    for entry in lists.flat_map(|(_, entries)| entries) {
                        writer.insert(kind, origin, entry)?;
                    }
                    cursor.insert(kind as u8, writer.last_sequence(kind, origin)?);
                }
                Ok(cursor)
            })?;
            retention::enforce(database, now).map(|()| cursor)
        })
        .await
    }
}

fn encode(batch: &Batch) -> Result<Vec<u8>, Error> {
    Ok(postcard::to_stdvec(&(FORMAT_VERSION, batch))?)
}

fn read_batch(
    connection: &Connection,
    me: NodeId,
    kinds: &[Kind],
    cursor: &mut CopyCursor,
    now: WallTime,
) -> Result<Batch, Error> {
    let mut statement = connection.prepare(
        "SELECT sequence, at_ms, project, service, data FROM entries WHERE kind = ?1 AND origin = ?2 AND sequence > ?3
         ORDER BY sequence",
    )?;
    let mut batch = Batch::new();
    let mut bytes = 0;
    for kind in COPIED.into_iter().filter(|kind| kinds.iter().any(|it| it.includes(*kind))) {
        let last = cursor.entry(kind as u8).or_default();
        let backlog = integer(now.0.saturating_sub(SAMPLES_BACKLOG_MS).saturating_mul(1000));
        let after = if kind == EntryKind::Sample { backlog.max(*last) } else { *last };
        let mut rows = statement.query(params![kind as u8, me.0.to_be_bytes(), after])?;
        let mut list = Vec::new();
        while bytes < BATCH_BYTES
            && let Some(row) = rows.next()?
        {
            let [project, service] =
                [2, 3].map(|column| entries::text(row, column).map(str::to_owned));
            let data = entries::blob(row, 4).to_vec();
            *last = row.get(0)?;
            bytes += data.len();
            list.push(StoredEntry { sequence: *last, at_ms: row.get(1)?, project, service, data });
        }
        if !list.is_empty() {
            batch.push((kind as u8, list));
        }
    }
    Ok(batch)
}

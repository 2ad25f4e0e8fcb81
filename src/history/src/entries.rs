//! The rows of the table of entries.

use fizz_model::{NodeId, WallTime};
use rusqlite::{Connection, Row, Statement, params};
use serde::{Deserialize, Serialize};

use crate::database::{Database, Durability, Error, integer};

/// The kind of an entry. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum EntryKind {
    /// An event.
    Event = 1,
    /// An entry of the audit trail.
    Audit = 2,
    /// The exit of a container.
    Exit = 3,
    /// One measurement of a node and its services.
    Sample = 4,
    /// The measurements of five minutes. Each node derives them from the samples that it has.
    Rollup = 5,
    /// The output of a migration or of a failed replica.
    Run = 6,
}

/// An entry that is not written yet.
pub(crate) struct Entry {
    pub(crate) kind: EntryKind,
    pub(crate) at: WallTime,
    pub(crate) project: Option<String>,
    pub(crate) service: Option<String>,
    pub(crate) data: Vec<u8>,
}

/// An entry as it is stored and copied.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoredEntry {
    /// Increases with each entry of the same kind and origin.
    pub(crate) sequence: i64,
    pub(crate) at_ms: i64,
    pub(crate) project: Option<String>,
    pub(crate) service: Option<String>,
    pub(crate) data: Vec<u8>,
}

pub(crate) fn text<'a>(row: &'a Row<'_>, column: usize) -> Option<&'a str> {
    let value = row.get_ref(column).ok()?;
    // Damaged text must not pass for a missing project, which every client may see.
    value.as_str_or_null().unwrap_or(Some(""))
}

pub(crate) fn blob<'a>(row: &'a Row<'_>, column: usize) -> &'a [u8] {
    row.get_ref(column).ok().and_then(|value| value.as_blob().ok()).unwrap_or_default()
}

pub(crate) fn origin(row: &Row<'_>, column: usize) -> NodeId {
    NodeId(blob(row, column).try_into().map_or(0, u128::from_be_bytes))
}

/// The statements that add entries. They are parsed once for all entries of a transaction.
pub(crate) struct EntryWriter<'a> {
    last_sequence: Statement<'a>,
    insert: Statement<'a>,
}

impl<'a> EntryWriter<'a> {
    pub(crate) fn new(connection: &'a Connection) -> Result<Self, Error> {
        let last_sequence = connection.prepare(
            "SELECT coalesce(max(sequence), 0) FROM entries WHERE kind = ?1 AND origin = ?2",
        )?;
        let insert = connection.prepare(
            "INSERT OR REPLACE INTO entries (kind, origin, sequence, at_ms, project, service, data)
             VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)",
        )?;
        Ok(Self { last_sequence, insert })
    }

    /// The highest sequence number of an origin's entries, or 0.
    pub(crate) fn last_sequence(&mut self, kind: EntryKind, origin: NodeId) -> Result<i64, Error> {
        let origin = origin.0.to_be_bytes();
        Ok(self.last_sequence.query_row(params![kind as u8, origin], |row| row.get(0))?)
    }

    /// Stores an entry, in place of one with the same kind, origin and sequence number.
    pub(crate) fn insert(
        &mut self,
        kind: EntryKind,
        origin: NodeId,
        entry: &StoredEntry,
    ) -> Result<(), Error> {
        let StoredEntry { sequence, at_ms, project, service, data } = entry;
        let origin = origin.0.to_be_bytes();
        self.insert
            .execute(params![kind as u8, origin, sequence, at_ms, project, service, data])?;
        Ok(())
    }
}

/// Writes entries of this node.
pub(crate) fn append(
    database: &mut Database,
    me: NodeId,
    entries: &[Entry],
    now: WallTime,
) -> Result<(), Error> {
    let has_only_samples = entries.iter().all(|entry| entry.kind == EntryKind::Sample);
    let durability = if has_only_samples { Durability::Eventual } else { Durability::Immediate };
    database.transaction(durability, |transaction| {
        let mut writer = EntryWriter::new(transaction)?;
        for Entry { kind, at, project, service, data } in entries {
            // It is at least the time in microseconds, so that a new file continues after the copies of a lost one.
            let sequence = writer
                .last_sequence(*kind, me)?
                .saturating_add(1)
                .max(integer(now.0.saturating_mul(1000)));
            let stored = StoredEntry {
                sequence,
                at_ms: integer(at.0),
                project: project.clone(),
                service: service.clone(),
                data: data.clone(),
            };
            writer.insert(*kind, me, &stored)?;
        }
        Ok(())
    })
}

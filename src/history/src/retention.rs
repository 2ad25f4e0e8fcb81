//! Removes entries that are too old, and the least important ones when the file is too large.

use fizz_model::WallTime;
use rusqlite::{Connection, params};

use crate::{
    Error,
    database::{Database, Durability, SIZE_MIN, integer},
    entries::EntryKind,
    samples::{self, SAMPLES_KEPT_MS},
};

const DAY_MS: u64 = 24 * 3_600_000;

const LOGS_KEPT_MS: u64 = 7 * DAY_MS;

/// How long entries are kept, in the order in which they make room.
const KEPT_MS: [(EntryKind, u64); 5] = [
    (EntryKind::Rollup, 30 * DAY_MS),
    (EntryKind::Event, 30 * DAY_MS),
    (EntryKind::Run, 30 * DAY_MS),
    (EntryKind::Exit, 30 * DAY_MS),
    (EntryKind::Audit, 366 * DAY_MS),
];

/// The time between two searches for old entries, once a search has found none.
const EXPIRY_INTERVAL_MS: u64 = 60_000;

/// How many rows one transaction removes. Each is about a mebibyte at most, so the write-ahead log stays small.
const ENTRIES_PER_STEP: u32 = 128;
const CHUNKS_PER_STEP: u32 = 16;

/// The part of the size limit that is reserved for the write-ahead log, and for a write before room is made.
const RESERVED_BYTES: u64 = 16 << 20;

/// The history shrinks to keep this much of its disk free. It never shrinks below the smallest limit, as it must tell
/// why the disk became full.
const FREE_BYTES_MIN: u64 = 128 << 20;

/// Applies the limits of age and size. Old entries go a step at a time.
pub(crate) fn enforce(database: &mut Database, now: WallTime) -> Result<(), Error> {
    let mut size = size_of(database.connection()?)?;
    let free = rustix::fs::statvfs(&database.path)
        .map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
    let limit = size_limit(database.size_max, size, free);
    while limit < size && database.transaction(Durability::Eventual, |it| make_room(it, now))? {
        size = size_of(database.connection()?)?;
    }
    let is_recent = |at: WallTime| at.0.abs_diff(now.0) < EXPIRY_INTERVAL_MS;
    if !database.expired_at.is_some_and(is_recent) {
        let reached = database.proven_time.as_ref().map_or(now, |proven| proven().min(now));
        let has_removed = database.transaction(Durability::Eventual, |it| expire(it, reached))?;
        database.expired_at = (!has_removed).then_some(now);
    }
    Ok(())
}

pub(crate) fn size_limit(size_max: u64, size: u64, free: u64) -> u64 {
    let on_disk = size.saturating_add(free).saturating_sub(FREE_BYTES_MIN);
    on_disk.min(size_max.saturating_sub(RESERVED_BYTES)).max(SIZE_MIN - RESERVED_BYTES)
}

fn size_of(connection: &Connection) -> Result<u64, Error> {
    let value = |name| connection.pragma_query_value(None, name, |row| row.get::<_, i64>(0));
    Ok((value("page_count")? * value("page_size")?).unsigned_abs())
}

/// Removes some of the rows that are too old. Returns whether there were any.
fn expire(connection: &Connection, now: WallTime) -> Result<bool, Error> {
    let before = |kept_ms| now.0.saturating_sub(kept_ms);
    let mut has_removed = remove_logs(connection, before(LOGS_KEPT_MS))?;
    has_removed |= samples::roll_up(connection, before(SAMPLES_KEPT_MS))?;
    for (kind, kept_ms) in KEPT_MS {
        has_removed |= remove_entries(connection, kind, before(kept_ms))?;
    }
    Ok(has_removed)
}

/// Removes the oldest of the least important rows. Returns whether there were any.
fn make_room(connection: &Connection, now: WallTime) -> Result<bool, Error> {
    if remove_logs(connection, u64::MAX)? || samples::roll_up(connection, now.0)? {
        return Ok(true);
    }
    for (kind, _) in KEPT_MS {
        if remove_entries(connection, kind, u64::MAX)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn remove_logs(connection: &Connection, before_ms: u64) -> Result<bool, Error> {
    let statement = "DELETE FROM logs WHERE id IN (SELECT id FROM logs WHERE removed_ms < ?1 ORDER BY removed_ms, id LIMIT ?2)";
    Ok(connection.execute(statement, params![integer(before_ms), CHUNKS_PER_STEP])? > 0)
}

fn remove_entries(connection: &Connection, kind: EntryKind, before_ms: u64) -> Result<bool, Error> {
    let statement = "DELETE FROM entries WHERE rowid IN (SELECT rowid FROM entries WHERE kind = ?1 AND at_ms < ?2 ORDER BY at_ms LIMIT ?3)";
    let deleted =
        connection.execute(statement, params![kind as u8, integer(before_ms), ENTRIES_PER_STEP])?;
    Ok(deleted > 0)
}

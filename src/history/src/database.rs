//! The SQLite file: its schema, its transactions, and the recovery from damage.

use std::{
    fs, io,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use fizz_model::WallTime;
use rusqlite::{Connection, ErrorCode, OpenFlags, Transaction};
use tracing::warn;

pub(crate) const FILE_NAME: &str = "history.db";

/// The version of the schema and of the formats of entries, on disk and in copies.
pub(crate) const FORMAT_VERSION: u8 = 1;

/// The lowest limit of the size.
pub const SIZE_MIN: u64 = 32 << 20;

/// `auto_vacuum` lets the file shrink, and must be set first. The cache size is in KiB.
const SETTINGS: &str =
    "PRAGMA auto_vacuum = FULL; PRAGMA journal_mode = WAL; PRAGMA wal_autocheckpoint = 256;
    PRAGMA journal_size_limit = 2097152; PRAGMA cache_size = -512; PRAGMA temp_store = MEMORY;";

const SCHEMA: &str = "
    CREATE TABLE entries (
        kind INTEGER NOT NULL, origin BLOB NOT NULL, sequence INTEGER NOT NULL, at_ms INTEGER NOT NULL,
        project TEXT, service TEXT, data BLOB NOT NULL, UNIQUE (kind, origin, sequence)
    ) STRICT;
    CREATE INDEX entries_by_time ON entries (kind, at_ms);
    CREATE TABLE logs (
        id INTEGER PRIMARY KEY AUTOINCREMENT, removed_ms INTEGER NOT NULL, project TEXT NOT NULL, service TEXT NOT NULL,
        container TEXT NOT NULL, name TEXT NOT NULL, first_ms INTEGER NOT NULL, last_ms INTEGER NOT NULL,
        lines_after INTEGER NOT NULL, data BLOB NOT NULL
    ) STRICT;
    CREATE INDEX logs_by_container ON logs (container);
    CREATE INDEX logs_by_removal ON logs (removed_ms);
    CREATE INDEX logs_by_project ON logs (project, last_ms, first_ms, lines_after, service, container);";

/// Why the history could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// SQLite has failed.
    #[error(transparent)]
    Database(#[from] rusqlite::Error),
    /// The file system has failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The file is damaged.
    #[error("the file is damaged: {0}")]
    Damaged(String),
    /// The file, or another node's copies, have a newer format.
    #[error("it has format {0}, which needs a newer version of Fizz")]
    NewerFormat(i64),
    /// Another node's copies are not valid.
    #[error("invalid data: {0}")]
    Invalid(#[from] postcard::Error),
    /// The daemon is stopping.
    #[error(transparent)]
    Stopping(#[from] tokio::task::JoinError),
}

impl Error {
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            Self::Database(error) => matches!(
                error.sqlite_error_code(),
                Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase)
            ),
            Self::Damaged(_) => true,
            Self::Io(_) | Self::NewerFormat(_) | Self::Invalid(_) | Self::Stopping(_) => false,
        }
    }
}

/// Whether a transaction waits until the disk has it. Either way, a power cut leaves the file intact.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Durability {
    Immediate,
    Eventual,
}

/// The one connection that writes.
pub(crate) struct Database {
    pub(crate) path: PathBuf,
    pub(crate) size_max: u64,
    /// When no entry was too old, unless old ones were found since then.
    pub(crate) expired_at: Option<WallTime>,
    /// The time that has certainly been reached, if the clock may be ahead of it.
    pub(crate) proven_time: Option<Box<dyn Fn() -> WallTime + Send + Sync>>,
    connection: Option<Connection>,
    /// What the connection is set to, once it has had a transaction.
    durability: Option<Durability>,
    /// The number of transactions that were committed.
    changes: u64,
}

impl Database {
    pub(crate) fn new(path: PathBuf, size_max: u64) -> Self {
        Self {
            path,
            size_max,
            expired_at: None,
            proven_time: None,
            connection: None,
            durability: None,
            changes: 0,
        }
    }

    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    pub(crate) fn open(&mut self) -> Result<(), Error> {
        self.connection().map(drop)
    }

    pub(crate) fn connection(&mut self) -> Result<&mut Connection, Error> {
        if self.connection.is_none() {
            self.durability = None;
        }
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => open_writer(&self.path).or_else(|error| {
                if !error.is_damage() {
                    return Err(error);
                }
                self.set_aside(&error)?;
                open_writer(&self.path)
            })?,
        };
        Ok(self.connection.insert(connection))
    }

    pub(crate) fn transaction<T>(
        &mut self,
        durability: Durability,
        work: impl FnOnce(&Transaction<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.set_durability(durability)?;
        let transaction = self.connection()?.transaction()?;
        let output = work(&transaction)?;
        transaction.commit()?;
        self.changes += 1;
        Ok(output)
    }

    fn set_durability(&mut self, durability: Durability) -> Result<(), Error> {
        self.open()?;
        if self.durability != Some(durability) {
            let synchronous = if durability == Durability::Immediate { "FULL" } else { "NORMAL" };
            self.connection()?.pragma_update(None, "synchronous", synchronous)?;
            self.durability = Some(durability);
        }
        Ok(())
    }

    /// Checks the whole file, after a query has met damage. The query may have read a file that is set aside already.
    pub(crate) fn verify(&mut self) -> Result<(), Error> {
        let result: String =
            self.connection()?.query_row("PRAGMA integrity_check(1)", [], |row| row.get(0))?;
        if result == "ok" { Ok(()) } else { Err(Error::Damaged(result)) }
    }

    /// Prepares the next attempt after an error.
    pub(crate) fn recover(&mut self, error: &Error) {
        if error.is_damage()
            && let Err(error) = self.set_aside(error)
        {
            warn!(%error, "can't set the damaged history aside");
        }
    }

    fn set_aside(&mut self, why: &Error) -> io::Result<()> {
        warn!(%why, path = %self.path.display(), "the history is damaged; beginning a new one");
        self.connection = None;
        remove_journal(&self.path)?;
        fs::rename(&self.path, damaged_path(&self.path))
    }

    pub(crate) fn delete(&mut self) -> Result<(), Error> {
        self.connection = None;
        remove_journal(&self.path)?;
        remove(&damaged_path(&self.path))?;
        Ok(remove(&self.path)?)
    }
}

fn open_writer(path: &Path) -> Result<Connection, Error> {
    // SQLite gives its other files the mode of this one. Closing a file releases the process's locks on it, so an
    // existing one is not opened.
    if !path.exists() {
        remove_journal(path)?;
        fs::File::options().write(true).create_new(true).mode(0o600).open(path)?;
    }
    let mut connection = Connection::open_with_flags(
        path,
        OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX,
    )?;
    let version = checked_version(&connection)?;
    connection.execute_batch(SETTINGS)?;
    if version == 0 {
        let transaction = connection.transaction()?;
        transaction.execute_batch(SCHEMA).map_err(|error| match error.sqlite_error_code() {
            // The tables exist, so the version is wrong.
            None | Some(ErrorCode::Unknown) => Error::Damaged(error.to_string()),
            Some(_) => error.into(),
        })?;
        transaction.pragma_update(None, "user_version", FORMAT_VERSION)?;
        transaction.commit()?;
    }
    Ok(connection)
}

pub(crate) fn open_reader(path: &Path) -> Result<Connection, Error> {
    let connection = Connection::open_with_flags(
        path,
        OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX,
    )?;
    checked_version(&connection)?;
    connection.execute_batch("PRAGMA cache_size = -512; PRAGMA temp_store = MEMORY;")?;
    Ok(connection)
}

fn checked_version(connection: &Connection) -> Result<i64, Error> {
    let version: i64 = connection.pragma_query_value(None, "user_version", |row| row.get(0))?;
    if version > i64::from(FORMAT_VERSION) { Err(Error::NewerFormat(version)) } else { Ok(version) }
}

pub(crate) fn damaged_path(path: &Path) -> PathBuf {
    path.with_extension("db.damaged")
}

fn remove_journal(path: &Path) -> io::Result<()> {
    remove(&path.with_extension("db-wal"))?;
    remove(&path.with_extension("db-shm"))
}

fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// A time or a count as SQLite's integer.
pub(crate) fn integer(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

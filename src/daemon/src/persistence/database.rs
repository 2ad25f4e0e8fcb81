//! The database file of a node. After a failed write it is reopened, as redb (the embedded key-value store) requires.
//! While the disk is not writable, a copy in memory is read instead.

use std::{
    path::{Path, PathBuf},
    sync::{
        PoisonError, RwLock, RwLockReadGuard,
        atomic::{AtomicBool, Ordering},
    },
};

use redb::{
    Builder, Database, DatabaseError, Error, StorageBackend, StorageError, WriteTransaction,
    backends::InMemoryBackend,
};

/// The size of redb's page cache. It is small, as the state is only read once, at the start.
const CACHE_BYTES_MAX: usize = 1 << 20;

/// The database file of a node.
#[derive(Debug)]
pub(crate) struct DatabaseFile {
    path: PathBuf,
    source: RwLock<Source>,
    /// Whether a write has failed since the file was opened.
    has_failed: AtomicBool,
}

/// The database that is open.
#[derive(Debug)]
enum Source {
    File(Database),
    /// A copy of the file in memory, as the file cannot be opened for writing.
    MemoryCopy(Database),
    Closed,
}

impl DatabaseFile {
    /// Opens an existing file. This succeeds even if the disk is full or read-only. Then each [`Self::write`] tries to
    /// open the file again, and fails if that fails.
    pub(crate) fn open(path: &Path) -> Result<Self, DatabaseError> {
        let source = match open(path) {
            Ok(database) => Source::File(database),
            Err(error) if is_disk_error(&error) => match load_copy(path) {
                Ok(database) => Source::MemoryCopy(database),
                Err(_) => return Err(error),
            },
            Err(error) => return Err(error),
        };
        Ok(Self {
            path: path.to_owned(),
            source: RwLock::new(source),
            has_failed: AtomicBool::new(false),
        })
    }

    /// Reads the durable data.
    pub(crate) fn read<T>(
        &self,
        read: impl FnOnce(&Database) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if self.has_failed.load(Ordering::SeqCst) {
            // redb refuses reads after a failed write. If the file cannot be reopened, this loads a copy, and is no
            // error.
            drop(self.reopen());
        }
        match &*self.source() {
            Source::File(database) | Source::MemoryCopy(database) => read(database),
            Source::Closed => Err(Error::DatabaseClosed),
        }
    }

    /// Makes a change durable, completely or not at all.
    pub(crate) fn write(
        &self,
        write: impl FnOnce(&WriteTransaction) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if self.has_failed.load(Ordering::SeqCst) || !matches!(&*self.source(), Source::File(_)) {
            self.reopen()?;
        }
        let source = self.source();
        let Source::File(database) = &*source else { return Err(Error::DatabaseClosed) };
        commit(database, write).inspect_err(|_| self.has_failed.store(true, Ordering::SeqCst))
    }

    fn reopen(&self) -> Result<(), Error> {
        let mut source = self.source.write().unwrap_or_else(PoisonError::into_inner);
        // Closed first, as redb locks the file while it is open.
        if matches!(&*source, Source::File(_)) {
            *source = Source::Closed;
        }
        match open(&self.path) {
            Ok(database) => {
                *source = Source::File(database);
                self.has_failed.store(false, Ordering::SeqCst);
                Ok(())
            }
            Err(error) => {
                if matches!(&*source, Source::Closed)
                    && let Ok(database) = load_copy(&self.path)
                {
                    *source = Source::MemoryCopy(database);
                    self.has_failed.store(false, Ordering::SeqCst);
                }
                Err(error.into())
            }
        }
    }

    fn source(&self) -> RwLockReadGuard<'_, Source> {
        self.source.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Carries out the writes in one transaction.
fn commit(
    database: &Database,
    write: impl FnOnce(&WriteTransaction) -> Result<(), Error>,
) -> Result<(), Error> {
    let transaction = database.begin_write()?;
    write(&transaction)?;
    transaction.commit()?;
    Ok(())
}

/// The settings for creating and opening databases.
pub(crate) fn builder() -> Builder {
    let mut builder = Builder::new();
    builder.set_cache_size(CACHE_BYTES_MAX);
    builder
}

/// Opens the file, and checks its integrity, so that damage is detected now and not at a later read.
fn open(path: &Path) -> Result<Database, DatabaseError> {
    builder().set_check_integrity_on_open(true).open(path)
}

fn load_copy(path: &Path) -> Result<Database, DatabaseError> {
    let bytes = std::fs::read(path).map_err(StorageError::Io)?;
    let memory = InMemoryBackend::new();
    memory.set_len(bytes.len() as u64)?;
    memory.write(0, &bytes)?;
    builder().set_check_integrity_on_open(true).create_with_backend(memory)
}

/// Whether the disk or its permissions are the reason, and not the content of the file.
fn is_disk_error(error: &DatabaseError) -> bool {
    use std::io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
    let DatabaseError::Storage(StorageError::Io(error)) = error else { return false };
    !matches!(error.kind(), InvalidData | NotFound | UnexpectedEof)
}

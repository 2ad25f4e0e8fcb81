//! The queue of new entries, and the threads that write and read the file.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use fizz_model::{NodeId, WallTime};
use rusqlite::Connection;
use tokio::sync::{Notify, Semaphore, watch};
use tracing::warn;

use crate::{
    database::{self, Database, Error},
    entries::{self, Entry, EntryKind},
    retention,
};

/// How long entries wait for further ones, so that they share a transaction. A power cut can lose them meanwhile.
const WRITE_DELAY: Duration = Duration::from_millis(200);

/// How long a query waits for the entries that are queued.
const FLUSH_WAIT: Duration = Duration::from_secs(2);

/// The size of the entries that wait for the disk. Beyond it only audit entries are accepted, up to twice the size.
const QUEUE_BYTES_MAX: usize = 4 << 20;

/// How many queries run at the same time. Each blocks a thread.
const READERS_MAX: usize = 2;

/// A node's history. Cheap to clone.
#[derive(Clone)]
pub struct History(Arc<Shared>);

struct Shared {
    me: NodeId,
    path: PathBuf,
    clock: Box<dyn Fn() -> WallTime + Send + Sync>,
    queue: Mutex<Queue>,
    has_queued: Notify,
    /// Changes when entries of this node were written.
    written: watch::Sender<()>,
    /// The same, unless they were only samples.
    written_besides_samples: watch::Sender<()>,
    /// A disk that hangs blocks only the thread that holds this lock.
    database: Arc<tokio::sync::Mutex<Database>>,
    readers: Arc<Semaphore>,
    /// Why the last write failed, if it did.
    failure: Mutex<Option<String>>,
}

#[derive(Default)]
struct Queue {
    entries: Vec<Entry>,
    bytes: usize,
}

impl History {
    /// The history in a data directory. The file is opened when it is first needed.
    pub fn new(
        data_dir: &Path,
        me: NodeId,
        size_max: u64,
        clock: impl Fn() -> WallTime + Send + Sync + 'static,
    ) -> Self {
        let path = data_dir.join(database::FILE_NAME);
        Self(Arc::new(Shared {
            me,
            database: Arc::new(Database::new(path.clone(), size_max).into()),
            path,
            clock: Box::new(clock),
            queue: Mutex::default(),
            has_queued: Notify::new(),
            written: watch::Sender::new(()),
            written_besides_samples: watch::Sender::new(()),
            readers: Arc::new(Semaphore::new(READERS_MAX)),
            failure: Mutex::default(),
        }))
    }

    /// Measures ages by `proven_time` if the clock is ahead of it, so that a wrong clock removes nothing. Call this before
    /// the history is used.
    #[must_use]
    pub fn with_proven_time(
        self,
        proven_time: impl Fn() -> WallTime + Send + Sync + 'static,
    ) -> Self {
        if let Ok(mut database) = self.0.database.try_lock() {
            database.proven_time = Some(Box::new(proven_time));
        }
        self
    }

    /// Writes entries as they are recorded. Never returns; call [`Self::flush`] after dropping it.
    pub async fn run(&self) {
        loop {
            self.0.has_queued.notified().await;
            tokio::time::sleep(WRITE_DELAY).await;
            // `problem` reports the error, and the next entry causes another attempt.
            drop(self.flush().await);
        }
    }

    /// Writes the entries that are queued. They stay in the queue if that fails.
    pub async fn flush(&self) -> Result<(), Error> {
        let shared = Arc::clone(&self.0);
        self.write(move |database, now| {
            let Queue { entries, bytes } = std::mem::take(&mut *lock(&shared.queue));
            if entries.is_empty() {
                return database.open();
            }
            let result = entries::append(database, shared.me, &entries, now);
            match result {
                Ok(()) => {
                    shared.written.send_replace(());
                    if entries.iter().any(|entry| entry.kind != EntryKind::Sample) {
                        shared.written_besides_samples.send_replace(());
                    }
                }
                Err(_) => {
                    let mut queue = lock(&shared.queue);
                    queue.entries.splice(..0, entries);
                    queue.bytes += bytes;
                }
            }
            // A write that has failed for lack of space needs this most.
            let made_room = retention::enforce(database, now);
            result.and(made_room)
        })
        .await
    }

    /// Changes whenever this node has written entries of its own.
    #[must_use]
    pub fn written(&self) -> watch::Receiver<()> {
        self.0.written.subscribe()
    }

    /// The same, but not for samples, which even a node at rest writes all the time.
    #[must_use]
    #[doc(hidden)]
    pub fn written_besides_samples(&self) -> watch::Receiver<()> {
        self.0.written_besides_samples.subscribe()
    }

    /// What is wrong with the history, and what to do about it. This may wait for the disk.
    #[must_use]
    pub fn problem(&self) -> Option<(String, String)> {
        let failure = lock(&self.0.failure).clone();
        if let Some(why) = failure {
            let hint =
                "check the node's disk; recording continues by itself once the file is writable";
            return Some((
                format!("can't write {}: {why}", self.0.path.display()),
                hint.to_owned(),
            ));
        }
        let damaged = database::damaged_path(&self.0.path);
        let hint = format!("check the node's disk, then delete {}", damaged.display());
        damaged.exists().then(|| ("its file was damaged, so a new one was begun".to_owned(), hint))
    }

    /// Deletes the history, as a node does that leaves its cluster.
    pub async fn delete(&self) -> Result<(), Error> {
        *lock(&self.0.queue) = Queue::default();
        self.write(|database, _| database.delete()).await
    }

    pub(crate) fn me(&self) -> NodeId {
        self.0.me
    }

    pub(crate) fn enqueue(&self, entry: Entry) {
        let mut queue = lock(&self.0.queue);
        let bytes_max =
            if entry.kind == EntryKind::Audit { 2 * QUEUE_BYTES_MAX } else { QUEUE_BYTES_MAX };
        if queue.bytes < bytes_max {
            queue.bytes += entry.data.len();
            queue.entries.push(entry);
        }
        self.0.has_queued.notify_one();
    }

    pub(crate) async fn write<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Database, WallTime) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let mut database = Arc::clone(&self.0.database).lock_owned().await;
        let shared = Arc::clone(&self.0);
        tokio::task::spawn_blocking(move || {
            let changes = database.changes();
            let result = work(&mut database, (shared.clock)());
            let mut failure = lock(&shared.failure);
            match &result {
                Ok(_) if changes != database.changes() => *failure = None,
                Ok(_) => {}
                Err(error) => {
                    if failure.replace(error.to_string()).is_none() {
                        warn!(%error, path = %shared.path.display(), "can't record history");
                    }
                    drop(failure);
                    database.recover(error);
                }
            }
            result
        })
        .await?
    }

    /// Runs a query on all that was recorded so far.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Connection) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        // What was written before a disk became full or slow is still readable.
        drop(tokio::time::timeout(FLUSH_WAIT, self.flush()).await);
        let permit = Arc::clone(&self.0.readers).acquire_owned().await;
        let path = self.0.path.clone();
        let result = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            query(&database::open_reader(&path)?)
        })
        .await?;
        if result.as_ref().is_err_and(Error::is_damage) {
            drop(self.write(|database, _| database.verify()).await);
        }
        result
    }
}

/// Nothing can panic while these locks are held.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

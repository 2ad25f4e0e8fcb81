//! Commits to the disk, and the actions that are deferred until a commit is durable.
//!
//! Group commit: one commit runs at a time, and later updates join the next one. So a slow disk makes the groups
//! larger, but delays nothing else: a node whose disk stalls still answers the others.
//!
//! An outage begins when a write fails, for example because the disk is full. The write is retried each second. During
//! the outage no action is deferred, so that running containers are still managed. If the daemon ends during that time,
//! the next one learns their state from the runtime. The outage ends only once the disk has space for the write that
//! failed: a smaller one may fit earlier, but the large one would fail again. Requests that remove something are
//! accepted if they fit: then the outage is suspended for [`RETRY_INTERVAL`], and writes are durable as usual.
//!
//! A disk that *stalls* neither fails a write nor finishes it. [`crate::stall`] decides what the node does meanwhile.

use std::{
    collections::{BTreeMap, VecDeque},
    future::Future,
    pin::Pin,
    sync::Arc,
    time::Duration,
};

use fizz_api::Metrics;
use fizz_cluster::state::{Row, StateUpdate};
use fizz_model::Millis;
use tokio::time::{Instant, sleep_until};
use tracing::{info, warn};

use crate::{
    store::{Store, StoreError},
    tasks,
};

type Commit = Pin<Box<dyn Future<Output = Result<(), FailedWrite>> + Send>>;

/// The pause between two attempts to write during an outage.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A write that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailedWrite {
    /// The reason, as text for users.
    pub(crate) why: Arc<str>,
    /// The size of the write.
    pub(crate) bytes: usize,
}

impl FailedWrite {
    fn new(error: &StoreError, bytes: usize) -> Self {
        Self { why: error.to_string().into(), bytes }
    }
}

/// Writes updates of the state to the disk, and holds the actions that are deferred until the updates are durable.
pub(crate) struct Commits<T> {
    store: Arc<Store>,
    metrics: Arc<Metrics>,
    /// The updates for the next commit.
    updates: Vec<StateUpdate>,
    /// The number of batches of updates so far. The batches are numbered from 1.
    batch_count: u64,
    /// The commit that runs, and the last batch that it includes.
    running_commit: Option<(u64, Commit)>,
    /// The deferred actions, each with the last batch that must be durable before it.
    deferred: VecDeque<(u64, T)>,
    outage: Option<Outage>,
    /// An outage that is suspended for removals, and until when.
    suspended: Option<(FailedWrite, Instant)>,
    /// The last batch that is durable.
    last_durable_batch: u64,
    /// The last batch whose updates were visible to readers (in the published snapshot of the state) before they were
    /// durable.
    last_early_read_batch: u64,
}

/// An outage of the disk: writes fail.
struct Outage {
    failed: FailedWrite,
    retry_at: Instant,
    /// The rows that are not written yet, each with its last value.
    rows: Arc<BTreeMap<Vec<u8>, Row>>,
    /// Whether a request that removes something waits for the next attempt.
    has_pending_removal: bool,
    /// Whether the running attempt is made for such a request, and not for the write that failed.
    is_removal_attempt: bool,
}

impl Outage {
    fn new(failed: FailedWrite) -> Self {
        Self {
            failed,
            // Without this pause, a write that always fails would restart the node in a busy loop.
            retry_at: Instant::now() + RETRY_INTERVAL,
            rows: Arc::default(),
            has_pending_removal: false,
            is_removal_attempt: false,
        }
    }
}

impl<T> Commits<T> {
    pub(crate) fn new(store: Arc<Store>, metrics: Arc<Metrics>) -> Self {
        Self {
            store,
            metrics,
            updates: vec![],
            batch_count: 0,
            running_commit: None,
            deferred: VecDeque::new(),
            outage: None,
            suspended: None,
            last_durable_batch: 0,
            last_early_read_batch: 0,
        }
    }

    /// Begins an outage because of this failed write. `None`: the disk works.
    pub(crate) fn set_outage(&mut self, failed: Option<FailedWrite>) {
        self.store.set_uncommitted_view(failed.is_some());
        self.outage = failed.map(Outage::new);
    }

    /// Why writes fail, during an outage.
    pub(crate) fn outage_reason(&self) -> Option<&Arc<str>> {
        self.outage.as_ref().map(|outage| &outage.failed.why)
    }

    /// Why requests that change the state are refused: the reason of the outage, even while it is suspended for
    /// removals.
    pub(crate) fn read_only_reason(&self) -> Option<&Arc<str>> {
        self.outage_reason().or_else(|| Some(&self.suspended.as_ref()?.0.why))
    }

    /// Retries the pending writes at once, for a request that removes something. [`Self::wait_for_commit`] returns
    /// after the attempt. If there is no outage then, the request can be accepted.
    pub(crate) fn retry_for_removal(&mut self) {
        if let Some(outage) = &mut self.outage {
            outage.has_pending_removal = true;
            outage.retry_at = Instant::now();
        }
    }

    /// Adds a batch of updates to the next commit.
    pub(crate) fn persist(&mut self, updates: Vec<StateUpdate>) {
        self.batch_count += 1;
        self.updates.extend(updates);
    }

    /// Queues an action until all updates so far are durable. Returns it at once if they are, or during an outage.
    pub(crate) fn defer(&mut self, action: T) -> Option<T> {
        if self.outage.is_some() || (self.updates.is_empty() && self.running_commit.is_none()) {
            return Some(action);
        }
        self.deferred.push_back((self.batch_count, action));
        None
    }

    /// Starts a commit if there are updates and no commit is running.
    pub(crate) fn start_commit(&mut self) {
        if self.outage.is_none() && self.running_commit.is_none() && !self.updates.is_empty() {
            let updates = std::mem::take(&mut self.updates);
            self.start_write(move |store| {
                let rows =
                    store.encode_rows(&updates).map_err(|error| FailedWrite::new(&error, 0))?;
                store
                    .write_rows(&rows)
                    .map_err(|error| FailedWrite::new(&error, total_bytes(&rows)))
            });
        }
    }

    /// Retries the pending writes of an outage.
    fn retry(&mut self) {
        let updates = std::mem::take(&mut self.updates);
        let Some(outage) = &mut self.outage else { return };
        let rows = Arc::make_mut(&mut outage.rows);
        match self.store.encode_rows(&updates) {
            Ok(new_rows) => rows.extend(new_rows.into_iter().map(|row| (row.key.clone(), row))),
            Err(error) => warn!(%error, "dropped a change that can't be encoded"),
        }
        outage.is_removal_attempt = std::mem::take(&mut outage.has_pending_removal);
        let rows = Arc::clone(&outage.rows);
        let bytes = outage.failed.bytes;
        let required_bytes = (!outage.is_removal_attempt).then_some(bytes);
        self.start_write(move |store| {
            let space_check = required_bytes.map_or(Ok(()), |bytes| store.check_free_space(bytes));
            let result = space_check.and_then(|()| store.write_rows(rows.values()));
            result.map_err(|error| FailedWrite::new(&error, bytes))
        });
    }

    fn start_write(
        &mut self,
        write: impl FnOnce(&Store) -> Result<(), FailedWrite> + Send + 'static,
    ) {
        let store = Arc::clone(&self.store);
        let metrics = Arc::clone(&self.metrics);
        let start = Instant::now();
        store.set_commit_started(Some(start.into_std()));
        let commit = async move {
            let result = tasks::blocking({
                let store = Arc::clone(&store);
                move || write(&store)
            });
            match result.await {
                Ok(result) => {
                    metrics.record_commit(start.elapsed());
                    result
                }
                Err(panic) => Err(FailedWrite::new(&store.io_error("write", &panic), 0)),
            }
        };
        self.running_commit = Some((self.batch_count, Box::pin(commit)));
    }

    /// Waits for the running commit, and returns the last batch that is durable after it. Pending while there is none.
    /// An error means that an outage has begun, and that all updates that are not durable yet are lost.
    pub(crate) async fn wait_for_commit(&mut self) -> Result<u64, FailedWrite> {
        loop {
            if self.running_commit.is_none()
                && let Some(outage) = &self.outage
            {
                sleep_until(outage.retry_at).await;
                self.retry();
            }
            if self.running_commit.is_none()
                && let Some((_, until)) = self.suspended
            {
                sleep_until(until).await;
                let failed = self.suspended.take().map(|(failed, _)| failed);
                self.set_outage(failed);
                continue;
            }
            let Some((last_batch, commit)) = &mut self.running_commit else {
                return std::future::pending().await;
            };
            let last_batch = *last_batch;
            let result = commit.await;
            self.running_commit = None;
            self.store.set_commit_started(None);
            match (result, &mut self.outage) {
                (Ok(()), outage) => {
                    if let Some(outage) = outage.take() {
                        self.end_outage(outage);
                    }
                    if self.last_early_read_batch <= last_batch {
                        self.store.set_uncommitted_view(false);
                    }
                    self.last_durable_batch = last_batch;
                    return Ok(last_batch);
                }
                (Err(failed), None) => {
                    // The outage lasts until the write that began the suspended outage fits, too.
                    let suspended_bytes =
                        self.suspended.take().map_or(0, |(failed, _)| failed.bytes);
                    return Err(FailedWrite { bytes: failed.bytes.max(suspended_bytes), ..failed });
                }
                (Err(failed), Some(outage)) => {
                    outage.failed.why = failed.why;
                    let pause =
                        if outage.has_pending_removal { Duration::ZERO } else { RETRY_INTERVAL };
                    outage.retry_at = Instant::now() + pause;
                    if std::mem::take(&mut outage.is_removal_attempt) {
                        return Ok(self.last_durable_batch);
                    }
                }
            }
        }
    }

    fn end_outage(&mut self, outage: Outage) {
        self.last_early_read_batch = self.batch_count;
        if outage.is_removal_attempt {
            self.suspended = Some((outage.failed, Instant::now() + RETRY_INTERVAL));
        } else {
            info!("the disk is writable again");
        }
    }

    /// Removes and returns the actions that were deferred until this batch is durable.
    pub(crate) fn take_due(&mut self, last_batch: u64) -> Vec<T> {
        let count = self.deferred.partition_point(|(batch, _)| *batch <= last_batch);
        self.deferred.drain(..count).map(|(_, action)| action).collect()
    }

    /// For how long the running commit has stalled, if it has.
    pub(crate) fn stall(&self) -> Option<Millis> {
        self.running_commit.as_ref().and_then(|_| self.store.stall())
    }

    /// Removes and returns the deferred actions that must not wait for a disk that has stalled.
    pub(crate) fn take_urgent(&mut self, is_urgent: impl Fn(&T) -> bool) -> Vec<T> {
        let deferred = std::mem::take(&mut self.deferred).into_iter();
        let (urgent, waiting): (VecDeque<_>, _) =
            deferred.partition(|(_, action)| is_urgent(action));
        self.deferred = waiting;
        if !urgent.is_empty() {
            self.last_early_read_batch = self.batch_count;
            self.store.set_uncommitted_view(true);
        }
        urgent.into_iter().map(|(_, action)| action).collect()
    }

    /// Removes and returns all deferred actions, after a failed commit.
    pub(crate) fn take_all(&mut self) -> impl Iterator<Item = T> {
        std::mem::take(&mut self.deferred).into_iter().map(|(_, action)| action)
    }
}

fn total_bytes(rows: &[Row]) -> usize {
    rows.iter().map(|row| row.key.len() + row.value.as_ref().map_or(0, Vec::len)).sum()
}

#[cfg(test)]
mod tests {
    use fizz_cluster::state::{Change, SecretPath};
    use fizz_model::WallTime;

    use super::*;
    use crate::persistence::disk::tests::{Scratch, SmallDisk};

    #[tokio::test]
    async fn a_failed_commit_blocks_nothing_and_is_retried() {
        let scratch = Scratch::new();
        let (store, mut state) = Store::open(&scratch.0, None).unwrap();
        let mut update = || {
            let path = SecretPath::Registry("example.com".to_owned());
            vec![state.write_change(Change::Secret(path, None), WallTime(1))]
        };
        let store = Arc::new(store);
        let mut commits = Commits::new(Arc::clone(&store), Arc::new(Metrics::new()));
        commits.set_outage(Some(FailedWrite { why: "it is full".into(), bytes: 100 }));
        commits.persist(update());
        assert_eq!((commits.defer('a'), commits.outage_reason().is_some()), (Some('a'), true));
        assert!(store.has_uncommitted_view());
        assert_eq!(commits.wait_for_commit().await.unwrap(), 1);
        assert!(commits.outage_reason().is_none() && !store.has_uncommitted_view());
        commits.persist(update());
        assert_eq!(commits.defer('b'), None);
        commits.start_commit();
        assert_eq!(commits.wait_for_commit().await.unwrap(), 2);
        assert_eq!(commits.take_due(2), ['b']);
    }

    #[tokio::test]
    async fn an_outage_lasts_until_the_failed_write_fits() {
        let disk = SmallDisk::new();
        let (store, _) = Store::open(&disk.0.0, None).unwrap();
        let filler = disk.fill();
        let file = std::fs::File::options().write(true).open(&filler).unwrap();
        file.set_len(file.metadata().unwrap().len() - (2 << 20)).unwrap();
        // An open file would keep its space when it is removed.
        drop(file);
        let mut commits = Commits::<()>::new(Arc::new(store), Arc::new(Metrics::new()));
        commits.set_outage(Some(FailedWrite { why: "it is full".into(), bytes: 4 << 20 }));
        let result = tokio::time::timeout(RETRY_INTERVAL * 2, commits.wait_for_commit()).await;
        assert!(result.is_err(), "there is space for half of the write");
        assert!(commits.outage_reason().unwrap().contains("No space left on device"));
        std::fs::remove_file(filler).unwrap();
        commits.wait_for_commit().await.unwrap();
        assert!(commits.outage_reason().is_none());
    }

    #[tokio::test]
    async fn a_removal_that_fits_is_accepted_during_an_outage() {
        let disk = SmallDisk::new();
        let (store, mut state) = Store::open(&disk.0.0, None).unwrap();
        let filler = disk.fill();
        let file = std::fs::File::options().write(true).open(&filler).unwrap();
        file.set_len(file.metadata().unwrap().len() - (2 << 20)).unwrap();
        drop(file);
        let mut commits = Commits::new(Arc::new(store), Arc::new(Metrics::new()));
        commits.set_outage(Some(FailedWrite { why: "it is full".into(), bytes: 4 << 20 }));
        commits.retry_for_removal();
        commits.wait_for_commit().await.unwrap();
        assert!(commits.outage_reason().is_none() && commits.read_only_reason().is_some());
        let path = SecretPath::Registry("example.com".to_owned());
        commits.persist(vec![state.write_change(Change::Secret(path, None), WallTime(1))]);
        assert_eq!(commits.defer('a'), None, "actions are deferred again");
        commits.start_commit();
        assert_eq!(commits.wait_for_commit().await.unwrap(), 1);
        assert_eq!(commits.take_due(1), ['a']);
        // The outage resumes until there is space for the failed write.
        assert!(tokio::time::timeout(RETRY_INTERVAL * 3, commits.wait_for_commit()).await.is_err());
        assert!(commits.outage_reason().is_some());
        std::fs::remove_file(filler).unwrap();
        commits.wait_for_commit().await.unwrap();
        assert!(commits.read_only_reason().is_none());
    }
}

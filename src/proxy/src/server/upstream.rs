//! What the proxy knows about a backend, across routes and configurations: its pooled connections, and whether it is
//! ejected.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use fizz_io::lock;
use tokio::time::Instant;

use super::connect::{Connection, Endpoint, Usage};
use crate::limits::{EJECTION_TIME, POOL_CONNECTIONS_MAX, POOL_IDLE_TIMEOUT};

#[derive(Debug)]
pub(super) struct Upstream {
    pub(super) endpoint: Endpoint,
    /// A pool for each worker, with the connection that was used last at the end. `None` if connections are not reused.
    pools: Box<[Mutex<Option<Vec<Pooled>>>]>,
    /// Whether `ejected_until` applies. Each request checks all backends of its route, and this flag avoids the lock.
    has_failed: AtomicBool,
    ejected_until: Mutex<Instant>,
}

#[derive(Debug)]
struct Pooled {
    connection: Connection,
    last_used: Instant,
}

impl Upstream {
    pub(super) fn new(endpoint: Endpoint, workers: usize) -> Self {
        // With the PROXY protocol a connection belongs to one client, so it is not pooled.
        let pool = |_| Mutex::new((!endpoint.proxy_protocol).then(Vec::new));
        Self {
            endpoint,
            pools: (0..workers).map(pool).collect(),
            has_failed: AtomicBool::new(false),
            ejected_until: Mutex::new(Instant::now()),
        }
    }

    pub(super) fn is_ejected(&self, now: Instant) -> bool {
        self.has_failed.load(Relaxed) && now < *lock(&self.ejected_until)
    }

    /// Makes requests prefer other backends for a while. The pooled connections are closed, as they may be dead, too.
    pub(super) fn eject(&self, now: Instant) {
        *lock(&self.ejected_until) = now + EJECTION_TIME;
        self.has_failed.store(true, Relaxed);
        self.retain(|_| false);
    }

    /// Closes the idle connections now, and the others after their requests.
    pub(super) fn retire(&self) {
        for pool in &self.pools {
            *lock(pool) = None;
        }
    }

    pub(super) fn close_expired_connections(&self, now: Instant) {
        self.retain(|pooled| {
            !pooled.connection.is_closed() && now < pooled.last_used + POOL_IDLE_TIMEOUT
        });
    }

    fn retain(&self, keep: impl Fn(&Pooled) -> bool) {
        for pool in &self.pools {
            lock(pool).iter_mut().for_each(|pool| pool.retain(&keep));
        }
    }

    /// Takes a connection from a worker's pool. An HTTP/2 connection is shared, and stays in the pool.
    pub(super) fn check_out(
        &self,
        worker: usize,
        usage: Usage,
        now: Instant,
    ) -> Option<Connection> {
        let mut pool = lock(&self.pools[worker]);
        let pool = pool.as_mut()?;
        let index = pool.iter().rposition(|pooled| pooled.connection.is_ready_for(usage))?;
        pool[index].last_used = now;
        pool[index].connection.share().or_else(|| Some(pool.remove(index).connection))
    }

    /// Records that the backend has accepted a connection.
    pub(super) fn register(&self, worker: usize, connection: &Connection) {
        self.has_failed.store(false, Relaxed);
        if let Some(shared) = connection.share() {
            self.check_in(worker, shared);
        }
    }

    fn check_in(&self, worker: usize, connection: Connection) {
        if let Some(pool) = &mut *lock(&self.pools[worker])
            && !connection.is_closed()
        {
            if pool.len() >= POOL_CONNECTIONS_MAX {
                pool.remove(0);
            }
            pool.push(Pooled { connection, last_used: Instant::now() });
        }
    }
}

/// The connection that a response is arriving on. When it is dropped, the connection returns to its pool.
///
/// hyper closes a connection whose response was not read to its end, and such a one is never ready again.
#[derive(Debug)]
pub(super) struct Lease {
    upstream: Arc<Upstream>,
    worker: usize,
    connection: Option<Connection>,
}

impl Lease {
    pub(super) fn new(upstream: Arc<Upstream>, worker: usize, connection: Connection) -> Self {
        Self { upstream, worker, connection: Some(connection) }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(connection @ Connection::Http1 { .. }) = self.connection.take() {
            self.upstream.check_in(self.worker, connection);
        }
    }
}

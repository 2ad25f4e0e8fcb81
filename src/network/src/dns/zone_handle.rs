//! The zone that a running server answers from.

use std::sync::{
    Arc, LazyLock, PoisonError, RwLock,
    atomic::{AtomicBool, Ordering},
};

use fizz_cluster::topology::zone::Zone;

type Build = Box<dyn FnOnce() -> Arc<Zone> + Send>;

/// Replaces the zone of a running server.
#[derive(Clone, Debug)]
pub struct ZoneHandle(Arc<RwLock<Arc<Version>>>);

#[derive(Debug)]
struct Version {
    zone: LazyLock<Arc<Zone>, Build>,
    was_queried: AtomicBool,
}

impl Version {
    fn new(build: Build) -> Arc<Self> {
        Arc::new(Self { zone: LazyLock::new(build), was_queried: AtomicBool::new(false) })
    }
}

impl ZoneHandle {
    pub(super) fn new(zone: Arc<Zone>) -> Self {
        Self(Arc::new(RwLock::new(Version::new(Box::new(|| zone)))))
    }

    /// Replaces the zone by one that `build` returns when a query needs it, which on an idle server may be never. If the
    /// previous zone had queries, `prepare` is called first, so that those of a busy server don't wait.
    pub fn set(&self, prepare: impl FnOnce(), build: impl FnOnce() -> Arc<Zone> + Send + 'static) {
        if self.current().was_queried.load(Ordering::Relaxed) {
            prepare();
        }
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Version::new(Box::new(build));
    }

    /// The zone for a query.
    pub(super) fn get(&self) -> Arc<Zone> {
        let current = self.current();
        current.was_queried.store(true, Ordering::Relaxed);
        Arc::clone(&current.zone)
    }

    fn current(&self) -> Arc<Version> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }
}

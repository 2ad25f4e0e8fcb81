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

    /// Replaces the zone.
    pub fn set(&self, zone: Arc<Zone>) {
        self.set_with(|| zone);
    }

    /// Replaces the zone by one that is built when a query needs it.
    #[doc(hidden)]
    pub fn set_with(&self, build: impl FnOnce() -> Arc<Zone> + Send + 'static) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Version::new(Box::new(build));
    }

    /// Whether a query has needed the current zone.
    #[doc(hidden)]
    #[must_use]
    pub fn was_queried(&self) -> bool {
        self.current().was_queried.load(Ordering::Relaxed)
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

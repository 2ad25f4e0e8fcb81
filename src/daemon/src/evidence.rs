//! What the daemon's components have observed, for the status and for alerts.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fizz_alerts::Evidence;

/// The evidence of a running node. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct SharedEvidence(Arc<Mutex<Evidence>>);

impl SharedEvidence {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Evidence> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

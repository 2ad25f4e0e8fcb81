//! Locks and tasks of the proxy.

use std::sync::{Arc, PoisonError, RwLock};

/// A value that is replaced as a whole. A reader keeps the version that it has loaded.
#[derive(Debug, Default)]
pub(super) struct Swap<T>(RwLock<Arc<T>>);

impl<T> Swap<T> {
    pub(super) fn load(&self) -> Arc<T> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Stores a value, and returns the previous one.
    pub(super) fn replace(&self, value: T) -> Arc<T> {
        let mut current = self.0.write().unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut current, Arc::new(value))
    }
}

/// Runs the task of a connection on the current thread.
#[expect(
    clippy::disallowed_methods,
    reason = "the task ends with its socket, and these are bounded"
)]
pub(super) fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    tokio::spawn(task);
}

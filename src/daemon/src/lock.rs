//! Locks a mutex whose data is valid at any moment.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// A panic ends the daemon, so only tests can poison a mutex.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

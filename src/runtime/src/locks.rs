//! One lock for each key, such as a container's id.

use tokio::sync::{Mutex, OwnedMutexGuard};

use super::weak_map::WeakMap;

/// Locks by key. A lock exists while a task holds it or waits for it.
pub struct KeyedLocks<K>(WeakMap<K, Mutex<()>>);

impl<K: Ord> Default for KeyedLocks<K> {
    fn default() -> Self {
        Self(WeakMap::new())
    }
}

impl<K: Ord> KeyedLocks<K> {
    /// Waits for the lock of a key. Waiters get it in the order of their calls.
    pub async fn lock(&self, key: K) -> OwnedMutexGuard<()> {
        self.0.get_or_default(key).lock_owned().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn a_lock_is_exclusive_per_key() {
        let locks = KeyedLocks::default();
        let first = locks.lock("a").await;
        assert!(locks.lock("a").now_or_never().is_none());
        assert!(locks.lock("b").now_or_never().is_some());
        drop(first);
        assert!(locks.lock("a").now_or_never().is_some());
    }
}

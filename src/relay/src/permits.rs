//! Counts what each peer holds, so that none can use up what the others need.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::{Arc, Mutex, PoisonError},
};

/// The number of permits that each key holds.
#[derive(Clone)]
pub(crate) struct Permits<K>(Arc<Mutex<BTreeMap<K, usize>>>);

/// It is returned when it is dropped.
pub(crate) struct Permit<K: Ord + Clone>(Permits<K>, K);

impl<K> Default for Permits<K> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Ord + Clone> Permits<K> {
    /// Whether a key holds any.
    pub(crate) fn has(&self, key: &K) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).contains_key(key)
    }

    /// A permit, unless the key holds `max` of them.
    pub(crate) fn acquire(&self, key: K, max: usize) -> Option<Permit<K>> {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if counts.get(&key).copied().unwrap_or(0) >= max {
            return None;
        }
        *counts.entry(key.clone()).or_default() += 1;
        Some(Permit(self.clone(), key))
    }
}

impl<K: Ord + Clone> Drop for Permit<K> {
    fn drop(&mut self) {
        let mut counts = self.0.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Entry::Occupied(mut count) = counts.entry(self.1.clone()) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

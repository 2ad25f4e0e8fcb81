//! Wraps secrets again after the cluster's key was rotated, or after `fizz secret lock` has changed the lock.

use std::sync::Arc;

use fizz_cluster::{secrets, state::Change};

use super::GarbageCollector;
use crate::{
    Now,
    secrets::wrapping::{desired_wrapping, stale_secrets, wrapping_keys},
    store::Store,
};

/// The maximum number of bytes of secrets that are wrapped again at once.
const REWRAPPED_BYTES_MAX: usize = 1 << 20;

impl GarbageCollector {
    /// Wraps secrets that have an older cluster key or lock with the newest ones. A user's concurrent change of a
    /// secret wins over this.
    ///
    /// The first node in the ring does it at once. The others follow after a grace period, as the first one may lack
    /// the lock's key, or may never have had the older key.
    pub(crate) fn rewrap_secrets(&mut self, store: &mut Store, now: Now) {
        let has_stale = stale_secrets(store).next().is_some();
        let ring_position = store.cluster.ring_position().unwrap_or_default();
        let is_overdue =
            self.timers.stale_secrets.has_expired(has_stale, ring_position, now.monotonic);
        if !is_overdue && !store.cluster.has_lowest_live_id() {
            return;
        }
        let Some(keys) = wrapping_keys(store) else { return };
        // Secrets that this node cannot unwrap do not change.
        let wrapped = stale_secrets(store).filter_map(|(path, sealed)| {
            let wrapped =
                secrets::rewrap(keys, desired_wrapping(keys, path, sealed).lock, sealed.clone());
            (wrapped != *sealed).then(|| (path.clone(), wrapped))
        });
        let mut budget = REWRAPPED_BYTES_MAX;
        let wrapped = wrapped.take_while(|(_, wrapped)| {
            let is_within_budget = budget > 0;
            budget = budget.saturating_sub(wrapped.ciphertext.len());
            is_within_budget
        });
        let changes: Vec<Change> =
            wrapped.map(|(path, wrapped)| Change::Secret(path, Some(Arc::new(wrapped)))).collect();
        for change in changes {
            store.write_low_priority(change, now);
        }
    }
}

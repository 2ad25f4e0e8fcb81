//! Keeps secrets wrapped with the newest cluster key and the current lock. Removed nodes may have an older key, and
//! people the shares of an older lock.

use std::sync::Arc;

use super::{
    Node, Now,
    secrets::{NAMED_SECRETS, is_wrapped_by_keys},
};
use crate::{
    secrets::{self, Wrapping, WrappingKeys},
    state::{Change, SealedSecret, SecretPath},
};

/// The maximum number of bytes of secrets that are wrapped again in one step.
const REWRAPPED_BYTES_MAX: usize = 1 << 20;

impl Node {
    /// Wraps a sealed secret with the newest cluster key and the current lock, if there is a cluster and all members
    /// support this.
    pub(super) fn wrap_secret(&self, path: &SecretPath, sealed: SealedSecret) -> SealedSecret {
        let keys = self.cluster.keys().filter(|_| self.state.supports(NAMED_SECRETS).is_ok());
        let Some(cluster) = keys.filter(|_| is_wrapped_by_keys(path)) else { return sealed };
        let locks = self.secrets_lock.keys();
        secrets::rewrap(WrappingKeys { cluster, locks }, locks.current_lock(), sealed)
    }

    /// Wraps secrets that have an older cluster key or lock with the newest ones. A user's concurrent change of a secret
    /// wins over this.
    ///
    /// The first member in the ring does it at once. The others follow after a grace period, as the first one may be
    /// locked, or may never have had the older key.
    pub(super) fn rewrap_secrets(&mut self, now: Now) {
        let has_stale = self.stale_secrets().next().is_some();
        let ring_position = self.cluster.ring_position().unwrap_or_default();
        let is_overdue =
            self.gc_timers.stale_secrets.has_expired(has_stale, ring_position, now.moment);
        if !is_overdue && !self.cluster.is_first_in_ring() {
            return;
        }
        let Some(keys) = self.wrapping_keys() else { return };
        // Secrets that this node cannot unwrap do not change.
        let wrapped = self.stale_secrets().filter_map(|(path, sealed)| {
            let wrapped =
                secrets::rewrap(keys, due_wrapping(keys, path, sealed).lock, sealed.clone());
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
        changes.into_iter().for_each(|change| self.write_derived(change, now));
    }

    /// The keys that secrets are wrapped again with; `None` while this node is locked, or a member cannot unwrap secrets.
    fn wrapping_keys(&self) -> Option<WrappingKeys<'_>> {
        let (cluster, locks) = (self.cluster.keys()?, self.secrets_lock.keys());
        let can_wrap = !locks.is_locked() && self.state.supports(NAMED_SECRETS).is_ok();
        can_wrap.then_some(WrappingKeys { cluster, locks })
    }

    /// The secrets that are not wrapped, or are wrapped with an older lock or with an older key that this node has.
    fn stale_secrets(&self) -> impl Iterator<Item = (&SecretPath, &SealedSecret)> {
        self.wrapping_keys().into_iter().flat_map(|keys| {
            let stored = self.state.secrets().iter().map(|(path, sealed)| (path, &**sealed));
            stored.filter(|(path, _)| is_wrapped_by_keys(path)).filter(move |(path, sealed)| {
                let due = due_wrapping(keys, path, sealed);
                secrets::wrapping_of(sealed).is_none_or(|wrapping| {
                    wrapping != due
                        && wrapping.epoch <= due.epoch
                        && keys.cluster.contains(wrapping.epoch)
                })
            })
        })
    }
}

/// The wrapping that a secret should have. The record of a lock stays wrapped with that lock itself.
fn due_wrapping(keys: WrappingKeys<'_>, path: &SecretPath, sealed: &SealedSecret) -> Wrapping {
    let own = secrets::wrapping_of(sealed).filter(|_| matches!(path, SecretPath::Lock(_)));
    let lock = own.map_or_else(|| keys.locks.current_lock(), |wrapping| wrapping.lock);
    Wrapping { epoch: keys.cluster.newest(), lock }
}

//! This node's view of the lock on the cluster's secrets: the lock keys that it has, and those that it is fetching.
//!
//! The lock's key is on no disk. The lock's record is encrypted with that key, and holds the age identity that decrypts
//! the secrets. That record is encrypted with the cluster's key, too.

use std::collections::BTreeSet;

use fizz_cluster::{
    gossip::{Key, Keyring},
    secrets::{LockContent, LockKeys, VaultError, WrappingKeys, secrets_lock_records, wrapping_of},
    state::ClusterState,
};
use fizz_model::SecretsLockId;

use crate::{Effect, SetSecretsKey};

/// This node's view of the lock on the cluster's secrets.
#[derive(Debug, Default)]
pub(crate) struct SecretsLock {
    keys: LockKeys,
    /// The locks whose keys are being fetched.
    fetching: BTreeSet<SecretsLockId>,
    /// The newest lock whose age identity was passed to the daemon.
    applied: Option<SecretsLockId>,
}

impl SecretsLock {
    /// The lock keys that this node has.
    pub(crate) fn keys(&self) -> &LockKeys {
        &self.keys
    }

    /// Adds the key of a lock, without a check.
    pub(crate) fn add_key(&mut self, lock: SecretsLockId, key: Key) {
        self.keys.add(lock, key);
    }

    /// Adds the key of a lock if it opens the lock's record.
    pub(crate) fn accept_key(
        &mut self,
        lock: SecretsLockId,
        key: Key,
        cluster: &Keyring,
        state: &ClusterState,
    ) -> Result<(), String> {
        let record = secrets_lock_records(state).find(|(id, _)| *id == lock);
        let (_, record) = record.ok_or("this lock was replaced by a newer one")?;
        let mut keys = self.keys.clone();
        keys.add(lock, key);
        LockContent::decrypt(WrappingKeys { cluster, locks: &keys }, record)
            .map_err(|error| error.to_string())?;
        self.keys = keys;
        Ok(())
    }

    /// Applies the lock records of the replicated state: opens those that this node has keys for, and fetches the other
    /// keys.
    pub(crate) fn apply_secrets_lock_records(
        &mut self,
        cluster: &Keyring,
        state: &ClusterState,
    ) -> Vec<Effect> {
        let mut effects = vec![];
        let mut newest = None;
        for (lock, record) in secrets_lock_records(state) {
            let is_locked = wrapping_of(record).is_some_and(|wrapping| wrapping.lock.is_some());
            let opened = LockContent::decrypt(WrappingKeys { cluster, locks: &self.keys }, record);
            // Any other error means that this node does not have the record's cluster key yet. A later call opens the
            // record.
            if matches!(opened, Err(VaultError::Locked)) && self.fetching.insert(lock) {
                effects.push(Effect::FetchLockKey(lock));
            }
            let content = opened.ok();
            let earlier_keys = content.iter().flat_map(LockContent::earlier_keys);
            for (lock, key) in earlier_keys {
                self.keys.add(lock, key);
            }
            newest = Some((lock, is_locked, content));
        }
        let Some((lock, is_locked, content)) = newest else { return effects };
        self.keys.set_current_lock(is_locked.then_some(lock));
        if self.applied < Some(lock)
            && let Some(content) = content
        {
            self.applied = Some(lock);
            let identity = content.identity();
            effects.push(Effect::SetSecretsKey(SetSecretsKey { identity, is_locked }));
        }
        effects
    }
}

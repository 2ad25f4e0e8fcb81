//! Lock keys, like the unlock key of Swarm's autolock. While the cluster's secrets are locked, decrypting them also
//! needs a key that is on no disk.

use std::collections::BTreeMap;

use fizz_model::SecretsLockId;

use crate::gossip::{Epoch, Key};

/// The maximum number of keys to keep, including those of earlier locks.
const KEYS_MAX: usize = 32;

/// The lock keys that this node has, in memory only.
#[derive(Clone, Default)]
pub struct LockKeys {
    keys: BTreeMap<SecretsLockId, Key>,
    /// The lock whose key wraps new secrets, if secrets are locked.
    current_lock: Option<SecretsLockId>,
}

impl std::fmt::Debug for LockKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LockKeys")
            .field("locks", &self.keys.keys())
            .field("current_lock", &self.current_lock)
            .finish()
    }
}

impl LockKeys {
    /// The lock whose key wraps new secrets, if secrets are locked.
    #[must_use]
    pub fn current_lock(&self) -> Option<SecretsLockId> {
        self.current_lock
    }

    /// Sets the lock whose key wraps new secrets; `None` if secrets are not locked.
    pub fn set_current_lock(&mut self, lock: Option<SecretsLockId>) {
        self.current_lock = lock;
    }

    /// A lock's key.
    #[must_use]
    pub fn get(&self, lock: SecretsLockId) -> Option<&Key> {
        self.keys.get(&lock)
    }

    /// Adds a lock's key.
    pub fn add(&mut self, lock: SecretsLockId, key: Key) {
        self.keys.entry(lock).or_insert(key);
        if self.keys.len() > KEYS_MAX {
            self.keys.pop_first();
        }
    }

    /// All keys, the oldest lock's first.
    pub fn iter(&self) -> impl Iterator<Item = (SecretsLockId, &Key)> {
        self.keys.iter().map(|(lock, key)| (*lock, key))
    }

    /// Whether secrets are locked and this node lacks the key.
    #[must_use]
    pub fn is_locked(&self) -> bool {
        self.current_lock.is_some_and(|lock| !self.keys.contains_key(&lock))
    }
}

/// The id of the next lock. It depends on the lock's key, so that two locks that users create on both sides of a
/// partition have different ids.
#[must_use]
pub fn next_lock_id(previous: Option<SecretsLockId>, key: &Key) -> SecretsLockId {
    let previous = Epoch(previous.map_or(0, |lock| lock.0));
    SecretsLockId(previous.next_with_root(key).0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_not_printed_and_the_oldest_excess_key_is_dropped() {
        let mut keys = LockKeys::default();
        (200..240).for_each(|lock| keys.add(SecretsLockId(lock), Key::new([lock as u8; 32])));
        assert_eq!((keys.keys.len(), keys.get(SecretsLockId(200))), (KEYS_MAX, None));
        assert!(!format!("{keys:?}").contains("231, 231"));
    }
}

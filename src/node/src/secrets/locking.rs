//! The request that locks the cluster's secrets as Swarm's autolock does, or removes their lock.
//!
//! While secrets are locked, the key that decrypts them is on no disk. A node that starts fetches it from another node.
//! If no node has it, users must enter enough Shamir shares of it.

use std::sync::Arc;

use fizz_cluster::{
    secrets::{LockContent, WrappingKeys, next_lock_id, secrets_lock_records},
    state::{Change, EncodingVersion, Feature, SecretPath},
};
use fizz_model::SecretsLockId;

use super::wrapping::require_secrets_lock_key;
use crate::{
    LockRequest, Now, Refusal, Response, gc::GarbageCollector, is_cluster_key_replicated,
    store::Store,
};

/// Locks need version 4 of the replicated state's encoding on all nodes.
const LOCKED_SECRETS: Feature =
    Feature { name: "locked secrets", encoding_version: EncodingVersion(4), first_release: "0.2" };

/// Locks the cluster's secrets with a new key, or removes the lock. Answered by [`Response::SecretsLocked`].
pub(crate) fn lock_secrets(
    store: &mut Store,
    gc: &mut GarbageCollector,
    request: &LockRequest,
    now: Now,
) -> Result<Response, Refusal> {
    let conflict = |error: &dyn std::fmt::Display| Refusal::Conflict(error.to_string());
    store.state.supports(LOCKED_SECRETS).map_err(|error| conflict(&error))?;
    require_secrets_lock_key(store)?;
    let cluster_keys = store.cluster.keys().ok_or_else(|| {
        conflict(&"this node is not in a cluster: run `fizz init`, even for one node")
    })?;
    if !is_cluster_key_replicated(&store.state, store.me, cluster_keys.newest()) {
        return Err(conflict(
            &"no other node has the cluster's new key yet, so losing this node would lose the secrets: try again when \
                 another node is alive, or remove dead nodes with `fizz node rm`",
        ));
    }
    let earlier_locks: Vec<SecretsLockId> =
        secrets_lock_records(&store.state).map(|(lock, _)| lock).collect();
    let lock = next_lock_id(earlier_locks.last().copied(), &request.key);
    let content = LockContent::new(&request.identity, store.secrets_lock.keys());
    let mut keys = store.secrets_lock.keys().clone();
    keys.add(lock, request.key.clone());
    let wrapping = WrappingKeys { cluster: cluster_keys, locks: &keys };
    let record = content.encrypt(wrapping, request.is_locked.then_some(lock));
    let record = record.map_err(|error| conflict(&error))?;
    store.secrets_lock.add_key(lock, request.key.clone());
    // The new record contains the keys of these locks, so their own records are deleted.
    let replaced = earlier_locks.into_iter().filter(|lock| keys.get(*lock).is_some());
    let mut changes: Vec<Change> =
        replaced.map(|lock| Change::Secret(SecretPath::Lock(lock), None)).collect();
    changes.push(Change::Secret(SecretPath::Lock(lock), Some(Arc::new(record))));
    store.write_batch(changes, now);
    store.apply_secrets_lock_records();
    gc.rewrap_secrets(store, now);
    Ok(Response::SecretsLocked(lock))
}

//! Wraps secrets with the newest cluster key and the current lock, and finds those that have older ones.
//!
//! The wrapping must be renewed, because removed nodes may know an older key, and users may still hold the Shamir
//! shares of an older lock.

use fizz_cluster::{
    secrets::{self, VaultError, Wrapping, WrappingKeys},
    state::{EncodingVersion, Feature, SealedSecret, SecretPath},
};

use crate::{Refusal, is_cluster_key_replicated, store::Store};

/// The version of the replicated state's encoding that introduced external secrets (`fizz secret create`), earlier
/// values of secrets, and wrapping.
pub const EXTERNAL_SECRETS: Feature = Feature {
    name: "external secrets",
    encoding_version: EncodingVersion(3),
    first_release: "0.2",
};

/// Wraps a sealed secret with the newest cluster key and the current lock, if there is a cluster and all members
/// support this.
pub(crate) fn wrap_secret(store: &Store, path: &SecretPath, sealed: SealedSecret) -> SealedSecret {
    let Some(cluster) = store.cluster.keys() else { return sealed };
    if store.state.supports(EXTERNAL_SECRETS).is_err() || !is_wrapped_by_keys(path) {
        return sealed;
    }
    let locks = store.secrets_lock.keys();
    secrets::rewrap(WrappingKeys { cluster, locks }, locks.current_lock(), sealed)
}

/// The keys to rewrap secrets with. `None` while this node lacks the lock's key, or a member is too old to unwrap
/// secrets. Also `None` while no other member has the newest key, as the secrets would be lost with this node.
pub(crate) fn wrapping_keys(store: &Store) -> Option<WrappingKeys<'_>> {
    let cluster = store.cluster.keys()?;
    let locks = store.secrets_lock.keys();
    let can_wrap = !locks.is_locked()
        && store.state.supports(EXTERNAL_SECRETS).is_ok()
        && is_cluster_key_replicated(&store.state, store.me, cluster.newest());
    can_wrap.then_some(WrappingKeys { cluster, locks })
}

/// The secrets that are not wrapped, or are wrapped with an older lock or with an older key that this node has.
pub(crate) fn stale_secrets(store: &Store) -> impl Iterator<Item = (&SecretPath, &SealedSecret)> {
    wrapping_keys(store).into_iter().flat_map(|keys| {
        let stored = store.state.secrets().iter().map(|(path, sealed)| (path, &**sealed));
        stored.filter(|(path, _)| is_wrapped_by_keys(path)).filter(move |(path, sealed)| {
            let desired = desired_wrapping(keys, path, sealed);
            secrets::wrapping_of(sealed).is_none_or(|wrapping| {
                wrapping != desired
                    && wrapping.epoch <= desired.epoch
                    && keys.cluster.contains(wrapping.epoch)
            })
        })
    })
}

/// Refuses to write a secret while this node lacks the key of the current lock.
pub(crate) fn require_secrets_lock_key(store: &Store) -> Result<(), Refusal> {
    if store.secrets_lock.keys().is_locked() {
        return Err(Refusal::Conflict(VaultError::Locked.to_string()));
    }
    Ok(())
}

/// The wrapping that a secret should have. The record of a lock stays wrapped with that lock itself.
pub(crate) fn desired_wrapping(
    keys: WrappingKeys<'_>,
    path: &SecretPath,
    sealed: &SealedSecret,
) -> Wrapping {
    let own = if matches!(path, SecretPath::Lock(_)) { secrets::wrapping_of(sealed) } else { None };
    let lock = own.map_or_else(|| keys.locks.current_lock(), |wrapping| wrapping.lock);
    Wrapping { epoch: keys.cluster.newest(), lock }
}

/// Whether the secret at a path is wrapped with the cluster's keys. The cluster's keys themselves are not: they are
/// encrypted for each member.
pub(super) fn is_wrapped_by_keys(path: &SecretPath) -> bool {
    match path {
        SecretPath::Project(..)
        | SecretPath::Registry(_)
        | SecretPath::JoinToken(_)
        | SecretPath::External(..)
        | SecretPath::PastVersion(..)
        | SecretPath::Lock(_)
        | SecretPath::Certificate(_)
        | SecretPath::AcmeAccount
        | SecretPath::Channel(_)
        | SecretPath::DnsProvider(_)
        | SecretPath::Source(_) => true,
        SecretPath::ClusterKey(..) => false,
    }
}

//! Requests that create and revoke the grants of access tokens.

use std::sync::Arc;

use fizz_cluster::{
    access::login_grant,
    state::{Change, ClusterState, EncodingVersion, Feature, GrantRecord},
};
use fizz_model::{GrantName, WallTime};

use super::{RecordCheck, RecordRequest, Refusal};

/// Grants need version 3 of the replicated state's encoding on all nodes.
const ACCESS_TOKENS: Feature =
    Feature { name: "access tokens", encoding_version: EncodingVersion(3), first_release: "0.2" };

/// The maximum number of access tokens in a cluster, as each remote request searches all of them.
const GRANTS_MAX: usize = 1024;

impl RecordRequest {
    /// Stores the grant of a new access token. `None` revokes the token: each node rejects it as soon as it receives
    /// this write.
    #[must_use]
    pub fn grant(name: GrantName, grant: Option<GrantRecord>) -> Self {
        let change = Change::Grant(name, grant.map(Arc::new));
        Self { change, feature: ACCESS_TOKENS, check: RecordCheck::Grant }
    }
}

/// Only an existing token can be revoked. The name of an expired token may be used again.
pub(crate) fn check_grant(
    state: &ClusterState,
    change: &Change,
    now: WallTime,
) -> Result<(), Refusal> {
    let Change::Grant(name, new_grant) = change else { return Ok(()) };
    let current = state.grants().get(name);
    if new_grant.is_none() {
        return match current {
            Some(_) => Ok(()),
            None => Err(Refusal::NotFound { what: "access token", name: name.to_string() }),
        };
    }
    if current.is_some_and(|grant| now < grant.expires) || login_grant(state, name, now).is_some() {
        return Err(Refusal::Conflict(format!(
            "access token `{name}` already exists: revoke it with `fizz access revoke {name}`, or choose another name"
        )));
    }
    if current.is_none() && state.grants().iter().count() >= GRANTS_MAX {
        return Err(Refusal::Conflict(format!(
            "the cluster has reached its limit of {GRANTS_MAX} access tokens: revoke unused ones"
        )));
    }
    Ok(())
}

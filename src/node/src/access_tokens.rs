//! Requests that create and revoke grants, the permissions of access tokens.

use std::sync::Arc;

use fizz_cluster::state::{Change, EncodingVersion, Feature, GrantRecord};
use fizz_model::GrantName;

use super::{Now, Refusal, Response, store::Store};

/// Grants need version 3 of the replicated state's encoding on all nodes.
const ACCESS_TOKENS: Feature =
    Feature { name: "access tokens", encoding_version: EncodingVersion(3), first_release: "0.2" };

/// The maximum number of access tokens in a cluster, as each remote request searches all of them.
const GRANTS_MAX: usize = 1024;

/// Stores the grant of a new access token. The name of an expired token may be used again.
pub(super) fn create_grant(
    store: &mut Store,
    name: GrantName,
    grant: GrantRecord,
    now: Now,
) -> Result<Response, Refusal> {
    let supported = store.state.supports(ACCESS_TOKENS);
    supported.map_err(|error| Refusal::Conflict(error.to_string()))?;
    let current = store.state.grants().get(&name);
    if current.is_some_and(|grant| now.wall < grant.expires) {
        return Err(Refusal::Conflict(format!(
            "access token `{name}` already exists: revoke it with `fizz access revoke {name}`, or choose another name"
        )));
    }
    if current.is_none() && GRANTS_MAX <= store.state.grants().iter().count() {
        return Err(Refusal::Conflict(format!(
            "the cluster has reached its limit of {GRANTS_MAX} access tokens: revoke unused ones"
        )));
    }
    store.write(Change::Grant(name, Some(Arc::new(grant))), now);
    Ok(Response::Done)
}

/// Revokes an access token. Each node rejects it as soon as it receives this write.
pub(super) fn revoke_grant(
    store: &mut Store,
    name: GrantName,
    now: Now,
) -> Result<Response, Refusal> {
    if store.state.grants().get(&name).is_none() {
        return Err(Refusal::NotFound { what: "access token", name: name.to_string() });
    }
    store.write(Change::Grant(name, None), now);
    Ok(Response::Done)
}

//! Requests that set the console's identity provider and its mappings, and that record the logins through it.

use std::sync::Arc;

use fizz_cluster::{
    access::{is_provider_login_valid, login_grant},
    state::{
        Change, ClusterState, IdentityProviderRecord, MappingRecord, ProviderLoginRecord,
        SINGLE_SIGN_ON, SealedSecret,
    },
};
use fizz_model::{GrantName, Principal, WallTime};

use crate::{
    Now, RecordCheck, RecordRequest, Refusal, Response,
    secrets::wrapping::{require_secrets_lock_key, wrap_secret},
    store::Store,
};

const MAPPINGS_MAX: usize = 1024;

/// The limits for one person and for all. Logins that have ended count until they are deleted.
const OWN_LOGINS_MAX: usize = 64;
const LOGINS_MAX: usize = 4096;

impl RecordRequest {
    /// Gives a person or a group a role. `None` removes the mapping.
    #[must_use]
    #[doc(hidden)]
    pub fn mapping(whom: Principal, mapping: Option<MappingRecord>) -> Self {
        Self {
            change: Change::Mapping(whom, mapping.map(Arc::new)),
            feature: SINGLE_SIGN_ON,
            check: RecordCheck::custom(check_mapping),
        }
    }

    /// Records a login through the identity provider. An expired record ends it, and `None` also deletes it.
    #[must_use]
    #[doc(hidden)]
    pub fn provider_login(name: GrantName, login: Option<ProviderLoginRecord>) -> Self {
        Self {
            change: Change::ProviderLogin(name, login.map(Arc::new)),
            feature: SINGLE_SIGN_ON,
            check: RecordCheck::custom(check_login),
        }
    }
}

/// Sets the provider together with its client secret, or removes both.
pub(crate) fn set_identity_provider(
    store: &mut Store,
    provider: Option<Box<(IdentityProviderRecord, SealedSecret)>>,
    now: Now,
) -> Result<Response, Refusal> {
    let path = IdentityProviderRecord::SECRET_PATH;
    let changes = if let Some((record, sealed)) = provider.map(|provider| *provider) {
        store.state.supports(SINGLE_SIGN_ON).map_err(|why| Refusal::Conflict(why.to_string()))?;
        require_secrets_lock_key(store)?;
        let wrapped = Arc::new(wrap_secret(store, &path, sealed));
        vec![Change::Secret(path, Some(wrapped)), Change::IdentityProvider(Some(Arc::new(record)))]
    } else {
        vec![Change::IdentityProvider(None), Change::Secret(path, None)]
    };
    store.write_batch(changes, now);
    Ok(Response::Done)
}

fn check_mapping(state: &ClusterState, change: &Change, _: WallTime) -> Result<(), Refusal> {
    let Change::Mapping(whom, mapping) = change else { return Ok(()) };
    if state.mappings().get(whom).is_some() {
        return Ok(());
    }
    if mapping.is_none() {
        return Err(Refusal::NotFound { what: "mapping", name: whom.to_string() });
    }
    if state.mappings().iter().count() >= MAPPINGS_MAX {
        return Err(Refusal::Conflict(format!(
            "the cluster has reached its limit of {MAPPINGS_MAX} mappings: map groups instead of addresses"
        )));
    }
    Ok(())
}

fn check_login(state: &ClusterState, change: &Change, now: WallTime) -> Result<(), Refusal> {
    let Change::ProviderLogin(name, Some(login)) = change else { return Ok(()) };
    let current = state.provider_logins().get(name);
    let is_own = current.is_some_and(|current| current.grant.verifier == login.grant.verifier);
    if is_own && login.grant.expires <= now {
        return Ok(());
    }
    let refuse = |why: &str| Err(Refusal::Conflict(why.to_owned()));
    if !is_provider_login_valid(state, login, now) {
        return refuse("an administrator has just changed who may sign in: sign in again");
    }
    // The browser chooses the secret, and with it the name.
    let is_taken = current.is_some()
        || login_grant(state, name, now).is_some()
        || state.grants().get(name).is_some();
    if is_taken {
        return refuse("this sign-in was already used: sign in again");
    }
    let people: Vec<_> = state.provider_logins().iter().map(|(_, other)| &other.person).collect();
    if people.iter().filter(|person| ***person == login.person).count() >= OWN_LOGINS_MAX {
        return refuse(&format!(
            "you have reached the limit of {OWN_LOGINS_MAX} logins: sign out of unused ones, and try again later"
        ));
    }
    if people.len() >= LOGINS_MAX {
        return refuse(&format!(
            "the cluster has reached its limit of {LOGINS_MAX} logins: an administrator can end some with \
             `fizz access revoke`"
        ));
    }
    Ok(())
}

//! Requests that publish the web console, and that approve and end the logins of browsers.

use std::sync::Arc;

use fizz_cluster::{
    access::{check_console, is_login_valid},
    state::{Change, ClusterState, ConsoleRecord, EncodingVersion, Feature, LoginRecord},
};
use fizz_model::{GrantName, WallTime};

use crate::{Now, RecordCheck, RecordRequest, Refusal, store::Store};

const CONSOLE: Feature = Feature {
    name: "the published console and its logins",
    encoding_version: EncodingVersion(9),
    first_release: "0.3",
};

/// The limit for each approver, as every access token may approve logins. Expired ones count until they are deleted.
const LOGINS_MAX: usize = 64;

impl RecordRequest {
    /// Publishes the console. `None` stops publishing it.
    #[must_use]
    pub fn console(console: Option<ConsoleRecord>) -> Self {
        Self {
            change: Change::Console(console.map(Arc::new)),
            feature: CONSOLE,
            check: RecordCheck::Publication,
        }
    }

    /// Approves the login of a browser. An expired record ends it, and `None` also deletes it.
    #[must_use]
    pub fn login(name: GrantName, login: Option<LoginRecord>) -> Self {
        Self {
            change: Change::Login(name, login.map(Arc::new)),
            feature: CONSOLE,
            check: RecordCheck::Login,
        }
    }
}

pub(crate) fn check_publication(
    state: &ClusterState,
    change: &Change,
    _: WallTime,
) -> Result<(), Refusal> {
    if matches!(change, Change::Console(None)) && state.console().is_none() {
        return Err(Refusal::Conflict("the console is not published".to_owned()));
    }
    Ok(())
}

pub(crate) fn check_login(
    state: &ClusterState,
    change: &Change,
    now: WallTime,
) -> Result<(), Refusal> {
    let Change::Login(name, Some(login)) = change else { return Ok(()) };
    let current = state.logins().get(name);
    // The name is public. Only someone who knows the whole code and has approved it may end the login.
    let is_own = current.is_some_and(|current| {
        current.grant.verifier == login.grant.verifier && current.approver == login.approver
    });
    if is_own && login.grant.expires <= now {
        return Ok(());
    }
    check_console(state, &login.grant).map_err(|why| {
        Refusal::Conflict(format!(
            "{why}: an administrator can change that with `fizz console publish`"
        ))
    })?;
    let is_approved = current.is_some_and(|current| is_login_valid(state, current, now));
    let is_taken =
        state.grants().get(name).is_some() || state.provider_logins().get(name).is_some();
    if is_approved || is_taken {
        return Err(Refusal::Conflict(format!(
            "this code is already approved as `{name}`: sign out in the browser to get a new one"
        )));
    }
    let others = state.logins().iter().filter(|(_, other)| other.approver == login.approver);
    if others.count() >= LOGINS_MAX {
        return Err(Refusal::Conflict(format!(
            "you have reached the limit of {LOGINS_MAX} logins: sign out of unused ones, and try again later"
        )));
    }
    Ok(())
}

/// Deletes the logins that have expired, and the names of their people.
pub(crate) fn delete_expired_logins(store: &mut Store, now: Now) {
    let time = store.deletion_time(now);
    let expired = store.state.logins().iter().filter(|(_, login)| login.grant.expires <= time);
    let mut changes: Vec<_> = expired.map(|(name, _)| Change::Login(name.clone(), None)).collect();
    let through_provider = store.state.provider_logins().iter();
    let expired = through_provider.filter(|(_, login)| login.grant.expires <= time);
    changes.extend(expired.map(|(name, _)| Change::ProviderLogin(name.clone(), None)));
    let people = store.state.people().iter().filter(|(_, person)| person.expires <= time);
    changes.extend(people.map(|(login, _)| Change::Person(login.clone(), None)));
    for change in changes {
        store.write_low_priority(change, now);
    }
}

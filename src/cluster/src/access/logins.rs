//! The rules of the published web console. The HTTP proxy can read every credential that a browser sends, so the console
//! accepts only those with limited rights.

use fizz_model::{AccessRole, GrantName, LoginCode, TokenId, WallTime};

use crate::state::{ClusterState, GrantRecord, LoginRecord, ProviderLoginRecord};

/// Why the console refuses a credential.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RefusedByConsole {
    /// There is no console.
    #[error("the console is not published")]
    Unpublished,
    /// The browser has no valid login.
    #[error("the login is not approved, or has ended")]
    NoLogin,
    /// The role is too powerful.
    #[error("the published console accepts no role above `{role_max}`, and this one is `{role}`")]
    Role {
        /// The credential's role.
        role: AccessRole,
        /// The console's limit.
        role_max: AccessRole,
    },
    /// The token gives access to the nodes.
    #[error("the published console accepts no token that was created with `--trusted`")]
    Trusted,
}

/// Checks that the published console accepts a grant.
pub fn check_console(state: &ClusterState, grant: &GrantRecord) -> Result<(), RefusedByConsole> {
    let role_max = state.console().ok_or(RefusedByConsole::Unpublished)?.role_max();
    if role_max < grant.role {
        return Err(RefusedByConsole::Role { role: grant.role, role_max });
    }
    if grant.trusted { Err(RefusedByConsole::Trusted) } else { Ok(()) }
}

/// Whether a login gives access. It ends with its approver's token, and while the console does not accept its role.
#[must_use]
pub fn is_login_valid(state: &ClusterState, login: &LoginRecord, now: WallTime) -> bool {
    let exists = |id: TokenId| state.grants().iter().any(|(_, grant)| grant.token == id);
    now < login.grant.expires
        && login.approver.is_none_or(exists)
        && check_console(state, &login.grant).is_ok()
}

/// Whether a login through the identity provider gives access. It ends when the provider or one of its mappings is changed
/// or removed, and while the console does not accept its role.
#[must_use]
pub fn is_provider_login_valid(
    state: &ClusterState,
    login: &ProviderLoginRecord,
    now: WallTime,
) -> bool {
    let has_provider = state.identity_provider().is_some_and(|it| it.edition == login.provider);
    let has_mappings = login.mappings.iter().all(|(whom, edition)| {
        state.mappings().get(whom).is_some_and(|mapping| mapping.edition == *edition)
    });
    now < login.grant.expires
        && has_provider
        && has_mappings
        && check_console(state, &login.grant).is_ok()
}

/// The valid logins, as grants.
pub fn valid_logins(
    state: &ClusterState,
    now: WallTime,
) -> impl Iterator<Item = (&GrantName, &GrantRecord)> {
    let valid = state.logins().iter().filter(move |(_, login)| is_login_valid(state, login, now));
    let through_provider = state.provider_logins().iter();
    let through_provider = through_provider
        .filter(move |(_, login)| is_provider_login_valid(state, login, now))
        .map(|(name, login)| (name, &login.grant));
    valid.map(|(name, login)| (name, &login.grant)).chain(through_provider)
}

/// The grant of a valid login.
#[must_use]
pub fn login_grant<'a>(
    state: &'a ClusterState,
    name: &GrantName,
    now: WallTime,
) -> Option<&'a GrantRecord> {
    if let Some(login) = state.provider_logins().get(name) {
        return is_provider_login_valid(state, login, now).then_some(&login.grant);
    }
    let login = state.logins().get(name)?;
    is_login_valid(state, login, now).then_some(&login.grant)
}

/// Whose login it is: the address from the identity provider, or the name of the access token or of the user that has
/// approved it.
#[must_use]
pub fn person_of<'a>(state: &'a ClusterState, login: &GrantName) -> Option<&'a str> {
    if let Some(login) = state.provider_logins().get(login) {
        return Some(login.person.as_str());
    }
    let Some(approver) = state.logins().get(login)?.approver else {
        return state.people().get(login).map(|person| person.name.as_str());
    };
    let token = state.grants().iter().find(|(_, grant)| grant.token == approver);
    token.map(|(name, _)| name.as_str())
}

/// Authenticates a browser by the code of its secret.
pub fn find_login<'a>(
    state: &'a ClusterState,
    code: &LoginCode,
    now: WallTime,
) -> Result<(GrantName, &'a GrantRecord), RefusedByConsole> {
    let name = code.name();
    let grant = login_grant(state, &name, now).filter(|grant| grant.verifier == code.verifier());
    Ok((name, grant.ok_or(RefusedByConsole::NoLogin)?))
}

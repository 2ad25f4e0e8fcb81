//! Single sign-on: the console's identity provider, its mappings, and the steps of a browser's sign-in.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{AccessRole, ProjectRight, SecretValue};

/// The OpenID Connect provider of the published console, without its client secret.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct IdentityProvider {
    /// Its name on the console's button.
    pub name: String,
    /// Its URL, exactly as its ID tokens have it.
    pub issuer: String,
    /// The console's id at the provider.
    pub client_id: String,
    /// The scopes that a login asks for besides `openid`.
    pub scopes: Vec<String>,
    /// The claim that lists a person's groups.
    pub groups_claim: String,
    /// Whether its servers are verified with root certificates of their own.
    pub has_roots: bool,
    /// How long a login lasts.
    pub ttl_ms: u64,
    /// The URL that the provider must accept for browsers that return. Absent while the console is not published.
    pub redirect_uri: Option<String>,
}

/// A request to set the identity provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetIdentityProvider {
    /// Its URL, below which it has `/.well-known/openid-configuration`.
    pub issuer: String,
    /// The console's id at the provider.
    pub client_id: String,
    /// The console's secret at the provider. It can't be read again.
    #[schema(value_type = String)]
    pub client_secret: SecretValue,
    /// Its name on the console's button. The default is the issuer's host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The scopes to ask for besides `openid`. The default is `email`, `profile`, and `groups` if the provider has that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scopes: Option<Vec<String>>,
    /// The claim that lists a person's groups. The default is `groups`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups_claim: Option<String>,
    /// The root certificates that verify its servers in place of the nodes' own, in PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub roots: Option<String>,
    /// How long a login lasts: at most 30 days.
    pub ttl_ms: u64,
}

/// What a person or the members of a group may do after they have signed in.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Mapping {
    /// An email address, or `group:NAME`.
    pub name: String,
    /// Their role.
    pub role: AccessRole,
    /// Their projects: names, or patterns such as `shop-*`.
    pub projects: Vec<String>,
    /// Their rights in those projects.
    pub allow: Vec<ProjectRight>,
}

/// A request to add or replace a mapping.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetMapping {
    /// The role: `read` or `deploy`.
    pub role: AccessRole,
    /// The projects: names, or patterns such as `shop-*`. Empty means all.
    #[serde(default)]
    pub projects: Vec<String>,
    /// The rights in those projects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<ProjectRight>,
}

/// How the console's visitors can sign in, besides with a code or an access token.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SignInOptions {
    /// The name of the identity provider, if there is one.
    pub provider: Option<String>,
}

/// The browser that signs in. Both steps get the same values.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SignInAttempt {
    /// `fizz-login-` and 64 random hexadecimal digits. It becomes the credential of the login.
    #[schema(value_type = String)]
    pub secret: SecretValue,
    /// The port in the browser's address, unless that is 443.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
}

/// Where a browser signs in.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct StartedSignIn {
    /// The page of the provider.
    pub url: String,
    /// The parameter `state` with which the browser will return.
    pub state: String,
}

/// What a browser has brought back from the provider.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FinishSignIn {
    /// The values with which it has started.
    pub attempt: SignInAttempt,
    /// The parameter `state`.
    pub state: String,
    /// The parameter `code`.
    pub authorization_code: String,
}

/// The identity provider and the mappings in a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SavedSingleSignOn {
    /// The provider, with its client secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provider: Option<SetIdentityProvider>,
    /// The mappings, by the address or by `group:NAME`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub mappings: BTreeMap<String, SetMapping>,
}

impl SavedSingleSignOn {
    /// Whether there is nothing to save.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

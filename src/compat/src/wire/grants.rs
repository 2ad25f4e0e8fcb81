//! The documents about access tokens and logins, without the field `allow`.

use fizz_wire::AccessRole;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A request for an access token.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateGrant {
    /// Its name: letters, digits, `.`, `-` and `_`.
    pub name: String,
    /// Its role.
    pub role: AccessRole,
    /// The projects that it covers: names, or patterns such as `shop-*`. Empty means all.
    #[serde(default)]
    pub projects: Vec<String>,
    /// Whether it may also reach beyond its projects, for example by starting privileged containers. `admin` always
    /// may.
    #[serde(default)]
    pub trusted: bool,
    /// How long it is valid.
    pub ttl_ms: u64,
}

/// An access token and its permissions, without its secret.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Grant {
    /// Its name.
    pub name: String,
    /// Its role.
    pub role: AccessRole,
    /// The projects that it covers: names, or patterns such as `shop-*`. `*` means all.
    pub projects: Vec<String>,
    /// Whether it may also reach beyond its projects, for example by starting privileged containers.
    pub trusted: bool,
    /// When it was created.
    pub created_ms: u64,
    /// The id of the node that created it.
    pub by: String,
    /// That node's name.
    pub by_name: String,
    /// When it expires.
    pub expires_ms: u64,
}

/// The rights of the caller.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Access {
    /// The name of its access token or login. A client of the Unix socket has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Its role.
    pub role: AccessRole,
    /// The projects that it covers: names, or patterns such as `shop-*`. `*` means all.
    pub projects: Vec<String>,
    /// When its access ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
    /// Whether it may build images, and give containers access to the nodes.
    #[serde(default)]
    pub trusted: bool,
}

/// The approval of a browser's login. It can't have more rights than the caller.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ApproveLogin {
    /// The code that the console shows.
    pub code: String,
    /// The login's role.
    pub role: AccessRole,
    /// The projects that it covers: names, or patterns such as `shop-*`. Empty means those of the caller.
    #[serde(default)]
    pub projects: Vec<String>,
    /// How long it is valid: at most 30 days, and no longer than the caller's access token.
    pub ttl_ms: u64,
}

//! The published web console, and the logins of browsers.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{AccessRole, ProjectRight};

/// Where the console is published.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Console {
    /// The host at which the HTTP proxies serve it.
    pub host: String,
    /// The most powerful role that it accepts: `read` or `deploy`.
    pub max_role: AccessRole,
}

/// A request to publish the console.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PublishConsole {
    /// The host at which the HTTP proxies are to serve it. No project may have a route there.
    pub host: String,
    /// The most powerful role that it accepts: `read` or `deploy`.
    pub max_role: AccessRole,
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
    /// The rights that it has even if it is not trusted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<ProjectRight>,
}

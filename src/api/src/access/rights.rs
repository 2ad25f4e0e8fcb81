//! The right (a role, and the projects to cover) that each route requires of a remote client's access token, and where
//! a request names its project.

use fizz_model::AccessRole;
use serde_json::json;

use crate::table::route_map::RouteMap;

/// The options of `ps` that any token may use. They show neither variables nor the processes outside the container.
pub(crate) const DEFAULT_PS_OPTIONS: &str = "-ef";

/// What a route requires of a client's access token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Right {
    /// The least powerful role that suffices.
    pub(crate) role: AccessRole,
    /// The projects that the token must cover.
    pub(crate) scope: RouteScope,
}

/// What a route accesses, and where the request names the project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RouteScope {
    /// The project that the path names as `{project}`.
    Project,
    /// The project of the container that the path names as `{id}`.
    Container,
    /// As `Container`. The query may have options for a `ps` that runs on the node, which need a trusted token.
    ProcessList,
    /// As `Container`. The client also gets access to whatever processes in the project's containers can reach.
    Processes,
    /// As `Processes`. The body is a command to run, which is checked, too.
    Command,
    /// The project of the Compose model in the body.
    Model,
    /// Several projects. The response is limited to the token's projects, and to the one that the query names as
    /// `project`, if any.
    Filtered,
    /// Nothing that belongs to a project.
    Common,
    /// A node's container engine, for a token that is trusted or has the right `build`. The handler checks that the
    /// images belong to the token's projects.
    Engine,
    /// All projects, or the cluster that they run on: the token must cover all projects.
    Cluster,
    /// What a visitor of the console needs to sign in. The request has no credential, and the role does not apply.
    Visitor,
}

/// The right for routes that any token for the project may use.
pub(crate) const fn read(scope: RouteScope) -> Right {
    Right { role: AccessRole::Read, scope }
}

/// The right for routes that change projects, run commands in their containers, or show their secrets.
pub(crate) const fn deploy(scope: RouteScope) -> Right {
    Right { role: AccessRole::Deploy, scope }
}

/// The right for routes that change the cluster.
pub(crate) const ADMIN: Right = Right { role: AccessRole::Admin, scope: RouteScope::Cluster };

impl Right {
    /// The right in the form of the OpenAPI document.
    pub(crate) fn document(self) -> serde_json::Value {
        json!({"role": self.role.as_str(), "scope": self.scope.as_str()})
    }
}

impl RouteScope {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Project => "project",
            Self::Container | Self::ProcessList | Self::Processes | Self::Command => "container",
            Self::Model => "model",
            Self::Filtered => "filtered",
            Self::Common => "common",
            Self::Engine => "engine",
            Self::Cluster => "cluster",
            Self::Visitor => "visitor",
        }
    }
}

/// The rights of all routes.
pub(crate) type Rights = RouteMap<Right>;

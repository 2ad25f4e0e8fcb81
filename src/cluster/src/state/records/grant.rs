//! The records of access tokens.

use fizz_model::{AccessRole, NodeId, ProjectSelector, TokenId, WallTime};

/// The permissions of an access token. It is deleted when the token is revoked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrantRecord {
    /// The token's id.
    pub token: TokenId,
    /// A hash of the token's secret, with which nodes verify it.
    pub verifier: [u8; 32],
    /// The token's role.
    pub role: AccessRole,
    /// The projects that it is limited to.
    pub projects: ProjectSelector,
    /// Whether it also permits actions that affect more than a project, such as starting privileged containers.
    pub trusted: bool,
    /// When the token was created.
    pub created: WallTime,
    /// The node that created it.
    pub created_by: NodeId,
    /// When the token expires.
    pub expires: WallTime,
}

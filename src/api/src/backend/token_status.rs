//! The status of join tokens.

use fizz_model::{NodeId, TokenId, WallTime};

/// A join token's status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenStatus {
    /// The token's id.
    pub id: TokenId,
    /// When the token was created.
    pub created: WallTime,
    /// The node that created the token.
    pub created_by: NodeId,
    /// When the token expires.
    pub expires: WallTime,
    /// How many nodes may join with the token; 0 is any number.
    pub uses: u16,
    /// How many nodes have joined with the token.
    pub used: usize,
    /// Whether the token was revoked.
    pub revoked: bool,
    /// Whether the token is invalid because the cluster's key was rotated since.
    pub stale: bool,
    /// Whether the token has expired.
    pub expired: bool,
}

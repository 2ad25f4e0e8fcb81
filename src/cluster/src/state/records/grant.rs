//! The records of access tokens.

use fizz_model::{AccessRole, NodeId, ProjectSelector, TokenId, WallTime};
use serde::{Deserialize, Serialize};

use super::trust::TrustEncoding;
use crate::state::{codec_error::CodecError, lists::List};

/// The permissions of an access token. It is deleted when the token is revoked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrantRecord {
    /// The token's id.
    pub token: TokenId,
    /// A hash of the token's secret, with which nodes verify it.
    pub verifier: [u8; 32],
    /// The token's role.
    pub role: AccessRole,
    /// The projects that it is limited to, with its rights in them.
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

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct GrantEncoding {
    token: u64,
    verifier: [u8; 32],
    role: u8,
    projects: List<String>,
    created: u64,
    created_by: u128,
    expires: u64,
    trust: TrustEncoding,
}

impl From<&GrantRecord> for GrantEncoding {
    fn from(grant: &GrantRecord) -> Self {
        Self {
            token: grant.token.0,
            verifier: grant.verifier,
            role: encode_role(grant.role),
            projects: List(grant.projects.patterns().map(ToString::to_string).collect()),
            created: grant.created.0,
            created_by: grant.created_by.0,
            expires: grant.expires.0,
            trust: TrustEncoding::new(grant.trusted, grant.projects.rights()),
        }
    }
}

impl GrantEncoding {
    pub(in crate::state) fn into_record(self) -> Result<GrantRecord, CodecError> {
        let role = decode_role(self.role)?;
        let patterns = self.projects.0.iter().map(|pattern| pattern.parse());
        Ok(GrantRecord {
            token: TokenId(self.token),
            verifier: self.verifier,
            role,
            projects: patterns
                .collect::<Result<ProjectSelector, _>>()?
                .with_rights(self.trust.rights()?),
            trusted: self.trust.is_trusted(),
            created: WallTime(self.created),
            created_by: NodeId(self.created_by),
            expires: WallTime(self.expires),
        })
    }
}

pub(super) fn encode_role(role: AccessRole) -> u8 {
    match role {
        AccessRole::Read => 0,
        AccessRole::Deploy => 1,
        AccessRole::Admin => 2,
    }
}

pub(super) fn decode_role(number: u8) -> Result<AccessRole, CodecError> {
    match number {
        0 => Ok(AccessRole::Read),
        1 => Ok(AccessRole::Deploy),
        2 => Ok(AccessRole::Admin),
        other => Err(CodecError::Damaged(format!("access role {other}"))),
    }
}

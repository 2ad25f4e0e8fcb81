//! The encoding of grants (the permissions of access tokens), since version 3 of the replicated state's encoding.

use fizz_model::{AccessRole, NodeId, ProjectSelector, TokenId, WallTime};
use serde::{Deserialize, Serialize};

use crate::state::{codec_error::CodecError, lists::List, records::GrantRecord};

#[derive(Serialize, Deserialize)]
pub(in crate::state) struct GrantEncoding {
    token: u64,
    verifier: [u8; 32],
    role: u8,
    projects: List<String>,
    created: u64,
    created_by: u128,
    expires: u64,
    trusted: bool,
}

impl From<&GrantRecord> for GrantEncoding {
    fn from(grant: &GrantRecord) -> Self {
        Self {
            token: grant.token.0,
            verifier: grant.verifier,
            role: match grant.role {
                AccessRole::Read => 0,
                AccessRole::Deploy => 1,
                AccessRole::Admin => 2,
            },
            projects: List(grant.projects.patterns().map(ToString::to_string).collect()),
            created: grant.created.0,
            created_by: grant.created_by.0,
            expires: grant.expires.0,
            trusted: grant.trusted,
        }
    }
}

impl GrantEncoding {
    pub(in crate::state) fn into_record(self) -> Result<GrantRecord, CodecError> {
        let role = match self.role {
            0 => AccessRole::Read,
            1 => AccessRole::Deploy,
            2 => AccessRole::Admin,
            other => return Err(CodecError::Damaged(format!("access role {other}"))),
        };
        let patterns = self.projects.0.iter().map(|pattern| pattern.parse());
        Ok(GrantRecord {
            token: TokenId(self.token),
            verifier: self.verifier,
            role,
            projects: patterns.collect::<Result<ProjectSelector, _>>()?,
            trusted: self.trusted,
            created: WallTime(self.created),
            created_by: NodeId(self.created_by),
            expires: WallTime(self.expires),
        })
    }
}

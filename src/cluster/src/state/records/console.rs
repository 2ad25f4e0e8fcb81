//! The records of the published web console, and of the browsers that are logged in to it.

use fizz_model::{AccessRole, HostName, TokenId};
use serde::{Deserialize, Serialize};

use super::grant::{GrantEncoding, GrantRecord};
use crate::state::codec_error::CodecError;

/// Stands for the console where routes and certificates name a service. No project can have this name.
pub const CONSOLE_SERVICE: &str = "_fizz/console";

/// Where the console is published. It is the only record of its collection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsoleRecord {
    /// The host at which the HTTP proxies serve it.
    pub host: HostName,
    /// Whether it accepts the role `deploy`. It always accepts `read`, and never `admin`.
    pub allows_deploy: bool,
}

impl ConsoleRecord {
    /// The most powerful role that it accepts.
    #[must_use]
    pub fn role_max(&self) -> AccessRole {
        if self.allows_deploy { AccessRole::Deploy } else { AccessRole::Read }
    }
}

/// The approved login of a browser.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginRecord {
    /// Its permissions.
    pub grant: GrantRecord,
    /// The access token that has approved it, and with which it ends. `None`: a user of a node's socket.
    pub approver: Option<TokenId>,
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct ConsoleEncoding {
    host: String,
    allows_deploy: bool,
}

impl From<&ConsoleRecord> for ConsoleEncoding {
    fn from(console: &ConsoleRecord) -> Self {
        Self { host: console.host.to_string(), allows_deploy: console.allows_deploy }
    }
}

impl ConsoleEncoding {
    pub(in crate::state) fn into_record(self) -> Result<ConsoleRecord, CodecError> {
        Ok(ConsoleRecord { host: self.host.parse()?, allows_deploy: self.allows_deploy })
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct LoginEncoding {
    grant: GrantEncoding,
    approver: Option<u64>,
}

impl From<&LoginRecord> for LoginEncoding {
    fn from(login: &LoginRecord) -> Self {
        Self { grant: (&login.grant).into(), approver: login.approver.map(|token| token.0) }
    }
}

impl LoginEncoding {
    pub(in crate::state) fn into_record(self) -> Result<LoginRecord, CodecError> {
        Ok(LoginRecord { grant: self.grant.into_record()?, approver: self.approver.map(TokenId) })
    }
}

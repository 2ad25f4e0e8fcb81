//! The option for a role at the published console.

use clap::ValueEnum;
use fizz_wire::AccessRole;

/// The roles that a published console can have.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Role {
    /// View resources, their status, logs and metrics
    Read,
    /// Also change projects and run commands in their containers
    Deploy,
}

impl From<Role> for AccessRole {
    fn from(role: Role) -> Self {
        match role {
            Role::Read => Self::Read,
            Role::Deploy => Self::Deploy,
        }
    }
}

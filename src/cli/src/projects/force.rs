//! `--force` and `fizz rollout force`: let the changes of a group continue although members are missing.

use clap::Args;
use fizz_wire::{Service, ServiceAction, ServiceVerb};

use crate::{error::CliError, invocation::Invocation};

/// The option of the commands that take members of groups away.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct Force {
    /// Don't wait for missing members of groups (x-fizz.group)
    #[arg(long = "force", id = "force")]
    is_set: bool,
}

impl Force {
    /// If the option is set, forces the changes that were just requested of the groups of these services, or of all.
    pub(crate) async fn apply(
        self,
        invocation: &Invocation,
        project: &str,
        services: &[String],
    ) -> Result<(), CliError> {
        if self.is_set { force(invocation, project, services).await } else { Ok(()) }
    }

    pub(crate) fn is_set(self) -> bool {
        self.is_set
    }
}

/// Forces the pending changes of the groups of these services, or of all.
pub(super) async fn force(
    invocation: &Invocation,
    project: &str,
    services: &[String],
) -> Result<(), CliError> {
    let services = services.to_vec();
    let action = ServiceAction { action: ServiceVerb::Force, services, ..ServiceAction::default() };
    invocation.perform(invocation.client.act_on_services(project, &action)).await.map(drop)
}

/// Whether the replicas of a service are members of a group.
pub(crate) fn is_in_group(service: &Service) -> bool {
    service.definition["x-fizz"]["group"].is_string()
}

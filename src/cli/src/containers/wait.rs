//! `fizz wait`: waits until containers end.

use clap::Args;
use fizz_client::project::Selection;
use fizz_wire::Container;

use super::{is_lost, list_of_services};
use crate::{
    error::{CliError, exit_with},
    invocation::Invocation,
    projects::down::{DownArgs, remove},
};

/// `fizz wait`.
#[derive(Args, Debug)]
pub(crate) struct WaitArgs {
    /// Services to wait for
    #[arg(required = true)]
    pub(crate) services: Vec<String>,
    /// Take the project down when the first container stops
    #[arg(long)]
    pub(crate) down_project: bool,
}

/// `fizz wait`. The exit status is that of the last container.
pub(crate) async fn wait(invocation: &Invocation, args: WaitArgs) -> Result<(), CliError> {
    let project = invocation.project_name()?;
    let client = &invocation.client;
    let containers = list_of_services(client, &project, &args.services, true).await?;
    let containers = awaited(&containers);
    if containers.is_empty() {
        return Err(CliError::Failed(format!("no containers for project \"{project}\"")));
    }
    let waits = containers.into_iter().map(|container| async move {
        if let Some(exit_code) = container.exit_code
            && is_lost(container)
        {
            return Ok((container, exit_code));
        }
        client.wait_for_container(&container.id).await.map(|ended| (container, ended.exit_code))
    });
    if args.down_project {
        let waits = waits.map(Box::pin);
        let (first, _, _) = futures_util::future::select_all(waits).await;
        let (container, exit_code) = first?;
        invocation.output.line(&ended_text(container, exit_code))?;
        let args = DownArgs { yes: true, ..DownArgs::default() };
        remove(invocation, &Selection::whole(project.clone()), &args).await?;
        return exit_with(exit_code);
    }
    let mut last_exit_code = 0;
    for result in futures_util::future::join_all(waits).await {
        let (container, exit_code) = result?;
        invocation.output.line(&ended_text(container, exit_code))?;
        last_exit_code = exit_code;
    }
    exit_with(last_exit_code)
}

/// The containers to wait for. One of a dead node is left out if another has taken its slot.
fn awaited(containers: &[Container]) -> Vec<&Container> {
    let replicas = containers.iter().filter(|container| !container.one_off);
    replicas
        .filter(|container| !(is_lost(container) && is_replaced(container, containers)))
        .collect()
}

fn is_replaced(lost: &Container, containers: &[Container]) -> bool {
    containers.iter().any(|other| {
        !other.one_off
            && !is_lost(other)
            && (&other.service, other.slot) == (&lost.service, lost.slot)
    })
}

fn ended_text(container: &Container, code: i64) -> String {
    format!("container \"{}\" exited with status code {code}", container.name)
}

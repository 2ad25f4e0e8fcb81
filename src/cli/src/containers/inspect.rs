//! `fizz inspect`: all details of containers.

use clap::Args;
use fizz_wire::Container;
use serde_json::Value;

use super::{engine_id, list_of_services};
use crate::{error::CliError, invocation::Invocation};

/// `fizz inspect`.
#[derive(Args, Debug)]
pub(crate) struct InspectArgs {
    /// Container names, IDs or ID prefixes, or services of the project
    #[arg(required = true)]
    pub(crate) names: Vec<String>,
    /// Show the container runtime's own inspect output instead
    #[arg(long)]
    pub(crate) runtime: bool,
}

/// `fizz inspect`.
pub(crate) async fn inspect(invocation: &Invocation, args: InspectArgs) -> Result<(), CliError> {
    let mut documents: Vec<Value> = Vec::new();
    for name in &args.names {
        for id in find_ids(invocation, name).await? {
            documents.push(if args.runtime {
                invocation.client.inspect_container(&id).await?
            } else {
                invocation.client.container_json(&id).await?
            });
        }
    }
    invocation.output.json(&documents)
}

/// Finds the container of a name or an id, or else the containers of a service of the project, and returns their ids.
/// The service `db` takes precedence over a container whose id begins with `db`.
async fn find_ids(invocation: &Invocation, name: &str) -> Result<Vec<String>, CliError> {
    let result = match invocation.client.container(name).await {
        Ok(container) if is_exact_match(&container, name) => return Ok(vec![container.id]),
        Err(error) if !matches!(error, CliError::Refused(_)) => return Err(error),
        result => result.map(|container| vec![container.id]),
    };
    let Ok(project) = invocation.project_name() else { return result };
    match list_of_services(&invocation.client, &project, &[name.to_owned()], true).await {
        Ok(containers) if !containers.is_empty() => {
            Ok(containers.into_iter().map(|container| container.id).collect())
        }
        Ok(_) | Err(_) => result,
    }
}

/// Whether a text is a container's whole name or one of its whole ids.
fn is_exact_match(container: &Container, text: &str) -> bool {
    text == container.name || text == container.id || text == engine_id(container)
}

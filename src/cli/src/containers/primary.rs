//! Finds the primary of a service or of a group, for `--primary`.

use fizz_client::Client;
use fizz_wire::{Container, Service};

use super::{is_primary, list_of_deployment};
use crate::{error::CliError, projects::deployments};

/// The one container that passes the primary check. `name` is that of a service, which stands for its group, or of a group.
pub(super) async fn find(
    client: &Client,
    project: &str,
    name: &str,
) -> Result<Container, CliError> {
    let deployment = deployments::get(client, project).await?;
    let group = deployment.services.iter().find(|it| it.name == name).map_or(Some(name), group_of);
    let members: Vec<&Service> = deployment
        .services
        .iter()
        .filter(|it| it.name == name || (group.is_some() && group_of(it) == group))
        .collect();
    if members.is_empty() {
        deployments::check_services(&deployment, &[name.to_owned()])?;
    }
    if members.iter().all(|it| it.definition["x-fizz"]["primary"].is_null()) {
        return Err(CliError::Failed(format!(
            "\"{name}\" has no primary check; add `x-fizz.primary`, or omit --primary"
        )));
    }
    let names: Vec<String> = members.iter().map(|it| it.name.clone()).collect();
    let mut primaries = list_of_deployment(client, &deployment, &names, false).await?;
    primaries.retain(is_primary);
    let reason = match &primaries[..] {
        [primary] => return Ok(primary.clone()),
        [] => "no replica passes",
        [..] => "several replicas pass",
    };
    Err(CliError::Failed(format!(
        "\"{name}\" has no primary now, because {reason} its check\n  hint: see `fizz status`, or choose a replica with --index"
    )))
}

fn group_of(service: &Service) -> Option<&str> {
    service.definition["x-fizz"]["group"].as_str()
}

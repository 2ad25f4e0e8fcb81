//! Reads what a project has in the cluster, before its removal is planned.

use fizz_wire::{DataKind, DataState, Deployment, Volume};

use super::{options::DownOptions, plan::Inventory};
use crate::{
    api::Client,
    data::list_data,
    deployments::main_services,
    error::Error,
    project::{Selection, no_such_service},
};

/// Reads what a project has.
pub(super) async fn take_inventory(
    client: &Client,
    project: &str,
    deployment: Option<&Deployment>,
    options: &DownOptions,
) -> Result<Inventory, Error> {
    let recorded = list_data(client, Some(project)).await?;
    // A runtime that does not answer must not keep a project from being removed. The records name its volumes.
    let (mut volumes, warnings) = match client.volumes(Some(project)).await {
        Err(error) => (vec![], vec![format!("can't list the volumes: {error}")]),
        Ok(listed) => listed,
    };
    if options.volumes {
        for warning in &warnings {
            client.warn(warning);
        }
    }
    let unlisted = recorded.iter().filter(|data| {
        data.kind == DataKind::Volume
            && data.state != DataState::Released
            && (data.used || data.state != DataState::Available)
            && !volumes.iter().any(|it| (&it.name, &it.node) == (&data.name, &data.node))
    });
    let unlisted: Vec<Volume> = unlisted.cloned().map(Volume::from).collect();
    volumes.extend(unlisted);
    let services = deployment.into_iter().flat_map(main_services);
    Ok(Inventory {
        is_deployed: deployment.is_some(),
        services: services.map(str::to_owned).collect(),
        volumes,
        has_all_volumes: warnings.is_empty(),
        recorded,
    })
}

/// Checks that each named service is deployed or in the Compose files.
pub(super) fn check_names(
    selection: &Selection,
    inventory: &Inventory,
    names: &[String],
) -> Result<(), Error> {
    let declared = selection.outline.iter().flat_map(|outline| outline.services.keys());
    let known: Vec<&str> = declared.chain(&inventory.services).map(String::as_str).collect();
    match names.iter().find(|name| !known.contains(&name.as_str())) {
        Some(name) => Err(no_such_service(name, known.into_iter())),
        None => Ok(()),
    }
}

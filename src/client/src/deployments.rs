//! Finds a deployed project, and tells its services from their init containers.

use fizz_compose::{init, suggest};
use fizz_wire::Deployment;

use crate::{api::Client, error::Error};

/// A deployed project. It is an error if it is not deployed.
pub async fn get(client: &Client, project: &str) -> Result<Deployment, Error> {
    if let Some(deployment) = client.deployment(project).await? {
        return Ok(deployment);
    }
    let suggestion = did_you_mean(client, project).await;
    Err(Error::Failed(format!(
        "project \"{project}\" is not deployed{suggestion}\n  hint: list deployed projects with `fizz ls -a` and \
         select one with -p, or deploy this one with `fizz up -d`"
    )))
}

/// The suggestion of a deployed project with a similar name, for the end of a message. Empty if there is none.
pub async fn did_you_mean(client: &Client, project: &str) -> String {
    let deployments = client.deployments().await;
    suggest::did_you_mean(
        project,
        deployments.unwrap_or_default().iter().map(|deployment| deployment.name.as_str()),
    )
}

/// The init containers of some services of a deployed project, without those that `services` already has.
pub fn init_containers_of(deployment: &Deployment, services: &[String]) -> Vec<String> {
    let names = deployment.services.iter().map(|service| &service.name);
    let init_containers = names.filter(|name| {
        let owner = init::service_of(name);
        !services.contains(name)
            && owner.is_some_and(|owner| services.iter().any(|service| service == owner))
    });
    init_containers.cloned().collect()
}

/// The services of a deployed project without its init containers, which follow their services.
pub fn main_services(deployment: &Deployment) -> Vec<&str> {
    let names = || deployment.services.iter().map(|service| service.name.as_str());
    names()
        .filter(|name| {
            !init::service_of(name).is_some_and(|owner| names().any(|other| other == owner))
        })
        .collect()
}

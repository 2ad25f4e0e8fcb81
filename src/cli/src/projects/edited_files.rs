//! Warns of mounted files that were edited since the last deployment. Containers get copies of configs, of secrets and,
//! in a cluster, of small files of the project's folder. So a restart does not show them an edit, as it does with the
//! bind mounts of `docker compose`.

use fizz_client::{DeployOptions, deploy};
use fizz_compose::files::STDIN;
use fizz_wire::{Deployment, Plan, ReplaceCause, ServicePlan};

use crate::{error::CliError, invocation::Invocation};

/// Warns if the files of these services (none means all) differ from the copies that their containers have. It says
/// nothing if the project's files are not here or cannot be compared: the command works without them.
pub(crate) async fn warn(invocation: &Invocation, deployment: &Deployment, services: &[String]) {
    let reads_stdin = invocation.globals.file.iter().any(|file| file == STDIN);
    let has_copies = deployment.services.iter().any(|service| {
        (services.is_empty() || services.contains(&service.name))
            && ["configs", "secrets"].iter().any(|key| service.definition.get(key).is_some())
    });
    if reads_stdin || !has_copies {
        return;
    }
    let Ok(plan) = plan(invocation, deployment, services).await else { return };
    for warning in plan.services.iter().filter_map(warning) {
        invocation.output.warn(&warning);
    }
}

/// What `fizz up` would change about these services, apart from their images.
async fn plan(
    invocation: &Invocation,
    deployment: &Deployment,
    services: &[String],
) -> Result<Plan, CliError> {
    let project = invocation.load_project(services)?;
    let options =
        DeployOptions { services: services.to_vec(), no_deps: true, ..DeployOptions::default() };
    let mut request = options.request(&project);
    // With `-p`, this folder may have another project, whose secrets are not meant for this cluster.
    if request.working_dir != deployment.working_dir {
        request.secrets.clear();
    }
    deploy::plan_with_files(&invocation.client, &project, &mut request).await
}

fn warning(service: &ServicePlan) -> Option<String> {
    let edited = service
        .reasons
        .iter()
        .filter(|reason| matches!(reason.cause, ReplaceCause::Config | ReplaceCause::Secret));
    let edited: Vec<&str> = edited.filter_map(|reason| reason.target.as_deref()).collect();
    // A file that was added to a copied folder, or removed from it, changes the list of configs.
    let has_other_files = service.changes.iter().any(|change| change.path.starts_with("configs"));
    let difference = match (edited.is_empty(), has_other_files) {
        (true, false) => return None,
        (true, true) => "mounted files".to_owned(),
        (false, _) => format!("contents of {}", edited.join(", ")),
    };
    Some(format!(
        "service {0} still has the old {difference}: its containers use copies, which are only updated on deploy\n  \
         hint: run `fizz up -d {0}`",
        service.service
    ))
}

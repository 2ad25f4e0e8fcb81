//! Deploys what a one-off container needs and the cluster lacks.

use std::collections::BTreeMap;

use fizz_client::{
    DeployOptions, Project, deploy,
    images::{
        image_catalog::ImageCatalog,
        pull::{self, ImageOptions},
    },
    wait::readiness::{self, ConditionStatus, ServiceFilter, Snapshot},
};
use fizz_model::spec::ServiceSpec;
use fizz_wire::Deploy;

use super::args::RunArgs;
use crate::{
    deployment::{data_plan, plan, watch::ProjectWatcher},
    error::CliError,
    images::image_progress::{self, Quiet},
    invocation::Invocation,
    projects::other_folder::refuse_other_folder,
};

/// Prepares the images of these services, and deploys them: dependencies with all replicas, and the service itself
/// without replicas. Services that are deployed already keep their definitions and numbers of replicas.
pub(super) async fn deploy_missing(
    invocation: &Invocation,
    project: &Project,
    services: &[String],
    args: &RunArgs,
) -> Result<(), CliError> {
    if project.is_unnamed {
        refuse_other_folder(invocation, &project.name, &project.folder).await?;
    }
    let mut watch = ProjectWatcher::begin(invocation, &project.name).await?;
    let needed: Vec<_> =
        services.iter().map(|name| project.service(name)).collect::<Result<_, _>>()?;
    let client = &invocation.client;
    let credentials = pull::credentials_for(client, &needed).await?;
    let options =
        ImageOptions { pull: args.pull.map(Into::into), build: args.build, no_build: false };
    let catalog = ImageCatalog::read(client, &needed).await?;
    let sources = pull::ImageSources { credentials: &credentials, catalog: &catalog };
    let images = if invocation.is_dry_run() {
        BTreeMap::new()
    } else {
        let quiet = Quiet {
            transfers: args.quiet_pull || args.quiet,
            builds: args.quiet_build || args.quiet,
        };
        let on_event = image_progress::show(&watch.display, invocation.output, quiet);
        pull::prepare(client, project, &needed, &options, sources, &on_event).await?
    };
    watch.display.finish();
    let options = DeployOptions { no_deps: true, no_recreate: true, ..DeployOptions::default() };
    let mut request = Deploy { services: services.to_vec(), ..options.request(project) };
    let has_own_service = services.contains(&args.service);
    if has_own_service {
        request.scale.insert(args.service.clone(), 0);
    }
    request.images = images;
    request.credentials = credentials;
    let plan = deploy::plan_with_files(client, project, &mut request).await?;
    project.check_errors(&plan.errors)?;
    if let Some(rehearsal) = &invocation.rehearsal {
        invocation.output.line(&plan::text(&plan, invocation.output.colour))?;
        if has_own_service {
            rehearsal.add_step(format!("Fizz then runs {} once", args.service));
        }
        return Ok(());
    }
    let questions = Vec::from_iter(plan.data.into_iter().filter(|it| it.needs_confirmation()));
    data_plan::show_and_confirm(invocation, &questions, args.yes)?;
    let deployed = deploy::submit(&invocation.client_with_answer(), &request).await?;
    let filter: ServiceFilter =
        services.iter().filter(|service| **service != args.service).cloned().collect();
    wait_for_dependencies(&mut watch, &needed, &filter, deployed.event).await
}

/// Waits until the services of `filter` have started, and their init containers have completed.
async fn wait_for_dependencies(
    watch: &mut ProjectWatcher<'_>,
    needed: &[&ServiceSpec],
    filter: &ServiceFilter,
    event: u64,
) -> Result<(), CliError> {
    if filter.is_empty() {
        return Ok(());
    }
    watch.filter.clone_from(filter);
    let init_containers = needed.iter().filter(|service| service.init_container_of().is_some());
    let init_containers = init_containers.map(|service| service.name.to_string());
    let init_containers: ServiceFilter =
        init_containers.filter(|name| filter.contains(name)).collect();
    watch
        .wait_until(event, None, |snapshot| dependency_status(snapshot, &init_containers, filter))
        .await?;
    Ok(())
}

/// Whether the init containers are done, and then whether the services have started.
fn dependency_status(
    snapshot: &Snapshot,
    init_containers: &ServiceFilter,
    filter: &ServiceFilter,
) -> ConditionStatus {
    let init_status = if init_containers.is_empty() {
        ConditionStatus::Done
    } else {
        readiness::ready(snapshot, init_containers)
    };
    match init_status {
        ConditionStatus::Done => readiness::started(snapshot, filter),
        status @ (ConditionStatus::Waiting | ConditionStatus::Failed { .. }) => status,
    }
}

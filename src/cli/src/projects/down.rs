//! `fizz down`: stops and removes a deployed project.

mod args;
mod plan;

use std::collections::BTreeSet;

use fizz_client::{
    Route,
    project::{Outline, no_such_service},
};
use fizz_wire::{
    Accepted, DataKind, DataState, Deployment, Node, ProblemKind, RemoveDeployment, RemovedImages,
    Volume,
};
use serde_json::Value;

use super::{
    deployments,
    selection::{OnInvalidFile, Selection, main_services},
};
use crate::{
    deployment::{
        data_plan,
        readiness::{self, ServiceFilter},
        watch::ProjectWatcher,
    },
    error::CliError,
    invocation::Invocation,
    output::{
        BOLD,
        progress_row::{Row, Severity},
        styled,
    },
};
pub(crate) use args::DownArgs;
use args::RemoveImages;
use plan::{DownPlan, Inventory};

/// `fizz down`. It succeeds if the project is not deployed.
pub(crate) async fn down(invocation: &Invocation, args: DownArgs) -> Result<(), CliError> {
    let on_invalid = if args.volumes { OnInvalidFile::Fail } else { OnInvalidFile::UseName };
    remove(invocation, &Selection::read(invocation, &args.services, on_invalid)?, &args).await
}

/// Removes the deployed services that the Compose files do not have.
pub(crate) async fn remove_orphans(invocation: &Invocation) -> Result<(), CliError> {
    let outline = Outline::load(&invocation.globals.project_options(), true)?;
    let Some(deployment) = invocation.client.deployment(&outline.name).await? else {
        return Ok(());
    };
    let orphans =
        main_services(&deployment).into_iter().filter(|name| !outline.services.contains_key(*name));
    let args = DownArgs { services: orphans.map(str::to_owned).collect(), ..DownArgs::default() };
    if args.services.is_empty() {
        return Ok(());
    }
    remove(invocation, &Selection { project: outline.name.clone(), outline: Some(outline) }, &args)
        .await
}

/// Removes what is selected of a project, and lists what stays.
pub(crate) async fn remove(
    invocation: &Invocation,
    selection: &Selection,
    args: &DownArgs,
) -> Result<(), CliError> {
    let project = &selection.project;
    let deployment = if args.services.is_empty() || selection.outline.is_some() {
        invocation.client.deployment(project).await?
    } else {
        Some(deployments::get(&invocation.client, project).await?)
    };
    let inventory = take_inventory(invocation, project, deployment.as_ref(), args).await?;
    check_names(selection, &inventory, &args.services)?;
    let plan = plan::plan(selection, &inventory, args);
    show_kept(invocation, &plan.kept);
    data_plan::show_and_confirm(invocation, &plan.data, args.yes)?;
    if deployment.is_none() && plan.volumes.is_empty() {
        let suggestion = match invocation.globals.project_name {
            Some(_) => deployments::did_you_mean(&invocation.client, project).await,
            None => String::new(),
        };
        let message = format!("no resource found to remove for project \"{project}\"{suggestion}");
        invocation.output.warn(&message);
        return Ok(());
    }
    let mut watch = ProjectWatcher::begin(invocation, project).await?;
    if let Some(deployment) = &deployment {
        remove_services(invocation, deployment, &plan, args, &mut watch).await?;
    }
    if invocation.is_dry_run() {
        return show_removed(invocation, deployment.as_ref(), &plan, args.rmi);
    }
    remove_volumes(invocation, &plan.volumes, &watch).await
}

/// Lists what a dry run would remove besides containers. The removal of volumes and images can't be rehearsed while
/// these still use them.
fn show_removed(
    invocation: &Invocation,
    deployment: Option<&Deployment>,
    plan: &DownPlan,
    images: Option<RemoveImages>,
) -> Result<(), CliError> {
    let services = [&plan.orphans[..], &plan.services].concat();
    invocation.show_planned("Service", &services, "removed")?;
    let volumes: BTreeSet<&String> = plan.volumes.iter().map(|volume| &volume.name).collect();
    invocation.show_planned("Volume", volumes, "removed")?;
    if let Some((deployment, selection)) = deployment.zip(images) {
        invocation.show_planned(
            "Image",
            &images_of(deployment, &services, selection),
            "removed",
        )?;
    }
    Ok(())
}

/// Reads what a project has.
async fn take_inventory(
    invocation: &Invocation,
    project: &str,
    deployment: Option<&Deployment>,
    args: &DownArgs,
) -> Result<Inventory, CliError> {
    let recorded = data_plan::list_data(invocation, Some(project)).await?;
    let route = Route::new(&["volumes"]).with_param("project", project);
    // A runtime that does not answer must not keep a project from being removed. The records name its volumes.
    let (mut volumes, warnings): (Vec<Volume>, _) =
        match invocation.client.get_with_warnings(&route).await {
            Err(error) => (vec![], vec![format!("can't list the volumes: {error}")]),
            Ok(listed) => listed,
        };
    if args.volumes {
        for warning in &warnings {
            invocation.output.warn(warning);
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
fn check_names(
    selection: &Selection,
    inventory: &Inventory,
    names: &[String],
) -> Result<(), CliError> {
    let declared = selection.outline.iter().flat_map(|outline| outline.services.keys());
    let known: Vec<&str> = declared.chain(&inventory.services).map(String::as_str).collect();
    match names.iter().find(|name| !known.contains(&name.as_str())) {
        Some(name) => Err(no_such_service(name, known.into_iter())),
        None => Ok(()),
    }
}

/// Prints the section `Not removed:`.
fn show_kept(invocation: &Invocation, kept: &[(String, String)]) {
    let output = &invocation.output;
    let Some(width) = kept.iter().map(|(subject, _)| subject.chars().count()).max() else { return };
    output.note(&styled(output.colour_err, BOLD, "Not removed:"));
    for (subject, reason) in kept {
        output.note(&format!("    {subject:width$}   {reason}"));
    }
}

/// Removes the planned services with their images, and the project if none is left. Waits until they are gone.
async fn remove_services(
    invocation: &Invocation,
    deployment: &Deployment,
    plan: &DownPlan,
    args: &DownArgs,
    watch: &mut ProjectWatcher<'_>,
) -> Result<(), CliError> {
    let project = &deployment.name;
    let request = RemoveDeployment {
        timeout_ms: args.timeout.map(|seconds| seconds.saturating_mul(1000)),
        ..RemoveDeployment::default()
    };
    if plan.is_one_request {
        let images = args.rmi.map(|images| match images {
            RemoveImages::Local => RemovedImages::Local,
            RemoveImages::All => RemovedImages::All,
        });
        let whole = RemoveDeployment { volumes: args.volumes, images, ..request };
        return remove_project(invocation, project, &whole, watch).await;
    }
    let mut first_event = None;
    for (services, volumes) in [(&plan.orphans, false), (&plan.services, args.volumes)] {
        // An empty list would mean the whole project.
        if !services.is_empty() {
            let part =
                RemoveDeployment { services: services.join(","), volumes, ..request.clone() };
            let accepted: Option<Accepted> =
                invocation.delete_change(&down_route(project, &part)).await?;
            first_event = first_event.or(accepted.map(|accepted| accepted.event));
        }
    }
    // The remaining requests follow once the services are gone, which a rehearsal would not know.
    if invocation.is_dry_run() {
        return Ok(());
    }
    let removed = [&plan.orphans[..], &plan.services].concat();
    if let Some(event) = first_event {
        let init_containers = deployments::init_containers_of(deployment, &removed);
        let filter: ServiceFilter = removed.iter().cloned().chain(init_containers).collect();
        watch.filter.clone_from(&filter);
        watch.wait_until(event, None, |snapshot| readiness::removed(snapshot, &filter)).await?;
    }
    if plan.removes_project {
        remove_project(invocation, project, &request, watch).await?;
    }
    let images = args.rmi.map(|selection| images_of(deployment, &removed, selection));
    remove_images(invocation, &images.unwrap_or_default(), watch).await
}

/// Has the nodes remove a whole project, and waits until it is gone.
async fn remove_project(
    invocation: &Invocation,
    project: &str,
    request: &RemoveDeployment,
    watch: &mut ProjectWatcher<'_>,
) -> Result<(), CliError> {
    let event = match invocation.delete_change::<Accepted>(&down_route(project, request)).await {
        Ok(Some(accepted)) => accepted.event,
        Ok(None) => return Ok(()),
        // An earlier removal has finished meanwhile.
        Err(error) if error.is_not_found() => return Ok(()),
        Err(error) => return Err(error),
    };
    let all = ServiceFilter::new();
    watch.filter.clone_from(&all);
    watch.wait_until(event, None, |snapshot| readiness::removed(snapshot, &all)).await.map(drop)
}

/// The images of some services of a deployed project and of their init containers.
fn images_of(
    deployment: &Deployment,
    services: &[String],
    selection: RemoveImages,
) -> BTreeSet<String> {
    let init_containers = deployments::init_containers_of(deployment, services);
    let selected = deployment.services.iter().filter(|service| {
        let is_named = services.contains(&service.name) || init_containers.contains(&service.name);
        let has_own_name = service.definition.get("image").is_some();
        is_named && (selection == RemoveImages::All || !has_own_name)
    });
    selected.map(|service| service.image.clone()).collect()
}

/// Removes images from all nodes. An image that other containers use is kept, as in `docker compose`.
async fn remove_images(
    invocation: &Invocation,
    images: &BTreeSet<String>,
    watch: &ProjectWatcher<'_>,
) -> Result<(), CliError> {
    if images.is_empty() {
        return Ok(());
    }
    let client = &invocation.client;
    let nodes: Vec<Node> = client.get(&Route::new(&["nodes"])).await?;
    for (image, node) in images.iter().flat_map(|image| nodes.iter().map(move |node| (image, node)))
    {
        let route = Route::new(&["nodes", &node.id, "images"]).with_param("reference", image);
        let (status, severity) = match client.delete::<Value>(&route).await {
            Ok(_) => ("Removed", Severity::Done),
            // The node has no such image, or no container runtime.
            Err(error) if error.is_not_found() || error.is_kind(&ProblemKind::Unsupported) => {
                continue;
            }
            Err(error) if error.is_kind(&ProblemKind::Conflict) => {
                ("Resource is still in use", Severity::Warning)
            }
            Err(CliError::Refused(problem)) => {
                invocation
                    .output
                    .warn(&format!("image {image} on {}: {}", node.name, problem.detail));
                continue;
            }
            Err(error) => return Err(error),
        };
        let name = image.clone();
        let status = status.to_owned();
        watch.display.show(&Row { kind: "Image", name, status, severity });
    }
    watch.display.finish();
    Ok(())
}

/// Deletes those planned volumes that still exist. One that a container uses is kept, as in `docker compose`.
async fn remove_volumes(
    invocation: &Invocation,
    volumes: &[Volume],
    watch: &ProjectWatcher<'_>,
) -> Result<(), CliError> {
    let client = &invocation.client;
    let reachable = volumes.iter().filter(|volume| {
        volume.data.as_ref().is_none_or(|data| data.state != DataState::Unreachable)
    });
    for volume in reachable {
        let route = Route::new(&["volumes", &volume.name]).with_param("node", &volume.node);
        let (status, severity) = match client.delete::<Value>(&route).await {
            Ok(_) => ("Removed".to_owned(), Severity::Done),
            Err(error) if error.is_not_found() => continue,
            // Its node may have removed it at the same time.
            Err(_) if client.get::<Volume>(&route).await.is_err_and(|it| it.is_not_found()) => {
                continue;
            }
            Err(CliError::Refused(problem)) => (
                format!("Not removed from {}: {}", volume.node_name, problem.detail),
                Severity::Warning,
            ),
            Err(error) => return Err(error),
        };
        watch.display.show(&Row { kind: "Volume", name: volume.name.clone(), status, severity });
    }
    watch.display.finish();
    Ok(())
}

fn down_route(project: &str, request: &RemoveDeployment) -> Route {
    let services = (!request.services.is_empty()).then_some(&request.services);
    Route::new(&["deployments", project])
        .with_flag("volumes", request.volumes)
        .with_optional("images", request.images.as_ref())
        .with_optional("timeout_ms", request.timeout_ms)
        .with_optional("services", services)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_the_images_of_the_named_services_are_removed() {
        let service = |name: &str, image: &str, definition: Value| {
            json!({"project": "shop", "name": name, "intent": "run", "image": image,
                "mode": "replicated", "replicas": 1, "running": 1, "healthy": 1, "ready": true,
                "revision": "r", "definition": definition})
        };
        let deployment: Deployment = serde_json::from_value(json!({
            "name": "shop", "version": 1, "working_dir": "/x", "files": [], "updated_ms": 0,
            "removing": false, "services": [
                service("db", "postgres", json!({"image": "postgres"})),
                service("web", "shop-web", json!({"build": {"context": "."}})),
                service("web-pre_start-0", "busybox", json!({"image": "busybox"})),
            ],
        }))
        .unwrap();
        let images =
            |selection| Vec::from_iter(images_of(&deployment, &["web".to_owned()], selection));
        assert_eq!(images(RemoveImages::All), ["busybox", "shop-web"]);
        assert_eq!(images(RemoveImages::Local), ["shop-web"]);
    }

    #[test]
    fn the_options_are_in_the_query() {
        let request = RemoveDeployment {
            services: "a,b".into(),
            volumes: true,
            images: Some(RemovedImages::Local),
            timeout_ms: Some(3000),
            remove_orphans: false,
        };
        assert_eq!(
            down_route("shop", &request).as_str(),
            "/v1/deployments/shop?volumes=true&images=local&timeout_ms=3000&services=a%2Cb"
        );
        assert_eq!(
            down_route("shop", &RemoveDeployment::default()).as_str(),
            "/v1/deployments/shop"
        );
    }
}

//! `fizz down`: stops and removes a deployed project.

use std::collections::BTreeSet;

use clap::Args;
use fizz_client::Route;
use fizz_wire::{
    Accepted, Data, DataChange, DataEffect, DataKind, DataState, Deployment, Node, ProblemKind,
    RemoveDeployment, RemovedImages, Service, Volume,
};
use serde_json::Value;

use super::deployments;
use crate::{
    deployment::{
        data_plan,
        readiness::{self, ServiceFilter},
        watch::ProjectWatcher,
    },
    error::CliError,
    invocation::Invocation,
    output::progress_row::{Row, Severity},
};

/// Which images `down` removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum RemoveImages {
    /// Only built images without a custom tag.
    Local,
    /// All images used by services.
    All,
}

/// `fizz down`.
#[derive(Args, Debug, Default)]
pub(crate) struct DownArgs {
    /// Services to remove [default: all]
    pub(crate) services: Vec<String>,
    /// Remove named volumes declared in the Compose file and anonymous volumes of containers
    #[arg(short, long)]
    pub(crate) volumes: bool,
    /// Remove images used by services; `local` removes only those without a custom tag
    #[arg(long, value_name = "WHICH")]
    pub(crate) rmi: Option<RemoveImages>,
    /// Remove containers for services not defined in the Compose file
    #[arg(long)]
    pub(crate) remove_orphans: bool,
    /// Specify a shutdown timeout in seconds
    #[arg(short, long, value_name = "SECONDS")]
    pub(crate) timeout: Option<u64>,
    /// Don't ask to confirm changes to data
    #[arg(short, long)]
    pub(crate) yes: bool,
}

/// `fizz down`. It succeeds if the project is not deployed.
pub(crate) async fn down(invocation: &Invocation, args: DownArgs) -> Result<(), CliError> {
    let project = invocation.project_name()?;
    data_plan::show_and_confirm(
        invocation,
        &data_changes(invocation, &project, &args).await?,
        args.yes,
    )?;
    let mut watch = ProjectWatcher::begin(invocation, &project).await?;
    let images = match args.rmi {
        Some(selection) if !args.services.is_empty() => {
            let deployment = invocation.client.deployment(&project).await?;
            deployment
                .map(|deployment| images_of(&deployment, &args.services, selection))
                .unwrap_or_default()
        }
        // With a whole project, the daemon removes the images.
        Some(_) | None => BTreeSet::new(),
    };
    let accepted = invocation.client.delete::<Accepted>(&down_route(&args, &project)).await;
    let event = match accepted {
        Ok(accepted) => accepted.event,
        Err(error) if error.is_not_found() && args.services.is_empty() => {
            if !(args.volumes && remove_volumes(invocation, &project, &watch).await?) {
                let suggestion = match invocation.globals.project_name {
                    Some(_) => deployments::did_you_mean(&invocation.client, &project).await,
                    None => String::new(),
                };
                let message =
                    format!("no resource found to remove for project \"{project}\"{suggestion}");
                invocation.output.warn(&message);
            }
            return Ok(());
        }
        Err(error) if error.is_not_found() => {
            deployments::get_with_services(&invocation.client, &project, &args.services).await?;
            return Err(error);
        }
        Err(error) => return Err(error),
    };
    let filter: ServiceFilter = args.services.into_iter().collect();
    watch.filter.clone_from(&filter);
    watch.wait_until(event, None, |snapshot| readiness::removed(snapshot, &filter)).await?;
    remove_images(invocation, &images, &watch).await
}

/// What happens to the project's data: `--volumes` deletes volumes, and without it anonymous ones are left behind.
async fn data_changes(
    invocation: &Invocation,
    project: &str,
    args: &DownArgs,
) -> Result<Vec<DataChange>, CliError> {
    let recorded = data_plan::list_data(invocation, Some(project)).await?;
    let is_selected = |data: &&Data| {
        args.services.is_empty() || data.services.iter().any(|name| args.services.contains(name))
    };
    let anonymous = recorded.iter().filter(is_selected).filter(|data| {
        data.kind == DataKind::AnonymousVolume && data.used && data.state == DataState::Available
    });
    let mut changes = Vec::from_iter(anonymous.map(|data| {
        let (users, node) = (data_plan::users(data), &data.node_name);
        match args.volumes {
            true => data_plan::change(
                data,
                DataEffect::Deleted,
                format!("of {users} will be deleted from {node}"),
            ),
            false => {
                let message =
                    format!("of {users} stays on {node}, and the next `up` starts without it");
                data_plan::change(data, DataEffect::LeftBehind, message)
            }
        }
    }));
    if !args.volumes || !args.services.is_empty() {
        return Ok(changes);
    }
    let route = Route::new(&["volumes"]).with_param("project", project);
    // A runtime that does not answer must not keep a project from being removed. The records name its volumes.
    let listed: Vec<Volume> = invocation.client.get(&route).await.unwrap_or_default();
    let named = listed.iter().filter(|volume| {
        volume.data.as_ref().is_none_or(|data| data.kind != DataKind::AnonymousVolume)
    });
    changes.extend(named.map(|volume| DataChange {
        effect: DataEffect::Deleted,
        subject: format!("volume {}", volume.name),
        message: format!("will be deleted from {}", volume.node_name),
        last_backup_ms: volume.data.as_ref().and_then(|data| data.last_backup_ms),
    }));
    let unlisted = recorded.iter().filter(|data| {
        data.kind == DataKind::Volume
            && data.state != DataState::Released
            && !listed.iter().any(|volume| (&volume.name, &volume.node) == (&data.name, &data.node))
    });
    changes.extend(unlisted.map(|data| {
        let message = format!(
            "will be abandoned; if {} still has it, remove it with `fizz volume rm`",
            data.node_name
        );
        data_plan::change(data, DataEffect::Deleted, message)
    }));
    Ok(changes)
}

/// The images of some services of a deployed project and of their init containers.
fn images_of(
    deployment: &Deployment,
    services: &[String],
    selection: RemoveImages,
) -> BTreeSet<String> {
    let init_containers = deployments::init_containers_of(deployment, services);
    let is_selected = |service: &&Service| {
        let is_named = services.contains(&service.name) || init_containers.contains(&service.name);
        let has_own_name = service.definition.get("image").is_some();
        is_named && (selection == RemoveImages::All || !has_own_name)
    };
    let selected = deployment.services.iter().filter(is_selected);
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
        let (name, status) = (image.clone(), status.to_owned());
        watch.display.show(&Row { kind: "Image", name, status, severity });
    }
    watch.display.finish();
    Ok(())
}

/// Removes the volumes that an earlier `down` has kept. Returns whether there were any.
async fn remove_volumes(
    invocation: &Invocation,
    project: &str,
    watch: &ProjectWatcher<'_>,
) -> Result<bool, CliError> {
    let client = &invocation.client;
    let route = Route::new(&["volumes"]).with_param("project", project);
    let (mut volumes, warnings): (Vec<Volume>, _) = client.get_with_warnings(&route).await?;
    let mut lost = data_plan::list_data(invocation, Some(project)).await?;
    lost.retain(|data| {
        (&data.kind, &data.state) == (&DataKind::Volume, &DataState::Lost)
            && !volumes
                .iter()
                .any(|volume| (&volume.name, &volume.node) == (&data.name, &data.node))
    });
    volumes.extend(lost.into_iter().map(Volume::from));
    warnings.iter().for_each(|warning| invocation.output.warn(warning));
    for volume in &volumes {
        let route = Route::new(&["volumes", &volume.name]).with_param("node", &volume.node);
        client.delete::<Value>(&route).await?;
        let (name, status) = (volume.name.clone(), "Removed".to_owned());
        watch.display.show(&Row { kind: "Volume", name, status, severity: Severity::Done });
    }
    watch.display.finish();
    Ok(!volumes.is_empty())
}

fn down_route(args: &DownArgs, project: &str) -> Route {
    let request = RemoveDeployment {
        volumes: args.volumes,
        images: args.rmi.map(|images| match images {
            RemoveImages::Local => RemovedImages::Local,
            RemoveImages::All => RemovedImages::All,
        }),
        timeout_ms: args.timeout.map(|seconds| seconds.saturating_mul(1000)),
        services: args.services.join(","),
        remove_orphans: args.remove_orphans,
    };
    let services = (!request.services.is_empty()).then_some(&request.services);
    Route::new(&["deployments", project])
        .with_flag("volumes", request.volumes)
        .with_optional("images", request.images.as_ref())
        .with_optional("timeout_ms", request.timeout_ms)
        .with_optional("services", services)
        .with_flag("remove_orphans", request.remove_orphans)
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
        let args = DownArgs {
            services: vec!["a".into(), "b".into()],
            volumes: true,
            rmi: Some(RemoveImages::Local),
            remove_orphans: true,
            timeout: Some(3),
            yes: false,
        };
        assert_eq!(
            down_route(&args, "shop").as_str(),
            "/v1/deployments/shop?volumes=true&images=local&timeout_ms=3000&services=a%2Cb\
             &remove_orphans=true"
        );
        assert_eq!(down_route(&DownArgs::default(), "shop").as_str(), "/v1/deployments/shop");
    }
}

//! Converts a container's metadata and the state of its process (containerd's *task*) into an [`ObservedContainer`].

use containerd_client::{services::v1::Container, types::v1::Status};
use fizz_model::{ImageId, NodeId, WallTime};

use super::{
    connect::Connection,
    errors::error_context,
    metadata::{
        self, ContainerMetadata, ContainerMount, EXIT_STATUS_LABEL, ExitStatus, STARTED_LABEL,
        find, name, task, wall_time,
    },
    reap::{exit_status, reap},
};
use crate::{
    ContainerSummary, ObservedContainer, RuntimeError, RuntimeId, RuntimeState,
    contract::container_from_labels, labels,
};

/// The exit code that is reported for a container that ran when the machine lost power.
const POWER_LOSS_EXIT_CODE: i64 = 255;

pub(super) async fn list(
    connection: &Connection,
    node: NodeId,
) -> Result<Vec<ObservedContainer>, RuntimeError> {
    let filter = format!("labels.\"{}\"==\"{node}\"", labels::NODE);
    let mut containers = Vec::new();
    for container in metadata::list(connection, filter).await?.containers {
        let state = state(connection, &container).await?;
        containers.extend(observed(&container, state));
    }
    Ok(containers)
}

pub(super) async fn summaries(
    connection: &Connection,
) -> Result<Vec<ContainerSummary>, RuntimeError> {
    let mut summaries = Vec::new();
    for (container, metadata) in metadata::list_all(connection).await? {
        summaries.push(ContainerSummary {
            name: name(&container),
            node: container.labels.get(labels::NODE).and_then(|id| id.parse().ok()),
            // containerd does not publish ports.
            ports: Vec::new(),
            labels: metadata.labels.into_iter().chain(container.labels).collect(),
        });
    }
    Ok(summaries)
}

pub(super) async fn observe(
    connection: &Connection,
    id: &str,
) -> Result<Option<ObservedContainer>, RuntimeError> {
    let found = find(connection, id).await;
    let found = found
        .map_err(|error| connection.error(error, &error_context("inspect", "container", id)))?;
    let Some(container) = found else { return Ok(None) };
    let state = state(connection, &container).await?;
    Ok(observed(&container, state))
}

fn observed(container: &Container, state: RuntimeState) -> Option<ObservedContainer> {
    let metadata = ContainerMetadata::from_container(container)?;
    Some(ObservedContainer {
        runtime_id: RuntimeId(container.id.as_str().into()),
        name: name(container),
        image: ImageId(metadata.image.as_str().into()),
        command: metadata.command.join(" "),
        state,
        created: wall_time(container.created_at),
        writes_volumes: metadata.mounts.iter().any(ContainerMount::is_writable_volume),
        namespace_owners: metadata.namespace_owners(),
        ..container_from_labels(|name| container.labels.get(name).map(String::as_str))?
    })
}

async fn state(
    connection: &Connection,
    container: &Container,
) -> Result<RuntimeState, RuntimeError> {
    let label = |name: &str| container.labels.get(name);
    let started = label(STARTED_LABEL).and_then(|text| text.parse().ok()).map(WallTime);
    let running =
        |paused| RuntimeState::Running { started_at: started.unwrap_or_default(), paused };
    let mut last_exit = label(EXIT_STATUS_LABEL).and_then(|text| ExitStatus::parse(text));
    if let Some(task) = task(connection, &container.id).await? {
        match task.status() {
            Status::Running => return Ok(running(false)),
            Status::Paused | Status::Pausing => return Ok(running(true)),
            Status::Stopped => {
                let ExitStatus { code, oom_killed, at } = exit_status(connection, &task).await;
                reap(connection, &container.id).await?;
                return Ok(RuntimeState::Exited { code, oom_killed, finished_at: at });
            }
            // The process is created but not started, so the container is still in its previous state.
            Status::Created | Status::Unknown if last_exit.is_none() => {
                return Ok(RuntimeState::Created);
            }
            Status::Created | Status::Unknown => {}
        }
    } else if last_exit.is_none() && started.is_some() {
        // The process may have been deleted after the labels were read, which stored its exit status.
        let reloaded = find(connection, &container.id).await.ok().flatten();
        last_exit = reloaded
            .and_then(|container| ExitStatus::parse(container.labels.get(EXIT_STATUS_LABEL)?));
    }
    Ok(match (last_exit, started) {
        (Some(ExitStatus { code, oom_killed, at }), _) => {
            RuntimeState::Exited { code, oom_killed, finished_at: at }
        }
        (None, Some(started)) => RuntimeState::Exited {
            code: POWER_LOSS_EXIT_CODE,
            oom_killed: false,
            finished_at: started,
        },
        (None, None) => RuntimeState::Created,
    })
}

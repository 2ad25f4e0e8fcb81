//! containerd's events about the containers of this node.

use std::{collections::BTreeMap, sync::Arc};

use containerd_client::{
    events::{
        ContainerCreate, ContainerDelete, TaskExit, TaskOom, TaskPaused, TaskResumed, TaskStart,
    },
    services::v1::{Container, ListContainersRequest, SubscribeRequest},
    types::Envelope,
};
use fizz_model::{ContainerId, NodeId};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use prost::Message;
use tonic::Streaming;

use super::{
    connect::{Connection, NAMESPACE},
    errors::{CallError, error_context, unreachable},
    metadata,
    reap::reap,
};
use crate::{RuntimeError, RuntimeEvent, RuntimeEventKind, RuntimeId, labels};

/// A subscription to events.
struct Subscription {
    connection: Arc<Connection>,
    node: NodeId,
    events: Streaming<Envelope>,
    /// The node's containers, by their id in containerd. The labels of a removed container can no longer be queried.
    containers: BTreeMap<String, ContainerId>,
}

pub(super) fn events(
    connection: Arc<Connection>,
    node: NodeId,
) -> BoxStream<'static, Result<RuntimeEvent, RuntimeError>> {
    stream::once(subscribe(connection, node))
        .flat_map(|subscription| match subscription {
            Ok(subscription) => stream::unfold(Some(subscription), async |subscription| {
                let mut subscription = subscription?;
                match subscription.next().await {
                    Ok(event) => Some((Ok(event), Some(subscription))),
                    // The stream ends with its first error.
                    Err(error) => Some((Err(error), None)),
                }
            })
            .boxed(),
            Err(error) => stream::iter([Err(error)]).boxed(),
        })
        .boxed()
}

async fn subscribe(
    connection: Arc<Connection>,
    node: NodeId,
) -> Result<Subscription, RuntimeError> {
    connection.version().await?;
    let context = error_context("listen to", "events of node", node.short());
    let filters = ["/tasks/", "/containers/"]
        .map(|text| format!("namespace=={NAMESPACE},topic~=\"^{text}\""))
        .to_vec();
    let events = connection.call_server_stream(SubscribeRequest { filters }).await;
    let events = events.map_err(|error| connection.error(error, &context))?;
    let label = format!("labels.\"{}\"==\"{node}\"", labels::NODE);
    let existing = connection.call(ListContainersRequest { filters: vec![label] }).await;
    let existing = existing.map_err(|error| connection.error(error, &context))?.containers;
    let containers = existing
        .iter()
        .filter_map(|container| Some((container.id.clone(), fizz_id(container, node)?)))
        .collect();
    Ok(Subscription { connection, node, events, containers })
}

/// The id of a container in Fizz; `None` if this node did not create it.
fn fizz_id(container: &Container, node: NodeId) -> Option<ContainerId> {
    let label = |name: &str| container.labels.get(name);
    if label(labels::NODE)? != &node.to_string() {
        return None;
    }
    label(labels::CONTAINER)?.parse().ok()
}

impl Subscription {
    async fn next(&mut self) -> Result<RuntimeEvent, RuntimeError> {
        loop {
            let envelope = match self.events.next().await {
                Some(Ok(envelope)) => envelope,
                Some(Err(error)) => {
                    let context = error_context("listen to", "events of node", self.node.short());
                    return Err(self.connection.error(error.into(), &context));
                }
                // containerd ends this stream only when it stops.
                None => {
                    let why = "the event stream ended";
                    self.connection.note_unavailable(&CallError::Unavailable(why.to_owned()));
                    return Err(unreachable(&self.connection.address(), why));
                }
            };
            let Some((id, kind)) = parse_event(&envelope) else { continue };
            let Some(container) = self.container(&id).await else { continue };
            match kind {
                RuntimeEventKind::Removed => {
                    self.containers.remove(&id);
                }
                // The process that writes the container's log ends only when the ended task is reaped (deleted from
                // containerd). If that fails, the next reader of the log tries again.
                RuntimeEventKind::Ended => {
                    if let Err(error) = reap(&self.connection, &id).await {
                        tracing::debug!(%error, "can't delete an exited process; will retry");
                    }
                }
                RuntimeEventKind::Started
                | RuntimeEventKind::OutOfMemory
                | RuntimeEventKind::Changed => {}
            }
            let runtime_id = RuntimeId(id.into());
            return Ok(RuntimeEvent { runtime_id, container, kind });
        }
    }

    async fn container(&mut self, id: &str) -> Option<ContainerId> {
        if let Some(container) = self.containers.get(id) {
            return Some(*container);
        }
        // If the container was removed meanwhile, its events are not needed.
        let found = metadata::find(&self.connection, id).await.ok()??;
        let container = fizz_id(&found, self.node)?;
        self.containers.insert(id.to_owned(), container);
        Some(container)
    }
}

/// The id of an event's container, and the kind of the event. `None` if the event is not needed.
fn parse_event(envelope: &Envelope) -> Option<(String, RuntimeEventKind)> {
    use RuntimeEventKind::{Changed, Ended, OutOfMemory, Removed, Started};
    let event = &*envelope.event.as_ref()?.value;
    Some(match envelope.topic.as_str() {
        "/tasks/start" => (TaskStart::decode(event).ok()?.container_id, Started),
        "/tasks/resumed" => (TaskResumed::decode(event).ok()?.container_id, Started),
        "/tasks/paused" => (TaskPaused::decode(event).ok()?.container_id, Changed),
        "/tasks/oom" => (TaskOom::decode(event).ok()?.container_id, OutOfMemory),
        "/containers/create" => (ContainerCreate::decode(event).ok()?.id, Changed),
        "/containers/delete" => (ContainerDelete::decode(event).ok()?.id, Removed),
        "/tasks/exit" => {
            // The exit of an exec process is ignored.
            let exit = TaskExit::decode(event).ok().filter(|exit| exit.id == exit.container_id)?;
            (exit.container_id, Ended)
        }
        // Fizz itself causes container updates. Task create and delete events add nothing to start and exit.
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use prost_types::Any;

    use super::*;

    #[test]
    fn the_exit_of_an_exec_process_is_no_event() {
        let event = |topic: &str, id: &str| {
            let exit =
                TaskExit { container_id: "c".to_owned(), id: id.to_owned(), ..TaskExit::default() };
            let event = Some(Any { type_url: String::new(), value: exit.encode_to_vec() });
            parse_event(&Envelope { topic: topic.to_owned(), event, ..Envelope::default() })
        };
        assert_eq!(event("/tasks/exit", "c"), Some(("c".to_owned(), RuntimeEventKind::Ended)));
        assert_eq!(event("/tasks/exit", "exec"), None);
        assert_eq!(event("/tasks/exec-started", "c"), None);
    }
}

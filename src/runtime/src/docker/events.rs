//! The events of the engine about the containers of this node.

use std::sync::Arc;

use bollard::{models::EventMessage, query_parameters::EventsOptions};
use fizz_model::NodeId;
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};

use super::{
    connect::{Connection, Engine},
    containers,
    errors::{CallError, error_context},
};
use crate::{RuntimeError, RuntimeEvent, RuntimeEventKind, RuntimeId, labels};

pub(super) fn events(
    connection: Arc<Connection>,
    node: NodeId,
) -> BoxStream<'static, Result<RuntimeEvent, RuntimeError>> {
    let subscribed = async move {
        let engine = connection.engine().await?;
        let label = format!("{}={node}", labels::NODE);
        let filters =
            [("type".to_owned(), vec!["container".to_owned()]), ("label".to_owned(), vec![label])];
        let options = EventsOptions { filters: Some(filters.into()), ..EventsOptions::default() };
        let events = engine.client.events(Some(options));
        // The engine ends this stream only when it stops.
        let end = {
            let engine = engine.clone();
            stream::once(async move {
                let error = CallError::Unavailable("the event stream ended".to_owned());
                engine.note_unavailable(&error);
                Some(Err(engine.identity().unreachable("the event stream ended")))
            })
        };
        let to_runtime_error = {
            let engine = engine.clone();
            move |error| {
                let error_context = error_context("listen to", "events of node", node.short());
                Err(engine.error(CallError::from(error), error_context))
            }
        };
        let disconnections = {
            let filters = disconnection_filters().into();
            let options = EventsOptions { filters: Some(filters), ..EventsOptions::default() };
            let events = engine.client.events(Some(options));
            let to_runtime_error = to_runtime_error.clone();
            events.filter_map(move |message| {
                let engine = engine.clone();
                let to_runtime_error = to_runtime_error.clone();
                async move {
                    match message {
                        Ok(message) => disconnection(&engine, node, message).await.map(Ok),
                        Err(error) => Some(to_runtime_error(error)),
                    }
                }
            })
        };
        let events = events.map(move |message| match message {
            Ok(message) => event(message).map(Ok),
            Err(error) => Some(to_runtime_error(error)),
        });
        Ok(stream::select(events.chain(end).filter_map(std::future::ready), disconnections))
    };
    let events =
        stream::once(subscribed).flat_map(|result: Result<_, RuntimeError>| match result {
            Ok(events) => events.boxed(),
            Err(error) => stream::iter([Err(error)]).boxed(),
        });
    // The stream ends with its first error.
    events
        .scan(false, |has_ended, item| {
            let item = (!*has_ended).then_some(item);
            *has_ended |= matches!(item, Some(Err(_)));
            std::future::ready(item)
        })
        .boxed()
}

/// The filters for events about the disconnection of containers. These are events of the network, without the
/// container's labels.
fn disconnection_filters() -> [(String, Vec<String>); 2] {
    [("type", "network"), ("event", "disconnect")]
        .map(|(name, value)| (name.to_owned(), vec![value.to_owned()]))
}

/// The event for a container of this node that was disconnected from a network, for instance because it has ended.
async fn disconnection(
    engine: &Engine,
    node: NodeId,
    message: EventMessage,
) -> Option<RuntimeEvent> {
    let actor = message.actor?;
    // The event's subject, its `Actor`: Docker's is the network, Podman's the container.
    let mut attributes = actor.attributes.unwrap_or_default();
    // A container with the OCI hook leaves the network `none`, whose driver this is, whenever it ends.
    if attributes.get("type").is_some_and(|driver| driver == "null") {
        return None;
    }
    let id = attributes.remove("container").or(actor.id)?;
    // If the container was removed meanwhile, its removal is an event, too.
    let labels = containers::inspect(engine, &id).await.ok()?.config?.labels?;
    if labels.get(labels::NODE) != Some(&node.to_string()) {
        return None;
    }
    let container = labels.get(labels::CONTAINER)?.parse().ok()?;
    Some(RuntimeEvent {
        runtime_id: RuntimeId(id.into()),
        container,
        kind: RuntimeEventKind::Changed,
    })
}

fn event(message: EventMessage) -> Option<RuntimeEvent> {
    let kind = kind(&message.action?)?;
    let actor = message.actor?;
    let container = actor.attributes?.get(labels::CONTAINER)?.parse().ok()?;
    Some(RuntimeEvent { runtime_id: RuntimeId(actor.id?.into()), container, kind })
}

fn kind(action: &str) -> Option<RuntimeEventKind> {
    match action {
        "start" | "unpause" => Some(RuntimeEventKind::Started),
        "die" => Some(RuntimeEventKind::Ended),
        // Podman says `remove`.
        "destroy" | "remove" => Some(RuntimeEventKind::Removed),
        "oom" => Some(RuntimeEventKind::OutOfMemory),
        "create" | "pause" | "rename" | "update" => Some(RuntimeEventKind::Changed),
        // `kill` and `stop` are followed by `die`. `exec_start: true` and similar actions are health checks of Fizz.
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_checks_of_fizz_are_no_events() {
        assert_eq!(kind("exec_die"), None);
        assert_eq!(kind("exec_start: /bin/true"), None);
        assert_eq!(kind("die"), Some(RuntimeEventKind::Ended));
    }
}

//! Publishes events about nodes, projects, containers and other objects in the API's event log.

use fizz_api::EventLog;
use fizz_model::{NodeName, WallTime};
use fizz_node::{ApiEvent, EventSubject};
use fizz_wire::{self as wire, EventKind};

/// Publishes an event to the API's clients, and writes it to the daemon's log.
pub(super) fn publish(log: &EventLog, node: &NodeName, api_event: ApiEvent, now: WallTime) {
    let mut event = wire::Event {
        at_ms: now.0,
        kind: api_event.kind.into(),
        state: api_event.state,
        operation: api_event.activity.as_ref().map(wire::Operation::from),
        reason: api_event.reason.map(|reason| reason.to_string()),
        exit_code: api_event.exit_code,
        ..wire::Event::default()
    };
    match api_event.subject {
        EventSubject::Node => event.name = Some(node.to_string()),
        EventSubject::Peer(_, name) => event.name = Some(name.to_string()),
        EventSubject::Volume(name) => event.name = Some(name),
        EventSubject::Neighbour(name) => event.name = Some(name.to_string()),
        EventSubject::Certificate(name) => event.name = Some(name.to_string()),
        EventSubject::Project(project) => event.project = Some(project.to_string()),
        EventSubject::Service(key) => {
            event.project = Some(key.project.to_string());
            event.service = Some(key.service.to_string());
        }
        EventSubject::Container { id, runtime_id, service: key, name } => {
            event.project = Some(key.project.to_string());
            event.service = Some(key.service.to_string());
            event.container = Some(id.to_string());
            event.runtime_id = runtime_id.map(|runtime_id| runtime_id.to_string());
            event.name = Some(name.to_string());
        }
    }
    log_event(&event);
    log.append(event);
}

/// Writes an event to the daemon's log. Health checks and the steps of an operation are frequent, so they have the
/// level `debug`.
fn log_event(event: &wire::Event) {
    let kind = &event.kind;
    let name = event.name.as_deref();
    let state = event.state.as_deref();
    debug_assert!(
        EventKind::SPELLINGS.contains(&kind.as_str()),
        "`{kind}` is not in the API's document"
    );
    let project = event.project.as_deref();
    let service = event.service.as_deref();
    let reason = event.reason.as_deref();
    if matches!(kind, EventKind::ContainerHealth | EventKind::ContainerDoing) {
        tracing::debug!(project, service, name, state, reason, "{kind}");
    } else {
        tracing::info!(project, service, name, state, reason, "{kind}");
    }
}

//! The operation in progress on a container, such as a stop or a restart, and its text for users.

use fizz_model::Millis;
use fizz_wire::{Container, Event, EventKind, Operation, OperationKind};

use crate::time::parse_duration;

/// The operation in progress on a container, if there is one.
#[must_use]
pub fn from_container(container: &Container) -> Option<Operation> {
    container.operation.clone().or_else(|| parse(container.activity()?))
}

/// The operation that an event reports. Only `ContainerDoing`, the event for the start of an operation, has one.
#[must_use]
pub fn from_event(event: &Event) -> Option<Operation> {
    if event.operation.is_none() && event.kind == EventKind::ContainerDoing {
        return parse(event.state.as_deref()?);
    }
    event.operation.clone()
}

/// An operation as text, like `waiting for db to be healthy`, `restarting in 3s` or `stopping`.
#[must_use]
pub fn text(operation: &Operation) -> String {
    let Operation { kind, waits_for, delay_ms } = operation;
    match (waits_for, delay_ms) {
        (Some(condition), _) => format!("{kind} for {condition}"),
        (None, Some(delay_ms)) => format!("{kind} in {}", Millis(*delay_ms)),
        (None, None) => kind.to_string(),
    }
}

/// Parses the text of an operation, as daemons of earlier versions send nothing else.
fn parse(text: &str) -> Option<Operation> {
    let waits_for = text.strip_prefix("waiting for ").map(str::to_owned);
    let delay_ms = text.strip_prefix("restarting in ").and_then(parse_duration).map(|span| span.0);
    let kind = match (&waits_for, delay_ms) {
        (Some(_), _) => OperationKind::Waiting,
        (None, Some(_)) => OperationKind::Restarting,
        (None, None) => text.into(),
    };
    (!text.is_empty()).then_some(Operation { kind, waits_for, delay_ms })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::test_documents::container;

    #[test]
    fn an_operation_is_equal_from_its_fields_and_from_an_earlier_daemons_text() {
        let operation_of = |container_fields: Value| {
            from_container(&container("web", 1, "failed", container_fields))
        };
        for (fields, expected) in [
            (json!({"kind": "stopping"}), "stopping"),
            (
                json!({"kind": "waiting", "waits_for": "db to be healthy"}),
                "waiting for db to be healthy",
            ),
            (json!({"kind": "restarting", "delay_ms": 90_250}), "restarting in 1m30s250ms"),
            (json!({"kind": "being moved"}), "being moved"),
        ] {
            let operation = operation_of(json!({ "operation": fields })).unwrap();
            assert_eq!(text(&operation), expected);
            assert_eq!(operation_of(json!({ "doing": expected })), Some(operation), "{expected}");
        }
        assert_eq!(operation_of(json!({"doing": null})), None);
    }
}

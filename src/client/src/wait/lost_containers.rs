//! Warnings about the containers of dead nodes, which nothing waits for.

use std::collections::BTreeMap;

use fizz_wire::{Container, ServiceIntent};

use super::readiness::{ServiceFilter, Snapshot};
use crate::containers;

const STOPPED_LATER: &str = "will be stopped when the node is back online";

/// The containers of the selected services that are stopped or removed only when their node returns.
#[must_use]
pub(super) fn postponed_changes(snapshot: &Snapshot, filter: &ServiceFilter) -> Vec<String> {
    warnings(snapshot, filter, |container, intent| match intent {
        None | Some(ServiceIntent::Remove) => Some("will be removed when the node is back online"),
        Some(ServiceIntent::Stop) => container.state.is_up().then_some(STOPPED_LATER),
        Some(ServiceIntent::Run | ServiceIntent::Other(_)) => None,
    })
}

/// The same for the replicas with one number, which a user has stopped while their services keep running.
#[must_use]
pub fn postponed_stops(snapshot: &Snapshot, filter: &ServiceFilter, slot: u32) -> Vec<String> {
    warnings(snapshot, filter, |container, intent| {
        let may_run = container.state.is_up() && intent == Some(&ServiceIntent::Run);
        (may_run && container.slot == slot).then_some(STOPPED_LATER)
    })
}

/// The containers of the selected services that a signal has not reached.
#[must_use]
pub fn missed_signals(snapshot: &Snapshot, filter: &ServiceFilter) -> Vec<String> {
    warnings(snapshot, filter, |container, intent| {
        let may_run = container.state.is_up() && intent == Some(&ServiceIntent::Run);
        may_run.then_some("did not receive the signal")
    })
}

/// One warning for each dead node and consequence. `consequence` gets a container and the intent of its service, if that
/// still exists.
fn warnings(
    snapshot: &Snapshot,
    filter: &ServiceFilter,
    consequence: impl Fn(&Container, Option<&ServiceIntent>) -> Option<&'static str>,
) -> Vec<String> {
    let mut names: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
    for container in &snapshot.lost {
        let service = snapshot.services.iter().find(|service| service.name == container.service);
        let is_selected = containers::belongs_to(container, |service| {
            filter.is_empty() || filter.contains(service)
        });
        // A container of `fizz run` is removed only with its service.
        let is_affected = is_selected && (!container.one_off || service.is_none());
        let text = consequence(container, service.map(|service| &service.intent));
        if is_affected && let Some(text) = text {
            names.entry((&container.node_name, text)).or_default().push(&container.name);
        }
    }
    let warnings = names.into_iter();
    warnings
        .map(|((node, text), names)| format!("node {node} is dead: {} {text}", names.join(", ")))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::test_documents::{container, service};

    #[test]
    fn the_intent_of_its_service_decides_what_happens_to_a_lost_container() {
        let lost = |name: &str, state: &str| {
            container(name, 1, state, json!({"node_state": "dead", "node_name": "b"}))
        };
        let snapshot = Snapshot {
            services: [("web", "run"), ("db", "stop"), ("job", "stop"), ("cache", "remove")]
                .map(|(name, intent)| service(name, json!({"intent": intent})))
                .into(),
            lost: vec![
                lost("web", "running"),
                lost("db", "healthy"),
                lost("job", "stopped"),
                lost("cache", "stopped"),
                lost("deleted", "running"),
            ],
            ..Snapshot::default()
        };
        let all = ServiceFilter::new();
        assert_eq!(
            postponed_changes(&snapshot, &all),
            [
                "node b is dead: shop-cache-1, shop-deleted-1 will be removed when the node is back online",
                "node b is dead: shop-db-1 will be stopped when the node is back online",
            ]
        );
        assert_eq!(
            missed_signals(&snapshot, &all),
            ["node b is dead: shop-web-1 did not receive the signal"]
        );
        assert!(postponed_changes(&snapshot, &["web".to_owned()].into()).is_empty());
    }
}

//! Stops a node's containers before a planned reboot, and lets none start until it is over.

use std::collections::BTreeSet;

use fizz_model::ServiceName;
use fizz_reconcile::Plan;

use super::hold::{Forbidden, Hold, Scope};

/// The holds on all containers of the nodes that reboot.
pub(super) fn reboots(scope: &Scope<'_>, _: &Plan) -> Vec<Hold> {
    let state = &scope.store.state;
    let mut holds = vec![];
    for (node, _) in state.node_reboots().iter().filter(|(_, it)| it.stage.stops_containers()) {
        let awaited = format!("the reboot of node {}", state.node_name(*node));
        for service in scope.services {
            let forbidden = Forbidden::Running { obsolete: BTreeSet::new() };
            let hold = Hold::of_service(service, forbidden, awaited.as_str());
            holds.push(Hold { node: Some(*node), ..hold });
        }
    }
    holds
}

/// The holds that let dependents stop first, if this node reboots.
pub(super) fn running_dependents(scope: &Scope<'_>, _: &Plan) -> Vec<Hold> {
    let store = scope.store;
    let progress = store.state.node_reboots().get(&store.me);
    if !progress.is_some_and(|it| it.stage.stops_containers()) {
        return vec![];
    }
    let Some(parsed) = store.projects.get(scope.project) else { return vec![] };
    let containers = store.containers.of_project(scope.project);
    let running = containers.filter(|it| it.node == store.me && it.state.is_up());
    let running: BTreeSet<&ServiceName> = running.map(|it| &it.service.service).collect();
    let mut holds = vec![];
    for service in scope.services {
        let dependents = parsed.dependents_of(service);
        if let Some(dependent) = dependents.iter().find(|it| running.contains(it)) {
            let awaited = format!("{dependent} to stop before the reboot");
            let hold = Hold::of_service(service, Forbidden::Stop, awaited);
            holds.push(Hold { node: Some(store.me), ..hold });
        }
    }
    holds
}

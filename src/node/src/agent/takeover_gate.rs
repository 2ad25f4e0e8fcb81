//! Keeps a node that has seen no majority since its daemon started from taking over the replicas of the others. It may have been
//! removed long ago, or be a copy on another network, and would then run every project with real credentials.

use fizz_reconcile::Assignment;

use super::{
    hold::{Forbidden, Hold, Impact, Scope},
    rivals::has_changed_since,
};
use crate::deployments::replica_requests::is_stopped_replica;

const AWAITED: &str =
    "a majority of the nodes to respond, because this node has seen none since it started";

/// The holds on the replicas that have containers only on dead nodes. A service that a user has changed since is left out.
pub(super) fn takeovers(scope: &Scope<'_>) -> Vec<Hold> {
    let Scope { store, now, .. } = *scope;
    let placements = store.projects.placements(scope.project);
    let Some((placements, started_at)) = placements.zip(store.cluster.started_at()) else {
        return vec![];
    };

    let mut holds = vec![];
    for service in scope.services {
        let key = scope.key(service);
        let is_global = store.projects.spec_of(&key).is_none_or(|it| it.deploy.mode.is_global());
        if is_global || has_changed_since(store, &key, started_at, now) {
            continue;
        }
        let containers = || store.containers.of_service(&key).filter(|it| it.one_off.is_none());
        if containers().all(|container| store.is_alive(container.node)) {
            continue;
        }

        for &Assignment { slot, node } in placements.assignments(service) {
            let mut of_slot = containers().filter(|container| container.slot == slot).peekable();
            let is_takeover = node == store.me
                && of_slot.peek().is_some()
                && of_slot.all(|container| !store.is_alive(container.node));
            if !is_takeover {
                continue;
            }
            let hold = Hold::of_service(service, Forbidden::Record, AWAITED);
            let is_wanted = store.is_meant_to_run(&key) && !is_stopped_replica(store, &key, slot);
            let stuck = format!(
                "{service}-{slot} waits for {AWAITED}; to run it here anyway, run `fizz -p {} start {service}`",
                scope.project
            );
            holds.push(Hold {
                node: Some(node),
                replica: Some(slot),
                impact: Impact::Suspended,
                stuck: is_wanted.then(|| stuck.into()),
                ..hold
            });
        }
    }
    holds
}

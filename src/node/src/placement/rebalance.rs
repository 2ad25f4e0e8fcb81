//! `fizz rebalance`: moves replicas to nodes that have fewer than their share, which is in proportion to their CPUs.
//!
//! A move is stored in the service's record, as the target node of a slot.

use fizz_model::{ProjectName, ServiceKey};
use fizz_scheduler::{self as scheduler, Move, PlacementGroup};

use super::{
    data_waits::used_anonymous_volumes,
    inputs::{PlacementInput, placement_group, placement_inputs},
    services::colocation_groups,
};
use crate::{
    Now, Response, groups::separation::separating_moves, projects::parsed_project::ParsedProject,
    store::Store,
};

/// Moves replicas to nodes that have fewer than their share, such as new ones. Requests the moves, and returns them.
pub(crate) fn rebalance(store: &mut Store, now: Now) -> Response {
    let moves = balancing_moves(store, |_| true, now);
    for relocation in &moves {
        store.update_service(&relocation.service, now, |record| {
            record.target_nodes.insert(relocation.slot, relocation.to);
        });
    }
    Response::Moves(moves)
}

/// The moves that give each node its share, of the selected services and of those that must share a node with them.
pub(super) fn balancing_moves(
    store: &Store,
    is_selected: impl Fn(&ServiceKey) -> bool,
    now: Now,
) -> Vec<Move> {
    let mut inputs_by_project: Vec<(&ParsedProject, Vec<PlacementInput>)> = vec![];
    for (name, parsed) in store.projects.iter() {
        let groups = colocation_groups(store, name, parsed);
        for group in groups.iter() {
            let mut keys = group
                .iter()
                .map(|service| ServiceKey { project: name.clone(), service: service.clone() });
            if keys.any(|key| is_selected(&key)) {
                inputs_by_project.push((parsed, placement_inputs(store, name, group, now)));
            }
        }
    }
    let groups = inputs_by_project
        .iter()
        .map(|(parsed, inputs)| placement_group(parsed, inputs, inputs.len() > 1));
    let groups: Vec<PlacementGroup<'_>> = groups.collect();
    let mut moves =
        scheduler::rebalance(&groups, store.node_cache.nodes(), store.containers.usage());
    // The members of a group, and the services on their nodes, move only to get away from each other.
    for (parsed, inputs) in &inputs_by_project {
        if inputs
            .iter()
            .any(|input| parsed.groups.values().any(|it| it.contains(&input.key.service)))
        {
            let is_own = |replica: &Move| inputs.iter().any(|input| input.key == replica.service);
            moves.retain(|replica| !is_own(replica));
            moves.extend(separating_moves(store, parsed).into_iter().filter(is_own));
        }
    }
    moves.sort_unstable();
    // A completed replica would run again on its new node.
    for (_, inputs) in &inputs_by_project {
        let [input] = &inputs[..] else { continue };
        for finished in input.finished_replicas() {
            moves.retain(|replica| replica.service != input.key || replica.slot != finished.slot);
        }
    }
    // Anonymous volumes do not move, so neither do their replicas, nor the services that share a node with these.
    for (_, inputs) in &inputs_by_project {
        for (slot, _) in inputs.iter().flat_map(|input| used_anonymous_volumes(store, &input.key)) {
            moves.retain(|replica| {
                !inputs.iter().any(|input| input.key == replica.service)
                    || (inputs.len() == 1 && replica.slot != slot)
            });
        }
    }
    moves
}

/// Drops requested moves that are finished or impossible, so that a replica does not move again when its old node
/// returns.
pub(crate) fn drop_finished_replica_moves(store: &mut Store, project: &ProjectName, now: Now) {
    let moves = store.state.services_of(project).flat_map(|(key, service)| {
        service.target_nodes.iter().map(move |(slot, to)| (key.clone(), *slot, *to))
    });
    let finished = moves.filter(|(key, slot, to)| {
        let replicas = || {
            let containers = store.containers.of_service(key);
            containers.filter(|container| container.slot == *slot && container.one_off.is_none())
        };
        !store.node_cache.may_accept_containers(*to)
            || (replicas().all(|replica| replica.node == *to) && replicas().next().is_some())
    });
    let finished: Vec<_> = finished.collect();
    for (key, slot, _) in finished {
        store.update_service_status(&key, now, |record| {
            record.target_nodes.remove(&slot);
        });
    }
}

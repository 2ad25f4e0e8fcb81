//! Converts the versions of deployments, explanations of placements, and moves of replicas to the API's types. Pure
//! functions, like [`super::render`].

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{RevisionKey, RevisionRecord, Template};
use fizz_model::{ContainerState, NodeId, ProjectName, ServiceKey, ServiceName, Slot, WallTime};
use fizz_node::sources::AutomaticRollout;
use fizz_node::{NodeView, PlacementExplanation, has_other_settings};
use fizz_scheduler::Move;
use fizz_wire as wire;

use super::render;

/// The stored versions of a deployment, newest first.
pub(super) fn history(view: &NodeView, project: &ProjectName) -> Vec<wire::Revision> {
    let revisions: Vec<(&RevisionKey, &RevisionRecord)> =
        view.state.revisions_of(project).map(|(key, revision)| (key, revision.as_ref())).collect();
    let mut current: BTreeMap<&ServiceName, &Template> = view
        .state
        .services_of(project)
        .map(|(key, service)| (&key.service, &service.template))
        .collect();
    let newest_first = revisions.iter().rev().map(|(key, record)| {
        // A service that is the same in several versions is listed with the newest of them.
        let current_services: Vec<&ServiceName> = record
            .services
            .iter()
            .filter(|(name, template)| {
                current.get(name).is_some_and(|template_now| template_now.is_same(template))
            })
            .map(|(name, _)| name)
            .collect();
        for name in &current_services {
            current.remove(name);
        }
        revision(view, &revisions, (key, record), &current_services)
    });
    newest_first.collect()
}

fn revision(
    view: &NodeView,
    revisions: &[(&RevisionKey, &RevisionRecord)],
    (key, record): (&RevisionKey, &RevisionRecord),
    current_services: &[&ServiceName],
) -> wire::Revision {
    let has_conflict =
        revisions.iter().any(|(revision, _)| revision.version == key.version && revision != &key);
    // Conflicting revisions have the same previous version.
    let previous = revisions.iter().rev().find(|(revision, _)| revision.version < key.version);
    wire::Revision {
        version: key.version,
        content: key.content.to_string(),
        name: if has_conflict {
            format!("{}.{}", key.version, key.short())
        } else {
            key.version.to_string()
        },
        conflict: has_conflict,
        at_ms: record.created.0,
        by: record.created_by.to_string(),
        by_name: view.name_of(record.created_by),
        caller: None,
        automatic: AutomaticRollout::of(&record.model, key.version).map(|it| it.subject),
        returns_to: record.returns_to,
        services: record.services.keys().map(ToString::to_string).collect(),
        changes: previous.map(|(_, previous)| changes(previous, record)).unwrap_or_default(),
        runs: current_services.iter().map(ToString::to_string).collect(),
    }
}

fn changes(old: &RevisionRecord, new: &RevisionRecord) -> Vec<wire::RevisionChange> {
    let names: BTreeSet<&ServiceName> = old.services.keys().chain(new.services.keys()).collect();
    let change = |name: &ServiceName| match (old.services.get(name), new.services.get(name)) {
        (Some(old), Some(new)) if old.is_same(new) && !has_other_settings(old, new) => None,
        (Some(_), Some(_)) => Some(wire::ChangeKind::Changed),
        (None, Some(_)) => Some(wire::ChangeKind::Added),
        (Some(_), None) => Some(wire::ChangeKind::Removed),
        (None, None) => None,
    };
    let changes = names.into_iter().filter_map(|name| {
        let change = change(name)?;
        Some(wire::RevisionChange { service: name.to_string(), change })
    });
    changes.collect()
}

/// Explains the placement of a service's replicas.
pub(super) fn explanation(
    view: &NodeView,
    key: &ServiceKey,
    explanation: PlacementExplanation,
    now: WallTime,
) -> wire::Explanation {
    let runs_on = |slot: Slot| -> BTreeSet<NodeId> {
        let replicas = view
            .state
            .containers()
            .filter(|container| container.service == *key && container.slot == slot);
        let running =
            replicas.filter(|container| container.one_off.is_none() && container.state.is_up());
        running.map(|container| container.node).collect()
    };
    // The replicas of a global service all have the same slot.
    let assignments = &explanation.assignments;
    let is_on_several_nodes =
        |slot: Slot| 1 < assignments.iter().filter(|assignment| assignment.0 == slot).count();
    let replica_place = |slot: Slot, node: Option<NodeId>, why: &str| wire::ReplicaPlace {
        slot: slot.0,
        node: node.map(|node| node.to_string()),
        node_name: node.map(|node| view.name_of(node)),
        why: why.to_owned(),
        runs_on: runs_on(slot)
            .into_iter()
            .filter(|id| !is_on_several_nodes(slot) || node == Some(*id))
            .map(|id| view.name_of(id))
            .collect(),
    };
    let placed =
        assignments.iter().map(|(slot, node, why)| match failure(view, key, *slot, *node) {
            Some(failure) => {
                replica_place(*slot, Some(*node), &format!("{why}, but is not running: {failure}"))
            }
            None => replica_place(*slot, Some(*node), why),
        });
    let unplaced = explanation.unplaced.iter().map(|(slot, why)| replica_place(*slot, None, why));
    let mut replicas: Vec<wire::ReplicaPlace> = placed.chain(unplaced).collect();
    replicas.sort_by(|a, b| (a.slot, &a.node_name).cmp(&(b.slot, &b.node_name)));
    let node_verdict = |(node, objections): (NodeId, Vec<String>)| wire::NodeVerdict {
        node: node.to_string(),
        name: view.name_of(node),
        objections,
    };
    let mut nodes: Vec<wire::NodeVerdict> =
        explanation.nodes.into_iter().map(node_verdict).collect();
    nodes.sort_by(|a, b| (&a.name, &a.node).cmp(&(&b.name, &b.node)));
    wire::Explanation {
        project: key.project.to_string(),
        service: key.service.to_string(),
        replicas,
        nodes,
        with: explanation.colocated_with.iter().map(ToString::to_string).collect(),
        waits_for_data: explanation.waits_for_data,
        cron: render::cron(view, key, now),
    }
}

/// The reason why a replica's container failed on the node that the replica is assigned to.
fn failure(view: &NodeView, key: &ServiceKey, slot: Slot, node: NodeId) -> Option<Arc<str>> {
    let containers = view.state.containers().filter(|container| {
        container.service == *key
            && (container.slot, container.node) == (slot, node)
            && container.one_off.is_none()
    });
    // While a container is replaced there are two.
    let newest = containers.max_by_key(|container| (container.created, container.id))?;
    if newest.state == ContainerState::Failed { newest.reason.clone() } else { None }
}

/// The move of a replica from one node to another.
pub(super) fn replica_move(view: &NodeView, replica: Move) -> wire::Move {
    wire::Move {
        project: replica.service.project.to_string(),
        service: replica.service.service.to_string(),
        slot: replica.slot.0,
        from: replica.from.to_string(),
        from_name: view.name_of(replica.from),
        to: replica.to.to_string(),
        to_name: view.name_of(replica.to),
    }
}

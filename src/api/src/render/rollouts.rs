//! Converts the versions of deployments, explanations of placements, and moves of replicas to the API's types. Pure
//! functions, like [`crate::render`].

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{RevisionKey, RevisionRecord, Template};
use fizz_model::{ContainerState, NodeId, ProjectName, ServiceKey, ServiceName, Slot, WallTime};
use fizz_node::sources::{AutomaticRollout, Provenance, VersionResult};
use fizz_node::{NodeView, PlacementExplanation, VersionStage, has_other_settings};
use fizz_scheduler::Move;
use fizz_wire as wire;

use crate::render;

/// The stored versions of a deployment, newest first.
pub(crate) fn history(
    view: &NodeView,
    project: &ProjectName,
    now: WallTime,
) -> Vec<wire::Revision> {
    let revisions: Vec<(&RevisionKey, &RevisionRecord)> =
        view.state.revisions_of(project).map(|(key, revision)| (key, revision.as_ref())).collect();
    let mut current: BTreeMap<&ServiceName, &Template> = view
        .state
        .services_of(project)
        .map(|(key, service)| (&key.service, &service.template))
        .collect();
    let serving = view.serving_versions(project);
    let mut newest_first = Vec::new();
    for ((key, record), result) in revisions.iter().zip(view.version_results(project)).rev() {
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
        let mut revision = revision(view, &revisions, (key, record), &current_services, result);
        let serves = serving.get(key).into_iter().flatten();
        revision.serves = Some(serves.map(ToString::to_string).collect());
        add_stage(view, project, &mut revision, now);
        newest_first.push(revision);
    }
    newest_first
}

/// Adds the stage of the current version, unless its watch has ended.
fn add_stage(view: &NodeView, project: &ProjectName, revision: &mut wire::Revision, now: WallTime) {
    let is_current = matches!(
        revision.result,
        Some(wire::VersionResult::RollingOut | wire::VersionResult::Deployed)
    );
    if !is_current {
        return;
    }
    let Some(current) = view.version_stage(project) else {
        let is_watched = view.watched_until(project).is_some_and(|until| now <= until);
        revision.stage = is_watched.then_some(wire::VersionStage::Watching);
        return;
    };
    if current.failure.is_some() {
        revision.result = Some(wire::VersionResult::Failed);
        revision.failure = current.failure;
        return;
    }
    revision.result = Some(wire::VersionResult::RollingOut);
    revision.waits_for = Some(current.waits_for);
    revision.stage = Some(match current.stage {
        VersionStage::Queued(migrations) => {
            revision.queued_behind = migrations.iter().map(ToString::to_string).collect();
            wire::VersionStage::Queued
        }
        VersionStage::Migrating => wire::VersionStage::Migrating,
        VersionStage::Replacing => wire::VersionStage::Replacing,
        VersionStage::Retiring => wire::VersionStage::Retiring,
    });
}

fn revision(
    view: &NodeView,
    revisions: &[(&RevisionKey, &RevisionRecord)],
    (key, record): (&RevisionKey, &RevisionRecord),
    current_services: &[&ServiceName],
    result: VersionResult,
) -> wire::Revision {
    // Conflicting revisions have the same previous version.
    let previous = revisions.iter().rev().find(|(revision, _)| revision.version < key.version);
    let source = Provenance::of(&record.model);
    let previous_source = previous.and_then(|(_, previous)| Provenance::of(&previous.model));
    let changed_variables = match (&source, &previous_source) {
        (Some(source), Some(previous)) => source.changed_variables(previous),
        _ => vec![],
    };
    let commit = source.as_ref().and_then(|it| it.commit.clone());
    let automatic = AutomaticRollout::of(&record.model, key.version).map(|it| it.subject);
    let is_new_commit = automatic.is_some()
        && record.returns_to.is_none()
        && previous_source.as_ref().is_none_or(|previous| previous.commit != commit);
    let author = source.as_ref().and_then(|it| it.author.clone()).filter(|_| is_new_commit);
    let (result, failure) = match result {
        VersionResult::RollingOut => (wire::VersionResult::RollingOut, None),
        VersionResult::Deployed => (wire::VersionResult::Deployed, None),
        VersionResult::Crashing(reason) => (wire::VersionResult::Crashing, Some(reason)),
        VersionResult::Failed(reason) => (wire::VersionResult::Failed, Some(reason)),
        VersionResult::RolledBack => (wire::VersionResult::RolledBack, None),
        VersionResult::Replaced => (wire::VersionResult::Replaced, None),
    };
    wire::Revision {
        version: key.version,
        content: key.content.to_string(),
        name: view.version_name(key),
        conflict: view.shares_version_number(key),
        at_ms: record.created.0,
        by: record.created_by.to_string(),
        by_name: view.name_of(record.created_by),
        caller: None,
        automatic,
        returns_to: record.returns_to,
        services: record.services.keys().map(ToString::to_string).collect(),
        changes: previous.map(|(_, previous)| changes(previous, record)).unwrap_or_default(),
        runs: current_services.iter().map(ToString::to_string).collect(),
        has_source: source.is_some(),
        commit: commit.map(|(id, subject)| wire::Commit { id, subject }),
        author,
        changed_variables: changed_variables.into_iter().map(str::to_owned).collect(),
        result: Some(result),
        failure,
        stage: None,
        waits_for: None,
        queued_behind: vec![],
        serves: None,
        warning: view.failed_rollback_migration(&key.project, key.version),
    }
}

fn changes(old: &RevisionRecord, new: &RevisionRecord) -> Vec<wire::RevisionChange> {
    let names: BTreeSet<&ServiceName> = old.services.keys().chain(new.services.keys()).collect();
    let mut changes = Vec::new();
    for name in names {
        let change = match (old.services.get(name), new.services.get(name)) {
            (Some(old), Some(new)) if old.is_same(new) && !has_other_settings(old, new) => continue,
            (Some(_), Some(_)) => wire::ChangeKind::Changed,
            (None, Some(_)) => wire::ChangeKind::Added,
            (Some(_), None) => wire::ChangeKind::Removed,
            (None, None) => continue,
        };
        changes.push(wire::RevisionChange { service: name.to_string(), change });
    }
    changes
}

/// Explains the placement of a service's replicas.
pub(crate) fn explanation(
    view: &NodeView,
    key: &ServiceKey,
    explanation: PlacementExplanation,
    now: WallTime,
) -> wire::Explanation {
    let mut places = Vec::new();
    for (slot, node, why) in &explanation.assignments {
        let why = match failure(view, key, *slot, *node) {
            Some(failure) => format!("{why}, but is not running: {failure}"),
            None => why.to_string(),
        };
        places.push((*slot, Some(*node), why));
    }
    for (slot, why) in &explanation.unplaced {
        places.push((*slot, None, why.to_string()));
    }
    let mut replicas = Vec::new();
    for (slot, node, why) in places {
        let mut runs_on = nodes_running(view, key, slot);
        // The replicas of a global service all have the same slot.
        if explanation.assignments.iter().filter(|assignment| assignment.0 == slot).count() > 1 {
            runs_on.retain(|id| node == Some(*id));
        }
        replicas.push(wire::ReplicaPlace {
            slot: slot.0,
            node: node.map(|node| node.to_string()),
            node_name: node.map(|node| view.name_of(node)),
            why,
            runs_on: runs_on.into_iter().map(|id| view.name_of(id)).collect(),
        });
    }
    replicas.sort_by(|a, b| (a.slot, &a.node_name).cmp(&(b.slot, &b.node_name)));
    let mut nodes = Vec::new();
    for (node, objections) in explanation.nodes {
        nodes.push(wire::NodeVerdict {
            node: node.to_string(),
            name: view.name_of(node),
            objections,
        });
    }
    nodes.sort_by(|a, b| (&a.name, &a.node).cmp(&(&b.name, &b.node)));
    wire::Explanation {
        project: key.project.to_string(),
        service: key.service.to_string(),
        replicas,
        nodes,
        with: explanation.colocated_with.iter().map(ToString::to_string).collect(),
        waits_for_data: explanation.waits_for_data,
        nature: explanation.nature,
        cron: render::cron(view, key, now),
    }
}

/// The nodes on which a replica runs.
fn nodes_running(view: &NodeView, key: &ServiceKey, slot: Slot) -> BTreeSet<NodeId> {
    let containers = view.state.containers();
    let replicas =
        containers.filter(|container| container.service == *key && container.slot == slot);
    let running =
        replicas.filter(|container| container.one_off.is_none() && container.state.is_up());
    running.map(|container| container.node).collect()
}

/// The reason why a replica's container failed on the node that the replica is assigned to.
fn failure(view: &NodeView, key: &ServiceKey, slot: Slot, node: NodeId) -> Option<Arc<str>> {
    let containers = view.state.containers_of(key).filter(|container| {
        (container.slot, container.node) == (slot, node) && container.one_off.is_none()
    });
    // While a container is replaced there are two.
    let newest = containers.max_by_key(|container| (container.created, container.id))?;
    if newest.state == ContainerState::Failed { newest.reason.clone() } else { None }
}

/// The move of a replica from one node to another.
pub(crate) fn replica_move(view: &NodeView, replica: Move) -> wire::Move {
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

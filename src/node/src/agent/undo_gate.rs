//! Holds services back for the sake of undoing: an update until its snapshots exist, and all containers during a revert.

use fizz_cluster::state::{ContainerRecord, RevertRecord, SnapshotStage};
use fizz_model::ProjectName;
use fizz_reconcile::Plan;

use super::hold::{Forbidden, Hold, Impact, Scope};
use crate::{
    data::{
        replica_volumes::volumes_of_replica,
        volumes::{
            revert::{
                can_abandon, is_of_other_version, is_rolled_back_with_data, is_stuck,
                revert_obstacle, reverts_in_progress,
            },
            snapshots::snapshot_node,
        },
    },
    store::Store,
};

/// The holds on the updates that wait for a snapshot.
pub(super) fn snapshots(scope: &Scope<'_>, _: &Plan) -> Vec<Hold> {
    let store = scope.store;
    let mut holds = vec![];
    let all = store.state.snapshots().iter();
    for (key, snapshot) in all.filter(|(_, it)| it.revision.project == *scope.project) {
        let SnapshotStage::Pending { waiting, failure } = &snapshot.stage else { continue };
        let node = snapshot_node(store, key);
        let obstacle = if store.is_alive(node) {
            failure.clone()
        } else {
            Some(format!("it is on {}, which is dead", store.state.node_name(node)))
        };
        let awaited = format!("a snapshot of {}", key.data.name);
        let stuck = obstacle.map(|why| {
            format!(
                "its update waits for {awaited}: {why}. To update without one, set `x-fizz.update.snapshot` to false"
            )
        });
        for service in waiting.iter().filter(|service| scope.services.contains(*service)) {
            holds.push(Hold {
                impact: Impact::Suspended,
                stuck: stuck.as_deref().map(Into::into),
                ..Hold::of_service(service, Forbidden::Update, awaited.as_str())
            });
        }
    }
    holds
}

/// The holds on the containers of the versions that a rollback with data has abandoned. A node that was offline while
/// the data was reverted still has them.
pub(super) fn abandoned_versions(scope: &Scope<'_>, _: &Plan) -> Vec<Hold> {
    let store = scope.store;
    if !is_rolled_back_with_data(store, scope.project) {
        return vec![];
    }
    let awaited = "its replacement, as its version was rolled back with the data";
    let containers = store.containers.of_services(scope.project, scope.services);
    containers
        .filter(|container| is_of_other_version(store, container))
        .map(|container| Hold::of_container(container, Forbidden::Launch, awaited))
        .collect()
}

/// The holds that stop the services whose data is being reverted.
pub(super) fn reverts(scope: &Scope<'_>, _: &Plan) -> Vec<Hold> {
    let store = scope.store;
    let mut holds = vec![];
    for revert in reverts_in_progress(store) {
        let awaited = format!("{} to be reverted", revert.group.join(", "));
        let stuck = stuck_reason(store, scope.project, revert);
        for key in &revert.services {
            if key.project != *scope.project || !scope.services.contains(&key.service) {
                continue;
            }
            let containers = store.containers.of_service(key);
            let obsolete = containers.filter(|container| is_obsolete(store, revert, container));
            let forbidden = Forbidden::Running { obsolete: obsolete.map(|it| it.id).collect() };
            holds.push(Hold {
                impact: Impact::Suspended,
                stuck: stuck.as_deref().map(Into::into),
                ..Hold::of_service(&key.service, forbidden, awaited.as_str())
            });
        }
    }
    holds
}

/// Whether a revert removes a container. A rollback removes those of the versions that it abandons, and those of
/// unfinished jobs, which run again with the earlier data. A volume that is emptied loses its containers, so that it is
/// created again.
fn is_obsolete(store: &Store, revert: &RevertRecord, container: &ContainerRecord) -> bool {
    let is_unfinished_job = container.one_off.is_none()
        && store.projects.is_job_container(container)
        && !store.projects.is_job_finished(container, &store.state);
    let is_abandoned =
        revert.rollback.is_some() && (is_unfinished_job || is_of_other_version(store, container));
    let is_emptied = revert.suffix.is_none()
        && volumes_of_replica(store, &container.service, container.slot)
            .iter()
            .any(|name| revert.group.contains(name));
    is_abandoned || is_emptied
}

/// Why a revert does not complete by itself, and what a person can do.
fn stuck_reason(store: &Store, project: &ProjectName, revert: &RevertRecord) -> Option<String> {
    let why = revert_obstacle(store, revert)?;
    let hint = if can_abandon(store, revert) {
        format!("To continue with the current data, run `fizz -p {project} start`")
    } else if is_stuck(store, revert) {
        "Other members already have the earlier data, so fix the cause, or restore the group again"
            .to_owned()
    } else {
        "The revert continues when that node is back".to_owned()
    };
    Some(format!("{} can't be reverted: {why}. {hint}", revert.group.join(", ")))
}

//! Holds services back for the sake of undoing: an update until its snapshots exist, and all containers during a revert.

use std::collections::BTreeSet;

use fizz_cluster::state::{ContainerRecord, DesiredState, SnapshotStage};
use fizz_model::{ContainerId, ProjectName, ServiceName};
use fizz_reconcile::{Plan, Step, TemplateVersion};

use super::ContainerAgent;
use crate::{
    Now,
    data::replica_volumes::volumes_of_replica,
    store::Store,
    volumes::{
        revert::{
            can_abandon, is_of_other_version, is_rolled_back_with_data, is_stuck, revert_obstacle,
            reverts_in_progress,
        },
        snapshots::snapshot_node,
    },
};

impl ContainerAgent {
    /// Stops those `services` whose data is being reverted. A rollback also removes the containers of the versions that
    /// it abandons, and those of unfinished jobs, which run again with the earlier data. A volume that is emptied
    /// loses its containers, so that it is created anew.
    pub(super) fn hold_back_for_reverts(
        &self,
        store: &Store,
        project: &ProjectName,
        services: &BTreeSet<ServiceName>,
        plan: &mut Plan,
        now: Now,
    ) {
        // A node that was offline while the data was reverted still has such containers.
        if is_rolled_back_with_data(store, project) {
            plan.steps.retain(|(_, step)| match *step {
                Step::Launch { container: id, .. } | Step::Start(id, _) => {
                    store.state.container(id).is_none_or(|it| !is_of_other_version(store, it))
                }
                Step::CreateRecord(..) | Step::Stop(_) | Step::Remove { .. } | Step::Wait(..) => {
                    true
                }
            });
        }
        for revert in reverts_in_progress(store) {
            let own = revert.services.iter().filter(|key| key.project == *project);
            let held: BTreeSet<ServiceName> =
                own.map(|key| key.service.clone()).filter(|it| services.contains(it)).collect();
            let is_obsolete = |container: &ContainerRecord| {
                let is_unfinished_job = container.one_off.is_none()
                    && store.projects.is_job_container(container)
                    && !store.projects.is_job_finished(container, &store.state);
                let is_abandoned = revert.rollback.is_some()
                    && (is_unfinished_job || is_of_other_version(store, container));
                let is_emptied = revert.suffix.is_none()
                    && volumes_of_replica(store, &container.service, container.slot)
                        .iter()
                        .any(|name| revert.group.contains(name));
                is_abandoned || is_emptied
            };
            self.stop_services(store, (project, &held, None), is_obsolete, &mut plan.steps, now);
            let stuck = revert_obstacle(store, revert).map(|why| {
                let hint = if can_abandon(store, revert) {
                    format!("To continue with the current data, run `fizz -p {project} start`")
                } else if is_stuck(store, revert) {
                    "Other members already have the earlier data, so fix the cause, or restore the group again".to_owned()
                } else {
                    "The revert continues when that node is back".to_owned()
                };
                format!("{} can't be reverted: {why}. {hint}", revert.group.join(", "))
            });
            report_wait(plan, &held, stuck);
        }
    }
}

/// Keeps the updates that wait for a snapshot from creating new containers, and from stopping the old ones.
pub(super) fn hold_back_for_snapshots(
    store: &Store,
    project: &ProjectName,
    services: &BTreeSet<ServiceName>,
    plan: &mut Plan,
) {
    let own = store.state.snapshots().iter().filter(|(_, it)| it.revision.project == *project);
    for (key, snapshot) in own {
        let SnapshotStage::Pending { waiting, failure } = &snapshot.stage else { continue };
        let held: BTreeSet<ServiceName> =
            waiting.iter().filter(|name| services.contains(*name)).cloned().collect();
        let is_replaced = |id: ContainerId| {
            store.state.container(id).is_some_and(|container| is_being_replaced(store, container))
        };
        plan.steps.retain(|(service, step)| match *step {
            _ if !held.contains(service) => true,
            Step::CreateRecord(_, version) => version == TemplateVersion::Previous,
            Step::Stop(container) | Step::Remove { container, .. } => !is_replaced(container),
            Step::Launch { .. } | Step::Start(..) | Step::Wait(..) => true,
        });
        let node = snapshot_node(store, key);
        let obstacle = match store.is_alive(node) {
            true => failure.clone(),
            false => Some(format!("it is on {}, which is dead", store.state.node_name(node))),
        };
        let stuck = obstacle.map(|why| {
            format!(
                "its update waits for a snapshot of {}: {why}. To update without one, set `x-fizz.update.snapshot` \
                 to false",
                key.data.name
            )
        });
        report_wait(plan, &held, stuck);
    }
}

/// Whether a container is a replica of an earlier version of a service that is to run.
fn is_being_replaced(store: &Store, container: &ContainerRecord) -> bool {
    let service = store.state.services().get(&container.service);
    container.one_off.is_none()
        && service.is_some_and(|service| {
            service.desired_state == DesiredState::Run
                && !container.matches_template(&service.template)
        })
}

/// Reports held services as not ready, and as stuck if the wait does not end by itself.
fn report_wait(plan: &mut Plan, held: &BTreeSet<ServiceName>, stuck: Option<String>) {
    plan.ready.retain(|service| !held.contains(service));
    plan.rollout_outcomes.retain(|(service, _)| !held.contains(service));
    if let Some(reason) = stuck {
        plan.stuck.extend(held.iter().map(|service| (service.clone(), reason.as_str().into())));
    }
}

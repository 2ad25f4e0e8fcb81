//! Lets this node's containers run only while the records of their volumes allow it.
//!
//! A volume's record names its owner. The gate blocks the services that use the volume on all other nodes, and during
//! the last phases of a move.

use std::collections::BTreeSet;

use fizz_cluster::state::{ContainerRecord, MovePhase, VolumeRecord};
use fizz_model::{ContainerId, ProjectName, ServiceKey, ServiceName, Slot, WallTime};
use fizz_reconcile::Step;

use super::{
    ContainerAgent, job::save_completed_job_slots, missing_containers::is_meant_to_complete,
};
use crate::{
    Now,
    data::replica_volumes::volumes_of_replica,
    placement::{
        inputs::{is_owner_alive, node_bound_volumes},
        services::{colocation_group_of, colocation_groups},
    },
    store::Store,
    volumes::group::{own_containers_of, volume_group},
};

impl ContainerAgent {
    /// Replaces the planned steps of those `services` that may not use their data on this node. Their containers stop
    /// and none starts. They are removed only once the data has moved away: after a failed move they start again.
    pub(super) fn hold_back_for_volumes(
        &self,
        store: &Store,
        project: &ProjectName,
        services: &BTreeSet<ServiceName>,
        steps: &mut Vec<(ServiceName, Step)>,
        now: Now,
    ) {
        let parsed = store.projects.get(project).filter(|_| store.state.volumes().next().is_some());
        let Some(parsed) = parsed else { return };
        for group in colocation_groups(store, project, parsed).iter() {
            let volumes = node_bound_volumes(store, project, group);
            if volumes.iter().all(|volume| volume.is_usable_on(store.me)) {
                continue;
            }
            let has_moved = volumes.iter().all(|volume| has_moved_away(store, volume));
            let gated: BTreeSet<ServiceName> =
                group.iter().filter(|service| services.contains(*service)).cloned().collect();
            self.stop_services(store, (project, &gated, None), |_| has_moved, steps, now);
        }
        for service in services {
            let key = ServiceKey { project: project.clone(), service: service.clone() };
            self.hold_back_replicas(store, &key, steps, now);
        }
    }

    /// Does the same for the single replicas of a service that may not use their own volumes on this node.
    fn hold_back_replicas(
        &self,
        store: &Store,
        key: &ServiceKey,
        steps: &mut Vec<(ServiceName, Step)>,
        now: Now,
    ) {
        let Some(parsed) = store.projects.get(&key.project) else { return };
        let Some(rules) = parsed.rules.get(&key.service) else { return };
        let is_available = parsed.prefers_availability(&key.service);
        let is_blocking = |volume: &VolumeRecord| {
            !volume.is_usable_on(store.me) && (!is_available || is_owner_alive(store, volume))
        };
        let blocking = store.state.volumes().filter(|(_, volume)| is_blocking(volume));
        let slots: BTreeSet<Slot> =
            blocking.filter_map(|(name, _)| rules.replica_of(name)).collect();
        for slot in slots {
            let names = volumes_of_replica(store, key, slot);
            let mut volumes = names.iter().filter_map(|name| store.state.volume(name));
            let has_moved = volumes.all(|volume| has_moved_away(store, volume));
            let service = [key.service.clone()].into();
            self.stop_services(
                store,
                (&key.project, &service, Some(slot)),
                |_| has_moved,
                steps,
                now,
            );
        }
    }

    /// Replaces the planned steps of some services with those that stop their containers on this node, and then remove
    /// the obsolete ones. With a slot, only that replica is stopped.
    pub(super) fn stop_services(
        &self,
        store: &Store,
        (project, services, replica): (&ProjectName, &BTreeSet<ServiceName>, Option<Slot>),
        is_obsolete: impl Fn(&ContainerRecord) -> bool,
        steps: &mut Vec<(ServiceName, Step)>,
        now: Now,
    ) {
        let mut removals = BTreeSet::new();
        // A container of `fizz run` has the volumes of the first replica.
        let is_stopped = |slot: Slot| replica.is_none_or(|replica| replica == slot.max(Slot(1)));
        steps.retain(|(service, step)| match *step {
            _ if !services.contains(service) => true,
            Step::Remove { container, .. } => removals.insert(container),
            Step::CreateRecord(slot, _) => !is_stopped(slot),
            Step::Launch { container: id, .. }
            | Step::Start(id, _)
            | Step::Stop(id)
            | Step::Wait(id, _) => {
                store.state.container(id).is_some_and(|container| !is_stopped(container.slot))
            }
        });
        let containers = store.containers.of_services(project, services);
        for container in containers.filter(|it| it.node == store.me && is_stopped(it.slot)) {
            let id = container.id;
            let step = match self.containers.get(&id) {
                _ if removals.contains(&id) => continue,
                Some(local) if local.is_busy(now.monotonic) || local.is_removed => continue,
                Some(local) if local.alive => Step::Stop(id),
                Some(_) | None if is_obsolete(container) => {
                    Step::Remove { container: id, volumes: false }
                }
                Some(_) | None => continue,
            };
            steps.push((container.service.service.clone(), step));
        }
    }

    /// The last start on this node of a container whose service uses a volume, or must share a node with one that does.
    /// `None` if one of them is running or has an operation in progress.
    pub(crate) fn last_start_if_all_stopped(
        &self,
        store: &Store,
        volume: &str,
    ) -> Option<WallTime> {
        let mut last_start = WallTime::default();
        for container in own_containers_of(store, &volume_group(store, volume, store.me)) {
            let Some(local) = self.containers.get(&container.id) else { continue };
            if local.alive || local.operation.is_some() {
                return None;
            }
            last_start = last_start.max(local.started_at);
        }
        Some(last_start)
    }
}

/// Whether another node that is not dead owns the volume and has put its copy of the data in place, so that this node's
/// containers are no longer needed.
pub(super) fn has_moved_away(store: &Store, record: &VolumeRecord) -> bool {
    record.owner != store.me && record.copy_to_install.is_none() && is_owner_alive(store, record)
}

/// Whether a move has brought the data of a service to this node. Its previous owner has then stopped the service before
/// it gave the data away, and no other node may use the data.
pub(super) fn has_moved_here(store: &Store, key: &ServiceKey) -> bool {
    let Some(parsed) = store.projects.get(&key.project) else { return false };
    let volumes = node_bound_volumes(store, &key.project, &colocation_group_of(store, key, parsed));
    volumes.iter().any(|volume| {
        let last_move = volume.last_move.as_ref().filter(|it| it.phase == MovePhase::Done);
        volume.owner == store.me
            && volume.failover_copy_time.is_none()
            && last_move
                .is_some_and(|it| it.to == store.me && Some(it.from) == volume.previous_owner)
    })
}

/// Records that a job or a migration has completed, if its container is removed because its data has moved away.
/// Otherwise it would run again on the new owner.
pub(super) fn save_completion_before_data_moves(
    store: &mut Store,
    container: ContainerId,
    now: Now,
) {
    let Some(record) = store.state.container(container) else { return };
    if store.state.volumes().next().is_none() || !is_meant_to_complete(store, record) {
        return;
    }
    let project = &record.service.project;
    let Some(parsed) = store.projects.get(project) else { return };
    let volumes =
        node_bound_volumes(store, project, &colocation_group_of(store, &record.service, parsed));
    let service = store.state.services().get(&record.service);
    if volumes.iter().any(|volume| has_moved_away(store, volume))
        && service.is_some_and(|service| record.matches_template(&service.template))
    {
        save_completed_job_slots(store, &[container], now);
    }
}

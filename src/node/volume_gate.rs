//! The effect of a volume's record on services: they are placed on its owner, and run only where and while the record
//! allows it.

use std::{collections::BTreeSet, sync::Arc};

use super::{Node, Now};
use crate::{
    model::{ContainerId, ProjectName, ServiceName, spec::PartitionMode},
    reconcile::Step,
    scheduler::NodeInfo,
    state::VolumeRecord,
};

impl Node {
    /// Marks what the change of a volume's record affects.
    pub(super) fn volume_changed(&mut self, name: &str) {
        self.mark_all_nodes_dirty();
        for project in self.projects.affected_by_resources(&[name.to_owned()].into()) {
            self.work_queue.enqueue(project);
        }
    }

    /// The scheduler's data about a node, in which only the owner has a volume with a record.
    pub(super) fn with_owned_data(&self, mut node: NodeInfo) -> NodeInfo {
        for (name, record) in self.state.volumes() {
            if record.owner == node.id {
                node.local_resources.insert(name.clone());
            } else {
                node.local_resources.remove(name);
            }
        }
        node
    }

    /// The records that bind a colocation group to their owners. A global service has its own data on each node, and a
    /// service with `partition: available` does not wait for a dead owner.
    pub(super) fn binding_volumes(
        &self,
        project: &ProjectName,
        group: &[ServiceName],
    ) -> Vec<&Arc<VolumeRecord>> {
        let parsed = self.projects.get(project).filter(|_| self.state.volumes().next().is_some());
        let Some(parsed) = parsed else { return vec![] };
        let mut records = vec![];
        for service in group {
            let spec =
                parsed.spec.services.get(service).filter(|spec| !spec.deploy.mode.is_global());
            let Some(rules) = spec.and(parsed.rules.get(service)) else { continue };
            let binds = |record: &&Arc<VolumeRecord>| {
                rules.partition() != Some(PartitionMode::Available)
                    || parsed.has_standby(service)
                    || self.is_owner_alive(record)
            };
            let volumes = rules.data_affinities().filter_map(|name| self.state.volume(name));
            records.extend(volumes.filter(binds));
        }
        records
    }

    /// Whether a volume's owner is this node, or is alive as far as this node knows.
    pub(super) fn is_owner_alive(&self, record: &VolumeRecord) -> bool {
        record.owner == self.me || self.cluster.is_alive(record.owner)
    }

    /// Whether a living node other than this one has the data in its place, so that nothing here is needed any more.
    pub(super) fn has_moved_away(&self, record: &VolumeRecord) -> bool {
        record.owner != self.me && record.pending_copy.is_none() && self.is_owner_alive(record)
    }

    /// Replaces the steps of those `services` that may not use their data on this node. Their containers stop and none
    /// starts. They are removed only once the data has moved away: after a failed move they start again.
    pub(super) fn gate_by_volumes(
        &self,
        project: &ProjectName,
        services: &BTreeSet<ServiceName>,
        steps: &mut Vec<(ServiceName, Step)>,
        now: Now,
    ) {
        let parsed = self.projects.get(project).filter(|_| self.state.volumes().next().is_some());
        let Some(parsed) = parsed else { return };
        for group in self.colocation_groups(project, parsed).iter() {
            let volumes = self.binding_volumes(project, group);
            if volumes.iter().all(|volume| volume.is_usable_on(self.me)) {
                continue;
            }
            let has_moved = volumes.iter().all(|volume| self.has_moved_away(volume));
            let gated: BTreeSet<ServiceName> =
                group.iter().filter(|service| services.contains(*service)).cloned().collect();
            let mut removals = BTreeSet::new();
            steps.retain(|(service, step)| match step {
                _ if !gated.contains(service) => true,
                Step::Remove { container, .. } => removals.insert(*container),
                Step::CreateRecord(..)
                | Step::Launch { .. }
                | Step::Start(..)
                | Step::Stop(_)
                | Step::Wait(..) => false,
            });
            let containers = self.containers.of_services(project, &gated);
            for container in containers.filter(|container| container.node == self.me) {
                let (id, local) = (container.id, self.local_containers.get(&container.id));
                let step = match local {
                    _ if removals.contains(&id) => continue,
                    Some(local) if local.is_busy(now.moment) || local.is_removed => continue,
                    Some(local) if local.alive => Step::Stop(id),
                    Some(_) | None if has_moved => Step::Remove { container: id, volumes: false },
                    Some(_) | None => continue,
                };
                steps.push((container.service.service.clone(), step));
            }
        }
    }

    /// Records that a job has completed, if its container is removed because its data has moved away. Otherwise the job
    /// would run again on the new owner.
    pub(super) fn save_job_that_follows_its_data(&mut self, container: ContainerId, now: Now) {
        let Some(record) = self.state.container(container) else { return };
        if self.state.volumes().next().is_none() || !self.projects.is_job_container(record) {
            return;
        }
        let project = &record.service.project;
        let Some(parsed) = self.projects.get(project) else { return };
        let volumes =
            self.binding_volumes(project, &self.colocation_group_of(&record.service, parsed));
        let service = self.state.services().get(&record.service);
        if volumes.iter().any(|volume| self.has_moved_away(volume))
            && service.is_some_and(|service| record.is_made_from(&service.template))
        {
            self.save_completed_job_slots(&[container], now);
        }
    }
}

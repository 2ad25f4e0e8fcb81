//! Deletes the records of containers from the replicated state.

use fizz_cluster::state::Change;
use fizz_model::{ContainerId, ProjectName};

use super::{ContainerAgent, addresses::release_addresses_of, job::save_outcomes};
use crate::{Now, former_addresses, placement::services::is_coordinator, store::Store};

impl ContainerAgent {
    /// Deletes the records of removed containers that waited for the removal of their project's networks and volumes.
    pub(super) fn delete_removed_container_records(
        &mut self,
        store: &mut Store,
        project: &ProjectName,
        now: Now,
    ) {
        let removed = self.containers.iter().filter(|(_, container)| container.is_removed);
        let removed: Vec<ContainerId> = removed
            .map(|(id, _)| *id)
            .filter(|id| {
                store.state.container(*id).is_some_and(|it| it.service.project == *project)
            })
            .collect();
        for container in removed {
            self.delete_container_record(store, container, now);
        }
    }

    /// Deletes the record of a removed container.
    pub(super) fn delete_container_record(&mut self, store: &mut Store, id: ContainerId, now: Now) {
        let subject = store.event_subject(id);
        if store.state.container(id).is_some() {
            former_addresses::keep(store, id, now);
            store.write(Change::Container(id, None), now);
        }
        self.release_address(store, id, now);
        self.containers.remove(&id);
        if let Some(subject) = subject {
            store.pending_output.notify("container.removed", subject, None, None);
        }
    }

    /// Deletes the records of containers on nodes that have left the cluster. They were deleted with the node's
    /// removal. But the node may have written them again before it learned of that. Only the project's coordinator, one
    /// node that all nodes compute alike, deletes them.
    pub(super) fn delete_containers_of_left_nodes(
        &mut self,
        store: &mut Store,
        project: &ProjectName,
        now: Now,
    ) {
        let orphaned: Vec<ContainerId> = store
            .containers
            .of_project(project)
            .filter(|container| container.node != store.me && store.state.has_left(container.node))
            .map(|container| container.id)
            .collect();
        if orphaned.is_empty() || !is_coordinator(store, project) {
            return;
        }
        self.delete_container_records(store, &orphaned, now);
    }

    /// Deletes the records of containers whose node no longer writes them.
    pub(crate) fn delete_container_records(
        &mut self,
        store: &mut Store,
        containers: &[ContainerId],
        now: Now,
    ) {
        save_outcomes(store, containers, now);
        for container in containers {
            former_addresses::keep(store, *container, now);
        }
        release_addresses_of(store, containers, now);
        for container in containers {
            self.delete_container_record(store, *container, now);
        }
    }
}

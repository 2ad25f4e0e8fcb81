//! Finds the containers that a container of this node refers to: the *owners* of the namespaces and volumes that it
//! shares (as with `network_mode: service:db` or `volumes_from`), and the targets of its Compose `links`.

use std::sync::Arc;

use fizz_cluster::state::ContainerRecord;
use fizz_model::{Now, ProjectName, RuntimeId, ServiceKey, ServiceName, spec::ServiceSpec};
use fizz_reconcile::{self as reconcile, SharedNamespaces};

use super::{
    ContainerAgent,
    local_container::{LocalContainer, NetworkConnection},
    missing_containers::is_meant_to_complete,
};
use crate::store::Store;

impl ContainerAgent {
    /// The state of the containers whose namespaces a container shares. An owner that Fizz does not manage counts as
    /// unchanged, because nothing is known about it.
    pub(super) fn shared_namespaces_of(
        &self,
        store: &Store,
        local_container: &LocalContainer,
        container: &ContainerRecord,
        now: Now,
    ) -> SharedNamespaces {
        let service = &container.service;
        // A run that is over needs no namespaces until it is to be repeated. Replacing its container would repeat it.
        if !local_container.namespace_owners.is_empty()
            && (container.has_completed() || is_meant_to_complete(store, container))
            && let Some(record) = store.state.services().get(service)
            && let Some(spec) = store.projects.spec_of(service)
            && !reconcile::runs_or_will_run(container, record, spec)
        {
            return SharedNamespaces::Unchanged;
        }
        if local_container.network_connection == NetworkConnection::ReconnectFailed {
            return SharedNamespaces::Gone;
        }
        let may_be_external =
            store.projects.spec_of(service).is_none_or(reconcile::joins_external_namespace);
        let missing_owner_state =
            if may_be_external { SharedNamespaces::Unchanged } else { SharedNamespaces::Gone };
        let owner_states = local_container.namespace_owners.iter().map(|owner| {
            let owner = store
                .state
                .containers_on(store.me)
                .find(|container| container.runtime_id.as_ref() == Some(owner));
            let Some(owner) = owner else { return missing_owner_state };
            let has_restarted = self.containers.get(&owner.id).is_some_and(|owner| {
                local_container.alive
                    && owner.alive
                    && local_container.started_at < owner.started_at
                    && !owner.started_at.is_far_ahead_of(now.wall)
            });
            if has_restarted { SharedNamespaces::Restarted } else { SharedNamespaces::Unchanged }
        });
        owner_states.max().unwrap_or(SharedNamespaces::Unchanged)
    }

    /// The containers whose namespaces or volumes a service's containers share. Of each owning service, this is the
    /// first running container, or else the oldest one.
    pub(super) fn namespace_owners_of(
        &self,
        store: &Store,
        project: &ProjectName,
        spec: &ServiceSpec,
    ) -> Vec<(ServiceName, RuntimeId)> {
        let mut owners = vec![];
        for service in reconcile::shared_namespace_services(spec) {
            let key = ServiceKey { project: project.clone(), service };
            let owner = self.running_containers_of(store, &key).next().or_else(|| {
                self.created_containers_of(store, &key).min_by_key(|container| container.created)
            });
            if let Some(id) = owner.and_then(|owner| owner.runtime_id.clone()) {
                owners.push((key.service, id));
            }
        }
        owners
    }

    /// The names of the containers that a service links to, each with its service.
    pub(super) fn links_of(
        &self,
        store: &Store,
        project: &ProjectName,
        spec: &ServiceSpec,
    ) -> Vec<(ServiceName, String)> {
        let links = spec.container.links.iter().flat_map(|(name, _)| {
            let key = ServiceKey { project: project.clone(), service: name.clone() };
            let mut containers: Vec<_> = self.running_containers_of(store, &key).collect();
            if containers.is_empty() {
                // A container that is created before it may start is linked to created containers.
                containers.extend(self.created_containers_of(store, &key));
            }
            containers
                .into_iter()
                .map(|container| (name.clone(), container.name.to_string()))
                .collect::<Vec<_>>()
        });
        links.collect()
    }

    /// This node's replicas of a service whose processes are alive.
    fn running_containers_of<'a>(
        &self,
        store: &'a Store,
        key: &ServiceKey,
    ) -> impl Iterator<Item = &'a Arc<ContainerRecord>> {
        self.created_containers_of(store, key)
            .filter(|container| self.containers.get(&container.id).is_some_and(|local| local.alive))
    }

    /// This node's replicas of a service that exist in the runtime, and are not being removed.
    fn created_containers_of<'a>(
        &self,
        store: &'a Store,
        key: &ServiceKey,
    ) -> impl Iterator<Item = &'a Arc<ContainerRecord>> {
        store.containers.of_service(key).filter(|container| {
            container.node == store.me
                && container.one_off.is_none()
                && container.runtime_id.is_some()
                && !self.containers.get(&container.id).is_some_and(LocalContainer::is_being_removed)
        })
    }
}

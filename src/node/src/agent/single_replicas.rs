//! Carries out users' requests for single replicas. A replica that was stopped by itself is left out of its service's
//! plan, so its container stays as it is.

use std::collections::BTreeSet;

use fizz_cluster::state::ContainerRecord;
use fizz_model::{ContainerId, ProjectName, ServiceKey, ServiceName};
use fizz_reconcile::{self as reconcile, Plan, Project, Step};

use super::ContainerAgent;
use crate::{
    Now,
    deployments::replica_requests::{is_restart_requested, is_stopped_replica},
    store::Store,
};

impl ContainerAgent {
    /// Adds the steps that stop containers of `services` for these requests.
    pub(super) fn plan_replica_requests(
        &self,
        store: &Store,
        (name, project): (&ProjectName, &Project<'_>),
        services: &BTreeSet<ServiceName>,
        plan: &mut Plan,
        now: Now,
    ) {
        if store.state.replica_requests().iter().next().is_none() {
            return;
        }
        for service in services {
            reconcile::plan_restarts(
                project,
                service,
                |service| {
                    let key = ServiceKey { project: name.clone(), service: service.clone() };
                    store.state.replica_requests().get(&key).map(AsRef::as_ref)
                },
                plan,
            );
        }
        for container in store
            .containers
            .of_services(name, services)
            .filter(|it| is_of_stopped_replica(store, it))
        {
            let service = &container.service.service;
            if container.state.is_up() && store.is_alive(container.node) {
                plan.ready.retain(|ready| ready != service);
            }
            if container.node == store.me
                && let Some(local) = self.containers.get(&container.id)
                && local.alive
                && !local.is_busy(now.monotonic)
            {
                plan.steps.push((service.clone(), Step::Stop(container.id)));
            }
        }
    }
}

/// Whether a container belongs to a replica that was stopped by itself.
pub(super) fn is_of_stopped_replica(store: &Store, container: &ContainerRecord) -> bool {
    container.one_off.is_none() && is_stopped_replica(store, &container.service, container.slot)
}

/// Withdraws this node's ended containers whose restart was requested, so that they start again.
pub(super) fn withdraw_for_restart(
    store: &mut Store,
    project: &ProjectName,
    services: &BTreeSet<ServiceName>,
    now: Now,
) {
    let ended = store.containers.of_services(project, services).filter(|container| {
        container.node == store.me
            && container.state.has_ended()
            && is_restart_requested(store, container)
    });
    for id in ended.map(|container| container.id).collect::<Vec<ContainerId>>() {
        store.update_container_record(id, now, ContainerRecord::withdraw);
    }
}

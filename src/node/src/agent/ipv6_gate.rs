//! Keeps a replica that serves over IPv6 until its successor is known to do so, too. A node finds that out only after a
//! container has begun to serve, and until then the firewall has no backend for the IPv6 clients of a published port.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{ContainerRecord, DesiredState, IpAllocation};
use fizz_model::{ContainerId, Millis, ServiceKey, ServiceName};
use fizz_reconcile::{Plan, Step};

use super::hold::{Forbidden, Hold, Scope, is_being_replaced};
use crate::store::Store;

/// How long after a replica has begun to serve it is taken to listen on IPv4 only.
const DETECTION_TIME: Millis = Millis::from_secs(3);

/// How often a held stop is planned again, as the allocation of an address enqueues no project.
pub(super) const RECHECK_INTERVAL: Millis = Millis(100);

const AWAITED: &str = "another replica to listen on IPv6";

/// The holds on the stops that would leave a service without a replica that is known to serve over IPv6.
pub(super) fn last_ipv6_replicas(scope: &Scope<'_>, plan: &Plan) -> Vec<Hold> {
    let store = scope.store;
    let mut stops: BTreeMap<&ServiceName, BTreeSet<ContainerId>> = BTreeMap::new();
    for (service, step) in &plan.steps {
        if let Step::Stop(id) = step {
            stops.entry(service).or_default().insert(*id);
        }
    }
    let mut holds = vec![];
    for (service, stopping) in stops {
        if !awaits_detection(scope, &scope.key(service), &stopping) {
            continue;
        }
        for container in stopping.iter().filter_map(|id| store.state.container(*id)) {
            if is_serving_replica(store, container) && serves_over_ipv6(store, container) {
                holds.push(Hold::of_container(container, Forbidden::Stop, AWAITED));
            }
        }
    }
    holds
}

/// Whether none of the replicas that stay is known to serve over IPv6, but one has only just begun to serve.
fn awaits_detection(scope: &Scope<'_>, key: &ServiceKey, stopping: &BTreeSet<ContainerId>) -> bool {
    let store = scope.store;
    let service = store.state.services().get(key);
    // The fencing of a singleton must not wait, and the group decides when one of its members stops.
    if service.is_none_or(|service| service.desired_state != DesiredState::Run)
        || store.projects.is_singleton(key)
        || store.projects.spec_of(key).is_some_and(|spec| spec.x_fizz.group.is_some())
    {
        return false;
    }
    let mut has_new_replica = false;
    for container in store.containers.of_service(key) {
        // Other nodes may stop their replicas of an earlier version at the same moment.
        let stays = !stopping.contains(&container.id) && !is_being_replaced(store, container);
        if !stays || !is_serving_replica(store, container) {
            continue;
        }
        if serves_over_ipv6(store, container) {
            return false;
        }
        let serving_time = store.containers.time_in_state(container.id, scope.now.monotonic);
        has_new_replica |= serving_time < DETECTION_TIME;
    }
    has_new_replica
}

fn is_serving_replica(store: &Store, container: &ContainerRecord) -> bool {
    container.one_off.is_none()
        && container.is_serving()
        && (container.node == store.me || store.cluster.is_alive(container.node))
}

/// A container's node allocates the IPv6 address once the programs listen there.
fn serves_over_ipv6(store: &Store, container: &ContainerRecord) -> bool {
    let Some(allocator) = &store.host.address_allocator else { return false };
    container.addresses.values().filter_map(|text| text.parse().ok()).any(|v4| {
        let address = allocator.plan().v6(v4).into();
        store.state.is_allocated(&IpAllocation { address, container: container.id })
    })
}

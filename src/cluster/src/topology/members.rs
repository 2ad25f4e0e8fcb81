//! The identity of a replica, by which the other replicas of its service find it.

use fizz_model::spec::{Identity, Placeholder, ServiceSpec};

use super::{
    Primaries,
    zone::{Member, Role},
};
use crate::state::{ClusterState, ContainerRecord};

/// The values of the placeholders for a container of a service with this spec.
#[must_use]
#[doc(hidden)]
pub fn identity_of<'a>(
    state: &'a ClusterState,
    container: &'a ContainerRecord,
    service: &'a ServiceSpec,
) -> Identity<'a> {
    let node = state.nodes().get(&container.node);
    Identity {
        key: &container.service,
        service,
        container: container.id,
        slot: container.slot,
        node: container.node,
        node_name: node.map_or("", |node| node.name.as_str()),
        architecture: node.map_or("", |node| node.architecture.as_str()),
    }
}

/// What the DNS zone needs to know for the names of one replica.
pub(super) fn member(
    state: &ClusterState,
    primaries: &Primaries<'_>,
    container: &ContainerRecord,
    spec: Option<&ServiceSpec>,
) -> Member {
    let role = match container.is_primary() {
        true => primaries.contains(container).then_some(Role::Primary),
        false => container.is_serving().then_some(Role::Replica),
    };
    Member {
        host_name: spec.and_then(|spec| host_name(state, container, spec)),
        is_up: container.state.is_up(),
        role,
    }
}

/// The host name of a replica, if no other replica of its service has the same one.
fn host_name(
    state: &ClusterState,
    container: &ContainerRecord,
    spec: &ServiceSpec,
) -> Option<String> {
    let name = spec.container.hostname.as_deref().filter(|_| spec.x_fizz.placeholders)?;
    let is_own = Placeholder::all_in(name).into_iter().any(Placeholder::identifies_replica);
    is_own.then(|| identity_of(state, container, spec).expand(name))
}

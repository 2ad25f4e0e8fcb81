//! The identity of a replica, by which the other replicas of its service find it.

use fizz_model::spec::{Identity, Placeholder, ServiceExtension, ServiceSpec};

use super::{
    Primaries,
    zone::{Ipv6Lookups, Member, Role},
};
use crate::state::{ClusterState, ContainerRecord};

/// The values of the placeholders for a container of a service with this spec.
#[must_use]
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
    extension: Option<&ServiceExtension>,
    requires_ipv6: bool,
) -> Member {
    let ipv6_lookups = if extension.is_some_and(|it| !it.engine_networks.is_empty()) {
        Ipv6Lookups::ThroughEngine
    } else if requires_ipv6 {
        Ipv6Lookups::Required
    } else {
        Ipv6Lookups::Optional
    };
    let role = if container.is_primary() {
        primaries.contains(container).then_some(Role::Primary)
    } else {
        container.is_serving().then_some(Role::Replica)
    };
    Member {
        host_names: spec.map(|spec| host_names(state, container, spec)).unwrap_or_default(),
        short_id: Some(container.id.short()),
        is_up: container.state.is_up(),
        role,
        is_name_of_primary: extension.is_some_and(|it| it.is_name_of_primary),
        ipv6_lookups,
    }
}

/// The names that no other replica has: a host name with a placeholder, and both names of a service that is one member
/// of a group.
fn host_names(
    state: &ClusterState,
    container: &ContainerRecord,
    spec: &ServiceSpec,
) -> Vec<String> {
    let is_only_member = spec.x_fizz.group.is_some()
        && state.services().get(&container.service).is_some_and(|service| service.replicas == 1);
    let host =
        spec.container.hostname.as_deref().filter(|name| {
            is_only_member || (spec.x_fizz.placeholders && identifies_replica(name))
        });
    let host = host.map(|name| identity_of(state, container, spec).expand(name));
    host.into_iter().chain(is_only_member.then(|| spec.name.to_string())).collect()
}

fn identifies_replica(name: &str) -> bool {
    Placeholder::all_in(name).into_iter().any(Placeholder::identifies_replica)
}

//! Whether a deployment can use the mesh, which needs all nodes to be in it.

use fizz_cluster::state::{ContainerRecord, Template};
use fizz_model::{
    ServiceKey, TemplateHash,
    spec::{ServiceExtension, ServiceSpec},
};

use crate::{
    host::address_allocator::AddressAllocator, projects::definition::mesh_template_hash,
    store::Store,
};

/// Whether networks can span the nodes, because all nodes are in the mesh.
pub(super) fn can_use_mesh(store: &Store) -> bool {
    mesh_unavailable_reason(store).is_none()
}

/// The reason why networks cannot span the nodes, if there is one.
pub(super) fn mesh_unavailable_reason(store: &Store) -> Option<String> {
    if !store.cluster.is_joined() {
        return Some("this node is not in a cluster, so there is no mesh".to_owned());
    }
    if store.host.address_allocator.is_none() {
        return Some("`network.driver` is `bridge` on this node, so there is no mesh".to_owned());
    }
    let (_, node_without_mesh) =
        store.state.members().find(|(id, node)| *id != store.me && node.mesh.is_none())?;
    Some(format!(
        "node `{}` is not in the mesh yet: check its log, and whether its `network.driver` is `bridge`",
        node_without_mesh.name
    ))
}

/// The hash that an earlier template gets in `fizz rollback`. A project never leaves the mesh, so containers
/// on the runtime's networks must not count as up to date, while those that differ only by having moved must.
pub(super) fn hash_for_rollback(
    store: &Store,
    key: &ServiceKey,
    template: &Template,
    spec: &ServiceSpec,
    extension: &ServiceExtension,
) -> TemplateHash {
    let may_have_moved = store.state.uses_overlay(&key.project) && !spec.deploy.mode.is_job();
    if !may_have_moved {
        return template.hash;
    }
    let Some(allocator) = &store.host.address_allocator else {
        return template.hash;
    };
    let moved = mesh_template_hash(template.hash, spec, extension);
    let has_bridged_container = |hash: TemplateHash| {
        let mut created = store.containers.of_service(key).filter(|it| it.runtime_id.is_some());
        created.any(|it| {
            it.one_off.is_none() && it.template_hash == hash && !has_address(allocator, it)
        })
    };
    let is_current = store.state.services().get(key).is_some_and(|it| it.template.hash == moved);
    let is_better =
        (is_current || has_bridged_container(template.hash)) && !has_bridged_container(moved);
    if is_better { moved } else { template.hash }
}

/// Whether a container has an address of the mesh.
fn has_address(allocator: &AddressAllocator, container: &ContainerRecord) -> bool {
    let mut addresses = container.addresses.values().filter_map(|it| it.parse().ok());
    addresses.any(|address| allocator.plan().contains(address))
}

//! Whether a deployment can have overlay networks, which span the nodes. They need the *mesh* of WireGuard tunnels
//! between all nodes.

use crate::store::Store;

/// Whether networks can span the nodes, because all nodes are in the mesh.
pub(super) fn can_use_overlay(store: &Store) -> bool {
    overlay_unavailable_reason(store).is_none()
}

/// The reason why networks cannot span the nodes, if there is one.
pub(super) fn overlay_unavailable_reason(store: &Store) -> Option<String> {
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

//! The names of the network links that this node creates on its host.

use fizz_model::ContainerId;

/// The bridge that is the gateway of this node's containers.
pub(crate) const GATEWAY: &str = "fizz0";

/// The WireGuard device of the mesh, the network between all nodes.
pub(crate) const MESH: &str = "fizz-mesh";

/// The prefix of the names of containers' links.
pub(crate) const CONTAINER_INTERFACE_PREFIX: &str = "fz";

/// Stands for all containers' links in messages.
pub(crate) const ANY_CONTAINER_LINK: &str = "fz...";

/// Whether a link of the host was created by this node.
pub(crate) fn is_own_link(link: &str) -> bool {
    [GATEWAY, MESH].contains(&link) || link.starts_with(CONTAINER_INTERFACE_PREFIX)
}

/// The name of the host's end of a container's link. It has at most 15 bytes (`IFNAMSIZ` of linux/if.h).
pub(crate) fn container_link(container: ContainerId) -> String {
    format!("{CONTAINER_INTERFACE_PREFIX}{:012x}", container.0 & 0xffff_ffff_ffff)
}

//! Keys whose support depends on whether the project's networks span the nodes over the mesh. Some of them configure a
//! bridge of the container engine, and have no effect on such networks, because Fizz creates the interfaces of these
//! containers itself.

use super::ValueFilter;

/// Keys that are ignored if networks span the nodes: the key, the ignored values, and the reason.
pub(super) const IGNORED_KEYS: &[(&str, ValueFilter, &str)] = &[
    ("networks.*.driver", ValueFilter::NoneOf(&["bridge", "default", "overlay"]), NO_DRIVERS),
    ("networks.*.driver_opts", ValueFilter::Set, NO_DRIVERS),
    ("networks.*.enable_ipv4", ValueFilter::OneOf(&["false"]), ALWAYS_IPV4),
    (
        "networks.*.ipam.config",
        ValueFilter::Set,
        "names resolve to mesh addresses, and only a fixed `ipv4_address` or `ipv6_address` comes from this range; to \
         use another range, set `network.overlay` on all nodes",
    ),
    ("networks.*.ipam.driver", ValueFilter::NoneOf(&["default"]), NO_DRIVERS),
    ("networks.*.ipam.options", ValueFilter::Set, NO_DRIVERS),
    ("services.*.mac_address", ValueFilter::Set, NO_LINK_LAYER),
    ("services.*.networks.*.driver_opts", ValueFilter::Set, NO_DRIVERS),
    ("services.*.networks.*.gw_priority", ValueFilter::Set, ONE_INTERFACE),
    ("services.*.networks.*.interface_name", ValueFilter::Set, ONE_INTERFACE),
    ("services.*.networks.*.link_local_ips", ValueFilter::Set, NO_LINK_LAYER),
    ("services.*.networks.*.mac_address", ValueFilter::Set, NO_LINK_LAYER),
    ("services.*.networks.*.priority", ValueFilter::Set, ONE_INTERFACE),
];

/// Keys that only have an effect if networks span the nodes.
pub(super) const MESH_ONLY_KEYS: &[&str] = &[
    "services.*.x-fizz.export",
    "services.*.x-fizz.ingress",
    "services.*.x-fizz.update.canary_weight",
    "x-fizz.import",
];

const NO_DRIVERS: &str = "multi-node networks use the mesh, which has no drivers; remove it, or keep it for standalone \
     nodes";
const ALWAYS_IPV4: &str = "multi-node networks always have IPv4; remove it";
const ONE_INTERFACE: &str = "a container has one interface, `eth0`, for all its multi-node networks; remove it, or keep \
     it for standalone nodes";
const NO_LINK_LAYER: &str = "the mesh carries only IP packets and manages the link layer itself; remove it, or keep it \
     for standalone nodes";

//! How a container is connected to networks.

use std::{collections::BTreeMap, net::IpAddr};

use crate::ServiceName;

/// The network mode of a container.
#[derive(Clone, Debug, PartialEq)]
pub enum NetworkMode {
    /// Connected to networks of the project, by their key in the Compose file.
    Networks(BTreeMap<String, NetworkAttachment>),
    /// Without a network.
    None,
    /// In the network namespace of the host.
    Host,
    /// Connected to the runtime's default bridge.
    Bridge,
    /// In the network namespace of another service's container.
    Service(ServiceName),
    /// In the network namespace of a container, by its name or id.
    Container(String),
    /// Connected to a network of the runtime, by its name.
    Named(String),
}

impl Default for NetworkMode {
    fn default() -> Self {
        Self::Networks(BTreeMap::new())
    }
}

/// The connection of a container to one network.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NetworkAttachment {
    /// DNS names in this network, besides those of the service and the container.
    pub aliases: Vec<String>,
    /// A fixed IPv4 address.
    pub ipv4: Option<IpAddr>,
    /// A fixed IPv6 address.
    pub ipv6: Option<IpAddr>,
    /// Link-local addresses.
    pub link_local: Vec<IpAddr>,
    /// A fixed MAC address.
    pub mac_address: Option<String>,
    /// The interface's name in the container.
    pub interface_name: Option<String>,
    /// Options for the network's driver.
    pub driver_options: BTreeMap<String, String>,
    /// The container is connected to its networks in descending order of priority.
    pub priority: i64,
    /// The priority of the network's gateway.
    pub gateway_priority: Option<GatewayPriority>,
}

impl NetworkAttachment {
    /// Its `ipv4_address` and its `ipv6_address`.
    #[doc(hidden)]
    pub fn fixed_addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.ipv4.into_iter().chain(self.ipv6)
    }
}

/// `gw_priority`: the network with the highest priority has the default gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GatewayPriority(pub i64);

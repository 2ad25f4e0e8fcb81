//! A container's link, with the methods for a default route and for a single link.

use std::{collections::BTreeSet, net::IpAddr};

use fizz_network::{Namespace, NetworkError, Routing};
use ipnet::IpNet;

/// The desired link of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VethPair {
    pub name: String,
    pub peer_name: String,
    pub addresses: BTreeSet<IpNet>,
    pub gateways: BTreeSet<IpAddr>,
    pub mtu: u32,
}

impl VethPair {
    /// Creates or updates the link, with a default route.
    pub async fn ensure(
        &self,
        host: &Namespace,
        container: &Namespace,
    ) -> Result<(), NetworkError> {
        self.ensure_with(host, container, &Routing::default()).await
    }

    #[doc(hidden)]
    pub async fn ensure_with(
        &self,
        host: &Namespace,
        container: &Namespace,
        routing: &Routing,
    ) -> Result<(), NetworkError> {
        self.to_inner().ensure(host, container, routing).await
    }

    #[doc(hidden)]
    pub async fn adopt(
        &self,
        host: &Namespace,
        container: &Namespace,
    ) -> Result<bool, NetworkError> {
        self.to_inner().adopt(host, container).await
    }

    /// Updates the node's end, if the link exists. This restores a removed route to the container.
    pub async fn ensure_host_end(&self, host: &Namespace) -> Result<(), NetworkError> {
        Self::ensure_host_ends(std::slice::from_ref(self), host).await
    }

    #[doc(hidden)]
    pub async fn ensure_host_ends(pairs: &[Self], host: &Namespace) -> Result<(), NetworkError> {
        let pairs: Vec<_> = pairs.iter().map(Self::to_inner).collect();
        fizz_network::VethPair::ensure_host_ends(&pairs, host).await
    }

    pub async fn remove(name: &str, host: &Namespace) -> Result<(), NetworkError> {
        fizz_network::VethPair::remove(name, host).await
    }

    fn to_inner(&self) -> fizz_network::VethPair {
        let Self { name, peer_name, addresses, gateways, mtu } = self.clone();
        fizz_network::VethPair { name, peer_name, addresses, gateways, mtu }
    }
}

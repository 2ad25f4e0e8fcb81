//! Published ports, HTTP routes, floating addresses and DNS.

use fizz_wire as wire;
use serde::de::IgnoredAny;

use crate::{
    api::{Client, Lines, Route},
    error::Error,
};

/// Which requests [`Client::http_log`] returns.
#[derive(Clone, Copy, Debug)]
pub struct HttpLogOptions<'a> {
    /// Only the requests for this host.
    pub host: Option<&'a str>,
    /// Whether new requests follow the past ones.
    pub follow: bool,
    /// How many past requests.
    pub tail: usize,
}

impl Client {
    /// The published ports of all nodes, with their replicas and traffic. Also returns a warning for each node that did
    /// not answer.
    pub async fn ingress(&self) -> Result<(Vec<wire::NodeIngress>, Vec<String>), Error> {
        self.get_with_warnings(&Route::new(&["ingress"])).await
    }

    /// The nodes' rules in `DOCKER-USER` that do not apply to ports in a mesh. Also returns a warning for each node
    /// that did not answer.
    pub async fn bypassed_firewall_rules(
        &self,
    ) -> Result<(Vec<wire::BypassedRule>, Vec<String>), Error> {
        self.get_with_warnings(&Route::new(&["firewall", "bypassed"])).await
    }

    /// The HTTP routes of the deployed services.
    pub async fn http_routes(&self) -> Result<Vec<wire::HttpRoute>, Error> {
        self.get(&Route::new(&["http", "routes"])).await
    }

    /// The HTTP proxies of all nodes, with their traffic. Also returns a warning for each node that did not answer.
    pub async fn http_proxies(&self) -> Result<(Vec<wire::HttpProxy>, Vec<String>), Error> {
        self.get_with_warnings(&Route::new(&["http", "proxies"])).await
    }

    /// Resolves a name or an address with the node's DNS server, as the container with the id `container` does, or else
    /// as the node does. The default record type is `A`.
    pub async fn resolve_name(
        &self,
        name: &str,
        record_type: Option<&str>,
        container: Option<&str>,
    ) -> Result<wire::NameAnswer, Error> {
        let route = Route::new(&["names", name])
            .with_optional("kind", record_type)
            .with_optional("container", container);
        self.get(&route).await
    }

    /// Removes a floating address.
    pub async fn remove_floating_address(&self, address: &str) -> Result<(), Error> {
        self.delete::<IgnoredAny>(&Route::new(&["addresses", address])).await.map(drop)
    }

    /// Removes the provider of a zone, and leaves its records as they are.
    pub async fn remove_dns_provider(&self, zone: &str) -> Result<(), Error> {
        self.delete::<IgnoredAny>(&Route::new(&["dns-providers", zone])).await.map(drop)
    }
}

#[doc(hidden)]
impl Client {
    /// Streams the access log of the HTTP proxies.
    pub async fn http_log(
        &self,
        options: HttpLogOptions<'_>,
    ) -> Result<Lines<wire::HttpLogEntry>, Error> {
        let route = Route::new(&["http", "log"])
            .with_optional("host", options.host)
            .with_flag("follow", options.follow)
            .with_param("tail", options.tail);
        self.get_lines(&route).await
    }

    /// The floating addresses, and the nodes that hold them.
    pub async fn floating_addresses(&self) -> Result<Vec<wire::FloatingAddress>, Error> {
        self.get(&Route::new(&["addresses"])).await
    }

    /// Adds a floating address, unless a machine uses it.
    pub async fn add_floating_address(
        &self,
        request: &wire::AddAddress,
    ) -> Result<wire::FloatingAddress, Error> {
        self.post(&Route::new(&["addresses"]), request).await
    }

    /// Starts to move a floating address to another node.
    pub async fn move_floating_address(
        &self,
        address: &str,
        request: &wire::MoveAddress,
    ) -> Result<wire::FloatingAddress, Error> {
        self.post(&Route::new(&["addresses", address, "move"]), request).await
    }

    /// The DNS zones that have a provider, without their credentials.
    pub async fn dns_providers(&self) -> Result<Vec<wire::DnsProvider>, Error> {
        self.get(&Route::new(&["dns-providers"])).await
    }

    /// Adds or replaces the provider of a zone, if its credentials can change the zone.
    pub async fn set_dns_provider(
        &self,
        zone: &str,
        request: &wire::SetDnsProvider,
    ) -> Result<wire::DnsProvider, Error> {
        self.put(&Route::new(&["dns-providers", zone]), request).await
    }

    /// Takes over the existing DNS records of hosts.
    pub async fn adopt_dns_records(
        &self,
        zone: &str,
        request: &wire::AdoptDnsRecords,
    ) -> Result<wire::DnsProvider, Error> {
        self.post(&Route::new(&["dns-providers", zone, "adopt"]), request).await
    }
}

//! The DNS zone of the cluster as a pure function: the names, and which clients may resolve them.
//!
//! A [`Zone`] is built from [`ZoneInputs`] and does not change while it is shared. The answer depends on the client. A
//! container resolves the services of its own project by their names alone. It gets only replicas that share a network with
//! it, with their addresses on that network. A node resolves all names, but only full ones. Questions and answers are values
//! here; messages are encoded elsewhere.
//!
//! - `SERVICE.PROJECT.fizz.internal`: the service's healthy and reachable replicas. An import has such a name, too.
//! - `N.SERVICE.PROJECT.fizz.internal`: a single replica, healthy or not. So is `HOST.PROJECT.fizz.internal`, if the
//!   replica has a host name of its own.
//! - `primary.SERVICE.PROJECT.fizz.internal` and `replicas.SERVICE.PROJECT.fizz.internal`: the replicas with these roles.
//! - `_PORT._PROTOCOL.SERVICE.PROJECT.fizz.internal`: the ports of the service (SRV, RFC 2782).
//! - `NODE.fizz.internal`: a node.
//!
//! A container may leave out `fizz.internal`, and also the project if it is its own. It also resolves the aliases on its
//! networks, the names, host names and short ids of containers, and the services of other projects on its networks. Names of
//! its own project come first. Each of these may be followed by the name of a network.
//! Other names outside of `fizz.internal` are forwarded. Within `fizz.internal`, a name
//! that exists without such a record gets NODATA, and one that does not exist NXDOMAIN (RFC 2308, 2; RFC 8020). A service
//! without a ready replica exists.

mod answer;
mod balancing;
mod build;
mod inputs;
mod index;
mod name;
mod question;
mod replace;
#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, net::IpAddr};

pub use balancing::Families;
pub use index::Zone;
pub use inputs::{
    AddressOrder, Addresses, Host, Import, Ipv6Lookups, Member, NetworkName, Replica, Role,
    Service, ServicePort, ZoneInputs,
};
pub use name::{DOMAIN, DnsName};
pub use question::{
    ADDRESSES_MAX, Answer, Data, NEGATIVE_TTL_SECONDS, Question, RecordKind, Resolvers, SoaZone,
    TTL_SECONDS,
};

impl Zone {
    /// Builds the zone.
    #[must_use]
    pub fn new(inputs: &ZoneInputs) -> Self {
        build::build(inputs)
    }

    /// The answer to a question. `client`: the source address of the query. `rotation`: a number that differs for each query.
    #[must_use]
    pub fn answer(&self, client: IpAddr, question: &Question, rotation: usize) -> Answer {
        answer::answer(self, client, question, rotation)
    }

    /// Whether a name has any address for a client.
    #[must_use]
    pub fn has_address(&self, client: IpAddr, name: &DnsName) -> bool {
        [RecordKind::A, RecordKind::Aaaa].into_iter().any(|kind| {
            let question = Question { name: name.clone(), kind };
            matches!(self.answer(client, &question, 0), Answer::Found { .. })
        })
    }

    /// The search domains of a client's service, in addition to the host's.
    #[must_use]
    pub fn search_domains(&self, client: IpAddr) -> &[DnsName] {
        let service = match answer::identify_client(self, client) {
            Some(answer::Client::Container(replica)) => self.replicas[replica].service,
            Some(answer::Client::Host) | None => None,
        };
        service.map_or(&[], |service| &self.services[service].search_domains)
    }

    /// The same address for all source addresses of a client, by which its queries are counted. `None` for unknown clients.
    #[must_use]
    pub fn client_id(&self, address: IpAddr) -> Option<IpAddr> {
        match answer::identify_client(self, address)? {
            answer::Client::Host => Some(address.to_canonical()),
            answer::Client::Container(replica) => {
                self.replicas[replica].addresses.iter().flat_map(|entry| entry.1.iter()).min()
            }
        }
    }

    /// The names that are too long for DNS (RFC 1035, 2.3.4), and so are missing in the zone.
    #[must_use]
    pub fn overlong_names(&self) -> &BTreeSet<String> {
        &self.overlong_names
    }
}

//! The routes in a container's network namespace.
//!
//! Besides the default route, a container has routes to what it reaches in the mesh, as it has one to the subnet of a
//! Docker network. So these destinations stay reachable if a VPN or a network of the container engine takes the default.

use std::{collections::BTreeSet, net::IpAddr};

use ipnet::IpNet;
use rtnetlink::{
    Error, Handle, RouteMessageBuilder,
    packet_route::{route::RouteHeader, rule::RuleAction},
};

/// The metric of a default route that yields to one of the container engine, which has 0 for IPv4 and 1024 for IPv6.
const FALLBACK_METRIC: u32 = 2048;

/// The routing table for packets from the container's mesh addresses, and the priority of the rule that selects it.
const REPLY_TABLE: u32 = 0xf1;
const REPLY_RULE_PRIORITY: u32 = 32_000;

/// What a container reaches through its link to the mesh.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Routing {
    /// The destinations that always use the link.
    pub destinations: BTreeSet<IpNet>,
    /// Whether all others use it, too.
    pub default_route: DefaultRoute,
    /// The addresses from a Compose file that the container has besides those in the mesh.
    pub fixed_addresses: BTreeSet<IpAddr>,
}

/// The link that has a container's default route.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DefaultRoute {
    /// The link to the mesh, which is the only one.
    #[default]
    Mesh,
    /// A link of the container engine, or else the link to the mesh.
    EngineOrMesh,
    /// A link of the container engine, if its network has a gateway.
    Engine,
}

/// A route through a gateway that counts as on-link, even outside the link's prefixes.
#[derive(Clone, Copy)]
struct Route {
    destination: IpNet,
    gateway: IpAddr,
    link: u32,
    metric: Option<u32>,
    table: u32,
}

impl Routing {
    /// Adds the routes of one address family. `address` is the container's own in that family.
    pub(super) async fn add_routes(
        &self,
        handle: &Handle,
        link: u32,
        address: IpAddr,
        gateway: IpAddr,
    ) -> Result<(), Error> {
        let everything = IpNet::new_assert(gateway, 0).trunc();
        let table = RouteHeader::RT_TABLE_MAIN.into();
        let default = Route { destination: everything, gateway, link, metric: None, table };
        if self.default_route != DefaultRoute::Mesh {
            // The clients of published ports keep their own addresses, and must be answered the way they came.
            Route { table: REPLY_TABLE, ..default }.add(handle).await?;
            add_reply_rule(handle, address).await?;
        }
        match self.default_route {
            DefaultRoute::Mesh => default.add(handle).await?,
            DefaultRoute::EngineOrMesh => {
                Route { metric: Some(FALLBACK_METRIC), ..default }.add(handle).await?;
            }
            DefaultRoute::Engine => {}
        }
        for destination in &self.destinations {
            if destination.addr().is_ipv4() == gateway.is_ipv4() {
                Route { destination: destination.trunc(), ..default }.add(handle).await?;
            }
        }
        Ok(())
    }
}

impl Route {
    async fn add(self, handle: &Handle) -> Result<(), Error> {
        let builder = RouteMessageBuilder::<IpAddr>::new()
            .destination_prefix(self.destination.addr(), self.destination.prefix_len())
            .and_then(|builder| builder.gateway(self.gateway))
            .map_err(|_| Error::RequestFailed)?;
        let mut builder = builder.output_interface(self.link).table_id(self.table).onlink();
        if let Some(metric) = self.metric {
            builder = builder.priority(metric);
        }
        handle.route().add(builder.build()).replace().execute().await
    }
}

/// Makes packets from an address use [`REPLY_TABLE`].
async fn add_reply_rule(handle: &Handle, address: IpAddr) -> Result<(), Error> {
    let rule = handle.rule().add().action(RuleAction::ToTable);
    let rule = rule.table_id(REPLY_TABLE).priority(REPLY_RULE_PRIORITY);
    let added = match address {
        IpAddr::V4(address) => rule.v4().source_prefix(address, 32).execute().await,
        IpAddr::V6(address) => rule.v6().source_prefix(address, 128).execute().await,
    };
    match added {
        Err(Error::NetlinkError(error)) if error.raw_code() == -nix::libc::EEXIST => Ok(()),
        added => added,
    }
}

//! Fizz's nftables tables: network isolation in the mesh, and the published ports that the eBPF programs do not
//! forward.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
};

use fizz_cluster::topology::{
    NetworkMembers, Pool, PublishedPort, RedirectCache, Redirects, TopologyInputs, TopologyView,
    gateway,
};
use fizz_model::{ServiceKey, spec::Protocol};
use fizz_network::{
    firewall::{self, FirewallError, Forwarding, ImportRule, Rules, Table, TableLoader},
    host::{self, HostLink},
};
use fizz_node::NodeView;
use tracing::warn;

use crate::host::link_names::{CONTAINER_INTERFACE_PREFIX, GATEWAY, MESH, container_link};

/// The imports that have open ports, each with those, or with `None` if all are open.
pub(crate) type ImportPorts = BTreeMap<ServiceKey, Option<BTreeSet<u16>>>;

/// The firewall's tables as this daemon has set them last.
#[derive(Default)]
pub(super) struct FirewallTables {
    loader: TableLoader,
    members: NetworkMembers,
    redirects: RedirectCache,
    table: Option<Table>,
    /// Whether the kernel is known to have that table: no change has failed, and no other program has changed the ruleset.
    is_intact: bool,
    /// The generation of the whole ruleset at the last check of other firewalls.
    generation: Option<u32>,
}

impl FirewallTables {
    /// Sets the tables, if they have changed. `rules` may lack members of their networks and redirects, which are read from
    /// `inputs`.
    pub(super) async fn apply(
        &mut self,
        rules: &Table,
        view: &NodeView,
        inputs: &Arc<TopologyInputs>,
        forwarding: &Forwarding,
    ) -> Result<(), FirewallError> {
        let table = rules.with_members(|networks| self.members.of(networks, inputs));
        let table = table
            .with_redirects(|networks| self.redirects.of(networks, inputs, &view.without_data));
        if self.table.as_ref() == Some(&table) {
            return Ok(());
        }
        let is_unchanged =
            self.generation.is_some() && self.generation == self.loader.generation().ok();
        if self.table.is_none() {
            forwarding.restrict().await?;
        }
        let is_intact = std::mem::take(&mut self.is_intact) && is_unchanged;
        self.loader.load(&table, self.table.as_ref().filter(|_| is_intact)).await?;
        self.table = Some(table);
        self.is_intact = true;
        if is_unchanged {
            // Any further change is that of another program.
            self.generation = self.generation.map(|generation| generation.wrapping_add(1));
        }
        self.check_ruleset().await;
        Ok(())
    }

    /// The redirects that were set last.
    pub(super) fn redirects(&self) -> Option<&Redirects> {
        self.table.as_ref().map(Table::redirects)
    }

    /// Whether the tables are in place, as far as is known.
    pub(super) fn are_set(&self) -> bool {
        self.table.is_some()
    }

    /// Checks whether another program has changed the host's ruleset. If so, the host's other firewalls get rules that
    /// accept the mesh's packets. Returns true if this node's tables may no longer exist and must be set again, as
    /// after another program has loaded a complete ruleset.
    pub(super) async fn check_ruleset(&mut self) -> bool {
        let generation = self.loader.generation().ok();
        if self.table.is_none() || (generation.is_some() && self.generation == generation) {
            return false;
        }
        self.generation = generation;
        self.is_intact = false;
        match firewall::table_exists() {
            Ok(true) => {
                firewall::accept_in_host_firewalls(CONTAINER_INTERFACE_PREFIX, MESH).await;
                return false;
            }
            Ok(false) => warn!("the firewall tables were removed; restoring them"),
            Err(error) => warn!(%error, "can't check the firewall tables; setting them again"),
        }
        self.table = None;
        true
    }
}

/// The desired rules. `member_ports`: the ports for Fizz's own traffic between nodes. `pools`: all published ports,
/// with their backends. `published`: those that the firewall forwards. `links`: all links of the host.
pub(super) fn desired_rules(
    member_ports: &BTreeSet<(Protocol, u16)>,
    view: &NodeView,
    topology: &TopologyView<'_>,
    pools: &BTreeMap<PublishedPort, Pool>,
    published: BTreeMap<PublishedPort, Pool>,
    links: &[HostLink],
    import_ports: Option<&ImportPorts>,
) -> Rules {
    let member_addresses = view.state.nodes().iter().flat_map(|(_, node)| {
        let mesh_endpoints = node.mesh.iter().flat_map(|mesh| &mesh.endpoints);
        node.address.iter().chain(mesh_endpoints).map(SocketAddr::ip)
    });
    let udp_ports = pools.keys().filter(|port| port.protocol == Protocol::Udp);
    let isolation = topology.isolation();
    let bridges = links.iter().map(|link| &link.name).filter(|name| host::is_runtime_bridge(name));
    let local_containers = topology
        .addresses()
        .iter()
        .filter(|(_, address)| isolation.local_containers.contains_key(address));
    let container_links =
        local_containers.map(|(id, address)| (*address, container_link(*id))).collect();
    Rules {
        plan: *topology.plan(),
        me: view.me,
        link_prefix: CONTAINER_INTERFACE_PREFIX,
        mesh: MESH.to_owned(),
        gateway_link: GATEWAY.to_owned(),
        bridges: bridges.cloned().collect(),
        gateway: topology.mesh().blocks.first().copied().map(gateway),
        member_ports: member_ports.iter().map(|(_, port)| *port).collect(),
        member_addresses: member_addresses.collect(),
        published_udp: udp_ports.map(|port| port.port).collect(),
        isolation,
        published,
        links: container_links,
        imports: import_rules(view, topology, import_ports),
    }
}

/// Until the ports are known after a restart, the relay gets all connections of working imports, and resets the others.
fn import_rules(
    view: &NodeView,
    topology: &TopologyView<'_>,
    ports: Option<&ImportPorts>,
) -> Vec<ImportRule> {
    let mut clients = topology.import_clients();
    let imports =
        view.state.gateways().get(&view.me).into_iter().flat_map(|record| &record.imports);
    let mut rules = Vec::new();
    for (key, endpoint) in imports {
        let open = match ports {
            Some(ports) => ports.get(key).cloned(),
            None => endpoint.source.as_ref().map(|_| None),
        };
        let address = endpoint.address;
        let ports = open.unwrap_or(Some(BTreeSet::new()));
        if let Some(clients) = clients.remove(&address) {
            rules.push(ImportRule { address, clients, ports });
        }
    }
    rules
}

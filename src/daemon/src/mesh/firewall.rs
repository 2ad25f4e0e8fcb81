//! Fizz's nftables tables: network isolation in the mesh, and the published ports that the eBPF programs do not
//! forward.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

use fizz_cluster::topology::{Pool, PublishedPort, TopologyView, gateway};
use fizz_model::{ServiceKey, spec::Protocol};
use fizz_network::{
    firewall::{self, FirewallError, Forwarding, ImportRule, Rules, Table},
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
    rules: Option<Rules>,
    /// What the kernel has, unless a change has failed or another program has changed the ruleset.
    loaded: Option<Table>,
    /// The floating addresses that are being handed over.
    deferred: Vec<IpAddr>,
    /// The generation of the whole ruleset at the last check of other firewalls.
    generation: Option<u32>,
}

impl FirewallTables {
    /// Sets the tables, if their rules have changed.
    pub(super) async fn apply(
        &mut self,
        rules: Rules,
        deferred: Vec<IpAddr>,
        forwarding: &Forwarding,
    ) -> Result<(), FirewallError> {
        if self.rules.as_ref() == Some(&rules) && self.deferred == deferred {
            return Ok(());
        }
        let is_unchanged =
            self.generation.is_some() && self.generation == firewall::generation().ok();
        if self.rules.is_none() {
            forwarding.restrict().await?;
        }
        let table = rules.table(&deferred);
        if is_unchanged && self.loaded.as_ref() == Some(&table) {
            self.rules = Some(rules);
            return Ok(());
        }
        let loaded = self.loaded.take();
        firewall::load(&table, if is_unchanged { loaded.as_ref() } else { None }).await?;
        self.loaded = Some(table);
        self.rules = Some(rules);
        self.deferred = deferred;
        if is_unchanged {
            // Any further change is that of another program.
            self.generation = self.generation.map(|generation| generation.wrapping_add(1));
        }
        self.check_ruleset().await;
        Ok(())
    }

    /// Whether the tables are in place, as far as is known.
    pub(super) fn are_set(&self) -> bool {
        self.rules.is_some()
    }

    /// Checks whether another program has changed the host's ruleset. If so, the host's other firewalls get rules that
    /// accept the mesh's packets. Returns true if this node's tables may no longer exist and must be set again, as
    /// after another program has loaded a complete ruleset.
    pub(super) async fn check_ruleset(&mut self) -> bool {
        let generation = firewall::generation().ok();
        if self.rules.is_none() || (generation.is_some() && self.generation == generation) {
            return false;
        }
        self.generation = generation;
        self.loaded = None;
        match firewall::table_exists() {
            Ok(true) => {
                firewall::accept_in_host_firewalls(CONTAINER_INTERFACE_PREFIX, MESH).await;
                return false;
            }
            Ok(false) => warn!("the firewall tables were removed; restoring them"),
            Err(error) => warn!(%error, "can't check the firewall tables; setting them again"),
        }
        self.rules = None;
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

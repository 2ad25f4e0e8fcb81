//! Detects published ports on which another program of this host listens. Connections to them reach no replica.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

use fizz_cluster::topology::{Pool, PublishedPort, TopologyView};
use fizz_model::{NodeId, spec::Protocol};
use fizz_node::NodeView;
use tokio::time::Instant;
use tracing::{debug, error};

use crate::{config::Config, host::port_holders, tasks};

/// The ports of the daemon itself. No published port takes them, even while the daemon restarts.
#[derive(Default)]
pub(super) struct DaemonPorts {
    /// Those for the traffic between members.
    pub(super) members: BTreeSet<(Protocol, u16)>,
    /// The TCP addresses for clients, with their settings.
    listeners: Vec<(&'static str, SocketAddr)>,
}

impl DaemonPorts {
    pub(super) fn of(config: &Config) -> Self {
        let cluster_port = config.cluster.listen.port();
        let members = [
            (Protocol::Tcp, cluster_port),
            (Protocol::Udp, cluster_port),
            (Protocol::Udp, config.network.port),
        ];
        let settings =
            [("api.listen", config.api.listen), ("metrics.listen", config.metrics.listen)];
        let listeners = settings.into_iter().filter_map(|(key, address)| Some((key, address?)));
        Self { members: members.into(), listeners: listeners.collect() }
    }

    /// What the daemon uses a published port for, if it does.
    fn purpose(&self, port: &PublishedPort) -> Option<String> {
        if self.members.contains(&(port.protocol, port.port)) {
            return Some("traffic between nodes".to_owned());
        }
        let (setting, _) = self.listeners.iter().find(|(_, own)| {
            (Protocol::Tcp, own.port()) == (port.protocol, port.port) && overlaps(port, own)
        })?;
        Some(format!("`{setting}`"))
    }
}

/// Whether a published port's address overlaps one at which the daemon listens.
fn overlaps(port: &PublishedPort, own: &SocketAddr) -> bool {
    match port.host_ip.filter(|ip| !ip.is_unspecified()) {
        Some(ip) => own.ip().is_unspecified() || own.ip() == ip,
        None => !own.ip().is_loopback(),
    }
}

/// The published ports of this host on which other programs listen.
#[derive(Default)]
pub(super) struct PortConflicts {
    /// The published ports at the last check.
    checked_ports: BTreeSet<PublishedPort>,
    holders: BTreeMap<PublishedPort, PortHolder>,
}

/// A program that listens on a published port.
struct PortHolder {
    program: String,
    /// Whether it is the runtime, which publishes the port for a container of Fizz that a container in the WireGuard
    /// mesh will replace.
    is_runtime: bool,
    /// When it was found to have stopped listening.
    stopped_at: Option<Instant>,
}

impl PortConflicts {
    /// The published ports on which other programs listen.
    pub(super) fn ports(&self) -> impl Iterator<Item = &PublishedPort> {
        self.holders.keys()
    }

    /// Whether another program listens on this port.
    pub(super) fn contains(&self, port: &PublishedPort) -> bool {
        self.holders.contains_key(port)
    }

    /// The programs that listen on published ports, without the runtime.
    pub(super) fn programs(&self) -> BTreeMap<PublishedPort, String> {
        let foreign = self.holders.iter().filter(|(_, holder)| !holder.is_runtime);
        foreign.map(|(port, holder)| (port.clone(), holder.program.clone())).collect()
    }

    /// Finds the programs that listen on newly published ports, which is logged once, and checks whether known ones
    /// still do. `pools`: the published ports with their backends.
    /// `runtime_published_ports`: see [`runtime_published_ports`]. `ignores_loopback`: whether to ignore
    /// programs that listen at a loopback address only.
    pub(super) async fn update(
        &mut self,
        pools: &BTreeMap<PublishedPort, Pool>,
        daemon_ports: &DaemonPorts,
        runtime_published_ports: &BTreeSet<(Protocol, u16)>,
        ignores_loopback: bool,
    ) {
        let is_runtime =
            |port: &PublishedPort| runtime_published_ports.contains(&(port.protocol, port.port));
        let new_ports =
            pools.keys().filter(|port| !self.checked_ports.contains(*port)).cloned().collect();
        self.checked_ports = pools.keys().cloned().collect();
        self.holders.retain(|port, _| pools.contains_key(port));
        let known_ports = self.holders.keys().cloned().collect();
        let mut current = find_holders(known_ports, daemon_ports, ignores_loopback).await;
        self.holders.retain(|port, holder| {
            if let Some(program) = current.remove(port) {
                // The record of a container that is being stopped has no ports any more.
                let is_runtime =
                    is_runtime(port) || (holder.is_runtime && holder.program == program);
                *holder = PortHolder { program, is_runtime, stopped_at: None };
                return true;
            }
            // The runtime does not listen again for a container that was replaced.
            !holder.is_runtime
                && holder.stopped_at.get_or_insert_with(Instant::now).elapsed()
                    < port_holders::PORT_RESTART_GRACE
        });
        for (port, program) in find_holders(new_ports, daemon_ports, ignores_loopback).await {
            let number = port.port;
            let protocol = port.protocol.name();
            let is_runtime = is_runtime(&port);
            if is_runtime {
                debug!(port = number, protocol, %program, "a container outside the mesh holds a published port until it \
                     is replaced");
            } else {
                error!(
                    port = number,
                    protocol,
                    %program,
                    "a published port is in use on this node, so its traffic here reaches no replica; stop that \
                     program, or publish another port"
                );
            }
            self.holders.insert(port, PortHolder { program, is_runtime, stopped_at: None });
        }
    }
}

/// The ports that the runtime publishes on this node for containers that are not in the mesh although their project
/// uses it now. Each container keeps its ports until it is replaced.
pub(super) fn runtime_published_ports(
    view: &NodeView,
    topology: &TopologyView<'_>,
    me: NodeId,
) -> BTreeSet<(Protocol, u16)> {
    let containers = view.state.containers_on(me).filter(|container| {
        let uses_mesh = view.state.uses_overlay(&container.service.project);
        uses_mesh && !topology.addresses().contains_key(&container.id)
    });
    let ports =
        containers.flat_map(|container| container.ports.iter().map(PublishedPort::from_observed));
    ports.map(|port| (port.protocol, port.port)).collect()
}

/// The programs that listen on any of these ports.
async fn find_holders(
    ports: Vec<PublishedPort>,
    daemon_ports: &DaemonPorts,
    ignores_loopback: bool,
) -> BTreeMap<PublishedPort, String> {
    let (used_by_fizz, others): (Vec<_>, Vec<_>) =
        ports.into_iter().partition(|port| daemon_ports.purpose(port).is_some());
    let held_by_fizz = used_by_fizz.into_iter().filter_map(|port| {
        let purpose = daemon_ports.purpose(&port)?;
        Some((port, format!("Fizz itself, for {purpose}")))
    });
    if others.is_empty() {
        return held_by_fizz.collect();
    }
    let held_by_others = tasks::blocking(move || find_programs(others, ignores_loopback)).await;
    held_by_fizz.chain(held_by_others.unwrap_or_default()).collect()
}

/// The ports that other programs have, each with its program. Blocks.
fn find_programs(
    ports: Vec<PublishedPort>,
    ignores_loopback: bool,
) -> Vec<(PublishedPort, String)> {
    let listeners = port_holders::Listeners::read();
    let held = ports.into_iter().filter_map(|port| {
        let program =
            listeners.port_holder(port.protocol, port.host_ip, port.port, ignores_loopback)?;
        Some((port, program))
    });
    held.collect()
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};

    use super::*;

    #[tokio::test]
    async fn a_port_of_a_replaced_container_is_free_for_the_replica_at_once() {
        for is_runtime in [true, false] {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            let port = listener.local_addr().unwrap().port();
            let host_ip = Some(Ipv4Addr::LOCALHOST.into());
            let published = PublishedPort { protocol: Protocol::Tcp, port, host_ip };
            let pools = [(published.clone(), Pool::default())].into();
            let runtime_published_ports: BTreeSet<_> =
                is_runtime.then_some((Protocol::Tcp, port)).into_iter().collect();
            let mut conflicts = PortConflicts::default();
            conflicts.update(&pools, &DaemonPorts::default(), &runtime_published_ports, true).await;
            assert!(conflicts.contains(&published), "the program listens until it ends");
            assert_eq!(conflicts.programs().is_empty(), is_runtime);
            // The record of a container loses its ports before the runtime closes them.
            conflicts.update(&pools, &DaemonPorts::default(), &BTreeSet::new(), true).await;
            drop(listener);
            conflicts.update(&pools, &DaemonPorts::default(), &BTreeSet::new(), true).await;
            assert_eq!(conflicts.contains(&published), !is_runtime);
        }
    }
}

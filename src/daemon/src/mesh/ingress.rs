//! This node's published ports, which forward to replicas anywhere in the mesh. eBPF programs forward them if the
//! kernel accepts the programs, else the firewall does.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use fizz_cluster::{
    state::FirewallReason,
    topology::{AddressLayout, Pool, PublishedPort, TopologyView},
};
use fizz_model::{NodeId, spec::Protocol};
use fizz_network::{
    Namespace, NetworkError,
    changes::Interfaces,
    host::{self, HostLink},
    ingress::{
        AttachPoint, BackendHealth, BackendStats, DesiredIngress, FailedBackend, Ingress,
        IngressError, Role,
    },
    udp_flows,
};
use fizz_node::{IngressHealth, MemberStatus, NodeView};
use tracing::{error, info, warn};

use super::{
    attachments::Attachments,
    port_conflicts::{self, DaemonPorts, PortConflicts},
};
use crate::{
    config::IngressDriver,
    host::link_names::{CONTAINER_INTERFACE_PREFIX, MESH, container_link, is_own_link},
    tasks,
};

/// The size of the flow table, with two entries for each connection. About 20 MB.
const FLOWS_MAX: u32 = 131_072;

/// How long a replica may take to answer a connection's first packet, in addition to four round trips to its node.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_millis(100);

/// The time for the round trips is rounded up to a multiple of this, so that not every measurement changes the eBPF
/// maps.
const ANSWER_TIMEOUT_STEP_MS: u64 = 50;

/// The eBPF programs of this node, if the kernel has accepted them. Until they are loaded, the firewall forwards all
/// ports.
#[derive(Default)]
pub(super) struct IngressPrograms {
    programs: Option<Ingress>,
    host_netns_cookie: u64,
    port_conflicts: PortConflicts,
    /// The backends that the programs have ejected (taken out of rotation after failed connections), as last reported.
    ejected: BTreeMap<SocketAddr, BackendHealth>,
    /// Why the programs could not be loaded or updated.
    degraded: Option<String>,
    /// Whether the firewall is the configured driver.
    is_turned_off: bool,
    /// The backends of published UDP ports.
    udp_backends: BTreeSet<SocketAddr>,
    /// Whether no programs are attached to the host's own sockets, so that the firewall forwards the packets of local
    /// processes to published ports.
    without_socket_programs: bool,
}

impl IngressPrograms {
    /// Loads the programs. If that fails, the firewall forwards all ports.
    pub(super) async fn open(driver: IngressDriver) -> Self {
        if driver == IngressDriver::Firewall {
            info!("published ports use the firewall, as set by `network.ingress`");
            remove_programs();
            return Self { is_turned_off: true, ..Self::default() };
        }
        match tasks::blocking(load_programs).await {
            Ok(Ok(loaded)) => {
                info!("published ports use eBPF");
                loaded
            }
            Ok(Err(error)) => {
                remove_programs();
                Self::without_programs(&error.to_string())
            }
            Err(error) => Self::without_programs(&error.to_string()),
        }
    }

    fn without_programs(reason: &str) -> Self {
        warn!(%reason, "published ports use the firewall, which is slower and hides client addresses");
        Self { degraded: Some(reason.to_owned()), ..Self::default() }
    }

    /// Why no programs are loaded. `None` if they are, or if the firewall is the configured driver.
    pub(super) fn degraded(&self) -> Option<String> {
        self.degraded.clone()
    }

    /// Why no programs are loaded, for the other nodes.
    pub(super) fn reason_for_firewall(&self) -> Option<String> {
        let error = self.degraded.as_deref().map(FirewallReason::Error);
        let reason = error.or(self.is_turned_off.then_some(FirewallReason::Setting));
        reason.map(|reason| reason.text().to_owned())
    }

    pub(super) fn has_port_conflicts(&self) -> bool {
        self.port_conflicts.ports().next().is_some()
    }

    /// The published ports with their driver and statistics.
    pub(super) async fn snapshot(
        &mut self,
        daemon_ports: &DaemonPorts,
        view: &NodeView,
        topology: &TopologyView<'_>,
    ) -> IngressSnapshot {
        let pools = topology.ingress();
        self.update_port_conflicts(daemon_ports, view, topology, &pools).await;
        let port_holders = self.port_conflicts.programs();
        let Some(programs) = &self.programs else {
            let degraded = self.degraded();
            return IngressSnapshot { pools, degraded, port_holders, ..IngressSnapshot::default() };
        };
        let result = programs.stats().and_then(|stats| Ok((stats, programs.dropped()?)));
        let (stats, dropped) = result.unwrap_or_else(|error| {
            warn!(%error, "can't read the statistics of published ports");
            <_>::default()
        });
        IngressSnapshot { pools, uses_programs: true, degraded: None, port_holders, stats, dropped }
    }

    /// The published ports that the firewall forwards. A port that a program of the host uses is left to that program.
    pub(super) fn firewall_ports(
        &self,
        view: &NodeView,
        pools: &BTreeMap<PublishedPort, Pool>,
    ) -> BTreeMap<PublishedPort, Pool> {
        let has_all_programs = self.programs.is_some() && !self.without_socket_programs;
        let firewall_pools = pools.iter().filter(|(port, pool)| {
            let uses_programs =
                has_all_programs && Ingress::supports(port) && !needs_firewall(view, pool);
            !uses_programs && !self.port_conflicts.contains(port)
        });
        firewall_pools.map(|(port, pool)| (port.clone(), pool.clone())).collect()
    }

    /// Updates the eBPF maps, and attaches the programs to new links.
    pub(super) fn apply(
        &mut self,
        mtu: u32,
        attachments: &Attachments,
        view: &NodeView,
        topology: &TopologyView<'_>,
        mut pools: BTreeMap<PublishedPort, Pool>,
        Interfaces { links, addresses }: &Interfaces,
    ) -> Result<(), IngressProgramsError> {
        let Some(programs) = &mut self.programs else { return Ok(()) };
        pools.retain(|_, pool| !needs_firewall(view, pool));
        let indexes: BTreeMap<&str, u32> =
            links.iter().map(|link| (link.name.as_str(), link.index)).collect();
        let index_of = |name: &str| indexes.get(name).copied();
        let containers = topology.addresses().iter();
        let containers =
            containers.filter(|(_, address)| topology.is_in_blocks_of(view.me, **address));
        let container_links: BTreeMap<Ipv4Addr, u32> = containers
            .filter_map(|(id, address)| Some((*address, index_of(&container_link(*id))?)))
            .collect();
        let attach_points: BTreeSet<AttachPoint> = links.iter().filter_map(attach_point).collect();
        // The programs know a floating address before the node takes it, or its first connections would be refused.
        // During a handover they leave new connections to the firewall.
        let (floating_addresses, _) = view.claimed_addresses();
        let desired = DesiredIngress {
            plan: *topology.plan(),
            me: view.me,
            host_netns_cookie: self.host_netns_cookie,
            mesh: (index_of(MESH).unwrap_or(0), mtu),
            gateways: topology.gateways().clone(),
            local_addresses: addresses
                .iter()
                .copied()
                .filter(|address| !address.is_loopback())
                .chain(floating_addresses)
                .collect(),
            pools,
            host_owned_ports: self.port_conflicts.ports().cloned().collect(),
            links: container_links,
            netns_cookies: attachments.netns_cookies(topology),
            answer_timeouts: answer_timeouts(view),
        };
        let result = programs.attach(&attach_points).and_then(|()| programs.apply(&desired));
        if let Err(error) = result {
            // Incomplete programs would be worse than none, so the firewall forwards all ports from the next update on.
            *self = Self::without_programs(&error.to_string());
            Ingress::remove()?;
            return Err(error.into());
        }
        Ok(())
    }

    /// Sets the backends of published UDP ports. Local programs whose sockets are connected to a removed backend get an
    /// error.
    pub(super) async fn set_udp_backends(
        &mut self,
        host: &Namespace,
        backends: BTreeSet<SocketAddr>,
    ) {
        let previous = std::mem::replace(&mut self.udp_backends, backends);
        let removed: BTreeSet<SocketAddr> =
            previous.difference(&self.udp_backends).copied().collect();
        if !removed.is_empty()
            && let Err(error) = udp_flows::end_flows(host, &removed).await
        {
            warn!(%error, "local processes may keep sending datagrams to a replica that no longer accepts them");
        }
    }

    /// Updates which other programs of this host listen on published ports.
    pub(super) async fn update_port_conflicts(
        &mut self,
        daemon_ports: &DaemonPorts,
        view: &NodeView,
        topology: &TopologyView<'_>,
        pools: &BTreeMap<PublishedPort, Pool>,
    ) {
        // The socket programs leave a connection to a local process that listens at its address. So a process that
        // listens at a loopback address only does not conflict with a published port.
        let ignores_loopback = self.programs.is_some() && !self.without_socket_programs;
        let runtime_published_ports =
            port_conflicts::runtime_published_ports(view, topology, view.me);
        self.port_conflicts
            .update(pools, daemon_ports, &runtime_published_ports, ignores_loopback)
            .await;
    }

    /// The backends that the programs have ejected after failed connections, and how long each may take to answer.
    pub(super) fn ejected_backends(&self) -> Result<Vec<(FailedBackend, Duration)>, IngressError> {
        self.programs.as_ref().map_or_else(|| Ok(vec![]), Ingress::ejected)
    }

    /// The replicas whose health has changed since the last call.
    pub(super) fn health_changes(
        &mut self,
    ) -> Result<Vec<(SocketAddr, IngressHealth)>, IngressError> {
        let ejected: BTreeMap<SocketAddr, BackendHealth> = self
            .ejected_backends()?
            .iter()
            .map(|(backend, _)| (backend.address, backend.health))
            .collect();
        let previous = std::mem::replace(&mut self.ejected, ejected);
        let restored = previous.keys().filter(|address| !self.ejected.contains_key(*address));
        let restored = restored.map(|address| (*address, IngressHealth::Healthy));
        let changed =
            self.ejected.iter().filter(|(address, health)| previous.get(*address) != Some(*health));
        let changed = changed.map(|(address, health)| (*address, ingress_health(*health)));
        Ok(restored.chain(changed).collect())
    }

    /// Restores backends that have answered a probe, if they are still ejected, as a single lost packet may have
    /// ejected them.
    pub(super) fn restore(&mut self, responsive: &[FailedBackend]) -> Result<(), IngressError> {
        let ejected = self.ejected_backends()?;
        let Some(programs) = &mut self.programs else { return Ok(()) };
        for (backend, _) in ejected.iter().filter(|(backend, _)| responsive.contains(backend)) {
            programs.restore(backend)?;
        }
        Ok(())
    }

    /// Removes flows that ended a while ago.
    pub(super) fn remove_ended_flows(&mut self) {
        if let Some(Err(error)) = self.programs.as_mut().map(Ingress::remove_ended_flows) {
            warn!(%error, "can't remove closed connections from the flow table");
        }
    }

    /// Removes the programs and their maps.
    pub(super) fn remove() -> Result<(), IngressError> {
        Ingress::remove()
    }
}

/// Whether a pool has a replica on another node without the programs. Only they can unwrap the packets that they send.
fn needs_firewall(view: &NodeView, pool: &Pool) -> bool {
    let nodes = pool.active.iter().chain(&pool.draining).map(|backend| backend.node);
    let mut meshes = nodes
        .filter(|node| *node != view.me)
        .filter_map(|node| view.state.nodes().get(&node)?.mesh.as_ref());
    meshes.any(|mesh| mesh.ingress_degraded.is_some())
}

/// The published ports with their driver and statistics.
#[derive(Default)]
pub(crate) struct IngressSnapshot {
    /// The backends of each port.
    pub(crate) pools: BTreeMap<PublishedPort, Pool>,
    /// Whether eBPF programs forward them, and not the firewall.
    pub(crate) uses_programs: bool,
    /// Why the firewall forwards them, unless it is the configured driver.
    pub(crate) degraded: Option<String>,
    /// The other programs of this host that listen on published ports. Such ports are not forwarded on this node.
    pub(crate) port_holders: BTreeMap<PublishedPort, String>,
    /// The statistics of each backend.
    pub(crate) stats: BTreeMap<(Protocol, SocketAddr), BackendStats>,
    /// The number of dropped packets, by reason.
    pub(crate) dropped: BTreeMap<&'static str, u64>,
}

/// Why the published ports could not be updated.
#[derive(Debug, thiserror::Error)]
pub enum IngressProgramsError {
    /// The host's network could not be read.
    #[error(transparent)]
    Network(#[from] NetworkError),
    /// The eBPF programs could not be updated.
    #[error(transparent)]
    Ingress(#[from] IngressError),
}

/// The backends of all published UDP ports.
pub(super) fn udp_backends(
    pools: &BTreeMap<PublishedPort, Pool>,
    plan: &AddressLayout,
) -> BTreeSet<SocketAddr> {
    let pools = pools.iter().filter(|(port, _)| port.protocol == Protocol::Udp);
    let backends = pools.flat_map(|(_, pool)| &pool.active);
    backends
        .flat_map(|backend| {
            let ipv6_address = backend.ipv6.then(|| IpAddr::V6(plan.v6(backend.address)));
            let addresses = [Some(IpAddr::V4(backend.address)), ipv6_address].into_iter().flatten();
            addresses.map(|address| SocketAddr::new(address, backend.port))
        })
        .collect()
}

/// Removes the programs of an earlier daemon, which would continue with an old configuration.
fn remove_programs() {
    if let Err(error) = Ingress::remove() {
        error!(%error, "can't remove a previous daemon's eBPF programs");
    }
}

fn ingress_health(health: BackendHealth) -> IngressHealth {
    match health {
        BackendHealth::Healthy => IngressHealth::Healthy,
        BackendHealth::Refused => IngressHealth::Refused,
        BackendHealth::TimedOut => IngressHealth::TimedOut,
    }
}

/// Loads the programs, and attaches those for sockets if possible.
fn load_programs() -> Result<IngressPrograms, IngressError> {
    let mut programs = Ingress::open(FLOWS_MAX)?;
    let host_netns_cookie = host::netns_cookie()
        .map_err(IngressError::HostConnections)?
        .ok_or(IngressError::NoCookies)?;
    let failure = match cgroup_mount().map(|path| programs.attach_to_cgroup(&path)) {
        Some(Ok(())) => None,
        Some(Err(error)) => Some(error.to_string()),
        None => Some("cgroup v2 is not mounted".to_owned()),
    };
    if let Some(reason) = &failure {
        warn!(%reason, "this host's own connections to published ports use the firewall");
    }
    if let Err(error) = programs.attach_to_listeners() {
        warn!(%error, "a local replica that stops listening is only detected when it refuses a connection");
    }
    crate::host::allocator::release_free_memory();
    Ok(IngressPrograms {
        programs: Some(programs),
        host_netns_cookie,
        without_socket_programs: failure.is_some(),
        ..IngressPrograms::default()
    })
}

/// The last mount of the control groups of version 2 (cgroups(7)).
fn cgroup_mount() -> Option<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let mut cgroup_mounts = mounts.lines().rev().filter(|mount| mount.contains(" - cgroup2 "));
    cgroup_mounts.next()?.split(' ').nth(4).map(PathBuf::from)
}

/// The program to attach to a link, if any.
fn attach_point(link: &HostLink) -> Option<AttachPoint> {
    let role = if link.name == MESH {
        Role::Mesh
    } else if link.name.starts_with(CONTAINER_INTERFACE_PREFIX) {
        Role::Container
    } else if link.is_loopback || link.is_enslaved || is_own_link(&link.name) {
        return None;
    } else if link.is_ethernet {
        Role::Outside
    } else {
        Role::OutsideL3
    };
    Some(AttachPoint { index: link.index, name: link.name.clone(), role })
}

/// How long the replicas of each node may take to answer the first packet of a connection.
fn answer_timeouts(view: &NodeView) -> BTreeMap<NodeId, Duration> {
    let members = view.cluster.iter().flat_map(|cluster| &cluster.members);
    let mut timeouts: BTreeMap<NodeId, Duration> =
        members.map(|(id, member)| (*id, answer_timeout(member))).collect();
    timeouts.insert(view.me, ANSWER_TIMEOUT);
    timeouts
}

/// How long to wait for the answer of a backend on a member.
fn answer_timeout(member: &MemberStatus) -> Duration {
    let round_trip_ms = member.round_trip.map_or(0, |millis| millis.0);
    let steps = (4 * round_trip_ms).div_ceil(ANSWER_TIMEOUT_STEP_MS);
    ANSWER_TIMEOUT + Duration::from_millis(steps * ANSWER_TIMEOUT_STEP_MS)
}

//! Ingress in the kernel: eBPF programs (`ebpf/`) route connections to published ports to replicas. They continue without
//! the daemon.
//!
//! The daemon only writes the ports and their backends to the maps. It writes only differences, so that a restarted
//! daemon adopts the existing maps.
//!
//! A *frontend* is a published port, a *backend* is a port of a replica, and a *pool* is the backends of a frontend.
//! The programs eject a backend from its pool when it fails a connection.

mod error;
mod map_contents;
mod desired_maps;
mod layout;
mod flows;
mod maps;
mod id_allocator;
mod programs;
#[cfg(test)]
mod stack_depth;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    path::Path,
    time::Duration,
};

pub use desired_maps::DesiredIngress;
pub use error::IngressError;
use map_contents::MapContents;
use maps::Maps;
use programs::Programs;
pub use programs::{AttachPoint, Role};

use fizz_cluster::topology::PublishedPort;
use fizz_model::spec::Protocol;

/// A replica's port that the programs have ejected after a failed connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailedBackend {
    /// Its address and port.
    pub address: SocketAddr,
    /// Why it was ejected.
    pub health: BackendHealth,
    index: u32,
    pool: u32,
}

/// The programs' statistics of a replica's port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackendStats {
    /// Whether it gets new connections.
    pub health: BackendHealth,
    /// Connections that are open through this node.
    pub open_connections: u64,
    /// Connections that were routed there.
    pub connections: u64,
    /// Those of `connections` that it refused.
    pub refused: u64,
    /// How often it did not answer a connection in time.
    pub silent: u64,
    /// Open connections that it reset.
    pub resets: u64,
    /// The smoothed time to the first answer on connections through this node; zero if there were none.
    pub response_time: Duration,
}

impl BackendStats {
    fn add(&mut self, other: Self) {
        self.health = self.health.max(other.health);
        self.open_connections += other.open_connections;
        self.connections += other.connections;
        self.refused += other.refused;
        self.silent += other.silent;
        self.resets += other.resets;
        self.response_time = self.response_time.max(other.response_time);
    }
}

/// The health of a replica's port by passive health checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum BackendHealth {
    /// It accepts connections.
    #[default]
    Healthy,
    /// It refused a connection.
    Refused,
    /// It did not answer a connection in time.
    TimedOut,
}

impl BackendHealth {
    fn from_number(number: u32) -> Self {
        match number {
            layout::HEALTHY => Self::Healthy,
            layout::REFUSED => Self::Refused,
            _ => Self::TimedOut,
        }
    }
}

/// The programs and their maps, in the kernel.
pub struct Ingress {
    programs: Programs,
    maps: Maps,
    contents: MapContents,
}

impl Ingress {
    /// Loads the programs and reads the existing maps. Until [`attach`](Self::attach) is called, only the programs of an
    /// earlier daemon process packets.
    pub fn open(flows_max: u32) -> Result<Self, IngressError> {
        let mut programs = Programs::load(flows_max)?;
        let maps = Maps::take(programs.maps())?;
        let contents = MapContents::from_previous_process(maps.read()?);
        Ok(Self { programs, maps, contents })
    }

    /// Attaches programs to this cgroup, for the sockets of the host's own processes.
    pub fn attach_to_cgroup(&mut self, group: &Path) -> Result<(), IngressError> {
        self.programs.attach_to_cgroup(group)
    }

    /// Attaches the program that traces listening sockets, so that a local replica that stops listening gets no more
    /// connections before it has refused one.
    pub fn attach_to_listeners(&mut self) -> Result<(), IngressError> {
        self.programs.attach_to_listeners()
    }

    /// Attaches the programs to these links, and detaches them from all others.
    pub fn attach(&mut self, links: &BTreeSet<AttachPoint>) -> Result<(), IngressError> {
        self.programs.attach_all(links)
    }

    /// Runs the program for a link of this role on a packet without sending it. Returns the verdict and the rewritten
    /// packet. The programs of the WireGuard device are not supported, as its packets have no Ethernet header.
    pub fn run(
        &mut self,
        role: Role,
        link: u32,
        packet: &[u8],
    ) -> Result<(u32, Vec<u8>), IngressError> {
        self.programs.run(role, link, packet)
    }

    /// Updates the maps to the desired configuration.
    pub fn apply(&mut self, desired: &DesiredIngress) -> Result<(), IngressError> {
        let update = self.contents.next(desired)?;
        self.maps.write(self.contents.old(&update), &update.new)?;
        self.contents.commit(update, desired);
        Ok(())
    }

    /// The ejected backends, and how long each may take to answer.
    pub fn ejected(&self) -> Result<Vec<(FailedBackend, Duration)>, IngressError> {
        let mut ejected = vec![];
        let contents = self.contents.current();
        for (index, health) in self.maps.ejected(&contents.backends)? {
            let Some(backend) = contents.backends.get(&index) else { continue };
            let address = desired_maps::backend_address(&contents.settings, backend);
            let failed = FailedBackend {
                address,
                health: BackendHealth::from_number(health),
                index,
                pool: backend.pool,
            };
            ejected.push((failed, Duration::from_nanos(backend.answer_timeout_ns)));
        }
        Ok(ejected)
    }

    /// The statistics of each replica's port, by its IPv4 address. They cover both address families.
    pub fn stats(&self) -> Result<BTreeMap<(Protocol, SocketAddr), BackendStats>, IngressError> {
        let mut all_stats = BTreeMap::new();
        if self.contents.current().backend_by_address.is_empty() {
            return Ok(all_stats);
        }
        let open_connections = self.maps.flows.open_connections();
        for (key, index) in &self.contents.current().backend_by_address {
            let Some(protocol) = Protocol::from_number(key.protocol) else { continue };
            let address =
                SocketAddr::from((layout::v4_from_be(key.address), u16::from_be(key.port)));
            let state = self.maps.state(*index)?;
            let counts = self.maps.counts(*index)?;
            let stats = BackendStats {
                health: BackendHealth::from_number(state.health),
                open_connections: open_connections.get(index).copied().unwrap_or(0),
                connections: counts.connections,
                refused: counts.refused,
                silent: counts.silent,
                resets: counts.resets,
                response_time: Duration::from_nanos(counts.answer_ns),
            };
            all_stats.entry((protocol, address)).or_insert_with(BackendStats::default).add(stats);
        }
        Ok(all_stats)
    }

    /// Removes flows that ended a while ago.
    pub fn remove_ended_flows(&mut self) -> Result<(), IngressError> {
        self.maps.flows.remove_ended()
    }

    /// The number of dropped packets, by reason.
    pub fn dropped(&self) -> Result<BTreeMap<&'static str, u64>, IngressError> {
        let counts = self.maps.drops()?;
        Ok(layout::DROPS.into_iter().zip(counts).collect())
    }

    /// Puts an ejected backend back into its pool, the backends of its published port.
    pub fn restore(&mut self, backend: &FailedBackend) -> Result<(), IngressError> {
        self.maps.restore(backend.index, backend.pool)
    }

    /// Whether the programs support a port's protocol.
    #[must_use]
    pub fn supports(port: &PublishedPort) -> bool {
        desired_maps::is_supported(port)
    }

    /// Removes the programs and their maps.
    pub fn remove() -> Result<(), IngressError> {
        programs::remove()
    }
}

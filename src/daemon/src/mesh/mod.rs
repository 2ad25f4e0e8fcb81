//! The controller of this node's part of the mesh. It makes the kernel, the firewall and DNS match the replicated
//! state. Each of these has a module: the WireGuard [device] with its key, the [attachments] of containers, the
//! [firewall], the published ports ([ingress]) and [dns].
//!
//! It is level-triggered: on each change it [applies](apply) the difference between the desired configuration and the last
//! one, and periodically it compares everything with the kernel. A restarted daemon adopts the existing configuration, so
//! that containers lose no packets.

pub(crate) mod ingress_stats;
mod apply;
mod attachments;
mod control_loop;
mod device;
mod dns;
mod endpoints;
mod error;
mod firewall;
mod ingress;
mod ingress_health;
mod ip_families;
mod pacing;
mod doubtful_paths;
mod path_mtu;
mod port_conflicts;
mod range;
mod redirected_flows;
mod teardown;
mod underlay;

use std::{
    net::{Ipv6Addr, SocketAddr},
    sync::{Arc, Mutex},
    time::Duration,
};

use fizz_alerts::TakenPort;
use fizz_cluster::{
    gossip::Epoch,
    state::ClusterState,
    topology::{AddressLayout, Redirects, zone::AddressOrder},
};
use fizz_io::{lock, tick};
use fizz_model::{ClusterId, ContainerId, NodeId};
use fizz_network::{
    Namespace, NetworkError,
    firewall::Forwarding,
    wireguard::{self, PeerStatus},
};
use fizz_node::{MeshConfig, NodeView};
use tokio::{
    sync::watch,
    time::{Instant, Interval, MissedTickBehavior},
};
use tracing::warn;

use crate::{
    config::{ClusterSettings, Config, IngressDriver, NetworkDriver},
    host::systemd,
};
use attachments::Attachments;
use device::MeshDevice;
pub(super) use device::userspace;
pub(super) use dns::{DnsStatus, RESOLV_CONF};
use doubtful_paths::DoubtfulPaths;
pub(super) use error::MeshError;
pub(super) use firewall::ImportPorts;
use ingress::IngressPrograms;
pub(super) use ingress::IngressSnapshot;
use port_conflicts::DaemonPorts;
pub(super) use teardown::{remove_mesh, remove_stale_mesh};

/// Configures this node's network for the mesh. Cheap to clone.
#[derive(Clone)]
pub(super) struct MeshController(Arc<Inner>);

struct Inner {
    plan: AddressLayout,
    settings: ClusterSettings,
    /// The order of a service's addresses in DNS answers.
    address_order: AddressOrder,
    host: Arc<Namespace>,
    device: MeshDevice,
    forwarding: Forwarding,
    attachments: Attachments,
    daemon_ports: DaemonPorts,
    doubtful_paths: DoubtfulPaths,
    /// The configured ingress driver.
    ingress_driver: IngressDriver,
    /// The loaded eBPF programs, if any.
    programs: tokio::sync::Mutex<IngressPrograms>,
    /// The replicated state that this node's network configuration matches.
    applied: watch::Sender<Option<Arc<ClusterState>>>,
    /// The redirects that the firewall has.
    redirects: watch::Sender<Redirects>,
    /// Whether any port is published.
    has_published_ports: watch::Sender<bool>,
    /// The state of the DNS server.
    dns_status: Mutex<DnsStatus>,
    /// The open ports of the imports on this node, once its relay has reported them.
    import_ports: watch::Sender<Option<ImportPorts>>,
}

impl MeshController {
    /// Selects an implementation of WireGuard, and checks the address ranges before anything is changed. `None` if the
    /// mesh is disabled.
    pub(super) async fn open(
        config: &Config,
        cluster: ClusterId,
        key_epoch: Epoch,
        me: NodeId,
        state: &ClusterState,
    ) -> Result<Option<Self>, MeshError> {
        let driver = match config.network.driver {
            NetworkDriver::Bridge => return Ok(None),
            NetworkDriver::Auto => wireguard::Driver::Auto,
            NetworkDriver::Wireguard => wireguard::Driver::Wireguard,
            NetworkDriver::Userspace => wireguard::Driver::Userspace,
        };
        let plan = AddressLayout::new(cluster, config.network.overlay, config.network.node_prefix)?;
        let host = Arc::new(Namespace::current()?);
        range::check(&plan, state, me, &host).await?;
        let device = MeshDevice::open(driver, config, key_epoch, &host).await?;
        let forwarding = Forwarding::new(&config.run_dir);
        forwarding.enable().await?;
        let inner = Inner {
            plan,
            settings: config.cluster.clone(),
            address_order: config.network.dns_order.into(),
            attachments: Attachments::new(Arc::clone(&host), plan, device.network_mtu),
            host,
            device,
            forwarding,
            daemon_ports: DaemonPorts::of(config),
            doubtful_paths: DoubtfulPaths::default(),
            ingress_driver: config.network.ingress,
            programs: tokio::sync::Mutex::default(),
            applied: watch::Sender::new(None),
            redirects: watch::Sender::default(),
            has_published_ports: watch::Sender::new(false),
            dns_status: Mutex::default(),
            import_ports: watch::Sender::new(None),
        };
        Ok(Some(Self(Arc::new(inner))))
    }

    /// The mesh configuration for this node's state machine.
    pub(super) fn config(&self, advertised: Option<SocketAddr>) -> MeshConfig {
        MeshConfig {
            plan: self.0.plan,
            key: self.0.device.public_key(),
            endpoints: endpoints::own_endpoints(
                advertised.map(|address| address.ip()),
                self.0.device.port,
                &self.0.plan,
            ),
            degraded: self.0.device.degraded,
        }
    }

    /// The published ports with their driver and statistics.
    pub(super) async fn ingress_snapshot(&self, view: &NodeView) -> IngressSnapshot {
        let inputs = view.topology_inputs(self.0.plan);
        let topology = inputs.local_view();
        self.0.programs.lock().await.snapshot(&self.0.daemon_ports, view, &topology).await
    }

    /// The published ports on which other programs of this host listen.
    pub(super) async fn taken_ports(&self, view: &NodeView) -> Vec<TakenPort> {
        if !self.0.programs.lock().await.has_port_conflicts() {
            return vec![];
        }
        let IngressSnapshot { pools, port_holders, .. } = self.ingress_snapshot(view).await;
        let mut taken = vec![];
        for (port, program) in port_holders {
            for service in pools.get(&port).into_iter().flat_map(|pool| pool.services.clone()) {
                taken.push(TakenPort { service, port: port.port, program: program.clone() });
            }
        }
        taken
    }

    /// Why the firewall forwards the published ports although the eBPF programs should. `None` if the programs forward
    /// them, or if the firewall is the configured driver.
    pub(super) async fn degraded(&self) -> Option<String> {
        self.0.programs.lock().await.degraded()
    }

    /// The attachments of this node's containers.
    pub(super) fn attachments(&self) -> &Attachments {
        &self.0.attachments
    }

    /// Waits until this node no longer routes clients to a container, by DNS or by published ports.
    pub(super) async fn withdraw_endpoint(&self, container: ContainerId) {
        let has_endpoint = |state: &ClusterState| {
            state.container(container).is_some_and(|container| container.may_receive_traffic())
        };
        let mut applied = self.0.applied.subscribe();
        let is_withdrawn = |applied: &Option<Arc<ClusterState>>| {
            applied.as_ref().is_some_and(|state| !has_endpoint(state))
        };
        // There is no error, as `self` has the sender.
        let _ = self.0.attachments.pacing.hurry(applied.wait_for(is_withdrawn)).await;
    }

    /// The state that the firewall and the published ports follow now.
    pub(super) fn applied_state(&self) -> Option<Arc<ClusterState>> {
        self.0.applied.borrow().clone()
    }

    /// Opens these ports of imports, and closes all others.
    pub(super) fn set_import_ports(&self, ports: ImportPorts) {
        self.0
            .import_ports
            .send_if_modified(|current| current.replace(ports.clone()) != Some(ports));
    }

    /// The state of the DNS server.
    pub(super) fn dns_status(&self) -> DnsStatus {
        lock(&self.0.dns_status).clone()
    }

    /// The device's status of all peers.
    pub(super) async fn peers(&self) -> Result<Vec<PeerStatus>, NetworkError> {
        self.0.device.peers().await
    }

    /// A node's address in the mesh, and the MTU.
    pub(super) fn address_and_mtu(&self, node: NodeId) -> (Ipv6Addr, u32) {
        (self.0.plan.node_address(node), self.0.device.mtu())
    }

    /// Removes the mesh after this node has left its cluster.
    pub(super) async fn close(&self) {
        systemd::store_sockets(vec![]);
        if let Err(error) = teardown::remove_from_kernel(
            &self.0.device.implementation,
            &self.0.host,
            &self.0.forwarding,
        )
        .await
        {
            warn!(%error, "can't remove the mesh completely");
        }
    }
}

/// An interval with the [common ticks](tick) of a period.
fn new_interval(period: Duration) -> Interval {
    let mut interval = tokio::time::interval_at(Instant::now() + tick::until_next(period), period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Skip);
    interval
}

//! The controller of this node's part of the mesh. It makes the kernel, the firewall and DNS match the replicated
//! state. Each of these has a module: the WireGuard [device] with its key, the [attachments] of containers, the
//! [firewall], the published ports ([ingress]) and [dns].
//!
//! It is level-triggered: on each change, and periodically, the whole desired configuration is applied, and only
//! differences are changed. A restarted daemon adopts the existing configuration, so that containers lose no packets.

pub(crate) mod ingress_stats;
mod attachments;
mod device;
mod dns;
mod endpoints;
mod error;
mod firewall;
mod ingress;
mod ingress_health;
mod ip_families;
mod pacing;
mod port_conflicts;
mod range;
mod teardown;
mod underlay;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::{Arc, Mutex},
    time::Duration,
};

use fizz_alerts::TakenPort;
use fizz_cluster::{
    gossip::Epoch,
    state::ClusterState,
    topology::{AddressLayout, Isolation, Mesh, TopologyView, zone::AddressOrder},
};
use fizz_io::{lock, tick};
use fizz_model::{ClusterId, ContainerId, NodeId};
use fizz_network::{
    Namespace, NetworkError,
    changes::{InterfaceCache, RulesetChanges},
    firewall::Forwarding,
    host,
    wireguard::{self, PeerStatus},
};
use fizz_node::{Event, MeshConfig, NodeView};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, Interval, MissedTickBehavior},
};
use tracing::{debug, error, warn};

use super::{
    config::{ClusterSettings, Config, IngressDriver, NetworkDriver},
    tasks::Tasks,
};
use crate::{
    activity::Activity,
    cooldown::Cooldown,
    host::{link_names::MESH, systemd},
    node_handle::NodeHandle,
};
use attachments::Attachments;
use device::MeshDevice;
pub(super) use device::userspace;
use dns::DnsService;
pub(super) use dns::{DnsStatus, RESOLV_CONF};
pub(super) use error::MeshError;
use firewall::FirewallTables;
pub(super) use firewall::ImportPorts;
use ingress::IngressPrograms;
pub(super) use ingress::IngressSnapshot;
use port_conflicts::DaemonPorts;
pub(super) use teardown::{remove_mesh, remove_stale_mesh};
use underlay::UnderlayWatch;

/// The interval of a full resync, which reverts changes by other programs.
const RESYNC_INTERVAL: Duration = Duration::from_secs(60);

/// The shortest time between two checks of the firewall, which follow changes of the ruleset. Without this node's tables
/// there is no isolation, and another firewall that was just started drops the mesh's packets.
const FIREWALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The delay before a configuration that has failed is applied again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Configures this node's network for the mesh. Cheap to clone.
#[derive(Clone)]
pub(super) struct MeshController(Arc<Inner>);

struct Inner {
    me: NodeId,
    plan: AddressLayout,
    settings: ClusterSettings,
    /// The order of a service's addresses in DNS answers.
    address_order: AddressOrder,
    host: Arc<Namespace>,
    device: MeshDevice,
    forwarding: Forwarding,
    attachments: Attachments,
    daemon_ports: DaemonPorts,
    /// The configured ingress driver.
    ingress_driver: IngressDriver,
    /// The loaded eBPF programs, if any.
    programs: tokio::sync::Mutex<IngressPrograms>,
    /// The replicated state that this node's network configuration matches.
    applied: watch::Sender<Option<Arc<ClusterState>>>,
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
            me,
            plan,
            settings: config.cluster.clone(),
            address_order: config.network.dns_order.into(),
            attachments: Attachments::new(Arc::clone(&host), plan, device.network_mtu),
            host,
            device,
            forwarding,
            daemon_ports: DaemonPorts::of(config),
            ingress_driver: config.network.ingress,
            programs: tokio::sync::Mutex::default(),
            applied: watch::Sender::new(None),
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
        let unreachable: BTreeSet<NodeId> = view.unreachable().collect();
        let topology =
            TopologyView::new(self.0.plan, self.0.me, &view.state, &view.projects, &unreachable);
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

    /// Keeps the network configuration up to date until the daemon stops.
    pub(super) async fn run(self, node: NodeHandle, tasks: Tasks, activity: Activity) {
        let NodeHandle { views: view, events, .. } = node;
        let stop = tasks.stopping();
        let ingress_health = self.watch_ingress_health(view.clone(), &events, &stop);
        let ip_families = self.watch_ip_families(view.clone(), &events, &stop);
        tokio::join!(self.run_loop(view, &events, tasks, &activity), ingress_health, ip_families);
    }

    /// Applies each new view (snapshot of this node's state), and reports changes of the underlay (the physical
    /// network) to the node.
    async fn run_loop(
        &self,
        mut views: watch::Receiver<Arc<NodeView>>,
        events: &mpsc::Sender<Event>,
        tasks: Tasks,
        activity: &Activity,
    ) {
        let stop = tasks.stopping();
        let mut applied = AppliedState::default();
        let mut dns = DnsService::new(tasks, self.0.address_order);
        // Loading the eBPF programs takes a while, so the mesh is set up first.
        let mut has_loaded_programs = false;
        let mut underlay = UnderlayWatch::new(&self.0.host, self.0.settings.clone(), self.0.plan);
        let mut import_ports = self.0.import_ports.subscribe();
        let mut resync = new_interval(RESYNC_INTERVAL);
        let mut firewall_check = new_interval(FIREWALL_CHECK_INTERVAL);
        let mut cooldown = Cooldown::after(Instant::now());
        let mut usual_cooldown = cooldown;
        let ruleset = RulesetChanges::subscribe();
        loop {
            let run = activity.begin_run();
            let view = views.borrow_and_update().clone();
            if self.0.device.renew_key(key_epoch(&view)).await {
                applied.mesh = None;
                applied.inputs = None;
                applied.next_underlay_check = None;
            }
            // Most views have no changes for the network.
            if applied.inputs.as_ref().is_none_or(|last| !last.has_same_topology(&view)) {
                let start = Instant::now();
                let result = self.apply(&view, &mut applied, &mut dns).await;
                applied.note_result(result);
                cooldown = Cooldown::after(start);
                usual_cooldown = cooldown.for_size_of(&view);
            }
            if !has_loaded_programs {
                *self.0.programs.lock().await = IngressPrograms::open(self.0.ingress_driver).await;
                has_loaded_programs = true;
                applied.inputs = None;
                continue;
            }
            if applied.next_underlay_check.is_none_or(|time| time <= Instant::now()) {
                self.check_underlay(&view, &applied, &mut underlay, events).await;
                applied.next_underlay_check =
                    Some(Instant::now() + tick::until_next(underlay.check_interval()));
                self.restore_forwarding().await;
                // A sysctl for all links changes the mesh's device, too. The next resync finds any other change.
                if underlay.has_lost_device() || host::has_lost_sysctls(MESH) {
                    applied.mesh = None;
                    applied.inputs = None;
                }
            }
            drop(run);
            let next_underlay_check = applied.next_underlay_check.unwrap_or_else(Instant::now);
            tokio::select! {
                () = stop.cancelled() => return,
                changed = views.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    self.0.attachments.pacing.wait(usual_cooldown, cooldown).await;
                }
                () = tokio::time::sleep_until(next_underlay_check) => {}
                // The configuration depends on the host's addresses.
                () = underlay.addresses_changed() => {
                    applied.inputs = None;
                    applied.next_underlay_check = None;
                }
                () = self.0.attachments.next_new_namespace() => applied.inputs = None,
                Ok(()) = import_ports.changed() => applied.inputs = None,
                () = tokio::time::sleep(RETRY_DELAY), if applied.inputs.is_none() => {}
                () = ruleset.next(firewall_check.tick()) => if applied.firewall.check_ruleset().await {
                    applied.inputs = None;
                },
                _ = resync.tick() => {
                    let AppliedState { last_error, next_underlay_check, .. } = applied;
                    applied =
                        AppliedState { last_error, next_underlay_check, ..AppliedState::default() };
                    self.0.programs.lock().await.remove_ended_flows();
                }
            }
        }
    }

    /// Enables IP forwarding if another program has disabled it. The status reports it if that fails.
    async fn restore_forwarding(&self) {
        match self.0.forwarding.restore().await {
            Ok(true) => warn!("IP forwarding was disabled; enabled it again"),
            Ok(false) => {}
            Err(error) => debug!(%error, "can't enable IP forwarding again"),
        }
    }

    /// Checks the underlay, and reports changes to the node.
    async fn check_underlay(
        &self,
        view: &NodeView,
        applied: &AppliedState,
        underlay: &mut UnderlayWatch,
        events: &mpsc::Sender<Event>,
    ) {
        let Some(mesh) = &applied.mesh else { return };
        let unreachable: BTreeSet<NodeId> = view.unreachable().collect();
        if let Some(status) =
            underlay.check(&self.0.device, &self.0.programs, mesh, view, &unreachable).await
        {
            // Sending fails only while the daemon stops.
            let _ = events.send(Event::Underlay(Box::new(status))).await;
        }
    }

    /// Applies the desired network configuration.
    async fn apply(
        &self,
        view: &Arc<NodeView>,
        applied: &mut AppliedState,
        dns: &mut DnsService,
    ) -> Result<(), MeshError> {
        let inner = &*self.0;
        let unreachable: BTreeSet<NodeId> = view.unreachable().collect();
        let topology =
            TopologyView::new(inner.plan, inner.me, &view.state, &view.projects, &unreachable);
        // The kernel removes the routes to containers together with their gateways' addresses.
        let gateways = applied.mesh.as_ref().map(|mesh| &mesh.gateways);
        let has_new_gateways = gateways != Some(&topology.mesh().gateways);
        if applied.mesh.as_ref() != Some(topology.mesh()) {
            inner.attachments.ensure_gateway(topology.mesh()).await?;
            inner.device.ensure(topology.mesh()).await?;
            applied.mesh = Some(topology.mesh().clone());
            applied.next_underlay_check = None;
        }
        let pools = topology.ingress();
        inner.has_published_ports.send_replace(!pools.is_empty());
        let mut programs = inner.programs.lock().await;
        programs.update_port_conflicts(&inner.daemon_ports, view, &topology, &pools).await;
        let interfaces = applied.interfaces.get().await?;
        let published = programs.firewall_ports(view, &pools);
        let rules = firewall::desired_rules(
            &inner.daemon_ports.members,
            view,
            &topology,
            &pools,
            published,
            &interfaces.links,
            inner.import_ports.borrow().as_ref(),
        );
        let Isolation { local_containers, ipv4_only, .. } = &rules.isolation;
        // Each address with whether its container has IPv6.
        let local_containers: BTreeMap<Ipv4Addr, bool> = local_containers
            .keys()
            .map(|address| (*address, !ipv4_only.contains(address)))
            .collect();
        if has_new_gateways {
            inner.attachments.restore_routes(&topology, &local_containers).await?;
        }
        let (_, deferred) = view.claimed_addresses();
        applied.firewall.apply(rules, Vec::from_iter(deferred), &inner.forwarding).await?;
        let udp_backends = ingress::udp_backends(&pools, topology.plan());
        let ingress_result = programs.apply(
            inner.device.mtu(),
            &inner.attachments,
            view,
            &topology,
            pools,
            interfaces,
        );
        if ingress_result.is_ok() {
            programs.set_udp_backends(&inner.host, udp_backends).await;
        }
        drop(programs);
        let dns_result = dns.apply(view, &topology).await;
        *lock(&inner.dns_status) = dns.status();
        // Containers may start even if the DNS server has failed.
        inner.attachments.set_configured(local_containers);
        ingress_result?;
        // If the DNS server has failed, no client is routed by DNS, so the state counts as applied.
        inner.applied.send_replace(Some(Arc::clone(&view.state)));
        dns_result?;
        // Tables that were removed meanwhile are set again after `RETRY_DELAY`.
        applied.inputs = applied.firewall.are_set().then(|| Arc::clone(view));
        Ok(())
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

/// The epoch (generation) of the cluster's newest key that this node's record has.
fn key_epoch(view: &NodeView) -> Epoch {
    let record = view.state.nodes().get(&view.me);
    record.map_or(Epoch(0), |node| Epoch(node.key_epoch))
}

/// The configuration that was applied last.
#[derive(Default)]
struct AppliedState {
    /// The view that it was derived from.
    inputs: Option<Arc<NodeView>>,
    mesh: Option<Mesh>,
    firewall: FirewallTables,
    interfaces: InterfaceCache,
    last_error: Option<String>,
    /// When to check the underlay next. `None`: at once.
    next_underlay_check: Option<Instant>,
}

impl AppliedState {
    /// After an error, the configuration is applied again. The error is logged once, and not for each attempt.
    fn note_result(&mut self, result: Result<(), MeshError>) {
        let previous = self.last_error.take();
        let Err(error) = result else { return };
        self.inputs = None;
        self.last_error = Some(error.to_string());
        if self.last_error != previous {
            error!(%error, "can't configure the mesh; retrying");
        }
    }
}

/// An interval with the [common ticks](tick) of a period.
fn new_interval(period: Duration) -> Interval {
    let mut interval = tokio::time::interval_at(Instant::now() + tick::until_next(period), period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Skip);
    interval
}

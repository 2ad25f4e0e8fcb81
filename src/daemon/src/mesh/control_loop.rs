//! Decides when the mesh's configuration is applied: after a new view, after changes of the host, and periodically.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use fizz_cluster::gossip::Epoch;
use fizz_io::tick;
use fizz_model::NodeId;
use fizz_network::{changes::RulesetChanges, host};
use fizz_node::{Event, NodeView};
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};
use tracing::{debug, warn};

use super::{
    MeshController, apply::AppliedState, dns::DnsService, ingress::IngressPrograms, new_interval,
    underlay::UnderlayWatch,
};
use crate::{
    activity::Activity, cooldown::Cooldown, host::link_names::MESH, node_handle::NodeHandle,
    tasks::Tasks,
};

/// The interval of a full resync, which reverts changes by other programs.
const RESYNC_INTERVAL: Duration = Duration::from_secs(60);

/// The shortest time between two checks of the firewall, which follow changes of the ruleset. Without this node's tables
/// there is no isolation, and another firewall that was just started drops the mesh's packets.
const FIREWALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The delay before a configuration that has failed is applied again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

impl MeshController {
    /// Keeps the network configuration up to date until the daemon stops.
    pub(crate) async fn run(self, node: NodeHandle, tasks: Tasks, activity: Activity) {
        let NodeHandle { views: view, events, .. } = node;
        let stop = tasks.stopping();
        let ingress_health = self.watch_ingress_health(view.clone(), &events, &stop);
        let ip_families = self.watch_ip_families(view.clone(), &events, &stop);
        let paths = stop.run_until_cancelled(self.watch_paths(view.clone()));
        let flows = stop.run_until_cancelled(self.reroute_flows());
        tokio::join!(
            self.run_loop(view, &events, tasks, &activity),
            ingress_health,
            ip_families,
            paths,
            flows
        );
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
            if applied.inputs.as_ref().is_none_or(|last| !last.view.has_same_topology(&view)) {
                let start = Instant::now();
                let result = self.apply(&view, &mut applied, &mut dns).await;
                applied.note_result(result);
                cooldown = Cooldown::after(start);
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
                    self.0.attachments.pacing.wait(cooldown).await;
                }
                () = tokio::time::sleep_until(next_underlay_check) => {}
                // The configuration depends on the host's addresses.
                () = underlay.addresses_changed() => {
                    applied.inputs = None;
                    applied.next_underlay_check = None;
                }
                () = self.0.attachments.next_new_namespace() => applied.inputs = None,
                () = self.0.device.mtu_lowered() => {
                    applied.mesh = None;
                    applied.inputs = None;
                }
                Ok(()) = import_ports.changed() => applied.inputs = None,
                () = tokio::time::sleep(RETRY_DELAY), if applied.inputs.is_none() => {}
                () = ruleset.next(firewall_check.tick()) => if applied.firewall.check_ruleset().await {
                    applied.inputs = None;
                },
                _ = resync.tick() => {
                    applied = applied.for_resync();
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
}

/// The epoch (generation) of the cluster's newest key that this node's record has.
fn key_epoch(view: &NodeView) -> Epoch {
    let record = view.state.nodes().get(&view.me);
    record.map_or(Epoch(0), |node| Epoch(node.key_epoch))
}

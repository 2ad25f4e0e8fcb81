//! The underlay (physical network) of the mesh: this machine's addresses, the peers' endpoints and the device's key.
//! Changes are passed to this node's state machine, which publishes them.

use std::{collections::BTreeSet, time::Duration};

use fizz_cluster::topology::{AddressLayout, Mesh};
use fizz_model::NodeId;
use fizz_network::{Namespace, host::AddressChanges};
use fizz_node::{NodeView, Underlay};
use tokio::sync::Mutex;
use tracing::warn;

use super::{
    device::MeshDevice,
    endpoints::{self, PeerReport, PeerStates},
    ingress::IngressPrograms,
};
use crate::{config::ClusterSettings, host::own_address};

/// The interval of checking the peers: short while a new or moved peer has not answered yet, and long otherwise.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// The largest length of a reason in the replicated state.
const REASON_CHARS_MAX: usize = 200;

/// How long to wait for further changes of addresses. A machine that joins another network loses one address and gets
/// another.
const ADDRESS_DEBOUNCE: Duration = Duration::from_millis(200);

/// Observes the underlay, and remembers what was reported.
pub(super) struct UnderlayWatch {
    settings: ClusterSettings,
    plan: AddressLayout,
    peers: PeerStates,
    address_changes: Option<AddressChanges>,
    /// Whether the addresses have changed, and no call of [`Self::addresses_changed`] has returned since.
    has_pending_change: bool,
    peer_report: Option<PeerReport>,
    last_published_status: Option<Underlay>,
    /// Whether the mesh's device gave no status at the last check.
    has_lost_device: bool,
}

impl UnderlayWatch {
    pub(super) fn new(host: &Namespace, settings: ClusterSettings, plan: AddressLayout) -> Self {
        let address_changes = AddressChanges::new(host)
            .inspect_err(|error| warn!(%error, "address changes will be detected late"));
        Self {
            settings,
            plan,
            peers: PeerStates::default(),
            address_changes: address_changes.ok(),
            has_pending_change: false,
            peer_report: None,
            last_published_status: None,
            has_lost_device: false,
        }
    }

    /// Waits until the machine's addresses have changed. Cancel safe: if the future is dropped, the next call returns
    /// the change.
    pub(super) async fn addresses_changed(&mut self) {
        match &mut self.address_changes {
            Some(changes) if !self.has_pending_change => changes.next().await,
            Some(_) => {}
            None => std::future::pending().await,
        }
        self.has_pending_change = true;
        tokio::time::sleep(ADDRESS_DEBOUNCE).await;
        self.has_pending_change = false;
    }

    /// Whether the mesh's device was missing at the last check: its process was killed, or another program has removed
    /// it.
    pub(super) fn has_lost_device(&self) -> bool {
        self.has_lost_device
    }

    /// The time until the next check.
    pub(super) fn check_interval(&self) -> Duration {
        if self.peers.are_settled() { CHECK_INTERVAL_MAX } else { CHECK_INTERVAL_MIN }
    }

    /// Checks the machine's addresses and the device's peers, and tries other endpoints of unreachable peers. Returns
    /// the new status if it has changed.
    pub(super) async fn check(
        &mut self,
        device: &MeshDevice,
        programs: &Mutex<IngressPrograms>,
        mesh: &Mesh,
        view: &NodeView,
        unreachable: &BTreeSet<NodeId>,
    ) -> Option<Underlay> {
        let key = device.public_key();
        let record = view.state.nodes().get(&view.me);
        let last_report = self.peer_report.take().or_else(|| {
            let mesh = record?.mesh.clone()?;
            Some(PeerReport {
                observed_endpoints: mesh.observed_endpoints,
                peers_without_direct_path: mesh.peers_without_direct_path,
            })
        });
        let last_report = last_report.unwrap_or_default();
        let new_report =
            self.peers.update(device, &self.plan, view.me, mesh, &last_report, unreachable).await;
        self.has_lost_device = new_report.is_none();
        let report = new_report.unwrap_or(last_report);
        let address = own_address::advertised(&self.settings, &view.state, view.me);
        // A machine that has lost its connection mostly gets the same address again.
        let address = address.or_else(|| record?.address);
        let underlay = Underlay {
            address,
            key,
            endpoints: endpoints::own_endpoints(
                address.map(|address| address.ip()),
                device.port,
                &self.plan,
            ),
            observed_endpoints: report.observed_endpoints.clone(),
            peers_without_direct_path: report.peers_without_direct_path.clone(),
            ingress_degraded: programs.lock().await.reason_for_firewall().map(shorten_reason),
        };
        self.peer_report = Some(report);
        if self.last_published_status.as_ref() == Some(&underlay) {
            return None;
        }
        self.last_published_status = Some(underlay.clone());
        Some(underlay)
    }
}

/// The start of a reason's first line, for the replicated state. This node's log has the whole text.
fn shorten_reason(reason: String) -> String {
    reason.lines().next().unwrap_or_default().chars().take(REASON_CHARS_MAX).collect()
}

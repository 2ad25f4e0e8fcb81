//! Has the flows of this node's containers follow the changes of the firewall's redirects.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use fizz_cluster::topology::Redirects;
use fizz_network::redirected_flows::reroute;
use tokio::time::sleep;
use tracing::warn;

use super::MeshController;

/// The shortest time between two runs, each of which reads all flows of the machine.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

impl MeshController {
    /// Runs beside the control loop, so that no start or stop of a container waits for it.
    pub(super) async fn reroute_flows(&self) {
        let mut changes = self.0.redirects.subscribe();
        let mut before = Redirects::default();
        loop {
            let after = changes.borrow_and_update().clone();
            let all = before.keys().chain(after.keys());
            let changed = all.filter(|address| before.get(*address) != after.get(*address));
            let addresses: BTreeSet<IpAddr> =
                changed.flat_map(|v4| [IpAddr::V4(*v4), IpAddr::V6(self.0.plan.v6(*v4))]).collect();
            before = after;

            if !addresses.is_empty() {
                if let Err(error) = reroute(&self.0.host, &addresses).await {
                    warn!(%error, "UDP flows may keep going to containers that are gone");
                }
                sleep(INTERVAL_MIN).await;
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}

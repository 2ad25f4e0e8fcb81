//! Detects whether this node's containers in the mesh listen on IPv6, as many programs listen on IPv4 only. The node
//! publishes this, so that clients are not routed to an address that refuses connections.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use fizz_cluster::state::{ContainerRecord, IpAllocation};
use fizz_io::tick;
use fizz_model::{ContainerId, WallTime};
use fizz_network::{Namespace, NetworkError, sockets};
use fizz_node::{Event, NodeView};
use futures_util::future::OptionFuture;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep, sleep_until},
};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::{MeshController, attachments::Attachment};
use crate::tasks;

/// How long to wait for further changes before the containers are looked at.
const DEBOUNCE: Duration = Duration::from_millis(100);

/// The interval of checks after a container's state has changed.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// The longest interval of checks. It doubles up to this, as programs seldom change their sockets.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(120);

/// The same for a container that gets clients over IPv6, whose connections are refused while its status is outdated.
const IPV6_CHECK_INTERVAL_MAX: Duration = Duration::from_secs(30);

/// The schedule of a container's checks.
struct CheckSchedule {
    /// When the container's state had last changed. A later change restarts the schedule.
    state_since: WallTime,
    interval: Duration,
    next: Instant,
}

impl CheckSchedule {
    fn new(state_since: WallTime) -> Self {
        Self { state_since, interval: CHECK_INTERVAL_MIN, next: Instant::now() }
    }

    /// Schedules the next check. Those of all containers share their ticks, so that they are made together.
    fn advance(&mut self, interval_max: Duration) {
        self.next = Instant::now() + tick::until_next(self.interval.min(interval_max));
        self.interval = (2 * self.interval).min(interval_max);
    }
}

impl MeshController {
    /// Reports containers whose IPv6 status differs from the replicated state, until the daemon stops.
    pub(super) async fn watch_ip_families(
        &self,
        mut views: watch::Receiver<Arc<NodeView>>,
        events: &mpsc::Sender<Event>,
        stop: &CancellationToken,
    ) {
        let mut schedules: BTreeMap<ContainerId, CheckSchedule> = BTreeMap::new();
        let mut next_check: Option<Instant> = None;
        loop {
            let due = async {
                tokio::select! {
                    Ok(()) = views.changed() => {}
                    () = self.0.attachments.next_attachment() => {}
                    Some(()) = OptionFuture::from(next_check.take().map(sleep_until)) => return,
                }
                sleep(DEBOUNCE).await;
            };
            if stop.run_until_cancelled(due).await.is_none() {
                return;
            }
            let (view, attachments) = self.0.attachments.current(&views);
            let attached: BTreeSet<ContainerId> =
                attachments.values().map(|attachment| attachment.container).collect();
            schedules.retain(|id, _| attached.contains(id));
            for (address, attachment) in attachments {
                let record = view
                    .state
                    .container(attachment.container)
                    .filter(|record| record.state.is_up());
                let Some(record) = record else { continue };
                let schedule = schedules
                    .entry(attachment.container)
                    .or_insert_with(|| CheckSchedule::new(record.state_since));
                if schedule.state_since != record.state_since {
                    *schedule = CheckSchedule::new(record.state_since);
                }
                if schedule.next <= Instant::now() {
                    let address = IpAddr::V6(self.0.plan.v6(address));
                    let container = attachment.container;
                    let has_ipv6 = view.state.is_allocated(&IpAllocation { address, container });
                    if report_ip_families(attachment, record, has_ipv6, events).await {
                        // Checks again soon, until the replicated state has the new status.
                        schedule.interval = CHECK_INTERVAL_MIN;
                    }
                    schedule.advance(if has_ipv6 {
                        IPV6_CHECK_INTERVAL_MAX
                    } else {
                        CHECK_INTERVAL_MAX
                    });
                }
                next_check = next_check.into_iter().chain([schedule.next]).min();
            }
        }
    }
}

/// Reports a container's IPv6 status if it differs from `has_ipv6`, the replicated one. Returns whether it does.
async fn report_ip_families(
    attachment: Attachment,
    record: &ContainerRecord,
    has_ipv6: bool,
    events: &mpsc::Sender<Event>,
) -> bool {
    let container = attachment.container;
    let serves_over_ipv6 = match serves_over_ipv6(attachment.namespace, record).await {
        Ok(Some(serves_over_ipv6)) => serves_over_ipv6,
        // Nothing listens now, so the last status stays.
        Ok(None) => return false,
        Err(error) => {
            // The container may have just ended.
            debug!(%error, %container, "can't read the container's sockets");
            return false;
        }
    };
    if has_ipv6 == serves_over_ipv6 {
        return false;
    }
    // Sending fails only while the daemon stops.
    let _ = events.send(Event::Ipv6SupportChanged(container, serves_over_ipv6)).await;
    true
}

/// Whether all ports that a container serves over IPv4 are served over IPv6, too. `None` if nothing listens.
async fn serves_over_ipv6(
    namespace: PathBuf,
    record: &ContainerRecord,
) -> Result<Option<bool>, NetworkError> {
    let udp_ports = record.ports.iter().filter(|port| port.protocol == "udp");
    let udp_ports: BTreeSet<u16> = udp_ports.map(|port| port.target).collect();
    let namespace = Namespace::open(&namespace)?;
    // A kernel may lack the module for this request.
    let tcp = sockets::tcp_listeners(&namespace).await.ok();
    // An error means that the task has panicked, which is logged.
    tasks::blocking(move || sockets::serves_over_ipv6(&namespace, tcp, &udp_ports))
        .await
        .unwrap_or(Ok(None))
}

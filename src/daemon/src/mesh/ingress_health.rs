//! Health of the backends of published ports: probes replicas that the eBPF programs have ejected for failed
//! connections, and reports the results to this node's state machine.

use std::{sync::Arc, time::Duration};

use fizz_cluster::state::ClusterState;
use fizz_network::ingress::{FailedBackend, IngressError};
use fizz_node::{Event, NodeView};
use futures_util::future::join_all;
use tokio::{
    net::TcpStream,
    sync::{mpsc, watch},
    time::timeout,
};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::{MeshController, ingress::ANSWER_TIMEOUT, new_interval};

/// The interval of reading the ejected backends. They show a partitioned node before its next probe.
const READ_INTERVAL: Duration = Duration::from_millis(100);

/// The interval of probing the ejected replicas.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// The largest number of replicas that are probed at the same time.
const PROBES_MAX: usize = 64;

impl MeshController {
    /// Reports the replicas' health to the node and probes the ejected ones, until the daemon stops.
    pub(super) async fn watch_ingress_health(
        &self,
        view: watch::Receiver<Arc<NodeView>>,
        events: &mpsc::Sender<Event>,
        stop: &CancellationToken,
    ) {
        let mut reads = new_interval(READ_INTERVAL);
        let mut probes = new_interval(PROBE_INTERVAL);
        let mut probe_offset = 0;
        let mut has_ports = self.0.has_published_ports.subscribe();
        loop {
            if !*has_ports.borrow() {
                let published = async { has_ports.wait_for(|has_ports| *has_ports).await.is_ok() };
                stop.run_until_cancelled(published).await;
                // The addresses of earlier backends may belong to other containers by now.
                drop(self.0.programs.lock().await.health_changes());
            }
            let result = tokio::select! {
                () = stop.cancelled() => return,
                _ = reads.tick() => {
                    let state = Arc::clone(&view.borrow().state);
                    self.report_ingress_health(&state, events).await
                }
                _ = probes.tick() => self.probe_ejected_backends(&mut probe_offset).await,
            };
            if let Err(error) = result {
                warn!(%error, "can't update the health of published replicas");
            }
        }
    }

    /// Reports changes of health to the node.
    async fn report_ingress_health(
        &self,
        state: &ClusterState,
        events: &mpsc::Sender<Event>,
    ) -> Result<(), IngressError> {
        let changes = self.0.programs.lock().await.health_changes()?;
        for (backend, health) in changes {
            let mut allocations = state.ip_allocations();
            let Some(allocation) =
                allocations.find(|allocation| allocation.address == backend.ip())
            else {
                continue;
            };
            // Sending fails only while the daemon stops.
            let _ = events.send(Event::IngressHealth(allocation.container, health)).await;
        }
        Ok(())
    }

    /// Probes the ejected replicas, and restores those that answer. The programs are not locked meanwhile. At most
    /// [`PROBES_MAX`] are probed, from `offset` on, which is advanced for the next call.
    async fn probe_ejected_backends(&self, offset: &mut usize) -> Result<(), IngressError> {
        let mut ejected = self.0.programs.lock().await.ejected_backends()?;
        let start = *offset % ejected.len().max(1);
        ejected.rotate_left(start);
        ejected.truncate(PROBES_MAX);
        *offset = start + ejected.len();
        let responsive = responsive_backends(&ejected).await;
        if responsive.is_empty() {
            Ok(())
        } else {
            self.0.programs.lock().await.restore(&responsive)
        }
    }
}

/// The backends that accept a connection now.
async fn responsive_backends(ejected: &[(FailedBackend, Duration)]) -> Vec<FailedBackend> {
    let probes = ejected.iter().map(|(backend, answer_timeout)| async move {
        let connect = TcpStream::connect(backend.address);
        let result = timeout(*answer_timeout + ANSWER_TIMEOUT, connect).await;
        matches!(result, Ok(Ok(_))).then_some(*backend)
    });
    join_all(probes).await.into_iter().flatten().collect()
}

//! Connection draining: before a container stops, its endpoints are withdrawn and its open connections get time to end.

use std::{path::Path, time::Duration};

use fizz_cluster::{
    state::{ContainerRecord, DesiredState},
    topology::is_last_of_its_version,
};
use fizz_model::{ContainerId, Millis};
use fizz_network::{Namespace, sockets};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info};

use super::ExecutorState;
use crate::tasks;

/// The interval between two counts of the container's connections.
const COUNT_INTERVAL: Duration = Duration::from_millis(100);

/// How many counts in a row must find no connection. The first packet of a client that was routed here just before the
/// withdrawal may still be in transit.
const IDLE_COUNTS_MIN: u32 = 3;

/// The same for the last replica of a version behind the HTTP proxy: two seconds, in which a browser asks for the files
/// that the replica's last page names.
const LAST_REPLICA_IDLE_COUNTS_MIN: u32 = 20;

impl ExecutorState {
    /// Waits until no node routes clients to a container, and then, for at most `drain`, until it has no connections.
    /// Returns at once when a user stops or removes the container's service.
    pub(super) async fn drain(&self, container: ContainerId, drain: Millis) {
        tokio::select! {
            () = self.drain_connections(container, drain) => {}
            () = self.until_service_stops(container) => {}
        }
    }

    async fn drain_connections(&self, container: ContainerId, drain: Millis) {
        self.peers.withdraw_endpoint(container).await;
        // Without another replica, new clients are refused while this one drains, so it stops at once. But the HTTP
        // proxy holds new requests meanwhile.
        if !self.has_other_serving_replica(container) && !self.has_routes(container) {
            return;
        }
        let Ok(namespace) = self.network_namespace_path(container).await else { return };
        if !may_have_clients(&namespace).await {
            return;
        }
        let start = Instant::now();
        let until_idle = async {
            let mut idle_counts = 0;
            while idle_counts < self.idle_counts_min(container) {
                sleep(COUNT_INTERVAL).await;
                idle_counts =
                    if self.has_connections(&namespace).await { 0 } else { idle_counts + 1 };
            }
        };
        match timeout(Duration::from_millis(drain.0), until_idle).await {
            Ok(()) => {
                debug!(%container, after = ?start.elapsed(), "all clients have disconnected")
            }
            Err(_) => {
                info!(%container, after = %drain, "stopping the container with clients still connected")
            }
        }
    }

    /// How many counts in a row must find no connection. It rises if the other replicas of the version stop meanwhile.
    fn idle_counts_min(&self, container: ContainerId) -> u32 {
        if !self.has_routes(container) {
            return IDLE_COUNTS_MIN;
        }
        let view = self.node.views.borrow();
        let record = view.state.container(container);
        if record.is_some_and(|record| {
            is_last_of_its_version(record, &view.state)
                || view.has_handed_over_route(&record.service)
        }) {
            LAST_REPLICA_IDLE_COUNTS_MIN
        } else {
            IDLE_COUNTS_MIN
        }
    }

    /// Resolves when the container's service should no longer run, unless a successor takes its clients.
    async fn until_service_stops(&self, container: ContainerId) {
        let mut views = self.node.views.clone();
        let stopped = views.wait_for(|view| {
            let service = view.state.container(container).map(|container| &container.service);
            let record = service.and_then(|service| view.state.services().get(service));
            record.is_none_or(|record| match record.desired_state {
                DesiredState::Run => false,
                DesiredState::Stop => true,
                DesiredState::RemoveContainers { .. } | DesiredState::DeleteService { .. } => {
                    !service.is_some_and(|service| view.is_retiring(service))
                }
            })
        });
        // An error means that the daemon stops.
        let _ = stopped.await;
    }

    /// Whether another container of the service takes new connections.
    fn has_other_serving_replica(&self, container: ContainerId) -> bool {
        let view = self.node.views.borrow();
        let Some(record) = view.state.container(container) else { return false };
        let mut replicas = view.state.containers_of(&record.service);
        let is_serving =
            |replica: &ContainerRecord| replica.one_off.is_none() && view.is_serving(replica);
        replicas.any(|replica| replica.id != container && is_serving(replica))
    }

    /// Whether the HTTP proxy forwards requests to the container's service.
    fn has_routes(&self, container: ContainerId) -> bool {
        let view = self.node.views.borrow();
        let key = view.state.container(container).map(|record| &record.service);
        let spec = key.and_then(|key| view.projects.get(&key.project)?.services.get(&key.service));
        spec.is_some_and(|spec| spec.x_fizz.is_routed())
    }

    async fn has_connections(&self, namespace: &Path) -> bool {
        let namespace = namespace.to_owned();
        let count =
            tasks::blocking(move || sockets::count_incoming(&Namespace::open(&namespace)?)).await;
        // A container without a network has no connections.
        matches!(count, Ok(Ok(count)) if count != 0)
    }
}

/// Whether anything listens in a namespace, or that is unknown. A worker that only opens connections has no clients.
async fn may_have_clients(namespace: &Path) -> bool {
    let Ok(namespace) = Namespace::open(namespace) else { return true };
    sockets::has_listeners(&namespace).await.unwrap_or(true)
}

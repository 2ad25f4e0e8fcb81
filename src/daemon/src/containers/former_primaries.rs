//! Resets the connections of clients to a replica that is no longer the primary, so that they connect to its successor.
//!
//! The replica's node does that. If it is unreachable, each other node resets the connections of its own containers.
//! Connections among the replicas stay: a primary that hands over still sends its last changes through them.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

use fizz_cluster::{state::ContainerRecord, topology::zone::TTL_SECONDS};
use fizz_model::ContainerId;
use fizz_network::{
    Namespace,
    sockets::{self, Connection},
};
use fizz_node::NodeView;
use fizz_runtime::Runtime;
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::sandbox::namespace_path;
use crate::{duty::Duty, services::Services};

/// How long clients may still connect to a former primary: other nodes must learn of the change, and caches expire.
const STALE_ROUTES_MAX: Duration = Duration::from_secs(TTL_SECONDS as u64 + 1);

/// Watches the primaries.
pub(crate) struct FormerPrimaries {
    runtime: Arc<dyn Runtime>,
    views: watch::Receiver<Arc<NodeView>>,
}

/// A container whose connections are reset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Primary {
    /// A primary of this node, once it has lost its role.
    Own(ContainerId),
    /// One on an unreachable node that has a successor.
    Superseded(ContainerId),
}

impl Duty for FormerPrimaries {
    type Item = Primary;

    /// A run lasts as long as its container is the primary.
    const RUN_TIME_MAX: Option<Duration> = None;

    fn list(&self, view: &NodeView) -> Option<Vec<Primary>> {
        let primaries = view.primaries();
        let own = view.state.containers_on(view.me).filter(|it| it.is_primary());
        let superseded = primaries.superseded().map(|it| Primary::Superseded(it.id));
        Some(own.map(|it| Primary::Own(it.id)).chain(superseded).collect())
    }

    async fn run(&self, primary: &Primary, unlisted: &CancellationToken) -> Option<Duration> {
        match *primary {
            Primary::Own(id) => {
                unlisted.cancelled().await;
                self.reset_clients(id).await;
                sleep(STALE_ROUTES_MAX).await;
                self.reset_clients(id).await;
            }
            Primary::Superseded(id) => self.reset_connections_to(id).await,
        }
        None
    }
}

impl FormerPrimaries {
    pub(crate) fn new(services: &Services) -> Self {
        Self { runtime: Arc::clone(&services.runtime), views: services.node.views.clone() }
    }

    /// Resets the incoming connections of a container of this node, if it runs on as one of the other replicas.
    async fn reset_clients(&self, id: ContainerId) {
        let view = Arc::clone(&self.views.borrow());
        let Some(record) = view.state.container(id) else { return };
        let project = view.projects.get(&record.service.project);
        let spec = project.and_then(|project| project.services.get(&record.service.service));
        let has_check = spec.is_some_and(|spec| spec.x_fizz.primary.is_some());
        if !has_check || !record.state.is_up() || record.is_primary() {
            return;
        }
        let primaries = view.primaries();
        let replicas = addresses(&view, |it| primaries.are_peers(it, record));
        let is_client = |it: Connection| {
            it.is_incoming && !it.peer.is_loopback() && !replicas.contains(&it.peer)
        };
        self.reset(record, is_client).await;
    }

    /// Resets the connections from this node's containers to a container of another node.
    async fn reset_connections_to(&self, id: ContainerId) {
        let view = Arc::clone(&self.views.borrow());
        let Some(former) = view.state.container(id) else { return };
        let targets = addresses(&view, |it| it.id == id);
        let primaries = view.primaries();
        let in_mesh: BTreeSet<_> = view.state.ip_allocations().map(|it| it.container).collect();
        let clients = in_mesh.iter().filter_map(|id| view.state.container(*id));
        let clients: Vec<_> = clients
            .filter(|it| it.node == view.me && it.state.is_up() && !primaries.are_peers(it, former))
            .collect();
        for client in clients {
            self.reset(client, |it| !it.is_incoming && targets.contains(&it.peer)).await;
        }
    }

    async fn reset(&self, container: &ContainerRecord, is_selected: impl Fn(Connection) -> bool) {
        let reset = async {
            let path = namespace_path(&*self.runtime, container.id).await;
            let namespace = Namespace::open(&path.map_err(|error| error.to_string())?);
            let namespace = namespace.map_err(|error| error.to_string())?;
            sockets::reset_connections(&namespace, is_selected).await.map_err(|it| it.to_string())
        };
        let container = &container.name;
        match reset.await {
            Ok(0) => {}
            Ok(count) => info!(%container, count, "reset connections to a former primary"),
            Err(error) => warn!(%container, error, "can't reset connections to a former primary"),
        }
    }
}

/// The IPv4 and IPv6 addresses of the selected containers in the mesh.
fn addresses(view: &NodeView, is_selected: impl Fn(&ContainerRecord) -> bool) -> BTreeSet<IpAddr> {
    let allocations = view.state.ip_allocations();
    let selected = allocations
        .filter(|it| view.state.container(it.container).is_some_and(|it| is_selected(it)));
    let v4 = selected.filter_map(|allocation| allocation.v4());
    v4.flat_map(|v4| [Some(IpAddr::V4(v4)), view.address_plan.map(|it| IpAddr::V6(it.v6(v4)))])
        .flatten()
        .collect()
}

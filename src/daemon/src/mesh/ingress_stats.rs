//! Statistics of this node's published ports and their backends. In the mesh, eBPF programs or the firewall forward
//! these ports. Without a mesh, the container runtime does.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};

use fizz_api as api;
use fizz_cluster::{
    state::ContainerRecord,
    topology::{Backend, Pool, PublishedPort},
};
use fizz_model::{ContainerId, NodeId, ServiceKey};
use fizz_network::ingress::{BackendHealth, BackendStats};
use fizz_node::NodeView;
use fizz_wire::{self as wire, IngressCarrier, IngressReplicaState};
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use super::{IngressSnapshot, MeshController};

/// Collects the statistics of the published ports.
pub(crate) struct IngressStats {
    view: watch::Receiver<Arc<NodeView>>,
    mesh: Option<MeshController>,
}

impl IngressStats {
    pub(crate) fn new(view: watch::Receiver<Arc<NodeView>>, mesh: Option<MeshController>) -> Self {
        Self { view, mesh }
    }

    async fn node_ingress(&self) -> wire::NodeIngress {
        let view = self.view.borrow().clone();
        let (carried_by, snapshot, ports) = match &self.mesh {
            Some(mesh) => {
                let snapshot = mesh.ingress_snapshot(&view).await;
                let forwarder = if snapshot.uses_programs {
                    IngressCarrier::Programs
                } else {
                    IngressCarrier::Firewall
                };
                let ports = snapshot.pools.iter().map(|(port, pool)| {
                    let active = pool.active.iter().map(|backend| (backend, true));
                    let draining = pool.draining.iter().map(|backend| (backend, false));
                    let replicas = active.chain(draining).map(|(backend, is_active)| {
                        backend_replica(&view, &snapshot, port, backend, is_active)
                    });
                    let taken_by = snapshot.port_holders.get(port).cloned();
                    wire::IngressPort { taken_by, ..ingress_port(port, pool, replicas.collect()) }
                });
                let ports = ports.collect();
                (forwarder, snapshot, ports)
            }
            None => (
                IngressCarrier::Runtime,
                IngressSnapshot::default(),
                runtime_published_ports(&view),
            ),
        };
        let dropped = snapshot.dropped.into_iter().map(|(why, count)| (why.into(), count));
        wire::NodeIngress {
            node: view.me.to_string(),
            node_name: view.name_of(view.me),
            carried_by,
            degraded: snapshot.degraded,
            ports,
            dropped: dropped.collect(),
        }
    }
}

impl api::Ingress for IngressStats {
    fn status(&self) -> BoxFuture<'_, wire::NodeIngress> {
        Box::pin(self.node_ingress())
    }
}

fn ingress_port(
    port: &PublishedPort,
    pool: &Pool,
    replicas: Vec<wire::IngressReplica>,
) -> wire::IngressPort {
    wire::IngressPort {
        port: port.port,
        protocol: port.protocol.name().into(),
        host_ip: port.host_ip.map(|address| address.to_string()),
        services: pool.services.iter().map(ServiceKey::to_string).collect(),
        local_first: pool.local_first,
        affinity: pool.affinity,
        allowed: pool.source_ranges.iter().map(ToString::to_string).collect(),
        taken_by: None,
        replicas,
    }
}

fn backend_replica(
    view: &NodeView,
    snapshot: &IngressSnapshot,
    port: &PublishedPort,
    backend: &Backend,
    is_active: bool,
) -> wire::IngressReplica {
    let address = SocketAddr::from((backend.address, backend.port));
    let stats = snapshot.stats.get(&(port.protocol, address)).copied().unwrap_or_default();
    let state = match stats.health {
        _ if !is_active => IngressReplicaState::Closed,
        BackendHealth::Healthy => IngressReplicaState::Open,
        BackendHealth::Refused => IngressReplicaState::Refused,
        BackendHealth::TimedOut => IngressReplicaState::Silent,
    };
    ingress_replica(view, backend.container, backend.node, address.to_string(), state, stats)
}

/// The ports that this node's container runtime publishes, each for one container.
fn runtime_published_ports(view: &NodeView) -> Vec<wire::IngressPort> {
    let mut ports: BTreeMap<PublishedPort, (Pool, Vec<wire::IngressReplica>)> = BTreeMap::new();
    let is_local =
        |container: &&Arc<ContainerRecord>| container.node == view.me && container.state.is_up();
    for record in view.state.containers().filter(is_local) {
        for port in &record.ports {
            let key = PublishedPort::from_observed(port);
            let (pool, replicas) = ports.entry(key).or_default();
            pool.services.insert(record.service.clone());
            let address = record.addresses.values().next();
            let address =
                address.map_or_else(String::new, |text| format!("{text}:{}", port.target));
            let state = IngressReplicaState::Open;
            let stats = BackendStats::default();
            replicas.push(ingress_replica(view, record.id, view.me, address, state, stats));
        }
    }
    ports.into_iter().map(|(port, (pool, replicas))| ingress_port(&port, &pool, replicas)).collect()
}

fn ingress_replica(
    view: &NodeView,
    container: ContainerId,
    node: NodeId,
    address: String,
    state: IngressReplicaState,
    stats: BackendStats,
) -> wire::IngressReplica {
    let record = view.state.container(container);
    wire::IngressReplica {
        container: container.to_string(),
        name: record.map(|container| container.name.to_string()).unwrap_or_default(),
        node_name: view.name_of(node),
        address,
        state,
        open: stats.open_connections,
        taken: stats.connections,
        refused: stats.refused,
        silent: stats.silent,
        resets: stats.resets,
        answered_in_us: u64::try_from(stats.response_time.as_micros()).unwrap_or(u64::MAX),
    }
}

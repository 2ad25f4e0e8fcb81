//! DNS for the containers in the mesh: derives the zone from the replicated state, and runs the server that answers
//! from it, at the node's current addresses.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::{Arc, Mutex},
};

use fizz_cluster::topology::{Mesh, RESOLVER, TopologyInputs, ZoneCache, zone::AddressOrder};
use fizz_io::lock;
use fizz_network::dns::{self, Config, DnsError, LoopingResolvers, Server, Sockets, ZoneHandle};
use ipnet::IpNet;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tracing::info;

use crate::{host::systemd, tasks::Tasks};

/// The host's list of resolvers.
pub(crate) const RESOLV_CONF: &str = "/etc/resolv.conf";

/// This node's DNS server for containers. It is restarted when the node's addresses change.
pub(super) struct DnsService {
    tasks: Tasks,
    address_order: AddressOrder,
    server: Option<RunningServer>,
    /// Why the server could not be started.
    failure: Option<String>,
}

struct RunningServer {
    addresses: BTreeSet<IpAddr>,
    zone: ZoneHandle,
    zone_cache: Arc<Mutex<ZoneCache>>,
    looping_resolvers: LoopingResolvers,
    stop: CancellationToken,
    /// Closed once the server has closed its sockets.
    stopped: oneshot::Receiver<()>,
}

/// The state of the DNS server.
#[derive(Clone, Debug, Default)]
pub(crate) struct DnsStatus {
    /// Why the server could not be started.
    pub(crate) failure: Option<String>,
    /// Its addresses; none while it does not run.
    pub(crate) addresses: BTreeSet<IpAddr>,
    /// The resolvers that forward queries back to it.
    pub(crate) looping_resolvers: Option<LoopingResolvers>,
}

impl DnsService {
    /// The current state of the server.
    pub(super) fn status(&self) -> DnsStatus {
        let server = self.server.as_ref();
        DnsStatus {
            failure: self.failure.clone(),
            addresses: server.map(|server| server.addresses.clone()).unwrap_or_default(),
            looping_resolvers: server.map(|server| server.looping_resolvers.clone()),
        }
    }

    pub(super) fn new(tasks: Tasks, address_order: AddressOrder) -> Self {
        Self { tasks, address_order, server: None, failure: None }
    }

    /// Updates the zone. Restarts the server if the node's addresses have changed.
    pub(super) async fn apply(
        &mut self,
        inputs: &Arc<TopologyInputs>,
        mesh: &Mesh,
    ) -> Result<(), DnsError> {
        let result = self.update(inputs, mesh).await;
        self.failure = result.as_ref().err().map(ToString::to_string);
        result
    }

    async fn update(&mut self, inputs: &Arc<TopologyInputs>, mesh: &Mesh) -> Result<(), DnsError> {
        let plan = inputs.plan;
        let gateways = mesh.gateways.iter().map(IpNet::addr).chain([RESOLVER.into()]);
        let addresses: BTreeSet<IpAddr> = gateways.chain(mesh.addresses.iter().copied()).collect();
        if let Some(server) = self.server.as_ref().filter(|server| server.addresses == addresses) {
            let cache = Arc::clone(&server.zone_cache);
            lock(&cache).set_inputs(Arc::clone(inputs));
            server.zone.set(|| lock(&server.zone_cache).prepare(), move || lock(&cache).zone());
            return Ok(());
        }
        if let Some(previous) = self.server.take() {
            previous.stop.cancel();
            drop(previous.stopped.await);
        }
        let socket_addresses: Vec<SocketAddr> =
            addresses.iter().map(|address| SocketAddr::new(*address, dns::LISTEN_PORT)).collect();
        let sockets = match Sockets::adopt(systemd::stored_sockets(), &socket_addresses).await {
            Ok(sockets) => sockets,
            Err(error) => {
                systemd::store_sockets(vec![]);
                return Err(error);
            }
        };
        // systemd keeps the sockets, so that queries that arrive while no daemon runs are answered by the next one.
        systemd::store_sockets(sockets.duplicate().unwrap_or_default());
        let config = Config {
            sockets,
            clients: vec![
                plan.overlay().into(),
                plan.cluster_ipv6_prefix().into(),
                IpAddr::V4(RESOLVER).into(),
            ],
            resolv_conf: PathBuf::from(RESOLV_CONF),
        };
        let mut zone_cache = ZoneCache::new(Arc::clone(inputs), self.address_order);
        let (server, zone) = Server::new(config, zone_cache.zone());
        let zone_cache = Arc::new(Mutex::new(zone_cache));
        let looping_resolvers = server.looping_resolvers();
        let stop = self.tasks.stopping().child_token();
        let (stopped_sender, stopped) = oneshot::channel::<()>();
        let server_stop = stop.clone();
        self.tasks.spawn("dns", async move {
            server.run(server_stop).await;
            drop(stopped_sender);
        });
        info!(?addresses, "serving DNS for containers");
        self.server =
            Some(RunningServer { addresses, zone, zone_cache, looping_resolvers, stop, stopped });
        Ok(())
    }
}

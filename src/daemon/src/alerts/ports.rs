//! Finds out whether this node's replicas accept connections on their ports.
//!
//! It asks the kernel for their listening sockets. Connections would fill logs, and MySQL blocks a host that keeps
//! closing them. Only a port without a socket gets one, as a sandbox such as gVisor has sockets of its own.

use std::{
    collections::BTreeMap,
    io::ErrorKind,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use fizz_alerts::{PortState, Run, Server, servers};
use fizz_io::tick;
use fizz_model::{Millis, spec::NetworkMode};
use fizz_network::{Namespace, sockets::tcp_listeners};
use futures_util::future::join_all;
use tokio::{
    net::TcpStream,
    time::{Instant, sleep, timeout},
};

use super::{AlertManager, CHECK_INTERVAL};
use crate::{activity::Activity, containers::main_process::MainProcess};

/// How long a replica has before its ports are first looked at.
const FIRST_DELAY: Millis = Millis::from_secs(2);

/// The time between two looks at a replica, unless it has just started and a port is not open yet.
const INTERVAL: Duration = Duration::from_secs(10);
const START_TIME: Millis = Millis::from_secs(30);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The replicas whose ports were looked at.
#[derive(Default)]
struct PortWatch(BTreeMap<Run, Watched>);

struct Watched {
    process: Option<MainProcess>,
    due: Instant,
}

impl AlertManager {
    pub(crate) async fn watch_ports(self: Arc<Self>, activity: Activity) {
        let mut watch = PortWatch::default();
        loop {
            activity.run(self.look_at_ports(&mut watch)).await;
            sleep(tick::until_next(CHECK_INTERVAL)).await;
        }
    }

    /// Looks at the ports that are due.
    async fn look_at_ports(&self, watch: &mut PortWatch) {
        let view = self.node.view();
        let mut before = std::mem::take(&mut watch.0);
        let servers: Vec<Server<'_>> = servers(&view).collect();
        for server in servers {
            let container = server.container;
            let run = (container.id, container.restart_count);
            let age = Millis(self.clock.now().wall.0.abs_diff(container.state_since.0));
            let mut watched =
                before.remove(&run).unwrap_or(Watched { process: None, due: Instant::now() });
            if age >= FIRST_DELAY && watched.due <= Instant::now() {
                if let (None, Some(id)) = (&watched.process, &container.runtime_id) {
                    watched.process = self.main_process(id).await;
                }
                let states = port_states(&server, watched.process.as_ref()).await;
                if age > START_TIME || states.iter().all(|(_, state)| *state == PortState::Open) {
                    watched.due = Instant::now() + INTERVAL;
                }
                let mut evidence = self.evidence.lock();
                states.into_iter().for_each(|(port, state)| evidence.record_port(run, port, state));
            }
            watch.0.insert(run, watched);
        }
    }
}

/// The states of those of a replica's ports about which something can be found out.
async fn port_states(server: &Server<'_>, process: Option<&MainProcess>) -> Vec<(u16, PortState)> {
    let is_on_host = server.spec.container.network == NetworkMode::Host;
    let network = if is_on_host {
        Namespace::current().ok()
    } else {
        process.and_then(|process| process.network().ok())
    };
    let sockets = match network {
        Some(network) => tcp_listeners(&network).await.ok(),
        None => None,
    };
    let address = server.container.addresses.values().find_map(|it| it.parse::<IpAddr>().ok());
    let sockets = sockets.as_deref();
    let states = server.ports.iter().map(|&port| async move {
        let listed = sockets.map(|sockets| listed_state(sockets, port, is_on_host));
        if listed == Some(PortState::Open) {
            return Some((port, PortState::Open));
        }
        let Some(address) = address else { return Some((port, listed?)) };
        match timeout(CONNECT_TIMEOUT, TcpStream::connect((address, port))).await {
            Ok(Ok(_)) => Some((port, PortState::Open)),
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
                Some((port, listed.unwrap_or(PortState::Closed)))
            }
            Ok(Err(_)) | Err(_) => Some((port, listed?)),
        }
    });
    join_all(states).await.into_iter().flatten().collect()
}

/// The state of a port by the listening sockets. The proxy reaches the machine's own network at its loopback address.
fn listed_state(sockets: &[SocketAddr], port: u16, is_on_host: bool) -> PortState {
    let addresses = sockets.iter().filter(|it| it.port() == port).map(SocketAddr::ip);
    match addresses.min_by_key(IpAddr::is_loopback) {
        None => PortState::Closed,
        Some(address) if address.is_loopback() && !is_on_host => PortState::Loopback(address),
        Some(_) => PortState::Open,
    }
}

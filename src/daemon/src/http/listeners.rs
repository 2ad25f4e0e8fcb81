//! The addresses at which Fizz's HTTP proxy listens. It leaves a port to a service that publishes it, and to any other
//! program that was there first: that is usually the user's own proxy.

use std::{collections::BTreeMap, io, net::SocketAddr, time::Duration};

use fizz_cluster::topology::port_publisher;
use fizz_doctor::Holder;
use fizz_model::ServiceKey;
use fizz_node::NodeView;
use fizz_proxy::{Listen, Scheme};
use fizz_wire::{self as wire, HttpListenerState};
use tokio::time::Instant;

use crate::{config::HttpSettings, host::port_holders, tasks};

/// The interval of checking whether another program still listens.
const HOLDER_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// An address at which the proxy should listen.
pub(super) struct Listener {
    listen: Listen,
    /// Why it does not.
    obstacle: Option<Obstacle>,
}

/// Why the proxy does not listen at an address.
enum Obstacle {
    /// This service publishes the port.
    Published(ServiceKey),
    /// This program listens there.
    Taken(String),
    /// The address could not be bound, for this reason.
    Failed(String),
}

/// A program that listens at an address of the proxy.
struct PortHolder {
    program: String,
    last_seen: Instant,
    last_checked: Instant,
}

/// The configured addresses, and the programs that hold some of them.
pub(super) struct Listeners {
    configured: [Listen; 2],
    holders: BTreeMap<SocketAddr, PortHolder>,
}

impl Listeners {
    pub(super) fn new(settings: &HttpSettings) -> Self {
        let http = Listen { scheme: Scheme::Http, address: settings.listen };
        let https = Listen { scheme: Scheme::Https, address: settings.listen_tls };
        Self { configured: [http, https], holders: BTreeMap::new() }
    }

    /// The configured addresses, with the known obstacles.
    pub(super) async fn plan(&mut self, view: &NodeView) -> Vec<Listener> {
        self.forget_ended_holders().await;
        let mut listeners = Vec::new();
        for listen in &self.configured {
            let published = port_publisher(&view.projects, listen.address).map(Obstacle::Published);
            let holder = self.holders.get(&listen.address);
            let taken = holder.map(|holder| Obstacle::Taken(holder.program.clone()));
            listeners.push(Listener { listen: *listen, obstacle: published.or(taken) });
        }
        listeners
    }

    /// Records that an address could not be bound.
    pub(super) async fn note_unbound(
        &mut self,
        listeners: &mut [Listener],
        listen: &Listen,
        error: &io::Error,
    ) {
        let address = listen.address;
        let holder = if error.kind() == io::ErrorKind::AddrInUse {
            tasks::blocking(move || port_holders::holder("TCP", address)).await.ok()
        } else {
            None
        };
        let obstacle = match holder {
            Some(Ok(Holder::Other(program))) => {
                let now = Instant::now();
                let holder =
                    PortHolder { program: program.clone(), last_seen: now, last_checked: now };
                self.holders.insert(address, holder);
                Obstacle::Taken(program)
            }
            Some(Ok(Holder::Fizz | Holder::Nobody) | Err(_)) | None => {
                Obstacle::Failed(error.to_string())
            }
        };
        if let Some(listener) = listeners.iter_mut().find(|listener| listener.listen == *listen) {
            listener.obstacle = Some(obstacle);
        }
    }

    /// Forgets the programs that stopped listening long enough ago to rule out a restart.
    async fn forget_ended_holders(&mut self) {
        for (&address, holder) in &mut self.holders {
            if holder.last_checked.elapsed() >= HOLDER_CHECK_INTERVAL {
                let is_taken =
                    tasks::blocking(move || port_holders::Listeners::read().has_tcp(address));
                holder.last_checked = Instant::now();
                if is_taken.await.unwrap_or(true) {
                    holder.last_seen = holder.last_checked;
                }
            }
        }
        self.holders.retain(|_, holder| {
            holder.last_checked - holder.last_seen < port_holders::PORT_RESTART_GRACE
        });
    }
}

/// The addresses without an obstacle.
pub(super) fn free_addresses(listeners: &[Listener]) -> Vec<Listen> {
    let free = listeners.iter().filter(|listener| listener.obstacle.is_none());
    free.map(|listener| listener.listen).collect()
}

/// Records that the proxy does not run, at the addresses that have no other obstacle.
pub(super) fn note_failure(listeners: &mut [Listener], error: &str) {
    for listener in listeners {
        listener.obstacle.get_or_insert_with(|| Obstacle::Failed(error.to_owned()));
    }
}

/// The configured addresses at which another program listens.
pub(super) fn taken(settings: &HttpSettings) -> Vec<wire::HttpListener> {
    let mut taken = Vec::new();
    for listen in Listeners::new(settings).configured {
        if let Ok(Holder::Other(program)) = port_holders::holder("TCP", listen.address) {
            let listener = Listener { listen, obstacle: Some(Obstacle::Taken(program)) };
            taken.push(wire::HttpListener::from(&listener));
        }
    }
    taken
}

impl From<&Listener> for wire::HttpListener {
    fn from(listener: &Listener) -> Self {
        let (state, reason) = match &listener.obstacle {
            None => (HttpListenerState::Listening, None),
            Some(Obstacle::Published(service)) => {
                (HttpListenerState::Published, Some(service.to_string()))
            }
            Some(Obstacle::Taken(program)) => (HttpListenerState::Taken, Some(program.clone())),
            Some(Obstacle::Failed(why)) => (HttpListenerState::Failed, Some(why.clone())),
        };
        let Listen { scheme, address } = listener.listen;
        Self { scheme: scheme.into(), address: address.to_string(), state, reason }
    }
}

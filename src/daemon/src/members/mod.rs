//! Communication with the other members: UDP datagrams for short and frequent messages, encrypted TCP streams for long
//! ones.
//!
//! Both use one port. A datagram that cannot be sent or queued is dropped; anti-entropy repairs the loss.

pub(crate) mod duplicate;
mod join;
mod endpoint_withdrawal;
mod cluster_admin;
mod confirmation;
mod creation_lock;
mod datagrams;
mod peers;
mod lock_key;
mod order_confirmation;
mod presence;
mod reconnect;
mod binary_transfer;
mod sync;
mod volume_transfer;

use std::{
    io,
    net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Semaphore, mpsc},
};
use tracing::{debug, error, info, warn};

pub(super) use cluster_admin::ClusterAdmin;
pub(super) use datagrams::Datagrams;
pub(super) use peers::{Peers, StartCheck};
pub(super) use presence::PresenceCheck;
pub(super) use volume_transfer::{OutgoingPass, Source};

use fizz_api::{Cluster, MemberStream};
use fizz_cluster::{gossip::Epoch, state::SealedSecret};
use fizz_model::{NodeId, SecretsLockId};
use fizz_node::{Event, Fetch, Reconnect, SetSecretsKey};

use super::{
    config::Config,
    host::own_address,
    stream::{self, Preamble, Purpose},
    tasks::Tasks,
};

/// The limit of concurrent streams from other members. Those that wait for a further request come on top.
const STREAMS_MAX: usize = 256;

/// The limit of concurrent requests of this node to other members.
const REQUESTS_MAX: usize = 16;

/// The limit of concurrent fetches of lock keys: the keys, on no disk, with which `fizz secret lock` encrypts the
/// secrets. There is more than one only after a partition.
const LOCK_KEYS_MAX: usize = 8;

/// The limit of concurrent attempts to reconnect. Further ones are skipped.
const RECONNECTS_MAX: usize = 16;

/// How long to wait after an error of accept(2).
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Why the sockets for other members cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum MembersError {
    /// The port is in use, or this machine does not have the address.
    #[error(
        "can't listen for other nodes on {address} ({protocol}): {why}; set `cluster.listen` to a free port on an \
         address of this machine"
    )]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The protocol: `UDP` or `TCP`.
        protocol: &'static str,
        /// The error.
        why: io::Error,
    },
}

/// Sends datagrams and requests to other members.
pub(super) struct MemberClient {
    peers: Peers,
    pub(super) socket: UdpSocket,
    requests: Tasks,
    /// Separate from `requests`, as each may wait until people have unlocked the secrets.
    lock_key_fetches: Tasks,
    /// Separate, too, as most of them wait for a machine that is down.
    reconnects: Tasks,
    reconnect_permits: Arc<Semaphore>,
}

/// Accepts streams from other members.
pub(super) struct MemberListener {
    peers: Peers,
    listeners: Vec<TcpListener>,
}

/// Opens the sockets for datagrams and streams. If the node has an address in the WireGuard mesh, it also accepts
/// streams there, so that members can reach it behind a NAT.
pub(super) async fn open(
    config: &Config,
    mesh_address: Option<Ipv6Addr>,
    peers: Peers,
    tasks: &Tasks,
) -> Result<(MemberClient, MemberListener), MembersError> {
    let view = peers.admin.view();
    let address = own_address::listening(&config.cluster, &view.state, view.me);
    let listen_error =
        |protocol| move |why: io::Error| MembersError::Listen { address, protocol, why };
    let socket = datagrams::bind(address).map_err(listen_error("UDP"))?;
    let mut listeners = vec![stream::listen(address).map_err(listen_error("TCP"))?];
    if let Some(mesh_address) = mesh_address
        && address.ip() != IpAddr::V6(Ipv6Addr::UNSPECIFIED)
    {
        let address = SocketAddr::from((mesh_address, address.port()));
        let listener = stream::listen_freebind(address);
        listeners.push(listener.map_err(|why| MembersError::Listen {
            address,
            protocol: "TCP",
            why,
        })?);
    }
    let members = MemberClient {
        peers: peers.clone(),
        socket,
        requests: tasks.group(REQUESTS_MAX),
        lock_key_fetches: tasks.group(LOCK_KEYS_MAX),
        reconnects: tasks.group(RECONNECTS_MAX),
        reconnect_permits: Arc::new(Semaphore::new(RECONNECTS_MAX)),
    };
    Ok((members, MemberListener { peers, listeners }))
}

impl MemberClient {
    /// Sends a datagram. Drops it if the socket's buffer is full.
    pub(super) fn send(&self, to: SocketAddr, datagram: &[u8]) {
        if let Err(error) = self.socket.send_to(datagram, to) {
            debug!(%to, %error, "can't send a datagram");
        }
    }

    /// Fetches state from a member and passes it to this node's state machine.
    pub(super) fn fetch(&self, fetch: Fetch) {
        let peers = self.peers.clone();
        self.requests.spawn("fetch", async move {
            let from = fetch.from;
            let fetched = match sync::fetch(&peers, fetch).await {
                Ok(fetched) => Some(fetched),
                Err(error) => {
                    debug!(node = %from, %error, "can't fetch the state");
                    None
                }
            };
            peers.node.send(Event::FetchEnded(from, fetched)).await;
        });
    }

    /// Tries to reconnect through a member that does not answer.
    pub(super) fn reconnect(&self, attempt: Reconnect) {
        let Ok(permit) = Arc::clone(&self.reconnect_permits).try_acquire_owned() else { return };
        let peers = self.peers.clone();
        self.reconnects.spawn("reconnect", async move {
            let through = attempt.through;
            if let Err(error) = reconnect::by_own_key(&peers.admin, attempt).await {
                debug!(node = %through, %error, "can't reconnect");
            }
            drop(permit);
        });
    }

    /// Restarts the node with a higher incarnation than this one.
    pub(super) fn restart_above(&self, incarnation: u32) {
        let peers = self.peers.clone();
        self.requests.spawn("restart", async move {
            if let Err(error) = peers.admin.restart_above(incarnation).await {
                warn!(%error, "can't raise this node's incarnation, so other nodes may ignore it");
            }
        });
    }

    /// Decrypts the cluster's key of an epoch (a generation of keys), and stores it.
    pub(super) fn unwrap_key(&self, epoch: Epoch, sealed: Arc<SealedSecret>) {
        let peers = self.peers.clone();
        self.requests.spawn("unwrap", async move {
            let key = peers.admin.unwrap_key(epoch, &sealed).await;
            if let Err(error) = &key {
                warn!(%epoch, %error, "can't decrypt a cluster key");
            }
            peers.node.send(Event::KeyUnwrapped(epoch, key.ok())).await;
        });
    }
}

impl MemberClient {
    /// Fetches the key of a lock of the cluster's secrets. Retries until a member has it.
    pub(super) fn fetch_lock_key(&self, lock: SecretsLockId) {
        let peers = self.peers.clone();
        self.lock_key_fetches.spawn("lock key", async move { peers.fetch_lock_key(lock).await });
    }

    /// Loads the private key that decrypts the cluster's secrets into the vault, which holds it in memory.
    pub(super) fn open_vault(&self, opened: SetSecretsKey) {
        let peers = self.peers.clone();
        self.requests.spawn("vault", async move {
            if let Err(error) = peers.admin.open_vault(opened).await {
                error!(error, "can't open the cluster's secrets vault");
            }
        });
    }

    /// Rotates the cluster's key, which a removed node has. If that fails, the node asks again.
    pub(super) fn rotate_key(&self) {
        let peers = self.peers.clone();
        self.requests.spawn("rotate", async move {
            match peers.admin.rotate().await {
                Ok(epoch) => info!(%epoch, "rotated the cluster key because a removed node had it"),
                Err(error) => {
                    warn!(%error, "can't rotate the cluster key, which a removed node still has")
                }
            }
        });
    }

    /// Encrypts one of the cluster's keys for a member that does not have it yet.
    pub(super) fn wrap_key(&self, epoch: Epoch, node: NodeId, age_recipient: String) {
        let peers = self.peers.clone();
        self.requests.spawn("wrap", async move {
            if let Err(error) = peers.admin.wrap_key(epoch, node, &age_recipient).await {
                warn!(%epoch, %node, %error, "can't share a cluster key with a node");
            }
        });
    }
}

impl MemberListener {
    /// Accepts streams, and closes the idle ones that this node has opened, until the daemon stops.
    pub(super) async fn run(self, api: mpsc::Sender<(MemberStream, NodeId)>, tasks: Tasks) {
        let streams = tasks.group(STREAMS_MAX + stream::WAITING_STREAMS_MAX);
        let handshakes = Arc::new(Semaphore::new(stream::HANDSHAKES_MAX));
        let accept = join_all(self.listeners.iter().map(|listener| async {
            loop {
                accept_next(listener, self.peers.clone(), api.clone(), &streams, &handshakes).await;
            }
        }));
        tokio::join!(accept, self.peers.reused_streams.close_expired());
    }
}

async fn accept_next(
    listener: &TcpListener,
    peers: Peers,
    api: mpsc::Sender<(MemberStream, NodeId)>,
    streams: &Tasks,
    handshakes: &Arc<Semaphore>,
) {
    let tcp = match listener.accept().await {
        Ok((tcp, _)) => tcp,
        Err(error) => {
            debug!(%error, "can't accept a connection");
            return tokio::time::sleep(ACCEPT_PAUSE).await;
        }
    };
    let Ok(permit) = Arc::clone(handshakes).try_acquire_owned() else {
        return stream::reject_as_busy(tcp);
    };
    streams.spawn("stream", async move {
        serve(peers, api, tcp, permit).await;
    });
}

async fn serve(
    peers: Peers,
    api: mpsc::Sender<(MemberStream, NodeId)>,
    tcp: TcpStream,
    handshake_permit: tokio::sync::OwnedSemaphorePermit,
) {
    let admin = &peers.admin;
    let is_welcome = |preamble: &Preamble, node| {
        // A former member is told that it was removed.
        !preamble.reconnects_by_own_key()
            || admin.view().may_reconnect(node)
            || !admin.is_admitted(node)
    };
    let accepted =
        stream::accept(tcp, admin.identity(), |preamble| admin.psk(preamble), is_welcome).await;
    drop(handshake_permit);
    let (secure_stream, peer, preamble) = match accepted {
        Ok(Some(accepted)) => accepted,
        Ok(None) => return debug!("a node that may not reconnect has tried to"),
        Err(error) => return debug!(%error, "can't accept a stream"),
    };
    let result = match preamble.purpose {
        Purpose::Join => join::introduce(&peers, secure_stream, &peer, &preamble).await,
        Purpose::Reconnect => reconnect::serve(admin, secure_stream, &peer, &preamble).await,
        Purpose::Sync if admin.is_admitted(peer.id) => {
            sync::serve(&peers, secure_stream, &peer).await
        }
        Purpose::Api if admin.is_admitted(peer.id) => {
            let stream: MemberStream = Box::new(secure_stream);
            api.send((stream, peer.id)).await.map_err(|_| "the daemon is stopping".to_owned())
        }
        Purpose::WithdrawEndpoint if admin.is_admitted(peer.id) => {
            endpoint_withdrawal::serve(&peers, secure_stream, peer.id).await
        }
        Purpose::Binary if admin.is_admitted(peer.id) => {
            binary_transfer::serve(&peers, secure_stream).await
        }
        Purpose::ConfirmOrder if admin.is_admitted(peer.id) => {
            order_confirmation::serve(&peers, secure_stream, peer.id).await
        }
        Purpose::Images if admin.is_admitted(peer.id) => {
            peers.images.registry().serve_peer(Box::new(secure_stream)).await;
            Ok(())
        }
        Purpose::Presence if admin.is_admitted(peer.id) => {
            presence::serve(&peers, secure_stream, peer.id).await
        }
        Purpose::LockKey if admin.is_admitted(peer.id) => {
            lock_key::serve(&peers, secure_stream).await
        }
        Purpose::Volume if admin.is_admitted(peer.id) => {
            volume_transfer::serve(&peers, secure_stream, peer.id).await
        }
        Purpose::CreationLock if admin.is_admitted(peer.id) => {
            creation_lock::serve(&peers, secure_stream).await
        }
        Purpose::Sync
        | Purpose::CreationLock
        | Purpose::Volume
        | Purpose::Api
        | Purpose::WithdrawEndpoint
        | Purpose::Binary
        | Purpose::Images
        | Purpose::Presence
        | Purpose::LockKey
        | Purpose::ConfirmOrder => Err("it is not a member".to_owned()),
    };
    if let Err(error) = result {
        debug!(node = %peer.id, %error, "a stream ended early");
    }
}

//! The process of a userspace WireGuard device, for kernels without WireGuard: `fizz wireguard-device`. The daemon
//! starts it and configures it over its socket. The tunnel continues after the daemon exits.
//!
//! The `gotatun` crate does the cryptography and the sessions. Its own configuration socket is not used: it replaces a
//! peer that is changed, and so ends its session, while `Device::write` changes the existing peer
//! (docs/decisions/019-userspace-wireguard.md).
//!
//! Beside the socket are the PID file, which the process keeps locked (flock(2)), and the log.

mod gso_socket;
mod local_addresses;
mod offload;
mod tun;
mod tunnel;

use std::{
    fs::{self, Permissions},
    io::{self, Write as _},
    os::unix::fs::PermissionsExt,
    path::Path,
    process::ExitCode,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use fizz_io::{atomic_file, platform::options_with_mode};
use fizz_model::{PublicKey, WallTime};
use futures_util::future::join_all;
use gotatun::{
    device::{
        self, Device,
        configure::{DeviceRead, DeviceWrite, PeerStats},
    },
    x25519,
};
use ipnet::IpNet;
use ipnetwork::IpNetwork;
use nix::{
    fcntl::{Flock, FlockArg},
    libc,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{UnixListener, UnixStream},
    time::{MissedTickBehavior, interval, timeout},
};
use tracing::{error, info, level_filters::LevelFilter, warn};
use tracing_subscriber::{filter::Targets, layer::SubscriberExt, util::SubscriberInitExt};
use zeroize::{Zeroize, Zeroizing};

use super::{
    device::PeerStatus,
    diff::{Change, DeviceStatus, PeerChange, PeerUpdate},
    uapi::{self, MESSAGE_BYTES_MAX, Request},
};
use tun::Tun;
use tunnel::Transports;

/// The most worker threads: more would only wait for one another.
const THREADS_MAX: usize = 4;

/// The interval of the checks whether the link still exists, and which MTU it has.
const LINK_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// The interval of handshakes with peers without a session. gotatun stops trying after a while, while the kernel's
/// implementation tries again with each keepalive.
const HANDSHAKE_INTERVAL: Duration = Duration::from_secs(25);

/// How long a client may take to send the next part of a request, and to read the response. It is shorter than the daemon's
/// timeout, as clients are served one after the other.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long sending the first packet of a handshake may take.
const HANDSHAKE_SEND_TIMEOUT: Duration = Duration::from_millis(20);

/// Runs the device until its link is removed.
pub fn serve(name: &str, control: &Path) -> ExitCode {
    // gotatun logs each packet that it cannot send, so only Fizz's own messages are logged.
    let filter = Targets::new().with_target("fizz", LevelFilter::INFO);
    let layer = tracing_subscriber::fmt::layer().with_writer(io::stderr).with_ansi(false);
    tracing_subscriber::registry().with(filter).with(layer).init();
    // A session of its own separates the process from the terminal and the service manager of its parent. This fails if the
    // process leads a session already.
    let _ = nix::unistd::setsid();
    let threads =
        std::thread::available_parallelism().map_or(1, |cores| cores.get().min(THREADS_MAX));
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build();
    match runtime.and_then(|runtime| runtime.block_on(run(name, control))) {
        Ok(()) => {
            info!(name, "exiting: the link was removed");
            ExitCode::SUCCESS
        }
        Err(error) => {
            error!(name, %error, "exiting");
            ExitCode::FAILURE
        }
    }
}

async fn run(name: &str, control: &Path) -> io::Result<()> {
    let pid_file = control.with_extension("pid");
    let _lock = lock(&pid_file)?;
    let tun = Tun::new(name).map_err(|error| {
        io::Error::new(error.kind(), format!("can't create the TUN device: {error}"))
    })?;
    let device = tunnel::start(&tun).await?;
    let listener = bind_socket(control)?;
    info!(name, control = %control.display(), "started");
    let result = serve_device(device, &tun, &listener).await;
    fs::remove_file(control)?;
    fs::remove_file(pid_file)?;
    result
}

/// Locks the PID file, and writes the PID into it. The process with the lock is the one of the device.
fn lock(pid_file: &Path) -> io::Result<Flock<fs::File>> {
    let file = options_with_mode(0o600).create(true).write(true).truncate(false).open(pid_file)?;
    let mut lock = Flock::lock(file, FlockArg::LockExclusiveNonblock)
        .map_err(|(_, error)| io::Error::new(io::Error::from(error).kind(), "already running"))?;
    lock.set_len(0)?;
    lock.write_all(std::process::id().to_string().as_bytes())?;
    Ok(lock)
}

fn bind_socket(control: &Path) -> io::Result<UnixListener> {
    atomic_file::remove(control)?;
    // The umask prevents that other users connect before the permissions are set.
    let old_mask = nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o177));
    let listener = UnixListener::bind(control);
    nix::sys::stat::umask(old_mask);
    fs::set_permissions(control, Permissions::from_mode(0o600))?;
    listener
}

/// Serves clients one after the other, until the link is removed or the device fails.
async fn serve_device(
    mut device: Device<Transports>,
    tun: &Tun,
    listener: &UnixListener,
) -> io::Result<()> {
    let mut link_check = interval(LINK_CHECK_INTERVAL);
    let mut handshakes = interval(HANDSHAKE_INTERVAL);
    link_check.set_missed_tick_behavior(MissedTickBehavior::Delay);
    handshakes.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = device.wait() => return Ok(()),
            _ = link_check.tick() => match tun.update_mtu() {
                Ok(()) => {}
                Err(error) if error.raw_os_error() == Some(libc::ENODEV) => return Ok(()),
                Err(error) => warn!(%error, "can't read the link's MTU"),
            },
            _ = handshakes.tick() => start_missing_handshakes(&device).await,
            connection = listener.accept() => {
                let (stream, _) = connection?;
                tun.update_mtu()?;
                match serve_client(&mut device, tun, stream).await {
                    Ok(()) => {}
                    Err(RequestError::Client(error)) => warn!(%error, "can't answer a request"),
                    Err(RequestError::Device(error)) => return Err(error),
                }
            }
        }
    }
}

/// Why serving a client ended.
enum RequestError {
    /// The client disconnected, was too slow or sent too much.
    Client(io::Error),
    /// The device does not work after a change.
    Device(io::Error),
}

impl From<io::Error> for RequestError {
    fn from(error: io::Error) -> Self {
        Self::Client(error)
    }
}

/// Answers the requests of a client until it disconnects.
async fn serve_client(
    device: &mut Device<Transports>,
    tun: &Tun,
    mut stream: UnixStream,
) -> Result<(), RequestError> {
    // The buffer has its full capacity from the start, as a vector that grows leaves copies of its secrets in memory.
    let mut buffer = Zeroizing::new(Vec::with_capacity(MESSAGE_BYTES_MAX));
    loop {
        let end = buffer.windows(2).position(|window| window == b"\n\n");
        let Some(end) = end else {
            if buffer.len() == buffer.capacity() {
                return Err(io::Error::from(io::ErrorKind::FileTooLarge).into());
            }
            let capacity_left = buffer.capacity() - buffer.len();
            let mut limited_stream = (&mut stream).take(capacity_left as u64);
            if with_client_timeout(limited_stream.read_buf(&mut *buffer)).await? == 0 {
                return Ok(());
            }
            continue;
        };
        let request = std::str::from_utf8(&buffer[..=end]).map_err(io::Error::other);
        let request = request.and_then(|request| Ok(Request::parse(request)?));
        let mut device_error = None;
        let response = match request {
            Ok(Request::Get) => {
                uapi::status_text(&device.read(async |device| device_status(device).await).await)
            }
            Ok(Request::Set(change)) => match apply(device, tun, change).await {
                Ok(()) => uapi::errno_text(0),
                Err(error) => {
                    let errno = error.raw_os_error().unwrap_or(libc::EIO);
                    if errno != libc::EINVAL {
                        device_error = Some(error);
                    }
                    uapi::errno_text(errno)
                }
            },
            Err(error) => {
                warn!(%error, "invalid request");
                uapi::errno_text(libc::EPROTO)
            }
        };
        with_client_timeout(stream.write_all(response.as_bytes())).await?;
        if let Some(error) = device_error {
            // A device that cannot listen on its port would not recover.
            return Err(RequestError::Device(error));
        }
        buffer[..end + 2].zeroize();
        buffer.drain(..end + 2);
    }
}

async fn with_client_timeout<T>(client: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(CLIENT_TIMEOUT, client).await?
}

async fn apply(device: &mut Device<Transports>, tun: &Tun, change: Change) -> io::Result<()> {
    let Change { secret, port, fwmark: _, peers } = change;
    let peers_to_contact = peers_with_toggled_keepalive(&peers);
    if secret.is_some() || port.is_some() {
        let secret = secret.map(|secret| x25519::StaticSecret::from(*secret.bytes()));
        tunnel::replace(device, tun, secret, port).await?;
    }
    let result = device.write(async |device| {
        if device.private_key().is_none() && !peers.is_empty() {
            return Err(io::Error::from_raw_os_error(libc::EINVAL));
        }
        for (key, change) in peers {
            change_peer(device, x25519::PublicKey::from(key.0), change).await;
        }
        Ok(())
    });
    result.await.map_err(tunnel::io_error)??;
    let handshakes = peers_to_contact.iter().map(|public| device.force_handshake(public));
    // This only waits until the packets are sent. The device handles the responses.
    let _ = timeout(HANDSHAKE_SEND_TIMEOUT, join_all(handshakes)).await;
    Ok(())
}

/// The peers whose keepalive is disabled and enabled again, which means that a packet is to be sent at once. The device sends
/// it at its next tick if it has a session, but without one it may have stopped trying.
fn peers_with_toggled_keepalive(peers: &[(PublicKey, PeerChange)]) -> Vec<x25519::PublicKey> {
    let keepalives: Vec<(PublicKey, u16)> = peers
        .iter()
        .filter_map(|(key, change)| match change {
            PeerChange::Set(PeerUpdate { keepalive, .. }) => Some((*key, (*keepalive)?)),
            PeerChange::Remove => None,
        })
        .collect();
    let is_toggled = |changes: &&[(PublicKey, u16)]| {
        changes[0].0 == changes[1].0 && changes[0].1 == 0 && changes[1].1 != 0
    };
    keepalives
        .windows(2)
        .filter(is_toggled)
        .map(|window| x25519::PublicKey::from(window[0].0.0))
        .collect()
}

async fn change_peer(
    device: &mut DeviceWrite<'_, Transports>,
    key: x25519::PublicKey,
    change: PeerChange,
) {
    let update = match change {
        PeerChange::Remove => {
            device.remove_peer(&key).await;
            return;
        }
        PeerChange::Set(update) => update,
    };
    let allowed_ips = update
        .allowed_ips
        .iter()
        .filter_map(|network| IpNetwork::new(network.addr(), network.prefix_len()).ok());
    let changed = device.modify_peer(&key, |peer| {
        if update.replace_allowed_ips {
            peer.clear_allowed_ips();
        }
        peer.add_allowed_ips(allowed_ips.clone());
        if update.endpoint.is_some() {
            peer.set_endpoint(update.endpoint);
        }
        if update.keepalive.is_some() {
            peer.set_keepalive(update.keepalive);
        }
    });
    if !changed.await && !update.update_only {
        let mut peer = device::Peer::new(key).with_allowed_ips(allowed_ips);
        peer.endpoint = update.endpoint;
        peer.keepalive = update.keepalive;
        device.add_peer(peer);
    }
}

async fn device_status(device: &DeviceRead<'_, Transports>) -> DeviceStatus {
    let peers = device.peers().await.into_iter().map(|peer| peer_status(&peer));
    DeviceStatus {
        key: device
            .private_key()
            .map(|secret| PublicKey(x25519::PublicKey::from(secret).to_bytes())),
        port: device.listen_port(),
        fwmark: device.fwmark().unwrap_or_default(),
        peers: peers.map(|peer| (peer.key, peer)).collect(),
    }
}

fn peer_status(PeerStats { peer, stats, .. }: &PeerStats) -> PeerStatus {
    let networks = peer.allowed_ips.iter();
    PeerStatus {
        key: PublicKey(peer.public_key.to_bytes()),
        endpoint: peer.endpoint,
        handshake: stats.last_handshake.and_then(wall_time_before),
        received_bytes: stats.rx_bytes as u64,
        sent_bytes: stats.tx_bytes as u64,
        allowed_ips: networks.filter_map(|it| IpNet::new(it.network(), it.prefix()).ok()).collect(),
        keepalive_seconds: peer.keepalive.unwrap_or_default(),
    }
}

/// The time that is `age` ago.
#[expect(
    clippy::disallowed_methods,
    reason = "the protocol has the time of the handshake, and the device only its age"
)]
fn wall_time_before(age: Duration) -> Option<WallTime> {
    let since_epoch = SystemTime::now().checked_sub(age)?.duration_since(UNIX_EPOCH).ok()?;
    u64::try_from(since_epoch.as_millis()).ok().map(WallTime)
}

/// Starts handshakes with the peers that have a keepalive but no session.
async fn start_missing_handshakes(device: &Device<Transports>) {
    let peers_without_session = device.peers().await.into_iter().filter(|peers| {
        peers.peer.keepalive.is_some()
            && peers.peer.endpoint.is_some()
            && peers.stats.last_handshake.is_none()
    });
    let peers_without_session: Vec<x25519::PublicKey> =
        peers_without_session.map(|peer| peer.peer.public_key).collect();
    let handshakes = peers_without_session.iter().map(|peer| device.force_handshake(peer));
    let _ = timeout(HANDSHAKE_SEND_TIMEOUT, join_all(handshakes)).await;
}

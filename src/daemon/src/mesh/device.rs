//! This node's WireGuard device, in the kernel or in a userspace process, and its key.

use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering},
    },
};

use fizz_cluster::{
    gossip::Epoch,
    topology::{MTU_BYTES_MIN, Mesh, WIREGUARD_BYTES},
};
use fizz_io::lock;
use fizz_model::PublicKey;
use fizz_network::{
    Namespace, NetworkError, host,
    wireguard::{
        self, DesiredDevice, Device, Driver, PeerStatus, SecretKey, SelectedDevice, Userspace,
    },
};
use tokio::sync::Notify;
use tracing::{info, warn};

use super::error::MeshError;
use crate::{
    config::Config,
    host::link_names::MESH,
    identity::{self, MeshKey},
    tasks,
};

/// After this time without traffic a peer is sent a keepalive, so that NATs and firewalls keep the path open.
const KEEPALIVE_SECONDS: u16 = 25;

/// The file in the run directory that has the lowest MTU of a path.
const PATH_MTU_FILE: &str = "path-mtu";

/// The mesh's device on this node.
pub(super) struct MeshDevice {
    /// The implementation: the kernel's, or a process.
    pub(super) implementation: Device,
    /// Whether it is a process although the kernel's was preferred, which would be faster.
    pub(super) degraded: bool,
    /// The UDP port on which it listens.
    pub(super) port: u16,
    /// The MTU of the mesh's networks.
    pub(super) network_mtu: u32,
    /// The lowest MTU that was measured on the path to a member since the machine started. The file keeps it for the next
    /// daemon.
    path_mtu: AtomicU32,
    path_mtu_file: PathBuf,
    path_mtu_changed: Notify,
    host: Arc<Namespace>,
    /// The directory that has the file of its key.
    data_dir: PathBuf,
    key: Mutex<MeshKey>,
}

impl MeshDevice {
    /// Selects the implementation. The device itself is created once its configuration is known.
    pub(super) async fn open(
        driver: Driver,
        config: &Config,
        key_epoch: Epoch,
        host: &Arc<Namespace>,
    ) -> Result<Self, MeshError> {
        let key = Mutex::new(identity::load_or_create_mesh_key(&config.data_dir, key_epoch)?);
        let SelectedDevice { device, degraded } =
            wireguard::select_device(driver, userspace(config), host).await?;
        // An earlier daemon may have left a device of the other implementation, which has the same name.
        let other = match &device {
            Device::Kernel => Device::Userspace(userspace(config)),
            Device::Userspace(_) => Device::Kernel,
        };
        other.remove(host, MESH).await?;
        // Packets to other nodes may use another link than the default route.
        let advertised = config.cluster.advertise.map(|address| address.ip());
        let outbound_mtu = host::outbound_mtu(host, advertised).await?;
        let default_mtu = outbound_mtu.saturating_sub(WIREGUARD_BYTES).max(MTU_BYTES_MIN);
        let mtu = config.network.mtu.unwrap_or(default_mtu);
        match (&device, degraded) {
            (Device::Kernel, _) => info!(mtu, "the mesh uses kernel WireGuard"),
            (Device::Userspace(_), false) => info!(mtu, "the mesh uses userspace WireGuard"),
            (Device::Userspace(_), true) => warn!(
                mtu,
                "the mesh uses userspace WireGuard, which is slower, because the kernel has no WireGuard; install a \
                 kernel with the `wireguard` module"
            ),
        }
        let path_mtu_file = config.run_dir.join(PATH_MTU_FILE);
        let path_mtu =
            std::fs::read_to_string(&path_mtu_file).ok().and_then(|text| text.parse().ok());
        Ok(Self {
            path_mtu: AtomicU32::new(path_mtu.unwrap_or(u32::MAX).max(MTU_BYTES_MIN)),
            path_mtu_file,
            path_mtu_changed: Notify::new(),
            implementation: device,
            degraded,
            port: config.network.port,
            network_mtu: mtu,
            host: Arc::clone(host),
            data_dir: config.data_dir.clone(),
            key,
        })
    }

    /// The device's current public key.
    pub(super) fn public_key(&self) -> PublicKey {
        self.key().secret.public()
    }

    /// Renews the device's key if it belongs to an older epoch (generation) of the cluster's keys. Returns whether it
    /// did.
    pub(super) async fn renew_key(&self, key_epoch: Epoch) -> bool {
        if key_epoch <= self.key().epoch {
            return false;
        }
        let data_dir = self.data_dir.clone();
        let new_key =
            tasks::blocking(move || identity::load_or_create_mesh_key(&data_dir, key_epoch)).await;
        match new_key {
            Ok(Ok(key)) => {
                info!(epoch = %key_epoch, "rotated the mesh device's key");
                *lock(&self.key) = key;
                return true;
            }
            Ok(Err(error)) => warn!(%error, "can't rotate the mesh device's key"),
            Err(error) => warn!(%error, "can't rotate the mesh device's key"),
        }
        false
    }

    /// Creates the device, or changes it to match the mesh.
    pub(super) async fn ensure(&self, mesh: &Mesh) -> Result<(), MeshError> {
        self.implementation.ensure(&self.host, &self.desired(mesh, &self.key().secret)).await?;
        host::enable_route_localnet(MESH).map_err(MeshError::Forwarding)
    }

    /// The device's peers.
    pub(super) async fn peers(&self) -> Result<Vec<PeerStatus>, NetworkError> {
        self.implementation.peers(&self.host, MESH).await
    }

    /// Sets another endpoint for a peer.
    pub(super) async fn set_endpoint(
        &self,
        mesh: &Mesh,
        peer: PublicKey,
        endpoint: SocketAddr,
    ) -> Result<(), NetworkError> {
        let key = self.key();
        self.implementation
            .set_endpoint(&self.host, &self.desired(mesh, &key.secret), peer, endpoint)
            .await
    }

    /// The MTU of the device.
    pub(super) fn mtu(&self) -> u32 {
        self.implementation.mtu(self.network_mtu.min(self.path_mtu.load(Ordering::SeqCst)))
    }

    /// Limits the MTU of the device to that of a path. Returns whether that lowers it.
    pub(super) fn lower_mtu(&self, path_mtu: u32) -> bool {
        if self.path_mtu.fetch_min(path_mtu, Ordering::SeqCst) <= path_mtu {
            return false;
        }
        if let Err(error) = std::fs::write(&self.path_mtu_file, path_mtu.to_string()) {
            warn!(%error, "can't record the mesh's MTU; the next daemon measures it again");
        }
        self.path_mtu_changed.notify_one();
        true
    }

    /// Waits until the MTU was lowered, so that the device must be configured again.
    pub(super) async fn mtu_lowered(&self) {
        self.path_mtu_changed.notified().await;
    }

    fn key(&self) -> MeshKey {
        lock(&self.key).clone()
    }

    fn desired<'a>(&self, mesh: &'a Mesh, secret: &'a SecretKey) -> DesiredDevice<'a> {
        DesiredDevice {
            name: MESH,
            secret,
            port: self.port,
            mtu: self.mtu(),
            mesh,
            keepalive_seconds: KEEPALIVE_SECONDS,
        }
    }
}

/// WireGuard as a process, for kernels without WireGuard.
pub(crate) fn userspace(config: &Config) -> Userspace {
    Userspace::new("/proc/self/exe", config.run_dir.join("wireguard"))
}

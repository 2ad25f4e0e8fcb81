//! Hosts on one switch, each with a WireGuard device of the mesh. All are network namespaces.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::SocketAddr,
    path::PathBuf,
    process::{Child, Stdio},
};

use fizz_cluster::topology::{AddressLayout, Mesh, MeshNode};
use fizz_model::{ClusterId, NodeId, PublicKey, WallTime};
use fizz_network::wireguard::{
    ApplyResult, DesiredDevice, Device, PeerStatus, SecretKey, Userspace,
};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use crate::{
    network::{Netns, command},
    wait::poll_until_async,
};

pub(crate) const DEVICE: &str = "fizz1";

pub(super) const PORT: u16 = 51820;

/// Whether the kernel's WireGuard is tested, and not the process that replaces it.
pub(super) fn uses_kernel_device() -> bool {
    std::env::var("FIZZ_E2E_MESH").is_ok_and(|driver| driver == "kernel")
}

/// Hosts on one switch. Host `N` has the address `192.0.2.N`.
pub(crate) struct MeshTestbed {
    pub(crate) switch: Netns,
    pub(crate) hosts: BTreeMap<u8, Host>,
    folder: PathBuf,
}

impl MeshTestbed {
    pub(crate) fn new(hosts: u8) -> Self {
        let switch = Netns::new("switch");
        switch.run(&["ip", "link", "add", "lan", "type", "bridge", "mcast_snooping", "0"]);
        switch.run(&["ip", "link", "set", "lan", "up"]);
        let folder = std::env::temp_dir().join(&switch.0);
        let mut testbed = Self { switch, hosts: BTreeMap::new(), folder };
        for id in 1..=hosts {
            let net = Netns::new("host");
            let port = format!("port{id}");
            let link = ["ip", "link", "add", &port, "master", "lan", "up", "type", "veth", "peer"];
            testbed.switch.run(&[&link[..], &["name", "eth0", "netns", &net.0]].concat());
            net.run(&["ip", "link", "set", "lo", "up"]);
            net.run(&["ip", "addr", "add", &format!("192.0.2.{id}/24"), "dev", "eth0"]);
            net.run(&["ip", "link", "set", "eth0", "up"]);
            let folder = testbed.folder.join(id.to_string());
            testbed.hosts.insert(id, Host { id, net, secret: secret(id), folder });
        }
        testbed
    }

    /// Configures the mesh devices of these hosts for one another. Like a daemon that has just started, it keeps no state.
    pub(crate) async fn join(&self, hosts: &[u8]) {
        for id in hosts {
            self.hosts[id].ensure(&mesh(*id, hosts)).await;
        }
    }
}

impl Drop for MeshTestbed {
    fn drop(&mut self) {
        self.hosts.clear();
        // The directory does not exist if the kernel has the devices.
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// A host with a network namespace, and with the files of the process that is its mesh device.
pub(crate) struct Host {
    pub(super) id: u8,
    pub(crate) net: Netns,
    pub(super) secret: SecretKey,
    pub(super) folder: PathBuf,
}

impl Host {
    pub(super) fn userspace(&self) -> Userspace {
        Userspace::new(env!("CARGO_BIN_EXE_fizz"), &self.folder)
    }

    pub(super) fn device(&self) -> Device {
        if uses_kernel_device() { Device::Kernel } else { Device::Userspace(self.userspace()) }
    }

    pub(super) fn desired_device<'a>(&'a self, mesh: &'a Mesh) -> DesiredDevice<'a> {
        let (secret, keepalive_seconds) = (&self.secret, 25);
        DesiredDevice { name: DEVICE, secret, port: PORT, mtu: 1420, mesh, keepalive_seconds }
    }

    pub(super) async fn ensure(&self, mesh: &Mesh) -> ApplyResult {
        self.device().ensure(&self.net.open(), &self.desired_device(mesh)).await.unwrap()
    }

    pub(super) async fn peers(&self) -> BTreeMap<PublicKey, PeerStatus> {
        let peers = self.device().peers(&self.net.open(), DEVICE).await.unwrap();
        peers.into_iter().map(|peer| (peer.key, peer)).collect()
    }

    pub(super) async fn peer(&self, id: u8) -> PeerStatus {
        self.peers().await.remove(&secret(id).public()).unwrap()
    }

    pub(super) fn pid(&self) -> Option<Pid> {
        let pid = fs::read_to_string(self.folder.join(format!("{DEVICE}.pid"))).ok()?;
        Some(Pid::from_raw(pid.parse().unwrap()))
    }

    pub(super) fn ifindex(&self) -> String {
        self.net.run(&["cat", &format!("/sys/class/net/{DEVICE}/ifindex")])
    }

    pub(super) fn reaches(&self, other: u8) -> bool {
        mesh_addresses(other).iter().all(|address| self.pings(address))
    }

    pub(super) fn pings(&self, address: &str) -> bool {
        let args = ["ip", "netns", "exec", &self.net.0, "busybox", "ping", "-c1", "-W3", address];
        command(&args).status().unwrap().success()
    }

    /// Starts 200 pings, one every 10 ms.
    pub(super) fn start_ping(&self, to: &str) -> PingStream {
        let args = ["ip", "netns", "exec", &self.net.0, "busybox", "ping", "-c200", "-i0.01", to];
        PingStream(command(&args).stdout(Stdio::piped()).spawn().unwrap())
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // The process has the network namespace open, which would exist until the process ends.
        if let Some(pid) = self.pid() {
            let _ = kill(pid, Signal::SIGKILL);
        }
    }
}

/// Running pings.
pub(super) struct PingStream(Child);

impl PingStream {
    #[track_caller]
    pub(super) fn expect_no_loss(self) {
        let output = String::from_utf8(self.0.wait_with_output().unwrap().stdout).unwrap();
        let summary = output.lines().rev().take(3).collect::<String>();
        assert!(output.contains("200 packets received, 0% packet loss"), "{summary}");
    }
}

pub(crate) fn plan() -> AddressLayout {
    AddressLayout::new(ClusterId(7), "10.100.0.0/16".parse().unwrap(), 24).unwrap()
}

pub(super) fn secret(id: u8) -> SecretKey {
    SecretKey::new(&[id; 32])
}

pub(crate) fn node(id: u8) -> NodeId {
    NodeId(id.into())
}

pub(super) fn mesh_node(id: u8) -> MeshNode {
    MeshNode {
        key: Some(secret(id).public()),
        endpoints: vec![endpoint(id)],
        claims: [(plan().block(id.into()), WallTime(0))].into(),
        ..MeshNode::new(node(id))
    }
}

pub(super) fn endpoint(id: u8) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, id], PORT))
}

pub(crate) fn mesh(id: u8, host_ids: &[u8]) -> Mesh {
    let nodes: Vec<MeshNode> = host_ids.iter().map(|id| mesh_node(*id)).collect();
    Mesh::for_node(&plan(), node(id), &nodes, &BTreeSet::new())
}

/// A host's addresses in the mesh: IPv4 and IPv6.
pub(super) fn mesh_addresses(id: u8) -> [String; 2] {
    [format!("10.100.{id}.1"), plan().node_address(node(id)).to_string()]
}

pub(super) async fn wait_until(condition: impl AsyncFnMut() -> bool) {
    assert!(poll_until_async(condition).await, "timed out");
}

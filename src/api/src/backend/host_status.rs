//! Measurements of a node's machine, for the metrics.

use fizz_model::WallTime;

/// Measurements of this machine.
#[derive(Clone, Debug, Default)]
pub struct HostStatus {
    /// The file systems with the data of Fizz and of the container runtime.
    pub disks: Vec<DiskSpace>,
    /// The WireGuard peers of this node.
    pub peers: Vec<MeshPeer>,
}

/// The space of a file system.
#[derive(Clone, Debug)]
pub struct DiskSpace {
    /// A path on the file system.
    pub path: String,
    /// The free space, in bytes.
    pub free_bytes: u64,
    /// The total space, in bytes.
    pub size_bytes: u64,
}

/// A WireGuard peer of this node, which is another member (node) of the cluster.
#[derive(Clone, Debug)]
pub struct MeshPeer {
    /// The member's name.
    pub member: String,
    /// The time of the last handshake.
    pub last_handshake: Option<WallTime>,
    /// Bytes received from the member.
    pub received_bytes: u64,
    /// Bytes sent to the member.
    pub sent_bytes: u64,
}

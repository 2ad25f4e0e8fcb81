//! Metrics of this machine: its disks, and its WireGuard tunnels to the other members.

use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::{Registry, Unit},
};

use super::cluster::MemberLabel;
use crate::backend::host_status::HostStatus;

type Bytes = Gauge<u64, AtomicU64>;

/// The machine's metrics. They have no samples where nothing can be measured.
#[derive(Debug, Default)]
pub(super) struct HostMetrics {
    free: Family<PathLabel, Bytes>,
    size: Family<PathLabel, Bytes>,
    handshake: Family<MemberLabel, Gauge<f64, AtomicU64>>,
    received: Family<MemberLabel, Counter>,
    sent: Family<MemberLabel, Counter>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PathLabel {
    path: String,
}

impl HostMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "Free bytes on the file systems that hold Fizz's and the runtime's data";
        registry.register_with_unit("disk_free", help, Unit::Bytes, self.free.clone());
        let help = "Size of the file systems that hold Fizz's and the runtime's data";
        registry.register_with_unit("disk_size", help, Unit::Bytes, self.size.clone());
        let help = "Time of the last WireGuard handshake with a member, in seconds since 1970; 0 means never. Absent \
             for members that are reached through a relay";
        let name = "mesh_last_handshake_timestamp";
        registry.register_with_unit(name, help, Unit::Seconds, self.handshake.clone());
        let help = "Bytes received from a member through the mesh";
        registry.register_with_unit("mesh_received", help, Unit::Bytes, self.received.clone());
        let help = "Bytes sent to a member through the mesh";
        registry.register_with_unit("mesh_sent", help, Unit::Bytes, self.sent.clone());
    }

    /// Creates a sample of each metric, as the text omits metrics without samples.
    #[cfg(test)]
    pub(super) fn create_samples(&self) {
        let path = PathLabel { path: String::new() };
        let member = MemberLabel { member: String::new() };
        drop(self.free.get_or_create(&path));
        drop(self.size.get_or_create(&path));
        drop(self.handshake.get_or_create(&member));
        drop(self.received.get_or_create(&member));
        drop(self.sent.get_or_create(&member));
    }

    pub(super) fn update(&self, host: &HostStatus) {
        // Without this, removed disks and peers would keep their last values.
        for family in [&self.free, &self.size] {
            family.clear();
        }
        self.handshake.clear();
        for family in [&self.received, &self.sent] {
            family.clear();
        }
        for disk in &host.disks {
            let label = PathLabel { path: disk.path.clone() };
            self.free.get_or_create(&label).set(disk.free_bytes);
            self.size.get_or_create(&label).set(disk.size_bytes);
        }
        for peer in &host.peers {
            let label = MemberLabel { member: peer.member.clone() };
            let seconds = peer.last_handshake.map_or(0.0, |time| time.0 as f64 / 1000.0);
            self.handshake.get_or_create(&label).set(seconds);
            let store = |family: &Family<MemberLabel, Counter>, count| {
                family.get_or_create(&label).inner().store(count, Ordering::Relaxed);
            };
            store(&self.received, peer.received_bytes);
            store(&self.sent, peer.sent_bytes);
        }
    }
}

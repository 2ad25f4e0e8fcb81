//! This node's own record in the replicated state: the properties of its machine, its local resources (such as volumes,
//! built images and devices), and its settings.

use std::sync::Arc;

use fizz_cluster::state::{Change, EncodingVersion, Feature, NodeRecord};
use fizz_model::{LocalResource, MonotonicTime};
use fizz_scheduler::NodeDevices;

use super::Store;
use crate::{EventSubject, Now};

/// Earlier releases place replicas without regard to devices. While a node runs such a release, no node advertises its
/// devices, so that all nodes decide alike.
const DEVICES: Feature =
    Feature { name: "devices", encoding_version: EncodingVersion(6), first_release: "0.2" };

/// The same goes for a full disk.
const FULL_DISKS: Feature =
    Feature { name: "full disks", encoding_version: EncodingVersion(15), first_release: "0.6" };

impl Store {
    /// This node's record with only what it measures itself: without settings, WireGuard mesh data and the epoch of the
    /// cluster's key.
    pub(super) fn record_from_host_facts(&self) -> NodeRecord {
        let local_resources = self.host.advertised_inventory.for_record(None);
        let runtime = self.host.runtime.advertised();
        NodeRecord { local_resources, runtime, ..self.host.startup_record.clone() }
    }

    /// Writes this node's own record if it has changed, or if another node wrote it last.
    pub(crate) fn write_own_record(&mut self, now: Now) {
        let current = self.state.nodes().get(&self.me).map(|node| &**node);
        if self.state.has_left(self.me) || !self.cluster.may_write() {
            return;
        }
        let state_since = current
            .filter(|node| node.state == self.host.startup_record.state)
            .map_or(now.wall, |node| node.state_since);
        let mesh = current.and_then(|node| node.mesh.as_ref());
        let mut record = NodeRecord {
            state_since,
            writer: self.state.writer_id(),
            key_epoch: self.cluster.key_epoch().0,
            mesh: self.host.address_allocator.as_ref().map(|allocator| allocator.record(mesh)),
            local_resources: self.host.advertised_inventory.for_record(current),
            runtime: self.host.runtime.advertised(),
            ..self.host.startup_record.clone()
        };
        if self.state.supports(DEVICES).is_err() {
            record.local_resources.retain(|resource| !NodeDevices::is_resource(resource));
        }
        let full_disk = LocalResource::FullDisk.to_string();
        if self.advertises_full_disk() {
            record.local_resources.insert(full_disk);
        } else {
            record.local_resources.remove(&full_disk);
        }
        if let Some(current) = current {
            record.admission.clone_from(&current.admission);
            record.settings.clone_from(&current.settings);
        }
        let has_new_state = current.is_none_or(|current| current.state != record.state);
        // Nodes keep old cluster keys until the latest write of each node's record is that node's own.
        let is_own_write =
            self.state.nodes().dot(&self.me).is_some_and(|dot| dot.writer == record.writer);
        if !is_own_write || current != Some(&record) {
            let state = Some(record.state.to_string());
            self.write(Change::Node(self.me, Some(Arc::new(record))), now);
            if has_new_state {
                self.pending_output.notify("node.state", EventSubject::Node, state, None);
            }
        }
    }

    /// Without a cluster, a full disk changes no placement, and so is not worth a write to that disk.
    fn advertises_full_disk(&self) -> bool {
        self.host.has_full_disk
            && self.cluster.is_joined()
            && self.state.supports(FULL_DISKS).is_ok()
    }

    /// Changes this node's record if `change` changes anything.
    pub(crate) fn update_own_record(&mut self, now: Now, change: impl FnOnce(&mut NodeRecord)) {
        let Some(current) = self.state.nodes().get(&self.me) else { return };
        let mut record = NodeRecord::clone(current);
        change(&mut record);
        if record != **current {
            self.write(Change::Node(self.me, Some(Arc::new(record))), now);
        }
    }

    /// When a subnet of the mesh's range that this node has recently reserved may be used for containers that wait
    /// for an address.
    pub(crate) fn addresses_due(&self) -> Option<MonotonicTime> {
        let may_write = self.cluster.may_write() && !self.state.has_left(self.me);
        if may_write { self.host.address_allocator.as_ref()?.due() } else { None }
    }

    /// When the containers fail over to other nodes, if the runtime does not answer before. `None` if there is no
    /// outage, or the timeout has passed already.
    pub(crate) fn runtime_failover_at(&self) -> Option<MonotonicTime> {
        if self.cluster.is_joined() && self.cluster.may_write() {
            self.host.runtime.unavailable_at()
        } else {
            None
        }
    }
}

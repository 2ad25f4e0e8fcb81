//! This machine as the node advertises it to the other nodes.

pub(super) mod advertised_inventory;
pub(super) mod container_runtime;
pub(super) mod address_allocator;

use fizz_cluster::state::{ClusterState, NodeRecord};
use fizz_model::{LocalResource, NodeId, NodeState};

use address_allocator::AddressAllocator;
use advertised_inventory::AdvertisedInventory;
use container_runtime::ContainerRuntime;

/// The properties of this machine, from which the node writes its own record in the replicated state.
#[derive(Debug)]
pub(super) struct Host {
    /// The record as measured at the start, with the current address, and the id that its writes carry. What changes
    /// later is in the other fields.
    pub(super) startup_record: NodeRecord,
    pub(super) runtime: ContainerRuntime,
    pub(super) advertised_inventory: AdvertisedInventory,
    /// Whether a disk of the daemon or of the runtime is full. Until the daemon has measured, the record says it.
    pub(super) has_full_disk: bool,
    /// Allocates the addresses of this node's containers, if the node is in the WireGuard mesh.
    pub(super) address_allocator: Option<AddressAllocator>,
}

impl Host {
    pub(super) fn new(me: NodeId, measured: NodeRecord, state: &ClusterState) -> Self {
        let resources = measured.local_resources.clone();
        let full_disk = LocalResource::FullDisk.to_string();
        let recorded = state.nodes().get(&me);
        Self {
            has_full_disk: recorded.is_some_and(|node| node.local_resources.contains(&full_disk)),
            advertised_inventory: AdvertisedInventory::new(me, state, resources),
            runtime: ContainerRuntime::new(measured.runtime.clone()),
            startup_record: NodeRecord { state: NodeState::Alive, ..measured },
            address_allocator: None,
        }
    }
}

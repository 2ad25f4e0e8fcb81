//! Assigns replicas to nodes. Every node computes the same assignments from the same state.
//!
//! Rendezvous hashing (Thaler, Ravishankar, 1998): each node has a score for each key, and the highest wins. When a
//! node is removed, only its own replicas move.

mod affinities;
mod bindings;
mod bound_data;
mod hash;
mod rejection;
mod place;
mod read_paths;
mod rebalance;
mod rules;
mod node_loads;
mod node_info;
mod missing_files;
mod mounted_data;
mod node_capacity;
mod allocations;
mod replicated;
mod taken_ports_and_names;
mod devices;
mod local_resources;
mod colocation;
mod crowding;
mod full_disks;
mod request;
mod turns;
mod usage;

pub use bindings::{BoundData, ReplicaBindings};
pub use crowding::Crowding;
pub use devices::{
    DeviceClaim, DeviceHolder, DeviceHolderRelation, NodeDevices, Shortage, select_devices,
};
pub use fizz_model::is_path;
pub use local_resources::{data_mounts, is_image, local_image_key, paths as data_paths};
pub use mounted_data::{MountedData, mounted_data};
pub use node_info::{NodeInfo, NodeTable, RuntimeAvailability, Schedulability};
pub use place::{NodeExplanation, explain, place};
pub use read_paths::{paths_read_by, paths_written_in};
pub use rebalance::{Move, rebalance};
pub use rejection::Rejection;
pub use request::{
    Assignment, Count, ExistingContainer, Placement, PlacementGroup, PlacementReason,
    PlacementRequest, STOPPED_KEEP_PRIORITY_MAX, UnplacedSlot,
};
pub use rules::{PlacementRules, ServiceRelations, placement_order};
pub use taken_ports_and_names::TakenPortOrName;
pub use turns::{Turn, coordinator, score};
pub use usage::addresses_overlap;
pub use usage::{HostPort, PlacedContainer, ResourceClaim, Usage};

#[cfg(test)]
mod tests;

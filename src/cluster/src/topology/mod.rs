//! The network topology, derived from the replicated state: addresses and their blocks, WireGuard peers, ingress,
//! HTTP routes and DNS.
//!
//! Every node computes the same result, and its daemon configures the kernel accordingly. Nothing in this module reads the
//! kernel's state.
//!
//! A [`TopologyView`] is computed from all containers. The daemon follows changes at their own cost instead: with a view of only
//! the containers that its rules name (`TopologyInputs::local_view`), with `NetworkMembers`, a `RedirectCache` and a
//! `ZoneCache`. A property test compares these with the full view.
//!
//! WireGuard assigns an allowed IP to the peer that was configured last, without an error. Therefore no two peers may have
//! the same prefix, not even after a partition, when two nodes may claim the same block. All nodes resolve such a conflict
//! by the same rule, before they configure the kernel.

mod addresses;
mod blocks;
mod bridged;
mod federation;
mod http;
mod ingress;
mod inputs;
mod local_scope;
mod view;
mod maglev;
mod members;
mod mesh;
mod mesh_node;
mod network_members;
mod node_blocks;
mod plan;
mod pool;
mod primaries;
mod peer_relays;
mod redirect_cache;
mod redirects;
#[cfg(test)]
mod tests;
mod versions;
pub mod zone;
mod zone_cache;
mod zone_inputs;

pub use addresses::{RESOLVER, allocate, capacity, gateway};
pub use blocks::{BlockClaim, Blocks};
pub use bridged::{HostEntries, bridged_addresses};
pub use federation::{Endpoint, FederationView, ImportRoute, deployed_exports, deployed_imports};
pub use http::{DeployedRoute, HttpBackends, TemplateSpecs, deployed_routes, port_publisher};
pub use ingress::PublishedPort;
pub use inputs::TopologyInputs;
pub use maglev::MAGLEV_TABLE_SIZE;
pub use members::identity_of;
pub use mesh::{MTU_BYTES_MIN, Mesh, Peer, WIREGUARD_BYTES, assign_blocks, observed_endpoints};
pub use mesh_node::MeshNode;
pub use network_members::{MemberSets, NetworkMembers};
pub use peer_relays::peer_relays;
pub use plan::{AddressLayout, AddressPlanError};
pub use pool::{Backend, CanaryGroup, Pool};
pub use primaries::Primaries;
pub use redirect_cache::{RedirectCache, Redirects};
pub use redirects::Redirect;
pub use versions::{VersionBackends, is_last_of_its_version};
pub use view::{Isolation, TopologyView, is_behind_nat, mesh_nodes};
pub use zone_cache::ZoneCache;

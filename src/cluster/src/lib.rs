//! What the nodes of a cluster share, and how they share it: the replicated state, membership, gossip, the network
//! topology, secrets and access to the API. Nothing here does input or output.
//!
//! The modules are listed in reading order.

pub mod state;
pub mod swim;
pub mod gossip;
pub mod topology;
pub mod secrets;
pub mod access;

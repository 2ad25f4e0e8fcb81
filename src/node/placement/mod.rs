//! Assigns the replicas of services to nodes. Every node computes the same placement from the same state.

pub(super) mod container_sync;
pub(super) mod inputs;
pub(super) mod rebalance;
pub(super) mod services;

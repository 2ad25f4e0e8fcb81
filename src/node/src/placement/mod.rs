//! Assigns the replicas of services to nodes. Every node computes the same placement from the same state.
//!
//! A *colocation group* is a set of services that must share a node.

pub(super) mod ended;
pub(super) mod container_sync;
mod data_waits;
pub(super) mod inputs;
pub(super) mod prefetch;
pub(super) mod rebalance;
pub(super) mod services;
pub(super) mod spreading;
mod original_reason;

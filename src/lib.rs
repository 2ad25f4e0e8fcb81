//! Fizz: a container orchestrator with no leader.
//!
//! The code is in the crates below `src/`, which `docs/ARCHITECTURE.md` describes. This crate re-exports them under
//! stable paths, and has the [`entrypoint`] of the binary.

pub mod entrypoint;

// Pure code, which makes the decisions.
pub use fizz_cluster::{access, gossip, secrets, state, swim, topology};
pub use fizz_compose as compose;
pub use fizz_doctor as doctor;
pub use fizz_model as model;
pub use fizz_node::{self as node, health};
pub use fizz_reconcile as reconcile;
pub use fizz_scheduler as scheduler;

// Code with input and output.
pub use fizz_api as api;
pub use fizz_certificates as certificates;
pub use fizz_cli as cli;
pub use fizz_client as client;
pub use fizz_daemon as daemon;
pub use fizz_io::early_response;
pub use fizz_network as network;
pub use fizz_proxy as proxy;
pub use fizz_registry as registry;
pub use fizz_runtime as runtime;
pub use fizz_storage as storage;

//! Fizz: a container orchestrator with no leader.
//!
//! The code is in the crates below `src/`, which `docs/ARCHITECTURE.md` describes. This crate re-exports them under
//! stable paths, and has the entry point of the binary. On other systems than Linux, it has only the client.

#[cfg(target_os = "linux")]
pub mod entrypoint;

pub use fizz_cli as cli;
pub use fizz_client as client;
pub use fizz_compose as compose;
pub use fizz_console as console;
pub use fizz_io::early_response;
pub use fizz_model as model;

// The pure code of a node, which makes the decisions.
#[cfg(target_os = "linux")]
pub use {
    fizz_alerts as alerts,
    fizz_cluster::{access, gossip, secrets, state, swim, topology},
    fizz_doctor as doctor, fizz_federation as federation,
    fizz_node::{self as node, health},
    fizz_reconcile as reconcile, fizz_scheduler as scheduler,
};

// The code of a node with input and output.
#[cfg(target_os = "linux")]
pub use {
    fizz_api as api, fizz_certificates as certificates, fizz_daemon as daemon,
    fizz_history as history, fizz_network as network, fizz_proxy as proxy,
    fizz_registry as registry, fizz_relay as relay, fizz_runtime as runtime,
    fizz_storage as storage,
};

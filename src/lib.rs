//! Fizz: a container orchestrator with no leader.
//!
//! Each top-level module is a layer. Layers are listed in reading order. A layer may use only those listed before it;
//! `tests/tidy.rs` checks the order. The first layers are pure: no clock, no sockets, no files, no tasks. They decide,
//! and the later ones do the input and output.

// Pure layers.
pub mod model;
pub mod compose;
pub mod state;
pub mod swim;
pub mod gossip;
pub mod scheduler;
pub mod health;
pub mod topology;
pub mod doctor;
pub mod reconcile;
pub mod secrets;
pub mod access;
pub mod node;

// Layers with input and output.
pub mod early_response;
pub mod runtime;
pub mod storage;
pub mod network;
pub mod proxy;
pub mod certificates;
pub mod registry;
pub mod api;
pub mod daemon;
pub mod cli;
pub mod entrypoint;

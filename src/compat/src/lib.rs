//! The released forms of items that have changed in the inner crates.
//!
//! Each module has the items of one subject. They convert their arguments, and call the inner item. Only the root crate
//! depends on this one, and the binary uses nothing of it.

#![allow(
    missing_docs,
    reason = "the inner item of the same name documents the fields, variants and methods"
)]

#[cfg(target_os = "linux")]
pub mod alerts;
#[cfg(target_os = "linux")]
pub mod api;
#[cfg(target_os = "linux")]
mod conversion;
#[cfg(target_os = "linux")]
pub mod daemon;
#[cfg(target_os = "linux")]
pub mod data_findings;
#[cfg(target_os = "linux")]
pub mod disks;
#[cfg(target_os = "linux")]
pub mod gossip;
pub mod model;
#[cfg(target_os = "linux")]
pub mod node;
#[cfg(target_os = "linux")]
pub mod proxy;
#[cfg(target_os = "linux")]
pub mod reconcile;
#[cfg(target_os = "linux")]
pub mod scheduler;
#[cfg(target_os = "linux")]
pub mod stored_texts;
#[cfg(target_os = "linux")]
pub mod network;
#[cfg(target_os = "linux")]
pub mod rsync;
#[cfg(target_os = "linux")]
pub mod volume_pass;
pub mod wire;

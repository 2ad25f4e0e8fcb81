//! Contexts, and the connections that they describe: by a socket, by SSH or by TLS.

pub mod address;
mod certificate;
pub mod choice;
pub mod cluster;
pub(crate) mod cluster_check;
#[cfg(unix)]
mod control_files;
#[cfg_attr(not(unix), path = "no_control_master.rs")]
mod control_master;
pub mod file;
pub mod forward;
pub(crate) mod local;
pub mod shell;
mod ssh;
pub mod stdio;
pub mod store;
pub mod tls;

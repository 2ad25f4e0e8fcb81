//! The errors that end the daemon.

use super::{config::ConfigError, members::MembersError, mesh::MeshError, store::StoreError};
use crate::{
    listeners::socket::SocketError,
    persistence::{data_directory::DataError, disk::DiskError},
};

/// Why the daemon did not start, or ended by itself.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// The configuration is wrong.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A directory cannot be used.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The data directory can't be used.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The state cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The API's socket cannot be opened.
    #[error(transparent)]
    Socket(#[from] SocketError),
    /// The sockets for the cluster's other nodes cannot be opened.
    #[error(transparent)]
    Members(#[from] MembersError),
    /// This node cannot take part in the WireGuard mesh.
    #[error(
        "can't join the cluster's mesh: {0}; set `network.driver: bridge` if no network needs to span nodes"
    )]
    Mesh(#[from] MeshError),
    /// The daemon that tests this binary is too old to be upgraded to it.
    #[error(transparent)]
    Predecessor(#[from] fizz_model::ReleaseTooOld),
    /// A system call failed.
    #[error("can't start: {0}")]
    System(#[from] std::io::Error),
}

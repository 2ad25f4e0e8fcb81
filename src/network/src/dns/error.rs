//! Errors of the DNS server.

use std::{io, net::SocketAddr};

/// Why the DNS server could not be started.
#[derive(Debug, thiserror::Error)]
pub enum DnsError {
    /// No address is given. The server needs the node's address in the WireGuard mesh, and those of its containers'
    /// gateways.
    #[error("can't serve DNS without an address; specify the mesh and gateway addresses")]
    NoAddress,
    /// The unspecified address is given, by which hosts outside the cluster could send queries.
    #[error("can't serve DNS on the wildcard address {0}; specify the mesh and gateway addresses")]
    Unspecified(SocketAddr),
    /// The address can't be bound.
    #[error("can't serve DNS on {address} ({protocol}): {error}")]
    Bind {
        /// The address.
        address: SocketAddr,
        /// `UDP` or `TCP`.
        protocol: &'static str,
        /// The kernel's error.
        error: io::Error,
    },
}

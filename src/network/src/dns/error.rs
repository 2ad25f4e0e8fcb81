//! Errors of the DNS server.

use std::{io, net::SocketAddr};

/// Why the DNS server could not be started.
#[derive(Debug, thiserror::Error)]
pub enum DnsError {
    /// No address is given. The server needs the node's address in the WireGuard mesh, and those of its containers'
    /// gateways.
    #[error("can't serve DNS without an address; give the mesh's and the gateways'")]
    NoAddress,
    /// The unspecified address is given, by which hosts outside the cluster could send queries.
    #[error(
        "can't serve DNS on {0}: that is every address of this machine; give the mesh's and the gateways'"
    )]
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

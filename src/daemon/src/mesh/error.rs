//! The errors of the mesh's controller.

use fizz_cluster::topology::AddressPlanError;
use fizz_network::{
    NetworkError,
    dns::DnsError,
    firewall::{FirewallError, ForwardingError},
};

use super::ingress::IngressProgramsError;
use crate::{identity::IdentityError, persistence::disk::DiskError};

/// Why the mesh could not be set up or updated.
#[derive(Debug, thiserror::Error)]
pub enum MeshError {
    /// The configured address ranges are unusable.
    #[error(transparent)]
    AddressLayout(#[from] AddressPlanError),
    /// The kernel refused an operation, or there is no implementation of WireGuard.
    #[error(transparent)]
    Network(#[from] NetworkError),
    /// The firewall's tables could not be set.
    #[error(transparent)]
    Firewall(#[from] FirewallError),
    /// The published ports could not be updated.
    #[error("can't update published ports: {0}")]
    Ingress(#[from] IngressProgramsError),
    /// The DNS server does not run.
    #[error("can't start the DNS server for containers: {0}")]
    Dns(#[from] DnsError),
    /// The device's key could not be read or created.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// A directory cannot be used.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// IP forwarding could not be enabled.
    #[error("can't enable IP forwarding: {0}")]
    Forwarding(std::io::Error),
}

impl From<ForwardingError> for MeshError {
    fn from(error: ForwardingError) -> Self {
        match error {
            ForwardingError::Setting(error) => Self::Forwarding(error),
            ForwardingError::Firewall(error) => Self::Firewall(error),
        }
    }
}

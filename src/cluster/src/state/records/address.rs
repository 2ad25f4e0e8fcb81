//! The addresses of containers in the mesh.

use std::net::{IpAddr, Ipv4Addr};

use fizz_model::ContainerId;
use serde::{Deserialize, Serialize};

use crate::state::codec_error::CodecError;

/// A mesh address that is allocated to a container. Each IPv4 address has an IPv6 address that is derived from it.
/// That one is allocated only while a program in the container listens on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct IpAllocation {
    /// The address in the mesh.
    pub address: IpAddr,
    /// The container's id.
    pub container: ContainerId,
}

impl IpAllocation {
    /// The allocation of an IPv4 address to a container.
    #[must_use]
    pub const fn new(address: Ipv4Addr, container: ContainerId) -> Self {
        Self { address: IpAddr::V4(address), container }
    }

    /// The IPv4 address, if it is one.
    #[must_use]
    pub const fn v4(&self) -> Option<Ipv4Addr> {
        match self.address {
            IpAddr::V4(address) => Some(address),
            IpAddr::V6(_) => None,
        }
    }
}

/// The encoding of an allocation's value. It has no bytes, as the key says everything.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct AllocatedEncoding;

impl From<&()> for AllocatedEncoding {
    fn from((): &()) -> Self {
        Self
    }
}

impl AllocatedEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<(), CodecError> {
        Ok(())
    }
}

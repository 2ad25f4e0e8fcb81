//! The addresses that replicas have had. Clients may have resolved them, so they keep leading to their services.

use fizz_model::{NodeId, ServiceKey, Slot};
use serde::{Deserialize, Serialize};

use super::ContainerRecord;
use crate::state::{
    codec_error::CodecError,
    encoding_version::{EncodingVersion, Feature},
};

/// The records of former addresses.
pub const FORMER_ADDRESSES: Feature = Feature {
    name: "former addresses",
    encoding_version: EncodingVersion(17),
    first_release: "0.8",
};

/// The replica whose removed container had an address. The record stays while a later container of the replica has the
/// address again, so that further updates need no write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerAddressRecord {
    /// The service's key.
    pub service: ServiceKey,
    /// The replica's number.
    pub slot: Slot,
    /// The container's node. The replicas of a global service differ only by it.
    pub node: NodeId,
}

impl FormerAddressRecord {
    /// The record for an address of this container.
    #[must_use]
    pub fn of(container: &ContainerRecord) -> Self {
        Self { service: container.service.clone(), slot: container.slot, node: container.node }
    }

    /// Whether a container may have the address again: it is the same replica, on the same node.
    #[must_use]
    pub fn is_reserved_for(&self, container: &ContainerRecord) -> bool {
        container.one_off.is_none()
            && (&self.service, self.slot, self.node)
                == (&container.service, container.slot, container.node)
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct FormerAddressEncoding {
    project: String,
    service: String,
    slot: u32,
    node: u128,
}

impl From<&FormerAddressRecord> for FormerAddressEncoding {
    fn from(record: &FormerAddressRecord) -> Self {
        Self {
            project: record.service.project.to_string(),
            service: record.service.service.to_string(),
            slot: record.slot.0,
            node: record.node.0,
        }
    }
}

impl FormerAddressEncoding {
    pub(in crate::state) fn into_record(self) -> Result<FormerAddressRecord, CodecError> {
        Ok(FormerAddressRecord {
            service: ServiceKey { project: self.project.parse()?, service: self.service.parse()? },
            slot: Slot(self.slot),
            node: NodeId(self.node),
        })
    }
}

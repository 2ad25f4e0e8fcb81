//! The writes of the state that all nodes replicate. The state consists of *collections*: maps and sets of records.

use std::sync::Arc;

use fizz_model::{ContainerId, GrantName, NodeId, ProjectName, ServiceKey};

use super::{
    clock::{Dot, Stamp},
    encoding_version::EncodingVersion,
    records::{
        CertificateId, CertificateRecord, ContainerRecord, DataKey, DataRecord, DeploymentRecord,
        GrantRecord, IpAllocation, NodeRecord, RevisionKey, RevisionRecord, SealedSecret,
        SecretPath, ServiceRecord, UpgradeRecord, VolumeRecord,
    },
    vector::VersionVector,
};

/// The change of one record: its key and its new value. `None` removes the record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Sets a node's record, or removes it.
    Node(NodeId, Option<Arc<NodeRecord>>),
    /// Sets a service's record, or removes it.
    Service(ServiceKey, Option<Arc<ServiceRecord>>),
    /// Sets the record of a deployment (a deployed Compose project), or removes it.
    Deployment(ProjectName, Option<Arc<DeploymentRecord>>),
    /// Adds a past version of a deployment, or removes it.
    Revision(RevisionKey, Option<Arc<RevisionRecord>>),
    /// Sets a secret, or removes it.
    Secret(SecretPath, Option<Arc<SealedSecret>>),
    /// Sets a container's record, or removes it.
    Container(ContainerId, Option<Arc<ContainerRecord>>),
    /// Allocates an address to a container, or frees it.
    IpAllocation(IpAllocation, Option<Arc<()>>),
    /// Sets the cluster's upgrade, or removes it.
    Upgrade(Option<Arc<UpgradeRecord>>),
    /// Sets the grant (permissions) of an access token, or revokes the token.
    Grant(GrantName, Option<Arc<GrantRecord>>),
    /// Sets a certificate's record, or removes it.
    Certificate(CertificateId, Option<Arc<CertificateRecord>>),
    /// Sets the node that owns a volume or a bind mount's host path, or removes its record.
    Volume(String, Option<Arc<VolumeRecord>>),
    /// Sets the record of a volume or path on a node, or removes it.
    Data(DataKey, Option<Arc<DataRecord>>),
}

/// A change with its identity, its time and its causal past.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The id of the writing node and a sequence number, which identify the write.
    pub dot: Dot,
    /// The time of the write.
    pub stamp: Stamp,
    /// Its causal past: the writes of the same key by other writers that its writer had seen.
    pub past: VersionVector,
    /// The change itself.
    pub change: Change,
}

/// The key of a record in one of the collections.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RecordKey {
    Node(NodeId),
    Service(ServiceKey),
    Deployment(ProjectName),
    Revision(RevisionKey),
    Secret(SecretPath),
    Container(ContainerId),
    IpAllocation(IpAllocation),
    Upgrade,
    Grant(GrantName),
    Certificate(CertificateId),
    Volume(String),
    Data(DataKey),
}

/// One of the collections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Collection {
    Nodes,
    Services,
    Deployments,
    Revisions,
    Secrets,
    Containers,
    IpAllocations,
    Upgrades,
    Grants,
    Certificates,
    Volumes,
    Data,
}

impl Collection {
    pub(super) const ALL: [Self; 12] = [
        Self::Nodes,
        Self::Services,
        Self::Deployments,
        Self::Revisions,
        Self::Secrets,
        Self::Containers,
        Self::IpAllocations,
        Self::Upgrades,
        Self::Grants,
        Self::Certificates,
        Self::Volumes,
        Self::Data,
    ];

    /// Whether it is a last-writer-wins map, in which a tombstone can win over a concurrent value.
    pub(super) fn is_map(self) -> bool {
        match self {
            Self::Nodes
            | Self::Services
            | Self::Deployments
            | Self::Revisions
            | Self::Secrets
            | Self::Upgrades
            | Self::Grants
            | Self::Certificates
            | Self::Volumes
            | Self::Data => true,
            Self::Containers | Self::IpAllocations => false,
        }
    }
}

impl Change {
    pub(super) fn key(&self) -> RecordKey {
        match self {
            Self::Node(key, _) => RecordKey::Node(*key),
            Self::Service(key, _) => RecordKey::Service(key.clone()),
            Self::Deployment(key, _) => RecordKey::Deployment(key.clone()),
            Self::Revision(key, _) => RecordKey::Revision(key.clone()),
            Self::Secret(key, _) => RecordKey::Secret(key.clone()),
            Self::Container(key, _) => RecordKey::Container(*key),
            Self::IpAllocation(key, _) => RecordKey::IpAllocation(*key),
            Self::Upgrade(_) => RecordKey::Upgrade,
            Self::Grant(key, _) => RecordKey::Grant(key.clone()),
            Self::Certificate(key, _) => RecordKey::Certificate(key.clone()),
            Self::Volume(key, _) => RecordKey::Volume(key.clone()),
            Self::Data(key, _) => RecordKey::Data(key.clone()),
        }
    }

    pub(super) fn is_removal(&self) -> bool {
        match self {
            Self::Node(_, value) => value.is_none(),
            Self::Service(_, value) => value.is_none(),
            Self::Deployment(_, value) => value.is_none(),
            Self::Revision(_, value) => value.is_none(),
            Self::Secret(_, value) => value.is_none(),
            Self::Container(_, value) => value.is_none(),
            Self::IpAllocation(_, value) => value.is_none(),
            Self::Upgrade(value) => value.is_none(),
            Self::Grant(_, value) => value.is_none(),
            Self::Certificate(_, value) => value.is_none(),
            Self::Volume(_, value) => value.is_none(),
            Self::Data(_, value) => value.is_none(),
        }
    }

    /// The oldest version of the state's encoding that has its key. Nodes that read only older ones could not decode
    /// it.
    pub(super) fn encoding_version_min(&self) -> EncodingVersion {
        match self {
            Self::Node(..)
            | Self::Service(..)
            | Self::Deployment(..)
            | Self::Revision(..)
            | Self::Container(..)
            | Self::IpAllocation(..) => EncodingVersion::FIRST,
            Self::Secret(path, _) => match path {
                SecretPath::Project(..)
                | SecretPath::Registry(_)
                | SecretPath::JoinToken(_)
                | SecretPath::ClusterKey(..) => EncodingVersion::FIRST,
                SecretPath::External(..) | SecretPath::PastVersion(..) => EncodingVersion(3),
                SecretPath::Lock(_) => EncodingVersion(4),
                SecretPath::Certificate(_) | SecretPath::AcmeAccount => EncodingVersion(5),
            },
            Self::Upgrade(_) => EncodingVersion(2),
            Self::Grant(..) => EncodingVersion(3),
            Self::Certificate(..) => EncodingVersion(5),
            Self::Volume(..) => EncodingVersion(6),
            Self::Data(..) => EncodingVersion(7),
        }
    }
}

impl RecordKey {
    pub(super) fn collection(&self) -> Collection {
        match self {
            Self::Node(_) => Collection::Nodes,
            Self::Service(_) => Collection::Services,
            Self::Deployment(_) => Collection::Deployments,
            Self::Revision(_) => Collection::Revisions,
            Self::Secret(_) => Collection::Secrets,
            Self::Container(_) => Collection::Containers,
            Self::IpAllocation(_) => Collection::IpAllocations,
            Self::Upgrade => Collection::Upgrades,
            Self::Grant(_) => Collection::Grants,
            Self::Certificate(_) => Collection::Certificates,
            Self::Volume(_) => Collection::Volumes,
            Self::Data(_) => Collection::Data,
        }
    }
}

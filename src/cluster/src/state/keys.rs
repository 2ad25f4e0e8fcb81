//! The encodings of the replicated state's record keys, dots and version vectors. [`RecordKey`] and [`SecretPath`] have
//! the meaning of the keys.
//!
//! The order and the types of fields and variants never change, as in the encodings of [`super::records`].

use std::net::{IpAddr, Ipv4Addr};

use fizz_model::{
    ContainerId, ContentHash, NodeId, SecretName, SecretScope, SecretVersion, SecretsLockId,
    ServiceKey, Slot, TokenId, WallTime,
};
use serde::{Deserialize, Serialize};

use super::{
    change::RecordKey,
    clock::{Dot, WriterId},
    codec_error::CodecError,
    lists::List,
    records::*,
    vector::VersionVector,
};

/// The maximum sequence number that is accepted from a peer, so that later numbers do not overflow.
pub(super) const SEQUENCE_MAX: u64 = u64::MAX >> 1;

#[derive(Serialize, Deserialize)]
pub(super) enum RecordKeyEncoding {
    Node(u128),
    Service(String, String),
    Deployment(String),
    ProjectSecret(String, String),
    RegistrySecret(String),
    Container(u128),
    IpAllocation(IpAddr, u128),
    Token(u64),
    ClusterKey(u32, u128),
    Revision(String, u64, u128),
    Upgrade,
    ExternalSecret(ScopeEncoding, String),
    PastSecretVersion(MountedSecretEncoding, u128),
    Grant(String),
    Lock(u32),
    Certificate(CertificateIdEncoding),
    CertificateSecret(CertificateIdEncoding),
    AcmeAccount,
    Volume(String),
    Data(String, u128),
    Channel(String),
    ChannelSecret(String),
    Delivery(String, String),
    Silence(String),
    Console,
    Login(String),
    Neighbour(String),
    Pairing(String, u128),
    Gateway(u128),
    Notice(String),
    Standby(String, u128),
    Snapshot(String, u128, u64),
    Revert(String),
    Binding(String, u128, u32, String, String),
    Turn(String, String, u128),
    Replicas(String, String),
    Floating(IpAddr),
    Claim(IpAddr, u128),
    DnsProvider(String),
    DnsCredentials(String),
    DnsStatus(String),
    Reboot,
    NodeReboot(u128),
    Source(String),
    SourceStatus(String),
    Repository(String),
    Poll(String),
    FailedRollout(String),
    ImageCheck(String),
    RepositorySecret(String),
    PastedFile(String),
    Variable(String, String),
    Bootstrap(String, String),
    Watch(String, u64, u128),
    Branches(String),
    Person(String),
    PreviewVariable(String, String),
    IdentityProvider,
    ClientSecret,
    Mapping(String),
    ProviderLogin(String),
    PreviewCopy(String, u128),
    FormerAddress(Ipv4Addr),
}

#[derive(Serialize, Deserialize)]
pub(super) enum CertificateIdEncoding {
    Managed(String),
    Own(String),
    Authority(String),
}

#[derive(Serialize, Deserialize)]
pub(super) enum ScopeEncoding {
    Cluster,
    Project(String),
    Service(String, String),
}

#[derive(Serialize, Deserialize)]
pub(super) enum MountedSecretEncoding {
    Project(String, String),
    External(ScopeEncoding, String),
}

impl From<&RecordKey> for RecordKeyEncoding {
    fn from(record_key: &RecordKey) -> Self {
        match record_key {
            RecordKey::Node(id) => Self::Node(id.0),
            RecordKey::Service(key) => {
                Self::Service(key.project.to_string(), key.service.to_string())
            }
            RecordKey::Deployment(name) => Self::Deployment(name.to_string()),
            RecordKey::Revision(key) => {
                Self::Revision(key.project.to_string(), key.version, key.content.0)
            }
            RecordKey::Secret(path) => path.into(),
            RecordKey::Container(id) => Self::Container(id.0),
            RecordKey::IpAllocation(allocation) => {
                Self::IpAllocation(allocation.address, allocation.container.0)
            }
            RecordKey::Upgrade => Self::Upgrade,
            RecordKey::Grant(name) => Self::Grant(name.to_string()),
            RecordKey::Certificate(key) => Self::Certificate(key.into()),
            RecordKey::Volume(name) => Self::Volume(name.clone()),
            RecordKey::Data(key) => Self::Data(key.name.clone(), key.node.0),
            RecordKey::Channel(name) => Self::Channel(name.to_string()),
            RecordKey::Delivery(key) => Self::Delivery(key.channel.to_string(), key.alert.clone()),
            RecordKey::Silence(subject) => Self::Silence(subject.clone()),
            RecordKey::Console => Self::Console,
            RecordKey::Login(name) => Self::Login(name.to_string()),
            RecordKey::Neighbour(name) => Self::Neighbour(name.to_string()),
            RecordKey::Pairing(key) => Self::Pairing(key.neighbour.to_string(), key.first_node.0),
            RecordKey::Gateway(node) => Self::Gateway(node.0),
            RecordKey::Notice(id) => Self::Notice(id.clone()),
            RecordKey::Standby(key) => Self::Standby(key.name.clone(), key.node.0),
            RecordKey::Snapshot(SnapshotKey { data, time }) => {
                Self::Snapshot(data.name.clone(), data.node.0, time.0)
            }
            RecordKey::Revert(name) => Self::Revert(name.clone()),
            RecordKey::Binding(BindingKey { data, slot, service }) => Self::Binding(
                data.name.clone(),
                data.node.0,
                slot.0,
                service.project.to_string(),
                service.service.to_string(),
            ),
            RecordKey::Turn(TurnKey { project, group, node }) => {
                Self::Turn(project.to_string(), group.to_string(), node.0)
            }
            RecordKey::Replicas(key) => {
                Self::Replicas(key.project.to_string(), key.service.to_string())
            }
            RecordKey::FormerAddress(address) => Self::FormerAddress(*address),
            RecordKey::Floating(address) => Self::Floating(*address),
            RecordKey::Claim(key) => Self::Claim(key.address, key.node.0),
            RecordKey::DnsProvider(zone) => Self::DnsProvider(zone.to_string()),
            RecordKey::DnsStatus(zone) => Self::DnsStatus(zone.to_string()),
            RecordKey::Reboot => Self::Reboot,
            RecordKey::NodeReboot(node) => Self::NodeReboot(node.0),
            RecordKey::Source(project) => Self::Source(project.to_string()),
            RecordKey::SourceStatus(project) => Self::SourceStatus(project.to_string()),
            RecordKey::Repository(url) => Self::Repository(url.to_string()),
            RecordKey::Poll(url) => Self::Poll(url.to_string()),
            RecordKey::FailedRollout(project) => Self::FailedRollout(project.to_string()),
            RecordKey::ImageCheck(series) => Self::ImageCheck(series.clone()),
            RecordKey::Bootstrap(GroupKey { project, group }) => {
                Self::Bootstrap(project.to_string(), group.to_string())
            }
            RecordKey::Branches(project) => Self::Branches(project.to_string()),
            RecordKey::Person(login) => Self::Person(login.to_string()),
            RecordKey::IdentityProvider => Self::IdentityProvider,
            RecordKey::Mapping(whom) => Self::Mapping(whom.to_string()),
            RecordKey::ProviderLogin(name) => Self::ProviderLogin(name.to_string()),
            RecordKey::PreviewCopy(key) => Self::PreviewCopy(key.project.to_string(), key.node.0),
            RecordKey::Watch(key) => {
                Self::Watch(key.project.to_string(), key.version, key.content.0)
            }
        }
    }
}

impl From<&SecretPath> for RecordKeyEncoding {
    fn from(path: &SecretPath) -> Self {
        match path {
            SecretPath::Project(project, key) => {
                Self::ProjectSecret(project.to_string(), key.clone())
            }
            SecretPath::Registry(registry) => Self::RegistrySecret(registry.clone()),
            SecretPath::JoinToken(id) => Self::Token(id.0),
            SecretPath::ClusterKey(epoch, node) => Self::ClusterKey(*epoch, node.0),
            SecretPath::External(scope, name) => {
                Self::ExternalSecret(scope.into(), name.to_string())
            }
            SecretPath::PastVersion(secret, version) => {
                Self::PastSecretVersion(secret.into(), version.0)
            }
            SecretPath::Lock(lock) => Self::Lock(lock.0),
            SecretPath::Certificate(key) => Self::CertificateSecret(key.into()),
            SecretPath::AcmeAccount => Self::AcmeAccount,
            SecretPath::Channel(name) => Self::ChannelSecret(name.to_string()),
            SecretPath::DnsProvider(zone) => Self::DnsCredentials(zone.to_string()),
            SecretPath::Source(SourceSecret::Repository(url)) => {
                Self::RepositorySecret(url.to_string())
            }
            SecretPath::Source(SourceSecret::IdentityProvider) => Self::ClientSecret,
            SecretPath::Source(SourceSecret::File(project)) => {
                Self::PastedFile(project.to_string())
            }
            SecretPath::Source(SourceSecret::PreviewVariable(project, name)) => {
                Self::PreviewVariable(project.to_string(), name.clone())
            }
            SecretPath::Source(SourceSecret::Variable(project, name)) => {
                Self::Variable(project.to_string(), name.clone())
            }
        }
    }
}

impl RecordKeyEncoding {
    pub(super) fn into_record_key(self) -> Result<RecordKey, CodecError> {
        use RecordKey::Secret;
        Ok(match self {
            Self::Node(id) => RecordKey::Node(NodeId(id)),
            Self::Service(project, service) => RecordKey::Service(service_key(&project, &service)?),
            Self::Deployment(name) => RecordKey::Deployment(name.parse()?),
            Self::Revision(project, version, content) => {
                RecordKey::Revision(revision_key(&project, version, content)?)
            }
            Self::ProjectSecret(project, key) => Secret(SecretPath::Project(project.parse()?, key)),
            Self::RegistrySecret(registry) => Secret(SecretPath::Registry(registry)),
            Self::Token(id) => Secret(SecretPath::JoinToken(TokenId(id))),
            Self::ClusterKey(epoch, node) => Secret(SecretPath::ClusterKey(epoch, NodeId(node))),
            Self::Container(id) => RecordKey::Container(ContainerId(id)),
            Self::IpAllocation(address, id) => {
                RecordKey::IpAllocation(IpAllocation { address, container: ContainerId(id) })
            }
            Self::Upgrade => RecordKey::Upgrade,
            Self::ExternalSecret(scope, name) => {
                let (scope, name) = decode_external_secret(scope, &name)?;
                Secret(SecretPath::External(scope, name))
            }
            Self::PastSecretVersion(secret, version) => {
                let secret = decode_mounted_secret(secret)?;
                Secret(SecretPath::PastVersion(secret, SecretVersion(version)))
            }
            Self::Grant(name) => RecordKey::Grant(name.parse()?),
            Self::Lock(lock) => Secret(SecretPath::Lock(SecretsLockId(lock))),
            Self::Certificate(key) => RecordKey::Certificate(key.into_key()?),
            Self::CertificateSecret(key) => Secret(SecretPath::Certificate(key.into_key()?)),
            Self::AcmeAccount => Secret(SecretPath::AcmeAccount),
            Self::Volume(name) => RecordKey::Volume(name),
            Self::Data(name, node) => RecordKey::Data(data_key(name, node)),
            Self::Channel(name) => RecordKey::Channel(name.parse()?),
            Self::ChannelSecret(name) => Secret(SecretPath::Channel(name.parse()?)),
            Self::Delivery(channel, alert) => {
                RecordKey::Delivery(DeliveryKey { channel: channel.parse()?, alert })
            }
            Self::Silence(subject) => RecordKey::Silence(subject),
            Self::Console => RecordKey::Console,
            Self::Login(name) => RecordKey::Login(name.parse()?),
            Self::Neighbour(name) => RecordKey::Neighbour(name.parse()?),
            Self::Pairing(name, node) => RecordKey::Pairing(PairingKey {
                neighbour: name.parse()?,
                first_node: NodeId(node),
            }),
            Self::Gateway(node) => RecordKey::Gateway(NodeId(node)),
            Self::Notice(id) => RecordKey::Notice(id),
            Self::Standby(name, node) => RecordKey::Standby(data_key(name, node)),
            Self::Snapshot(name, node, time) => RecordKey::Snapshot(SnapshotKey {
                data: data_key(name, node),
                time: WallTime(time),
            }),
            Self::Revert(name) => RecordKey::Revert(name),
            Self::Binding(name, node, slot, project, service) => RecordKey::Binding(BindingKey {
                data: data_key(name, node),
                slot: Slot(slot),
                service: service_key(&project, &service)?,
            }),
            Self::Turn(project, group, node) => RecordKey::Turn(turn_key(&project, &group, node)?),
            Self::Replicas(project, name) => RecordKey::Replicas(service_key(&project, &name)?),
            Self::FormerAddress(address) => RecordKey::FormerAddress(address),
            Self::Floating(address) => RecordKey::Floating(address),
            Self::Claim(address, id) => RecordKey::Claim(ClaimKey { address, node: NodeId(id) }),
            Self::DnsProvider(zone) => RecordKey::DnsProvider(zone.parse()?),
            Self::DnsCredentials(zone) => Secret(SecretPath::DnsProvider(zone.parse()?)),
            Self::DnsStatus(zone) => RecordKey::DnsStatus(zone.parse()?),
            Self::Reboot => RecordKey::Reboot,
            Self::NodeReboot(node) => RecordKey::NodeReboot(NodeId(node)),
            Self::Source(project) => RecordKey::Source(project.parse()?),
            Self::SourceStatus(project) => RecordKey::SourceStatus(project.parse()?),
            Self::Repository(url) => RecordKey::Repository(parse_git_url(&url)?),
            Self::Poll(url) => RecordKey::Poll(parse_git_url(&url)?),
            Self::FailedRollout(project) => RecordKey::FailedRollout(project.parse()?),
            Self::ImageCheck(series) => RecordKey::ImageCheck(series),
            Self::RepositorySecret(url) => {
                source_secret(SourceSecret::Repository(parse_git_url(&url)?))
            }
            Self::PastedFile(project) => source_secret(SourceSecret::File(project.parse()?)),
            Self::Variable(project, name) => {
                source_secret(SourceSecret::Variable(project.parse()?, name))
            }
            Self::Bootstrap(project, group) => {
                RecordKey::Bootstrap(GroupKey { project: project.parse()?, group: group.parse()? })
            }
            Self::PreviewVariable(project, name) => {
                source_secret(SourceSecret::PreviewVariable(project.parse()?, name))
            }
            Self::Branches(project) => RecordKey::Branches(project.parse()?),
            Self::Person(login) => RecordKey::Person(login.parse()?),
            Self::IdentityProvider => RecordKey::IdentityProvider,
            Self::ClientSecret => source_secret(SourceSecret::IdentityProvider),
            Self::Mapping(whom) => RecordKey::Mapping(whom.parse()?),
            Self::ProviderLogin(name) => RecordKey::ProviderLogin(name.parse()?),
            Self::PreviewCopy(project, node) => RecordKey::PreviewCopy(copy_key(&project, node)?),
            Self::Watch(project, version, content) => {
                RecordKey::Watch(revision_key(&project, version, content)?)
            }
        })
    }
}

fn source_secret(secret: SourceSecret) -> RecordKey {
    RecordKey::Secret(SecretPath::Source(secret))
}

fn service_key(project: &str, service: &str) -> Result<ServiceKey, CodecError> {
    Ok(ServiceKey { project: project.parse()?, service: service.parse()? })
}

fn revision_key(project: &str, version: u64, content: u128) -> Result<RevisionKey, CodecError> {
    Ok(RevisionKey { project: project.parse()?, version, content: ContentHash(content) })
}

fn turn_key(project: &str, group: &str, node: u128) -> Result<TurnKey, CodecError> {
    Ok(TurnKey { project: project.parse()?, group: group.parse()?, node: NodeId(node) })
}

fn copy_key(project: &str, node: u128) -> Result<PreviewCopyKey, CodecError> {
    Ok(PreviewCopyKey { project: project.parse()?, node: NodeId(node) })
}

fn data_key(name: String, node: u128) -> DataKey {
    DataKey { name, node: NodeId(node) }
}

fn decode_mounted_secret(secret: MountedSecretEncoding) -> Result<MountedSecret, CodecError> {
    Ok(match secret {
        MountedSecretEncoding::Project(project, key) => {
            MountedSecret::Project(project.parse()?, key)
        }
        MountedSecretEncoding::External(scope, name) => {
            let (scope, name) = decode_external_secret(scope, &name)?;
            MountedSecret::External(scope, name)
        }
    })
}

fn decode_external_secret(
    scope: ScopeEncoding,
    name: &str,
) -> Result<(SecretScope, SecretName), CodecError> {
    let scope = match scope {
        ScopeEncoding::Cluster => SecretScope::Cluster,
        ScopeEncoding::Project(project) => SecretScope::Project(project.parse()?),
        ScopeEncoding::Service(project, service) => {
            SecretScope::Service(service_key(&project, &service)?)
        }
    };
    Ok((scope, name.parse()?))
}

impl From<&SecretScope> for ScopeEncoding {
    fn from(scope: &SecretScope) -> Self {
        match scope {
            SecretScope::Cluster => Self::Cluster,
            SecretScope::Project(project) => Self::Project(project.to_string()),
            SecretScope::Service(key) => {
                Self::Service(key.project.to_string(), key.service.to_string())
            }
        }
    }
}

impl From<&MountedSecret> for MountedSecretEncoding {
    fn from(secret: &MountedSecret) -> Self {
        match secret {
            MountedSecret::Project(project, key) => Self::Project(project.to_string(), key.clone()),
            MountedSecret::External(scope, name) => Self::External(scope.into(), name.to_string()),
        }
    }
}

impl From<&CertificateId> for CertificateIdEncoding {
    fn from(key: &CertificateId) -> Self {
        let name = key.name.to_string();
        match key.kind {
            CertificateKind::Managed => Self::Managed(name),
            CertificateKind::UserProvided => Self::Own(name),
            CertificateKind::Authority => Self::Authority(name),
        }
    }
}

impl CertificateIdEncoding {
    fn into_key(self) -> Result<CertificateId, CodecError> {
        let (name, kind) = match self {
            Self::Managed(name) => (name, CertificateKind::Managed),
            Self::Own(name) => (name, CertificateKind::UserProvided),
            Self::Authority(name) => (name, CertificateKind::Authority),
        };
        Ok(CertificateId { name: name.parse()?, kind })
    }
}

/// Decodes a dot, and checks its sequence number.
pub(super) fn decode_dot(writer: u64, sequence: u64) -> Result<Dot, CodecError> {
    if (1..=SEQUENCE_MAX).contains(&sequence) {
        return Ok(Dot { writer: WriterId(writer), sequence });
    }
    Err(CodecError::Damaged(format!("a write has the invalid sequence number {sequence}")))
}

/// The encoding of a version vector: writer ids and sequence numbers, sorted by writer.
pub(super) type VectorEncoding = List<(u64, u64)>;

pub(super) fn encode_vector(vector: &VersionVector) -> VectorEncoding {
    List(vector.iter().map(|dot| (dot.writer.0, dot.sequence)).collect())
}

pub(super) fn decode_vector(vector: VectorEncoding) -> Result<VersionVector, CodecError> {
    let dots: Result<_, _> =
        vector.0.into_iter().map(|(writer, sequence)| decode_dot(writer, sequence)).collect();
    let vector = VersionVector::from_sorted(dots?);
    vector.ok_or_else(|| CodecError::Damaged("a version vector is not sorted".to_owned()))
}

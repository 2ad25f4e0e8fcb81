//! The records of the replicated state, and the table of their kinds. `.github/CONTRIBUTING.md`, "Add a kind of record",
//! has the steps for a new one.
//!
//! Each file has a record and its *encoding*, a type for `serde`. The record may change freely. Later releases must read
//! the encoding, so the order and the types of its fields and variants never change, and additions need a new
//! [`EncodingVersion`]. Names are not encoded.

mod address;
mod binding;
mod bootstrap;
mod certificate;
mod console;
mod container;
mod container_reason;
mod data;
mod deployment;
mod dns;
mod federation;
mod floating;
mod former_address;
mod grant;
mod image_check;
mod node;
mod notice;
mod notification;
mod person;
mod preview;
mod preview_copy;
mod reboot;
mod replica_requests;
mod secret;
mod service;
mod single_sign_on;
mod source;
mod standby;
mod stored_texts;
mod trust;
mod turn;
mod undo;
mod upgrade;
mod volume;
mod watch;

pub use address::IpAllocation;
pub use binding::{BindingKey, BindingRecord};
pub use bootstrap::{BootstrapRecord, GroupKey};
pub use certificate::{
    CertificateId, CertificateInfo, CertificateRecord, OrderAttempt, OrderError, OrderFailure,
    OrderProblem,
};
pub use console::{CONSOLE_SERVICE, ConsoleRecord, LoginRecord};
pub use container::{AppliedStarts, ContainerRecord, OneOff, PRIMARY_CHECKS};
pub use container_reason::{ContainerReason, Outage};
pub use data::{
    BackupRepository, BackupStatus, DATA_TIES, DataCondition, DataFinding, DataIdentity, DataKey,
    DataKind, DataLoss, DataRecord, MountPlace,
};
pub use deployment::{DeploymentRecord, Removal, RevisionKey, RevisionRecord};
pub use dns::{
    DNS_PROVIDERS, DnsConflict, DnsFailure, DnsProviderRecord, DnsStatusRecord, DnsTargets,
};
pub use federation::{
    GatewayRecord, ImportEndpoint, InvitationRecord, LinkSide, NeighbourRecord, PairingKey,
    PairingRecord,
};
pub use fizz_model::CertificateKind;
pub use floating::{
    AddressFrame, ClaimKey, ClaimProblem, ClaimRecord, ClaimStage, FloatingRecord, HardwareAddress,
};
pub use former_address::{FORMER_ADDRESSES, FormerAddressRecord};
pub use grant::GrantRecord;
pub use image_check::{IMAGE_UPDATES, ImageCheckRecord, KnownImage};
pub use node::{Admission, Availability, MeshRecord, NodeRecord, NodeSettings};
pub use notice::{BackupNotice, NoticeKind, NoticeRecord};
pub use notification::{
    AlertNews, ChannelFailure, ChannelRecord, DeliveryKey, DeliveryRecord, SilenceRecord,
};
pub use person::{PEOPLE, PersonRecord};
pub use preview::{
    Branch, BranchesRecord, DataOrigin, PREVIEWS, Preview, PreviewSettings, PreviewStage,
    SourceRole,
};
pub use preview_copy::{PreviewCopyKey, PreviewCopyRecord, PreviewCopyStage};
pub use reboot::{NodeRebootRecord, REBOOTS, RebootRecord, RebootStage};
pub use replica_requests::{ContainerRun, Forced, ReplicaRequests};
pub use secret::{MountedSecret, SealedSecret, SecretPath};
pub use service::{DesiredState, Rollout, ServiceRecord, Stage, Template};
pub use single_sign_on::{
    Edition, IdentityProviderRecord, MappingRecord, ProviderLoginRecord, SINGLE_SIGN_ON,
};
pub use source::{
    FILE_SETS, FailedRolloutRecord, Failures, PASTED_FILES, PollRecord, RELEASE_TAGS,
    RepositoryRecord, SOURCES, SourceRecord, SourceSecret, SourceStage, SourceStatusRecord,
};
pub use standby::StandbyRecord;
pub use stored_texts::{AdvertisedRuntime, FirewallReason, RolloutFailure};
pub use trust::PROJECT_RIGHTS;
pub use turn::{Disruption, MemberId, Ticket, TurnKey, TurnRecord};
pub use undo::{RevertRecord, RevertStage, SnapshotKey, SnapshotRecord, SnapshotStage};
pub use upgrade::{NodeUpgrade, UpgradeRecord, UpgradeStage};
pub use volume::{CopyProgress, MovePhase, Term, VolumeMove, VolumeRecord};
pub use watch::{CrashLoop, WATCHES, WatchRecord};

pub(super) use {
    address::AllocatedEncoding,
    binding::BindingEncoding,
    bootstrap::BootstrapEncoding,
    certificate::CertificateEncoding,
    console::{ConsoleEncoding, LoginEncoding},
    container::ContainerEncoding,
    data::DataEncoding,
    deployment::{DeploymentEncoding, RevisionEncoding},
    dns::{DnsProviderEncoding, DnsStatusEncoding},
    federation::{GatewayEncoding, NeighbourEncoding, PairingEncoding},
    floating::{ClaimEncoding, FloatingEncoding},
    former_address::FormerAddressEncoding,
    grant::GrantEncoding,
    image_check::ImageCheckEncoding,
    node::NodeEncoding,
    notice::NoticeEncoding,
    notification::{ChannelEncoding, DeliveryEncoding, SilenceEncoding},
    person::PersonEncoding,
    preview::BranchesEncoding,
    preview_copy::PreviewCopyEncoding,
    reboot::{NodeRebootEncoding, RebootEncoding},
    replica_requests::ReplicaRequestsEncoding,
    secret::SecretEncoding,
    service::ServiceEncoding,
    single_sign_on::{IdentityProviderEncoding, MappingEncoding, ProviderLoginEncoding},
    source::{
        FailedRolloutEncoding, PollEncoding, RepositoryEncoding, SourceEncoding,
        SourceStatusEncoding, parse_git_url,
    },
    standby::StandbyEncoding,
    turn::TurnEncoding,
    undo::{RevertEncoding, SnapshotEncoding},
    upgrade::UpgradeEncoding,
    volume::VolumeEncoding,
    watch::WatchEncoding,
};

use super::encoding_version::EncodingVersion;

impl EncodingVersion {
    /// The newest encoding version that this release reads.
    pub const NEWEST: Self = Self(17);
}

/// The table of the kinds of records. It passes its rows to the macro `$derive`, which generates code from them.
///
/// A row starts with the variant of `Change`, its key if there can be several records, and its record. The columns may
/// use the key by its name:
///
/// - `collection`: the method of `ClusterState` that returns the collection, and its CRDT.
/// - `encoding`: has `From<&Record>` and `into_record`, which gets the argument in parentheses.
/// - `tag`: the collection's number on disk and between nodes.
/// - `since`: the oldest encoding version that has the key.
/// - `in_backups`: whether a cluster that is restored from a backup gets the records.
/// - `changed`: how a change is reported to the node; `None` if the node does not react to it.
///
/// Tags and the order of the rows never change: inventories and content hashes follow this order. Add rows at the end of
/// [`newer_kinds`].
macro_rules! record_kinds {
    ($derive:ident) => {
        $crate::state::records::newer_kinds! { $crate::state::records::released_kinds, $derive }
    };
}
pub(super) use record_kinds;

/// The last rows of [`record_kinds`]: the kinds that are newer than release 0.6. It passes them to `$derive`, after `$first`.
macro_rules! newer_kinds {
    ($derive:path, $($first:tt)*) => {
        $derive! { $($first)*
            /// Sets what the nodes have observed of a version, or forgets it.
            Watch(key: RevisionKey) => WatchRecord {
                collection: pub watches as LwwMap, encoding: WatchEncoding,
                tag: 40, since: EncodingVersion(16), in_backups: false,
                changed: None,
            }
            /// Sets the branches that may have previews of a project, or forgets them.
            Branches(project: fizz_model::ProjectName) => BranchesRecord {
                collection: pub branches as LwwMap, encoding: BranchesEncoding,
                tag: 41, since: EncodingVersion(16), in_backups: false,
                changed: None,
            }
            /// Sets the person behind a login, or forgets it.
            Person(login: fizz_model::GrantName) => PersonRecord {
                collection: pub people as LwwMap, encoding: PersonEncoding,
                tag: 42, since: EncodingVersion(16), in_backups: false,
                changed: None,
            }
            /// Sets the identity provider of the published console, or removes it.
            IdentityProvider => IdentityProviderRecord {
                collection: pub(super) identity_providers as LwwMap, encoding: IdentityProviderEncoding,
                tag: 43, since: EncodingVersion(16), in_backups: true,
                changed: None,
            }
            /// Sets what a person or a group of the identity provider may do, or removes that mapping.
            Mapping(whom: fizz_model::Principal) => MappingRecord {
                collection: pub mappings as LwwMap, encoding: MappingEncoding,
                tag: 44, since: EncodingVersion(16), in_backups: true,
                changed: None,
            }
            /// Records a login through the identity provider, or ends it.
            ProviderLogin(name: fizz_model::GrantName) => ProviderLoginRecord {
                collection: pub provider_logins as LwwMap, encoding: ProviderLoginEncoding,
                tag: 45, since: EncodingVersion(16), in_backups: false,
                changed: None,
            }
            /// Requests or records a node's part of the data of a preview, or forgets it.
            PreviewCopy(key: PreviewCopyKey) => PreviewCopyRecord {
                collection: pub preview_copies as LwwMap, encoding: PreviewCopyEncoding,
                tag: 46, since: EncodingVersion(16), in_backups: false,
                changed: None,
            }
            /// Reserves the address of a removed container for its replica, or frees it.
            FormerAddress(address: std::net::Ipv4Addr) => FormerAddressRecord {
                collection: pub former_addresses as LwwMap, encoding: FormerAddressEncoding,
                tag: 50, since: EncodingVersion(17), in_backups: false,
                changed: None,
            }
            // Add a new row here.
        }
    };
}
pub(super) use newer_kinds;

/// The first rows of [`record_kinds`]: the kinds of release 0.6. It passes them to
/// `$derive`, followed by the other rows.
macro_rules! released_kinds {
    ($derive:ident $($newer_rows:tt)*) => {
        $derive! {
            /// Sets a node's record, or removes it.
            Node(id: fizz_model::NodeId) => NodeRecord {
                collection: pub nodes as LwwMap, encoding: NodeEncoding,
                tag: 0, since: EncodingVersion(1), in_backups: true,
                changed: Some(ChangedRecord::Node(*id)),
            }
            /// Sets a service's record, or removes it.
            Service(key: fizz_model::ServiceKey) => ServiceRecord {
                collection: pub services as LwwMap, encoding: ServiceEncoding,
                tag: 1, since: EncodingVersion(1), in_backups: true,
                changed: Some(ChangedRecord::Project(&key.project)),
            }
            /// Sets the record of a deployment, or removes it.
            Deployment(name: fizz_model::ProjectName) => DeploymentRecord {
                collection: pub deployments as LwwMap, encoding: DeploymentEncoding,
                tag: 2, since: EncodingVersion(1), in_backups: true,
                changed: Some(ChangedRecord::Project(name)),
            }
            /// Adds a past version of a deployment, or removes it.
            Revision(key: RevisionKey) => RevisionRecord {
                collection: pub revisions as LwwMap, encoding: RevisionEncoding,
                tag: 6, since: EncodingVersion(1), in_backups: true,
                changed: Some(ChangedRecord::Revision(key)),
            }
            /// Sets an encrypted secret, or removes it.
            Secret(path: SecretPath) => SealedSecret {
                collection: pub secrets as LwwMap, encoding: SecretEncoding,
                tag: 3, since: path.encoding_version_min(), in_backups: true,
                changed: Some(ChangedRecord::Secret(path)),
            }
            /// Sets a container's record, or removes it.
            Container(id: fizz_model::ContainerId) => ContainerRecord {
                collection: pub(super) container_set as OrSet, encoding: ContainerEncoding(id),
                tag: 4, since: EncodingVersion(1), in_backups: false,
                changed: Some(ChangedRecord::Container(*id)),
            }
            /// Allocates an address to a container, or frees it.
            IpAllocation(allocation: IpAllocation) => () {
                collection: pub(super) ip_allocation_set as OrSet, encoding: AllocatedEncoding,
                tag: 5, since: EncodingVersion(1), in_backups: false,
                changed: Some(ChangedRecord::Address(allocation)),
            }
            /// Sets the cluster's upgrade, or removes it.
            Upgrade => UpgradeRecord {
                collection: pub(super) upgrades as LwwMap, encoding: UpgradeEncoding,
                tag: 7, since: EncodingVersion(2), in_backups: false,
                changed: Some(ChangedRecord::Upgrade),
            }
            /// Sets the grant of an access token, or revokes the token.
            Grant(name: fizz_model::GrantName) => GrantRecord {
                collection: pub grants as LwwMap, encoding: GrantEncoding,
                tag: 8, since: EncodingVersion(3), in_backups: true,
                changed: Some(ChangedRecord::Grant(name)),
            }
            /// Sets the record of one of the HTTP proxy's certificates, or removes it.
            Certificate(id: CertificateId) => CertificateRecord {
                collection: pub certificates as LwwMap, encoding: CertificateEncoding,
                tag: 9, since: EncodingVersion(5), in_backups: true,
                changed: Some(ChangedRecord::Certificate(id)),
            }
            /// Sets the node that owns a volume or a bind mount's host path, or removes its record.
            Volume(name: String) => VolumeRecord {
                collection: pub(super) volume_records as LwwMap, encoding: VolumeEncoding,
                tag: 10, since: EncodingVersion(6), in_backups: false,
                changed: Some(ChangedRecord::Volume(name)),
            }
            /// Sets the record of a volume or path on a node, or removes it.
            Data(key: DataKey) => DataRecord {
                collection: pub(super) data_records as LwwMap, encoding: DataEncoding,
                tag: 11, since: EncodingVersion(7), in_backups: true,
                changed: Some(ChangedRecord::Data(key)),
            }
            /// Sets a notification channel, or removes it.
            Channel(name: fizz_model::ChannelName) => ChannelRecord {
                collection: pub channels as LwwMap, encoding: ChannelEncoding,
                tag: 12, since: EncodingVersion(8), in_backups: true,
                changed: None,
            }
            /// Sets what a channel was last told about an alert, or forgets it.
            Delivery(key: DeliveryKey) => DeliveryRecord {
                collection: pub deliveries as LwwMap, encoding: DeliveryEncoding,
                tag: 13, since: EncodingVersion(8), in_backups: false,
                changed: None,
            }
            /// Silences the alerts about a subject, or ends the silence.
            Silence(subject: String) => SilenceRecord {
                collection: pub silences as LwwMap, encoding: SilenceEncoding,
                tag: 14, since: EncodingVersion(8), in_backups: false,
                changed: None,
            }
            /// Publishes the web console, or stops publishing it.
            Console => ConsoleRecord {
                collection: pub(super) consoles as LwwMap, encoding: ConsoleEncoding,
                tag: 15, since: EncodingVersion(9), in_backups: false,
                changed: None,
            }
            /// Approves the login of a browser, or ends it.
            Login(name: fizz_model::GrantName) => LoginRecord {
                collection: pub logins as LwwMap, encoding: LoginEncoding,
                tag: 16, since: EncodingVersion(9), in_backups: false,
                changed: None,
            }
            /// Adds a federated cluster, or removes it.
            Neighbour(name: fizz_model::NeighbourName) => NeighbourRecord {
                collection: pub neighbours as LwwMap, encoding: NeighbourEncoding,
                tag: 17, since: EncodingVersion(10), in_backups: false,
                changed: None,
            }
            /// Sets the nodes of a federated cluster, or forgets them.
            Pairing(key: PairingKey) => PairingRecord {
                collection: pub pairings as LwwMap, encoding: PairingEncoding,
                tag: 18, since: EncodingVersion(10), in_backups: false,
                changed: None,
            }
            /// Sets the links and imports of a gateway, or records that the node is none.
            Gateway(node: fizz_model::NodeId) => GatewayRecord {
                collection: pub gateways as LwwMap, encoding: GatewayEncoding,
                tag: 19, since: EncodingVersion(10), in_backups: false,
                changed: None,
            }
            /// Raises or acknowledges a notice, or forgets it.
            Notice(id: String) => NoticeRecord {
                collection: pub notices as LwwMap, encoding: NoticeEncoding,
                tag: 20, since: EncodingVersion(11), in_backups: false,
                changed: None,
            }
            /// Sets what an owner knows about the standby copies of its data, or forgets it.
            Standby(key: DataKey) => StandbyRecord {
                collection: pub standby_records as LwwMap, encoding: StandbyEncoding,
                tag: 21, since: EncodingVersion(11), in_backups: false,
                changed: None,
            }
            /// Requests or records a snapshot from before an update, or forgets it.
            Snapshot(key: SnapshotKey) => SnapshotRecord {
                collection: pub snapshots as LwwMap, encoding: SnapshotEncoding,
                tag: 22, since: EncodingVersion(11), in_backups: false,
                changed: Some(ChangedRecord::Volume(&key.data.name)),
            }
            /// Sets the last revert of a volume or path, or forgets it.
            Revert(name: String) => RevertRecord {
                collection: pub reverts as LwwMap, encoding: RevertEncoding,
                tag: 23, since: EncodingVersion(11), in_backups: false,
                changed: Some(ChangedRecord::Volume(name)),
            }
            /// Binds a replica to a volume or path of a node, or removes the binding.
            Binding(key: BindingKey) => BindingRecord {
                collection: pub bindings as LwwMap, encoding: BindingEncoding,
                tag: 24, since: EncodingVersion(11), in_backups: false,
                changed: Some(ChangedRecord::Data(&key.data)),
            }
            /// Sets a node's part in the turns of a group, or removes it.
            Turn(key: TurnKey) => TurnRecord {
                collection: pub turns as LwwMap, encoding: TurnEncoding,
                tag: 25, since: EncodingVersion(12), in_backups: false,
                changed: Some(ChangedRecord::Project(&key.project)),
            }
            /// Sets the requests for single replicas of a service, or removes them.
            Replicas(key: fizz_model::ServiceKey) => ReplicaRequests {
                collection: pub replica_requests as LwwMap, encoding: ReplicaRequestsEncoding,
                tag: 26, since: EncodingVersion(12), in_backups: false,
                changed: Some(ChangedRecord::Project(&key.project)),
            }
            /// Sets a floating address, or removes it.
            Floating(address: std::net::IpAddr) => FloatingRecord {
                collection: pub floating_addresses as LwwMap, encoding: FloatingEncoding,
                tag: 27, since: EncodingVersion(12), in_backups: true,
                changed: None,
            }
            /// Sets what a node does about a floating address, or records that it can't hold it.
            Claim(key: ClaimKey) => ClaimRecord {
                collection: pub claims as LwwMap, encoding: ClaimEncoding,
                tag: 28, since: EncodingVersion(12), in_backups: false,
                changed: None,
            }
            /// Sets the provider of a DNS zone, or removes it.
            DnsProvider(zone: fizz_model::HostName) => DnsProviderRecord {
                collection: pub dns_providers as LwwMap, encoding: DnsProviderEncoding,
                tag: 29, since: EncodingVersion(13), in_backups: true,
                changed: None,
            }
            /// Sets what was last written to a DNS zone, or forgets it.
            DnsStatus(zone: fizz_model::HostName) => DnsStatusRecord {
                collection: pub dns_statuses as LwwMap, encoding: DnsStatusEncoding,
                tag: 30, since: EncodingVersion(13), in_backups: false,
                changed: None,
            }
            /// Sets the cluster's rolling reboot, or removes it.
            Reboot => RebootRecord {
                collection: pub(super) reboots as LwwMap, encoding: RebootEncoding,
                tag: 31, since: EncodingVersion(13), in_backups: false,
                changed: None,
            }
            /// Sets a node's progress in a reboot, or forgets it.
            NodeReboot(node: fizz_model::NodeId) => NodeRebootRecord {
                collection: pub node_reboots as LwwMap, encoding: NodeRebootEncoding,
                tag: 32, since: EncodingVersion(13), in_backups: false,
                changed: None,
            }
            /// Sets the source of a project, or removes it.
            Source(project: fizz_model::ProjectName) => SourceRecord {
                collection: pub sources as LwwMap, encoding: SourceEncoding,
                tag: 33, since: EncodingVersion(14), in_backups: true,
                changed: None,
            }
            /// Sets the last attempt to deploy a source, or forgets it.
            SourceStatus(project: fizz_model::ProjectName) => SourceStatusRecord {
                collection: pub source_statuses as LwwMap, encoding: SourceStatusEncoding,
                tag: 34, since: EncodingVersion(14), in_backups: false,
                changed: None,
            }
            /// Sets a Git repository, or removes it.
            Repository(url: fizz_model::git::GitUrl) => RepositoryRecord {
                collection: pub repositories as LwwMap, encoding: RepositoryEncoding,
                tag: 35, since: EncodingVersion(14), in_backups: true,
                changed: None,
            }
            /// Sets what the last poll of a repository has found, or forgets it.
            Poll(url: fizz_model::git::GitUrl) => PollRecord {
                collection: pub polls as LwwMap, encoding: PollEncoding,
                tag: 36, since: EncodingVersion(14), in_backups: false,
                changed: None,
            }
            /// Records the failure of an automatic rollout, or forgets it.
            FailedRollout(project: fizz_model::ProjectName) => FailedRolloutRecord {
                collection: pub failed_rollouts as LwwMap, encoding: FailedRolloutEncoding,
                tag: 37, since: EncodingVersion(14), in_backups: false,
                changed: None,
            }
            /// Sets what is known of a series of images, or forgets it.
            ImageCheck(series: String) => ImageCheckRecord {
                collection: pub image_checks as LwwMap, encoding: ImageCheckEncoding,
                tag: 38, since: EncodingVersion(14), in_backups: false,
                changed: None,
            }
            /// Records that a group is new, or that it no longer is.
            Bootstrap(key: GroupKey) => BootstrapRecord {
                collection: pub bootstraps as LwwMap, encoding: BootstrapEncoding,
                tag: 39, since: EncodingVersion(15), in_backups: false,
                changed: Some(ChangedRecord::Project(&key.project)),
            }
            $($newer_rows)*
        }
    };
}
pub(super) use released_kinds;

/// The key of a row as a type, a value or a pattern. A row without a key has `()`.
macro_rules! key_or_unit {
    () => { () };
    ($($key:tt)+) => { $($key)+ };
}
pub(super) use key_or_unit;

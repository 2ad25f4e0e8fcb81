//! The wire types: documents that the API and its clients exchange as JSON. All of them are in the OpenAPI document.
//!
//! Field names are the API's contract: later versions may add fields, and never rename any. The daemon refuses requests
//! with unknown fields.
//!
//! Fields with a fixed set of values are enums, which also accept values that a newer version adds. Times are
//! milliseconds since the Unix epoch (`..._ms`), durations are milliseconds, and sizes are bytes.

mod action_plans;
mod addresses;
mod dns_providers;
mod reboot;
mod alerts;
mod anonymous_volumes;
mod backup;
mod certificates;
mod cluster;
mod cluster_images;
mod console;
mod compose_projects;
mod containers;
mod credentials;
mod data;
mod deployments;
mod doctor;
mod engine;
mod events;
mod federation;
pub mod frame;
mod grants;
pub mod header;
mod history;
mod http;
mod images;
mod image_updates;
mod ingress;
mod logs;
mod measurements;
mod mesh;
mod nodes;
mod operation;
mod problem;
mod project_rights;
mod rollouts;
mod secret_value;
mod secrets;
mod services;
mod previews;
mod single_sign_on;
mod sources;
#[cfg(test)]
mod tests;
mod text_enum;
mod upgrade;
mod volume_backups;
mod volume_reverts;
mod volumes;
mod volume_moves;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use action_plans::{ActionPlan, ContainerAction, PlannedContainer};
pub use addresses::{AddAddress, AddressState, FloatingAddress, MoveAddress, SavedAddress};
pub use alerts::{
    Acknowledge, AddChannel, AddedAlertKind, Alert, AlertKind, AlertSeverity, Channel, ChannelKind,
    CreateSilence, NewChannel, Notification, Silence, Status, Subject, SubjectKind, SubjectState,
};
pub use anonymous_volumes::{anonymous_mounts, is_anonymous_volume};
pub use backup::{
    BACKUP_VERSION, Backup, BackupError, JsonText, MakeBackup, SavedCertificate, SavedChannel,
    SavedData, SavedDataKind, SavedGrant, SavedNode, SavedProject, SavedRepository, SavedRevision,
    SavedSecret, SavedService, SavedTemplate,
};
pub use certificates::{
    AcmeAccount, AddCertificate, Certificate, CertificateKind, CertificateState, OrderProblem,
    SetAcmeAccount,
};
pub use cluster::{
    Cluster, CreateToken, Founded, Join, Joined, Labels, Leave, Locate, Located, NewToken,
    RemoveNode, Rotated, Token, TokenState,
};
pub use cluster_images::{
    ClusterImage, ClusterImageName, ImageAvailability, PrunedImages, ShareImage,
};
pub use compose_projects::{ComposeContainer, RestoreComposeContainer};
pub use console::{ApproveLogin, Console, PublishConsole};
pub use containers::{
    Container, ContainerState, Created, Ended, Exec, HealthResult, Port, Protocol, ReplicaRole,
    RunOneOff, Stats, Top,
};
pub use credentials::{Expiry, RegistryCredentials};
pub use data::{
    AdoptVolume, Data, DataChange, DataEffect, DataKind, DataSize, DataState, ResetVolume,
};
pub use deployments::{
    Accepted, Deploy, Deployed, Deployment, FieldChange, ImportPlan, Plan, PlanError,
    PlannedAction, RemoveDeployment, RemovedImages, ReplaceCause, ReplaceReason, RolledBack,
    ServicePlan, TiedService,
};
pub use dns_providers::{
    AdoptDnsRecords, DnsHost, DnsProvider, DnsSettings, DnsTargets, DnsZoneState, PlannedDnsRecord,
    SetDnsProvider,
};
pub use doctor::{
    BypassedRule, Check, CheckName, CheckState, Examination, Examiner, Finding, PeerCheck,
    PeerCheckQuery,
};
pub use engine::{BoundPort, EngineContainer, EngineContents, EngineNetwork, EngineSettings};
pub use events::{AddedEventKind, Event, EventKind, HealthOutcome, ResourceKind};
pub use federation::{
    AcceptInvitation, CreateInvitation, ExportedService, Federation, Gateway, GatewayLink,
    ImportedService, LinkRole, LinkState, Neighbour, NewInvitation, OfferedService,
    RelayedConnections, ServiceHealth,
};
pub use grants::{Access, AccessRole, CreateGrant, Grant, NewGrant};
pub use history::{
    AuditEntry, AuditPage, Caller, CallerKind, ContainerExit, EventPage, Usage, UsageHistory,
    UsagePoint, UsageSeries,
};
pub use http::{
    DurationBucket, HttpListener, HttpListenerState, HttpLogEntry, HttpProxy, HttpRequest,
    HttpRoute, HttpScheme, HttpTraffic, PathMatch, RouteTls,
};
pub use image_updates::{ImageFreshness, ImageStatus};
pub use images::{Build, BuildSecrets, Image, LayerState, Progress, Pull, Push};
pub use ingress::{
    DropReason, IngressCarrier, IngressPort, IngressReplica, IngressReplicaState, NodeIngress,
};
pub use logs::{LogLine, LogStream};
pub use measurements::Measurement;
pub use mesh::{MeshDriver, NameAnswer, NameOutcome, NameRecord, NodeMesh, RecordType};
pub use nodes::{Admission, Availability, Link, Node, NodeAvailability, NodeState};
pub use operation::{Operation, OperationKind};
pub use previews::{Preview, PreviewPass, PreviewSettings, VisitPreview};
pub use problem::{Problem, ProblemKind};
pub use project_rights::{ProjectAccess, ProjectAction, ProjectRight};
pub use reboot::{NodeReboot, Reboot, RebootStage, RebootState, StartReboot};
pub use rollouts::{
    ChangeKind, Explanation, Migrate, Move, NodeVerdict, OutputKind, OutputSection, Rebalance,
    ReplicaPlace, Revision, RevisionChange, Rollback, RolloutAction, RolloutVerb, RunOutput,
    VersionOutput, VersionResult, VersionStage,
};
pub use secret_value::SecretValue;
pub use secrets::{
    CreateSecret, GiveShare, LockSecrets, LockShares, RevealedSecret, RotateSecret, Secret,
    SecretRotated, SecretsLock,
};
pub use services::{
    Cron, Doubt, FailedChange, RolloutStage, Service, ServiceAction, ServiceIntent, ServiceMode,
    ServiceNode, ServiceVerb,
};
pub use single_sign_on::{
    FinishSignIn, IdentityProvider, Mapping, SavedSingleSignOn, SetIdentityProvider, SetMapping,
    SignInAttempt, SignInOptions, StartedSignIn,
};
pub use sources::{
    Commit, ParseVariables, ParsedVariables, PastedFile, PlanSource, SavedRepositoryKeys,
    SavedSources, SetSource, SetVariables, Source, SourceAction, SourceFile, SourceLog,
    SourceLogLine, SourcePlan, SourceSettings, SourceState, SourceVerb, Variable, Webhook,
};
pub use upgrade::{
    NodeUpgradeState, Program, StartUpgrade, Upgrade, UpgradeAction, UpgradeNode, UpgradeState,
    UpgradeVerb,
};
pub use volume_backups::{
    GroupProtection, LostCopy, SnapshotMark, VolumeBackedUp, VolumeBackupChecked,
    VolumeBackupRemoved, VolumeBackupRequest, VolumeProtection, VolumeRestored, VolumeSnapshot,
};
pub use volume_moves::{MoveState, MoveVolume, MovedService, Standby, VolumeLocation, VolumeMove};
pub use volume_reverts::{EarlierCopy, RevertState, RevertVolume, VolumeRevert};
pub use volumes::Volume;

/// The versions of the daemon, its container runtime and its kernel.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Version {
    /// Fizz's version.
    pub version: String,
    /// The API's version: `v1`.
    pub api: String,
    /// The container runtime: `docker 28.2.2`; absent while it cannot be reached.
    pub runtime: Option<String>,
    /// The kernel's release.
    pub kernel: String,
    /// The architecture, such as `x86_64`.
    pub architecture: String,
}

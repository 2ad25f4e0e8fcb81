//! The requests of users and tools to a node, and its responses.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
};

use serde_json::Value;
use zeroize::Zeroizing;

use super::{
    certificate_request::CertificateRequest, parsed_model::ParsedModel, preflight::FieldError,
    upgrade_request::UpgradeRequest, volume_request::VolumeRequest,
};
use crate::{
    compose::diff::{self, Change},
    gossip::{Epoch, Key},
    model::{
        ContainerId, ContainerName, GrantName, ImageId, LockId, Millis, NodeId, NodeName,
        ProjectName, ServiceKey, ServiceName, Slot, spec::ServiceSpec,
    },
    scheduler::{ExternalUse, Move},
    state::{Admission, Availability, GrantRecord, SealedSecret, SecretPath, Stage, WriterId},
};

/// The id of a request, which the daemon assigns to match the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// A request of a user or a tool. Reads need no request: see [`super::View`].
#[derive(Clone, Debug)]
pub enum Request {
    /// Deploy a project.
    Deploy(Box<DeployRequest>),
    /// Remove a deployment, or some of its services.
    Down(DownRequest),
    /// Start, stop, restart, kill, remove or scale services. An empty list means all services of the project.
    Services(ProjectName, Vec<ServiceName>, ServiceVerb),
    /// Pause, resume, promote or abort rollouts. An empty list means all services of the project.
    Rollout(ProjectName, Vec<ServiceName>, RolloutVerb),
    /// Roll back a deployment.
    Rollback(Box<RollbackRequest>),
    /// Make a deployment's networks span the nodes.
    Migrate(MigrateRequest),
    /// Explain the placement of a service's replicas.
    Explain(ServiceKey),
    /// Move replicas to nodes that have fewer than their share, such as new ones.
    Rebalance {
        /// Only return the planned moves.
        dry_run: bool,
    },
    /// Set whether this node accepts and keeps containers.
    SetAvailability(Availability),
    /// Create a one-off container of a service (`fizz run`).
    Run(Box<RunRequest>),
    /// Start a one-off container that has waited for a client to attach ([`RunRequest::waits_for_attach`]).
    StartAttached(ContainerId),
    /// Remove a one-off container, or one that has exited.
    Remove {
        /// The container's id.
        container: ContainerId,
        /// Remove it even if it runs.
        force: bool,
        /// Remove its anonymous volumes, too.
        volumes: bool,
    },
    /// Admit a node to the cluster.
    Admit(Box<AdmitRequest>),
    /// Admit a member again, which continues with another writer id.
    Readmit(NodeId, WriterId),
    /// Remove a node from the cluster.
    RemoveNode {
        /// The node's id.
        node: NodeId,
        /// Remove it even if it is alive.
        force: bool,
        /// Rotate the cluster key with the removal, so that the node does not have the new key.
        rotation: Option<Box<KeyRotation>>,
    },
    /// Rotate the cluster key.
    Rotate(Box<KeyRotation>),
    /// Store a sealed secret, or remove it.
    PutSecret(SecretPath, Option<SealedSecret>),
    /// Give a secret a new value, and roll out the services that mount it.
    RotateSecret(Box<RotateSecretRequest>),
    /// Lock the cluster's secrets with a new key, or remove the lock.
    LockSecrets(Box<LockRequest>),
    /// Give this node the key of the lock on the cluster's secrets, which was combined from its shares.
    UnlockSecrets(LockId, Key),
    /// Set labels of this node. `None` removes a label.
    SetLabels(BTreeMap<String, Option<String>>),
    /// Report that a volume was removed from this node.
    VolumeRemoved(String),
    /// Move data to another node, or report on a task with local data.
    Volume(Box<VolumeRequest>),
    /// Start or control an upgrade of the cluster, or report the progress of this node.
    Upgrade(Box<UpgradeRequest>),
    /// Store the grant of a new access token.
    CreateGrant(GrantName, Box<GrantRecord>),
    /// Revoke an access token.
    RevokeGrant(GrantName),
    /// Change the HTTP proxy's certificates, or report the progress of an order.
    Certificate(Box<CertificateRequest>),
    /// Leave the cluster.
    Leave,
}

impl Request {
    /// Whether it changes the replicated state, so that it needs a disk that accepts writes.
    #[must_use]
    pub fn is_mutation(&self) -> bool {
        match self {
            Self::Deploy(request) => !request.dry_run,
            Self::Rollback(request) => !request.dry_run,
            Self::Migrate(request) => !request.dry_run,
            Self::Rebalance { dry_run } => !dry_run,
            Self::RotateSecret(request) => !request.dry_run,
            Self::Volume(request) => request.is_mutation(),
            Self::Down(_)
            | Self::Services(..)
            | Self::Rollout(..)
            | Self::SetAvailability(_)
            | Self::Run(_)
            | Self::Remove { .. }
            | Self::RemoveNode { .. }
            | Self::Rotate(_)
            | Self::PutSecret(..)
            | Self::SetLabels(_)
            | Self::Admit(_)
            | Self::Readmit(..)
            | Self::Upgrade(_)
            | Self::CreateGrant(..)
            | Self::RevokeGrant(_)
            | Self::Certificate(_)
            | Self::LockSecrets(_)
            | Self::Leave => true,
            Self::Explain(_)
            | Self::StartAttached(_)
            | Self::VolumeRemoved(_)
            | Self::UnlockSecrets(..) => false,
        }
    }

    /// Whether it only stops or removes something. Such a request is accepted even if the disk has too little free
    /// space for other changes.
    #[must_use]
    pub fn is_removal(&self) -> bool {
        match self {
            Self::Down(_)
            | Self::Remove { .. }
            | Self::PutSecret(_, None)
            | Self::RevokeGrant(_) => true,
            Self::Services(_, _, verb) => match verb {
                ServiceVerb::Stop(_) | ServiceVerb::Kill(_) | ServiceVerb::Remove { .. } => true,
                ServiceVerb::Start | ServiceVerb::Restart { .. } | ServiceVerb::Scale(_) => false,
            },
            Self::Deploy(_)
            | Self::Rollout(..)
            | Self::Rollback(_)
            | Self::Migrate(_)
            | Self::Explain(_)
            | Self::Rebalance { .. }
            | Self::SetAvailability(_)
            | Self::Run(_)
            | Self::StartAttached(_)
            | Self::Admit(_)
            | Self::Readmit(..)
            | Self::RemoveNode { .. }
            | Self::Rotate(_)
            | Self::PutSecret(_, Some(_))
            | Self::RotateSecret(_)
            | Self::SetLabels(_)
            | Self::VolumeRemoved(_)
            | Self::Volume(_)
            | Self::Upgrade(_)
            | Self::CreateGrant(..)
            | Self::Certificate(_)
            | Self::LockSecrets(_)
            | Self::UnlockSecrets(..)
            | Self::Leave => false,
        }
    }

    /// Whether it is a user's change. Concurrent changes of users are ordered by their timestamps, so this node needs a
    /// correct clock.
    #[must_use]
    pub fn is_user_change(&self) -> bool {
        match self {
            Self::Upgrade(request) => request.is_user_change(),
            Self::Volume(request) => request.is_user_change(),
            Self::Certificate(request) => request.is_user_change(),
            Self::Deploy(_)
            | Self::Down(_)
            | Self::Services(..)
            | Self::Rollout(..)
            | Self::Rollback(_)
            | Self::Migrate(_)
            | Self::Rebalance { .. }
            | Self::SetAvailability(_)
            | Self::Run(_)
            | Self::Remove { .. }
            | Self::RemoveNode { .. }
            | Self::Rotate(_)
            | Self::PutSecret(..)
            | Self::RotateSecret(_)
            | Self::SetLabels(_)
            | Self::LockSecrets(_)
            | Self::CreateGrant(..) => true,
            // A wrong clock must not keep a token valid. The removal is ordered after the grant even then.
            Self::RevokeGrant(_)
            | Self::Explain(_)
            | Self::StartAttached(_)
            | Self::Admit(_)
            | Self::Readmit(..)
            | Self::VolumeRemoved(_)
            | Self::UnlockSecrets(..)
            | Self::Leave => false,
        }
    }
}

/// The deployment of a model, with the options of `fizz up`.
#[derive(Clone, Debug, Default)]
pub struct DeployRequest {
    /// The canonical model. Ignored if there is a `parsed_model`.
    pub model: Value,
    /// The model, parsed in advance, as parsing a large one takes longer than a step may. The caller keeps a copy until
    /// the response, as dropping it takes long, too.
    pub parsed_model: Option<Arc<ParsedModel>>,
    /// The project's secrets, by their key in the Compose file.
    pub secrets: BTreeMap<String, SealedSecret>,
    /// The credentials of registries, by host.
    pub credentials: BTreeMap<String, SealedSecret>,
    /// The directory of the Compose file.
    pub working_dir: String,
    /// The Compose files.
    pub files: Vec<String>,
    /// The services to deploy. Empty means all.
    pub services: Vec<ServiceName>,
    /// Do not deploy their dependencies.
    pub no_deps: bool,
    /// Replace the containers of `services` even if nothing has changed. The number, which must not have been used
    /// before, changes their template hash.
    pub force_recreate: Option<u64>,
    /// Like `force_recreate`, for the dependencies of `services`.
    pub always_recreate_deps: Option<u64>,
    /// Keep containers even if their definition has changed.
    pub no_recreate: bool,
    /// Remove services that the model does not have.
    pub remove_orphans: bool,
    /// Services that the model does not have because their profiles are inactive. They are no orphans.
    pub inactive: Vec<ServiceName>,
    /// Create the containers without starting them.
    pub no_start: bool,
    /// The number of replicas, by service.
    pub scale: BTreeMap<ServiceName, u32>,
    /// The images that services are pinned to.
    pub images: BTreeMap<ServiceName, ImageId>,
    /// The grace period of replaced containers.
    pub grace: Option<Millis>,
    /// Create new anonymous volumes for replaced containers.
    pub renew_volumes: bool,
    /// Refuse if the deployment is no longer at this version.
    pub if_version: Option<u64>,
    /// Change only secrets: services keep their number of replicas, and stopped services stay stopped.
    pub only_secrets: bool,
    /// Only plan the change.
    pub dry_run: bool,
    /// The ports and names that other programs of this machine use.
    pub external_uses: Option<BTreeSet<ExternalUse>>,
    /// The external volumes of the project whose data is only on this machine.
    pub external_volumes: BTreeSet<String>,
}

impl DeployRequest {
    /// The number that changes a service's template hash, if its containers must be replaced even if nothing has
    /// changed.
    #[must_use]
    pub(super) fn recreate_nonce(&self, service: &ServiceSpec) -> Option<u64> {
        // An init container runs again with its service.
        let service_name = service.initialized_service().unwrap_or(service.name.as_str());
        let is_named = self.services.is_empty()
            || self.services.iter().any(|service| service.as_str() == service_name);
        if is_named { self.force_recreate } else { self.always_recreate_deps }
    }
}

/// A new value for a named secret.
#[derive(Clone, Debug)]
pub struct RotateSecretRequest {
    /// The secret.
    pub secret: SecretPath,
    /// The new value.
    pub sealed: SealedSecret,
    /// The deployments of the projects that mount the secret, from [`super::deployments_for_rotation`].
    pub deployments: Vec<DeployRequest>,
    /// Only plan the change.
    pub dry_run: bool,
}

/// The removal of a deployment, with the options of `fizz down`.
#[derive(Clone, Debug)]
pub struct DownRequest {
    /// The project's name.
    pub project: ProjectName,
    /// The services to remove. Empty means the whole deployment.
    pub services: Vec<ServiceName>,
    /// Whether to remove the volumes, too.
    pub volumes: bool,
    /// The images to remove, too.
    pub images: Option<RemovedImages>,
    /// The grace period of the containers.
    pub grace: Option<Millis>,
}

/// The images that are removed with a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovedImages {
    /// Images of services without an `image` in the Compose file.
    Local,
    /// All images that its services use.
    All,
}

/// An operation on services.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServiceVerb {
    /// Start their containers.
    Start,
    /// Stop their containers, with this grace period, and keep them.
    Stop(Option<Millis>),
    /// Restart their containers.
    Restart {
        /// The grace period of the containers.
        grace: Option<Millis>,
        /// Do not restart their dependents with them.
        no_deps: bool,
    },
    /// Send their containers this signal. Containers that exit because of it are not restarted.
    Kill(String),
    /// Remove their stopped containers.
    Remove {
        /// Remove running containers, too.
        force: bool,
        /// With anonymous volumes.
        volumes: bool,
    },
    /// Set the number of replicas, by service.
    Scale(BTreeMap<ServiceName, u32>),
}

/// An operation on rollouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RolloutVerb {
    /// Update no further replica until the rollout is resumed.
    Pause,
    /// Resume a paused rollout.
    Resume,
    /// Update all replicas, not only the canaries.
    Promote,
    /// Roll back to the previous template.
    Abort,
}

impl RolloutVerb {
    /// Whether it has an effect on a rollout at this stage.
    #[must_use]
    pub fn applies_to(self, stage: Stage) -> bool {
        match (self, stage) {
            (Self::Pause, Stage::Progressing | Stage::Canary | Stage::RollingBack)
            | (Self::Resume, Stage::Paused)
            | (Self::Promote, Stage::Canary)
            | (Self::Abort, Stage::Progressing | Stage::Canary | Stage::Paused) => true,
            (Self::Pause, Stage::Done | Stage::Paused)
            | (
                Self::Resume,
                Stage::Done | Stage::Progressing | Stage::Canary | Stage::RollingBack,
            )
            | (
                Self::Promote,
                Stage::Done | Stage::Progressing | Stage::Paused | Stage::RollingBack,
            )
            | (Self::Abort, Stage::Done | Stage::RollingBack) => false,
        }
    }

    /// The condition under which it has an effect, as text for users.
    pub(super) fn required_condition(self) -> &'static str {
        match self {
            Self::Pause | Self::Abort => "is being updated",
            Self::Resume => "has a paused update",
            Self::Promote => "waits with canaries",
        }
    }
}

/// The rollback of a deployment to an earlier version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RollbackRequest {
    /// The project's name.
    pub project: ProjectName,
    /// The service to roll back. `None` means the whole deployment.
    pub service: Option<ServiceName>,
    /// The target version. `None` means the last one that differs from the current version.
    pub version: Option<u64>,
    /// A prefix of the target's content hash, if several revisions have this version.
    pub content: Option<String>,
    /// Refuse if the deployment is no longer at this version.
    pub if_version: Option<u64>,
    /// Only plan the change.
    pub dry_run: bool,
}

/// The deployment whose networks are to span the nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MigrateRequest {
    /// The project's name.
    pub project: ProjectName,
    /// Refuse if the deployment is no longer at this version.
    pub if_version: Option<u64>,
    /// Only plan the change.
    pub dry_run: bool,
}

/// A one-off container of a service (`fizz run`).
#[derive(Clone, Debug)]
pub struct RunRequest {
    /// The project's name.
    pub project: ProjectName,
    /// The service's name.
    pub service: ServiceName,
    /// The container's name. `None` means a generated one.
    pub name: Option<ContainerName>,
    /// The definition of the container, as the service's canonical definition with the changes of `fizz run`.
    pub definition: Value,
    /// Do not start the service's dependencies.
    pub no_deps: bool,
    /// Remove the container when it has exited.
    pub remove: bool,
    /// Wait for [`Request::StartAttached`] before the start, so that a client can attach first.
    pub waits_for_attach: bool,
}

/// The response to a request that was carried out. Its writes are durable.
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    /// The request was carried out, and there is nothing to return.
    Done,
    /// The plan of a deployment, which was applied unless it was a dry run.
    Planned(Box<DeploymentPlan>),
    /// A one-off container was recorded.
    Recorded(ContainerId),
    /// The explanation of a service's placement.
    Explained(Box<PlacementExplanation>),
    /// The moves of replicas.
    Moves(Vec<Move>),
    /// The plans of the deployments that a secret's new value requires, by project.
    SecretRotated(Vec<(ProjectName, DeploymentPlan)>),
    /// The cluster's secrets have this new lock, or their lock was removed.
    SecretsLocked(LockId),
}

/// The explanation of a service's placement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacementExplanation {
    /// The slots with their nodes, and the reason for each.
    pub assignments: Vec<(Slot, NodeId, String)>,
    /// The slots that no node can run, and the reasons.
    pub unplaced: Vec<(Slot, String)>,
    /// The reasons against each node; empty if it is suitable.
    pub nodes: Vec<(NodeId, Vec<String>)>,
    /// The services that it is colocated with.
    pub colocated_with: Vec<ServiceName>,
}

/// The plan of a deployment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeploymentPlan {
    /// The deployment's version before.
    pub version_before: u64,
    /// The deployment's version after.
    pub version: u64,
    /// The planned change of each service.
    pub services: Vec<PlannedService>,
    /// The keys of the networks that are created.
    pub networks: Vec<String>,
    /// The keys of the volumes that are created.
    pub volumes: Vec<String>,
    /// The services that are not in the model, but are kept.
    pub orphans: Vec<ServiceName>,
    /// Whether its networks span the nodes.
    pub overlay: bool,
    /// The services that can run only on one node.
    pub required_nodes: Vec<RequiredNode>,
    /// The errors that prevent the deployment, if it is a dry run.
    pub errors: Vec<FieldError>,
    /// The services that would wait for a suitable node, with the reasons, if it is a dry run.
    pub unplaced: Vec<FieldError>,
}

/// The planned change of a service.
#[derive(Clone, Debug, PartialEq)]
pub struct PlannedService {
    /// The service's name.
    pub service: ServiceName,
    /// The planned action.
    pub action: PlannedAction,
    /// The number of replicas before.
    pub replicas_before: u32,
    /// The number of replicas after.
    pub replicas_after: u32,
    /// Its definition before, as JSON.
    pub definition_before: Option<Arc<str>>,
    /// Its definition after.
    pub definition_after: Option<Arc<str>>,
}

impl PlannedService {
    /// The changes of its definition, field by field. None if the service is created or removed.
    #[must_use]
    pub fn changes(&self) -> Vec<Change> {
        if self.definition_before == self.definition_after {
            return vec![];
        }
        let read = |definition: &Option<Arc<str>>| definition.as_ref()?.parse::<Value>().ok();
        let definitions = read(&self.definition_before).zip(read(&self.definition_after));
        definitions.map(|(before, after)| diff::changes(&before, &after)).unwrap_or_default()
    }
}

/// The planned action for a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlannedAction {
    /// The service is new.
    Create,
    /// Its containers are replaced.
    Replace,
    /// Its definition changes, but its containers are kept.
    Update,
    /// Only its number of replicas changes.
    Scale,
    /// It is stopped, and its containers are started.
    Start,
    /// The service does not change.
    Keep,
    /// The service is removed.
    Remove,
}

/// A service that can run only on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequiredNode {
    /// The service's name.
    pub service: ServiceName,
    /// The location of its data, if it has any in paths or volumes of a node.
    pub data: Option<DataLocation>,
    /// The node that has its locally built image, if it uses one.
    pub image: Option<NodeId>,
    /// The node on which its replicas start. It is written to the service's record, so that all nodes compute the same
    /// placement.
    pub(super) starts_on: Option<NodeId>,
}

/// The location of a service's data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataLocation {
    /// The node that has the data.
    pub node: NodeId,
    /// The paths or volumes that have the data.
    pub paths: Vec<String>,
    /// Whether no node is known to have the data. The service then starts on this node, which creates it.
    pub is_new: bool,
}

/// The admission of a node to the cluster.
#[derive(Clone, Debug)]
pub struct AdmitRequest {
    /// The node's id.
    pub node: NodeId,
    /// The node's name.
    pub name: NodeName,
    /// The node's version of Fizz.
    pub version: String,
    /// The writer id of the node.
    pub writer: WriterId,
    /// The age recipient that the cluster's keys are wrapped for.
    pub age_recipient: String,
    /// The address at which the node listens.
    pub address: SocketAddr,
    /// Who admitted the node, and how.
    pub admission: Admission,
}

/// A new lock for the cluster's secrets, or the removal of their lock.
#[derive(Clone)]
pub struct LockRequest {
    /// The new lock's key.
    pub key: Key,
    /// Whether secrets are locked with the key. If not, the lock is removed.
    pub is_locked: bool,
    /// The identity that secrets are sealed to.
    pub identity: Zeroizing<String>,
}

impl std::fmt::Debug for LockRequest {
    /// Never shows the key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LockRequest(is_locked: {})", self.is_locked)
    }
}

/// A new cluster key, wrapped for each member that must get it.
#[derive(Clone, Debug)]
pub struct KeyRotation {
    /// The key's epoch, which follows the newest one.
    pub epoch: Epoch,
    /// The key, which the daemon has already stored on disk.
    pub key: Key,
    /// The wrapped key for each other member.
    pub wrapped: BTreeMap<NodeId, SealedSecret>,
}

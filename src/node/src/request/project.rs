//! The requests that change a project or its services.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{SealedSecret, SecretPath, Stage};
use fizz_model::{
    ContainerName, ImageId, Millis, NodeId, ProjectName, ServiceName, Slot, spec::ServiceSpec,
};
use fizz_scheduler::TakenPortOrName;
use serde_json::Value;

use crate::ParsedCompose;

/// The deployment of a Compose model, with the options of `fizz up`.
#[derive(Clone, Debug, Default)]
pub struct DeployRequest {
    /// The merged and normalized Compose files, as `fizz config` prints them. Ignored if there is a `parsed_compose`.
    pub model: Value,
    /// The model, parsed in advance, as parsing a large one takes longer than the event loop may block. The caller
    /// keeps a copy until the response, as dropping it takes long, too.
    pub parsed_compose: Option<Arc<ParsedCompose>>,
    /// The project's secrets, encrypted, by their key in the Compose file.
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
    /// before, changes their template hash, which decides whether containers are up to date.
    pub force_recreate: Option<u64>,
    /// Like `force_recreate`, for the dependencies of `services`.
    pub always_recreate_deps: Option<u64>,
    /// Keep containers even if their definition has changed.
    pub no_recreate: bool,
    /// Remove services that the model does not have.
    pub remove_orphans: bool,
    /// Services that the model does not have because their profiles are inactive. They are no orphans.
    pub disabled_by_profile: Vec<ServiceName>,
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
    pub taken_ports_and_names: Option<BTreeSet<TakenPortOrName>>,
    /// The external volumes of the project whose data is only on this machine.
    pub external_volumes: BTreeSet<String>,
    /// The replicas that take over data from containers of Docker Compose on this machine, and so must run here.
    pub adopted_replicas: BTreeSet<(ServiceName, Slot)>,
    /// The nodes that have local volumes with the names that the project uses, if the nodes were asked.
    pub existing_volumes: BTreeMap<String, BTreeSet<NodeId>>,
    /// Whether the client may read all projects, so that the plan may name them.
    pub sees_other_projects: bool,
}

impl DeployRequest {
    /// The number that changes a service's template hash, if its containers must be replaced even if nothing has
    /// changed.
    #[must_use]
    pub(crate) fn recreate_nonce(&self, service: &ServiceSpec) -> Option<u64> {
        // An init container runs again with its service.
        let service_name = service.init_container_of().unwrap_or(service.name.as_str());
        let is_named = self.services.is_empty()
            || self.services.iter().any(|service| service.as_str() == service_name);
        if is_named { self.force_recreate } else { self.always_recreate_deps }
    }
}

/// A new value for a secret of `fizz secret create`.
#[derive(Clone, Debug)]
pub struct RotateSecretRequest {
    /// The secret.
    pub secret: SecretPath,
    /// The new value.
    pub sealed: SealedSecret,
    /// The deployments of the projects that mount the secret, from [`crate::deployments_for_rotation`].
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
    /// Restart `update_config.parallelism` of their replicas at a time.
    RollingRestart {
        /// The grace period of the containers.
        grace: Option<Millis>,
        /// Do not restart their dependents after them.
        no_deps: bool,
    },
    /// Stop their replicas with this number, with this grace period.
    StopReplica(Slot, Option<Millis>),
    /// Restart their replicas with this number, with this grace period.
    RestartReplica(Slot, Option<Millis>),
    /// Let the pending changes of their groups continue without the members that are missing.
    Force,
}

impl ServiceVerb {
    /// Whether it only stops or removes containers.
    pub(super) fn is_removal(&self) -> bool {
        match self {
            Self::Stop(_)
            | Self::StopReplica(..)
            | Self::Kill(_)
            | Self::Remove { .. }
            | Self::Force => true,
            Self::Start
            | Self::Restart { .. }
            | Self::RollingRestart { .. }
            | Self::RestartReplica(..)
            | Self::Scale(_) => false,
        }
    }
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
    /// Roll back to the previous version of the service.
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
    pub(crate) fn required_condition(self) -> &'static str {
        match self {
            Self::Pause => "is being updated",
            Self::Abort => "is being updated from an earlier version",
            Self::Resume => "has a paused update",
            Self::Promote => "has canaries waiting for promotion",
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
    /// Run the migrations and jobs of the target version again.
    pub runs_migrations: bool,
    /// Refuse if the deployment is no longer at this version.
    pub if_version: Option<u64>,
    /// Only plan the change.
    pub dry_run: bool,
}

/// The deployment whose networks are to move to the mesh, which spans the nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MigrateToMeshRequest {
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
    /// The definition of the container, as the service's normalized Compose definition with the changes of `fizz run`.
    pub definition: Value,
    /// Do not start the service's dependencies.
    pub no_deps: bool,
    /// Remove the container when it has exited.
    pub remove: bool,
    /// Wait for [`super::Request::StartAttached`] before the start, so that a client can attach first.
    pub waits_for_attach: bool,
}

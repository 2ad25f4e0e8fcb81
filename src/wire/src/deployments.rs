//! Deployments: requests to deploy, plans, and the state of deployments.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

use super::{RegistryCredentials, Service, text_enum::text_enum};

text_enum! {
    /// What a deployment does to a service.
    pub enum PlannedAction {
        /// The service is new.
        Create = "create",
        /// The service's containers are replaced.
        Replace = "replace",
        /// The service changes, and its containers are kept.
        Update = "update",
        /// The number of replicas changes.
        Scale = "scale",
        /// The stopped service starts.
        Start = "start",
        /// Nothing changes.
        Keep = "keep",
        /// The service is removed with its containers.
        Remove = "remove",
    }
}

text_enum! {
    /// What makes a deployment replace the containers of a service.
    pub enum ReplaceCause {
        /// Fields that can't be changed on a running container have changed.
        Definition = "definition",
        /// The image changes.
        Image = "image",
        /// The contents of a config change, or of a mounted file that is copied to the nodes.
        Config = "config",
        /// The value of a secret changes.
        Secret = "secret",
        /// Networks that are local to one node become networks that span all nodes.
        Network = "network",
        /// The service is a job that runs before each version of another service, and that service changes.
        Dependent = "dependent",
        /// `force_recreate` is set, or was set when the current containers were created.
        Forced = "forced",
        /// The containers were created from an earlier definition, and `no_recreate` kept them.
        Outdated = "outdated",
    }
}

text_enum! {
    /// The images that are removed with a deployment.
    pub enum RemovedImages {
        /// Images of services without `image` in the Compose file, which were built.
        Local = "local",
        /// All images that its services use.
        All = "all",
    }
}

/// A request to deploy a project: the canonical model, and how to apply it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Deploy {
    /// The canonical model, as `fizz config --format json` prints it (with `$` not escaped), including the contents of
    /// configs.
    #[schema(value_type = Object)]
    pub model: Value,
    /// The bytes of the file and environment secrets, by their key, in base64.
    #[serde(default)]
    pub secrets: BTreeMap<String, String>,
    /// Registry credentials that its images may need.
    #[serde(default)]
    pub credentials: Vec<RegistryCredentials>,
    /// The directory of the Compose file, for listings.
    #[serde(default)]
    pub working_dir: String,
    /// The Compose files, for listings.
    #[serde(default)]
    pub files: Vec<String>,
    /// Deploy only these services, and their dependencies unless `no_deps` is set; empty means all.
    #[serde(default)]
    pub services: Vec<String>,
    /// Do not deploy the dependencies of `services`.
    #[serde(default)]
    pub no_deps: bool,
    /// Replace the containers of `services`, or all if that is empty, even if nothing changed.
    #[serde(default)]
    pub force_recreate: bool,
    /// Replace the containers of the dependencies of `services` even if nothing changed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub always_recreate_deps: bool,
    /// Keep containers even if something changed.
    #[serde(default)]
    pub no_recreate: bool,
    /// Remove services of the project that the model does not have.
    #[serde(default)]
    pub remove_orphans: bool,
    /// Services that are missing from the model because their profiles are not active. If they are deployed, they are
    /// kept and do not count as orphans.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inactive: Vec<String>,
    /// Create everything, and start nothing (`fizz up --no-start`, `fizz create`).
    #[serde(default)]
    pub no_start: bool,
    /// The number of replicas by service. It overrides the model.
    #[serde(default)]
    pub scale: BTreeMap<String, u32>,
    /// The image id that each service's containers must run, where the image is on the node already.
    #[serde(default)]
    pub images: BTreeMap<String, String>,
    /// How long replaced containers may take to stop.
    #[serde(default)]
    pub timeout_ms: Option<u64>,
    /// Create new anonymous volumes for replaced containers.
    #[serde(default)]
    pub renew_anon_volumes: bool,
    /// Refuse if the deployment is no longer at this version (see [`Plan::version`]).
    #[serde(default)]
    pub if_version: Option<u64>,
    /// Only return the plan, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
    /// Whether the model's strings escape each `$` as `$$`, as `fizz config` prints them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub escaped: bool,
    /// Take over the data of the project's Docker Compose containers on this node. Unless `dry_run` is set, they must
    /// have been set aside.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adopt: bool,
    /// Deploy even if this node reaches fewer than half of the nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// What a deployment changes.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Plan {
    /// The project.
    pub project: String,
    /// The deployment's version before the change; 0 if there is no deployment. It can be sent as
    /// [`Deploy::if_version`].
    pub version: u64,
    /// The changes of each service.
    pub services: Vec<ServicePlan>,
    /// Networks that are created.
    pub networks: Vec<String>,
    /// Volumes that are created.
    pub volumes: Vec<String>,
    /// Deployed services that the model does not have, and that are not removed.
    pub orphans: Vec<String>,
    /// Whether the project's networks span the nodes.
    pub overlay: bool,
    /// Services that can run on one node only, because of their data or image.
    #[serde(default)]
    pub tied: Vec<TiedService>,
    /// The new services that never run twice, although they do not set `x-fizz.partition`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub runs_once: Vec<String>,
    /// In a dry run: the errors that prevent the deployment. If there are any, `fizz up` starts nothing.
    #[serde(default)]
    pub errors: Vec<PlanError>,
    /// In a dry run: the services that no node could run, with the reasons.
    #[serde(default)]
    pub unplaced: Vec<PlanError>,
    /// Parts of the model that can be deployed, but will not work as specified.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<PlanError>,
    /// What happens to data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data: Vec<super::DataChange>,
    /// In a dry run: the host paths that services begin to read, and at which no node is known to have files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_paths: Vec<String>,
    /// The HTTP routes that become reachable, or whose access restrictions change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<super::HttpRoute>,
    /// The imports from other clusters that change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub imports: Vec<ImportPlan>,
    /// The records that new hosts get at DNS providers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dns_records: Vec<super::PlannedDnsRecord>,
}

/// The change of an import.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportPlan {
    /// Its name in the project.
    pub name: String,
    /// `create`, `update` or `remove`.
    pub action: PlannedAction,
    /// The service in the exporting clusters, as `PROJECT/SERVICE`.
    pub service: String,
    /// Those clusters, in the order of preference.
    pub from: Vec<String>,
}

/// Why a part of a model can't be deployed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlanError {
    /// The path of the part in the model: `["services", "web", "ports"]`.
    pub path: Vec<String>,
    /// The problem, and how to fix it.
    pub message: String,
}

/// A service that can run on one node only, because of its data or image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TiedService {
    /// The service.
    pub service: String,
    /// The name of the node.
    pub node: String,
    /// Whether that is the responding node.
    pub here: bool,
    /// The paths and volumes on that node with the service's data. If empty, the node has the image that was built for
    /// the service.
    pub paths: Vec<String>,
    /// Whether no node is known to have the data yet. The service then starts with the current content of these paths.
    pub new: bool,
}

/// What a deployment changes about one service.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ServicePlan {
    /// The service.
    pub service: String,
    /// What the deployment does to the service.
    pub action: PlannedAction,
    /// The number of replicas before.
    pub replicas_before: u32,
    /// The number of replicas after.
    pub replicas_after: u32,
    /// The fields that change.
    pub changes: Vec<FieldChange>,
    /// Why the containers are replaced. At least one reason if the action is `replace`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reasons: Vec<ReplaceReason>,
    /// Set if the service changes to a version that was deployed before and rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rolled_back: Option<RolledBack>,
}

/// One reason why the containers of a service are replaced.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ReplaceReason {
    /// What changes.
    pub cause: ReplaceCause,
    /// The key of the config or the secret, or the name of the dependent service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The path of the config or the secret in the container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// The digest or id of the current image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// The digest or id of the new image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

/// A version of a service that was rolled back.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct RolledBack {
    /// The last version of the deployment that had it.
    pub version: u64,
    /// Why its rollout failed, if that is known.
    pub failure: Option<String>,
}

/// One field that changes. Values whose names say that they are credentials are `(hidden)`.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct FieldChange {
    /// Its path in the service: `environment.LOG_LEVEL`.
    pub path: String,
    /// The value before; absent when it was not set.
    pub before: Option<Value>,
    /// The value after; absent when it is removed.
    pub after: Option<Value>,
}

/// The response to a deployment, sent once it is saved to disk.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Deployed {
    /// The deployment's version now.
    pub version: u64,
    /// What changes.
    pub plan: Plan,
    /// The id of the last event before the change, for `since` of `/v1/events`.
    pub event: u64,
}

/// A deployed project.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Deployment {
    /// Its name.
    pub name: String,
    /// Its version, which increases with every change.
    pub version: u64,
    /// The directory of its Compose file.
    pub working_dir: String,
    /// Its Compose files.
    pub files: Vec<String>,
    /// When it was last changed.
    pub updated_ms: u64,
    /// Its services.
    pub services: Vec<Service>,
    /// Whether it is being removed.
    pub removing: bool,
}

/// The response to a change, sent once it is saved to disk.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Accepted {
    /// The id of the last event before the change, for `since` of `/v1/events`.
    pub event: u64,
}

/// The query of a request to remove a deployment.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct RemoveDeployment {
    /// Remove its volumes, too: those that the Compose file declares, and anonymous ones.
    #[serde(default)]
    pub volumes: bool,
    /// Which of its images to remove, too; none by default.
    #[serde(default)]
    #[param(inline)]
    pub images: Option<RemovedImages>,
    /// How long containers may take to stop.
    #[serde(default)]
    pub timeout_ms: Option<u64>,
    /// Remove only these services, separated by commas; empty means all.
    #[serde(default)]
    pub services: String,
    /// Remove orphans, too. Without `services` they are always removed.
    #[serde(default)]
    pub remove_orphans: bool,
}

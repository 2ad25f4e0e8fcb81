//! Specs: the desired state of a Compose project, as types.
//!
//! `compose::decode` creates them from the Compose files after these were merged and normalized, and validates them. An
//! `Option` is `None` if the Compose file does not set the value. Then the default of the runtime or the image applies.

mod container;
mod deploy;
mod extension;
mod auto_update;
mod x_fizz;
mod file_server;
mod file_set;
mod health;
mod http;
mod http_filters;
mod identity;
mod limits;
mod mount;
mod network_mode;
mod placeholder;
mod secret_reference;
mod placement;
mod port;
mod released;
mod resource;
mod security;
mod volume_backup;
mod volumes_from;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub use auto_update::{AutoUpdateSpec, ImageSeries, TagVersion, UpdateTrack};
pub use container::{CommandLine, ContainerSpec, HookSpec, LoggingSpec};
pub use deploy::{
    Dependency, DependencyCondition, DeployMode, DeploySpec, FailureAction, REPLICAS_MAX,
    RestartCondition, RestartSpec, UpdateOrder, UpdateSpec,
};
pub use extension::{
    ExtendedProject, ExtendedService, Mask, MaskJob, ProjectExtension, ServiceExtension,
};
pub use file_server::{FileProtocol, FileServer};
pub use file_set::FileSetUse;
pub use health::{HealthSpec, HealthTest, HttpCheck, Monitor, PrimaryCheck, TcpCheck};
pub use http::{BackendProtocol, HeaderEdits, HttpRoute, PathMatch, RouteTls, ThirdPartyProxy};
pub use http_filters::{Cors, ForwardAuth, RateLimit, Redirect, RouteFilters, StickyCookie};
pub use identity::Identity;
pub use limits::{
    BlkioSpec, ByteRate, DeviceRequest, DeviceSpec, IoRate, IoWeight, ResourceLimits, Ulimit,
};
pub use mount::{BindMount, FileMount, Mount, MountKind, Propagation};
pub use network_mode::{GatewayPriority, NetworkAttachment, NetworkMode};
pub use placeholder::{Placeholder, swarm_service_name};
pub use placement::{Constraint, InvalidPlacement, NodeAttribute, PlacementSpec, SpreadLabel};
pub use port::{PortSpec, Protocol, PublishedPorts};
pub use resource::{
    ConfigSpec, IpamPool, IpamSpec, NetworkSpec, SecretSpec, VolumeSpec, bind_source,
    is_node_local_volume, replica_of_volume, replica_volume_name,
};
pub use secret_reference::SecretReference;
pub use security::{DEFAULT_CAPABILITIES, NamespaceMode, Security};
pub use volume_backup::{
    BackupCommand, BackupCredential, BackupRepository, BackupRepositoryKind, BackupSpec, S3Options,
};
pub use volumes_from::VolumesSource;
pub use x_fizz::{
    Affinity, ConcurrencyPolicy, CronSpec, ExportSpec, IngressSpec, JobSpec, MissedRunPolicy,
    NetworkPartitionMode, ServiceFizzSettings, StandbyCopySpec, VolumeFizzSettings, VolumeSharing,
};

use super::{
    ContainerName, GroupName, ProjectName, ServiceKey, ServiceName, federation::ImportSource,
};

/// The spec of a project, from one Compose file or several merged ones.
#[derive(Clone, Debug, PartialEq)]
pub struct ProjectSpec {
    /// The project's name.
    pub name: ProjectName,
    /// Its services. Versions of the project share the specs of unchanged services.
    pub services: BTreeMap<ServiceName, Arc<ServiceSpec>>,
    /// Its networks, by their key in the file.
    pub networks: BTreeMap<String, NetworkSpec>,
    /// Its volumes, by their key in the file.
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// Its configs, by their key in the file.
    pub configs: BTreeMap<String, ConfigSpec>,
    /// Its secrets, by their key in the file.
    pub secrets: BTreeMap<String, SecretSpec>,
    /// Fizz's own settings: the `x-fizz` extension field at the top level of the Compose file.
    pub x_fizz: ProjectFizzSettings,
}

impl ProjectSpec {
    /// The services of each `x-fizz.group`.
    #[must_use]
    pub fn groups(&self) -> BTreeMap<GroupName, BTreeSet<ServiceName>> {
        let mut groups: BTreeMap<GroupName, BTreeSet<ServiceName>> = BTreeMap::new();
        for (name, service) in &self.services {
            if let Some(group) = &service.x_fizz.group {
                groups.entry(group.clone()).or_default().insert(name.clone());
            }
        }
        groups
    }

    /// The volume that has a name in the runtime, for one replica or for all.
    #[must_use]
    pub fn volume_named(&self, name: &str) -> Option<&VolumeSpec> {
        self.volumes.values().find(|volume| volume.has_name(name))
    }

    /// Everything that can have HTTP routes: its services, and the stand-ins of its imports.
    pub fn route_targets(&self) -> impl Iterator<Item = &ServiceSpec> {
        let stand_ins = self.x_fizz.imports.values().map(|import| &import.stand_in);
        self.services.values().chain(stand_ins).map(AsRef::as_ref)
    }

    /// The keys under which the Compose file has the HTTP routes of a service or an import.
    #[must_use]
    pub fn routes_path<'a>(&self, target: &'a ServiceName) -> [&'a str; 4] {
        if self.x_fizz.imports.contains_key(target) {
            ["x-fizz", "import", target.as_str(), "http"]
        } else {
            ["services", target.as_str(), "x-fizz", "http"]
        }
    }
}

/// `x-fizz` at the top level of a Compose file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProjectFizzSettings {
    /// The default behaviour of its services during a network partition.
    pub partition: Option<NetworkPartitionMode>,
    /// `import`: services of other clusters, by the names that they have in this project.
    pub imports: BTreeMap<ServiceName, ImportSpec>,
}

/// A service that a project imports.
#[derive(Clone, Debug, PartialEq)]
pub struct ImportSpec {
    /// The service, as the exporting clusters name it.
    pub service: ServiceKey,
    /// The clusters that have it, in the order of preference.
    pub from: Vec<ImportSource>,
    /// The networks on which the import's name resolves, by their keys in the file.
    pub networks: BTreeSet<String>,
    /// A service without containers that has the import's name and HTTP routes.
    pub stand_in: Arc<ServiceSpec>,
}

/// The label of an init container that names its service.
pub const INIT_SERVICE_LABEL: &str = "fizz.init-of";

/// The spec of a service.
#[derive(Clone, Debug, PartialEq)]
pub struct ServiceSpec {
    /// The service's name.
    pub name: ServiceName,
    /// `container_name`, which allows one replica only.
    pub container_name: Option<ContainerName>,
    /// The services that it waits for before it starts.
    pub depends_on: BTreeMap<ServiceName, Dependency>,
    /// The number of its containers, their placement, and how they are updated.
    pub deploy: DeploySpec,
    /// When the image is pulled from its registry.
    pub pull: PullPolicy,
    /// Whether it has `build:`. `fizz up` builds the image before it deploys the service.
    pub has_build: bool,
    /// Whether `fizz up` shows its output.
    pub attach: bool,
    /// The spec of each container.
    pub container: ContainerSpec,
    /// Fizz's own settings: the service's `x-fizz` extension field.
    pub x_fizz: ServiceFizzSettings,
    /// The services of its init containers, which are jobs, in the order in which they run.
    pub init_containers: Vec<ServiceName>,
}

impl ServiceSpec {
    /// Whether it can run only on nodes that have its image, as no registry has it. If an image is never pulled and the
    /// service has several replicas, all nodes are assumed to have it.
    #[must_use]
    pub fn needs_local_image(&self) -> bool {
        self.has_build
            || (self.pull == PullPolicy::Never && self.deploy.mode == DeployMode::Replicated(1))
    }

    /// For an init container: the name of its service.
    #[must_use]
    pub fn init_container_of(&self) -> Option<&str> {
        self.container.labels.get(INIT_SERVICE_LABEL).map(String::as_str)
    }

    /// The jobs that must complete for each version of it before that version is rolled out.
    pub fn pre_rollout_jobs(&self) -> impl Iterator<Item = &ServiceName> {
        self.x_fizz.pre_deploy.iter().chain(&self.init_containers)
    }
}

/// When to pull an image from its registry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PullPolicy {
    /// If the node does not have it.
    #[default]
    Missing,
    /// On each `fizz up`.
    Always,
    /// Never.
    Never,
    /// Never, as `fizz up` builds it each time.
    Build,
    /// If the node's copy is older than this many seconds.
    OlderThanSeconds(u64),
}

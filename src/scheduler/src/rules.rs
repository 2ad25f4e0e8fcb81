//! The placement rules of one service, computed once from its Compose definition.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_model::{
    GroupName, LocalResource, ServiceKey, ServiceName, Slot,
    spec::{
        Constraint, MountKind, NetworkPartitionMode, NodeAttribute, ProjectSpec, ResourceLimits,
        ServiceExtension, ServiceSpec, VolumeSharing, VolumeSpec, is_node_local_volume,
        replica_of_volume,
    },
};

use super::{
    affinities::colocated_with,
    bindings::ReplicaBindings,
    devices::DeviceClaim,
    local_resources,
    mounted_data::mounted_data,
    node_info::{
        NodeEntry, NodeInfo, NodeTable, RuntimeAvailability, Schedulability, architecture,
    },
    read_paths::{ReadPath, paths_written_in},
    rejection::Rejection,
    usage::{HostPort, ResourceClaim},
};

/// The placement rules of a service, and the resources that each of its containers uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacementRules {
    pub(super) constraints: Vec<Constraint>,
    /// The node labels that are required, with their values.
    pub(super) labels: BTreeMap<String, String>,
    /// The names of the allowed nodes; empty allows all.
    pub(super) nodes: Vec<String>,
    pub(super) platform: Platform,
    /// The networks that the node's container engine must have.
    engine_networks: Vec<String>,
    /// The labels whose values the replicas are spread over.
    pub(super) spread: Vec<String>,
    pub(super) per_node_max: Option<u32>,
    /// Services that must run on the same node.
    pub(super) affinities: Vec<ServiceKey>,
    /// Services that must not run on the same node.
    pub(super) anti_affinities: Vec<ServiceKey>,
    /// Services with an anti-affinity for this one.
    pub(super) avoided_by: Vec<ServiceKey>,
    /// All services of its group (`x-fizz.group`), including itself. Empty if it is in none.
    pub(super) group_services: Vec<ServiceKey>,
    resource_claim: Arc<ResourceClaim>,
    /// The runtime's names of the local volumes that the project creates.
    pub(super) volumes: Vec<String>,
    /// The runtime's names of the external volumes.
    pub(super) external_volumes: Vec<String>,
    /// The volumes with `sharing: per_replica`, by their names without a replica's number.
    replica_volumes: Vec<String>,
    /// Whether it mounts a volume with `sharing: shared`.
    shares_volume: bool,
    pub(super) bindings: ReplicaBindings,
    /// The paths of bind mounts with the service's data.
    paths: Vec<String>,
    /// The paths of bind mounts that no service of the project writes to.
    pub(super) read_paths: Vec<ReadPath>,
    /// The volumes that a plugin may keep on one node, as nodes advertise them.
    pub(super) plugin_volumes: Vec<String>,
    /// Those of its volumes and paths that have scratch data.
    disposable: Vec<String>,
    /// The service's locally built image, as nodes advertise it.
    pub(super) image: Option<String>,
    partition: Option<NetworkPartitionMode>,
    writes_local_volumes: bool,
}

/// The operating system and the architecture that a service requires.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Platform {
    os: Option<String>,
    /// The architectures as Docker names them, of which a node must run one. Empty allows all.
    architectures: Vec<String>,
    /// The platform as the Compose file spells it.
    text: String,
}

/// What a service's placement rules need to know about the other services of its project.
#[derive(Clone, Debug, Default)]
pub struct ServiceRelations {
    /// For each service, the services with an anti-affinity for it.
    avoided_by: BTreeMap<ServiceName, BTreeSet<ServiceName>>,
    /// The services of each group.
    groups: BTreeMap<GroupName, BTreeSet<ServiceName>>,
    /// The host paths that any of the services writes to, except global ones.
    written_paths: BTreeSet<String>,
    /// The same with those of global services.
    all_written_paths: BTreeSet<String>,
}

impl ServiceRelations {
    /// The relations of a project's services.
    #[must_use]
    pub fn from_project(project: &ProjectSpec) -> Self {
        let mut relations = Self {
            written_paths: local_resources::written_paths(project),
            all_written_paths: paths_written_in(project),
            groups: project.groups(),
            ..Self::default()
        };
        for service in project.services.values() {
            let anti_affinities =
                service.x_fizz.affinities.iter().filter(|affinity| !affinity.is_near);
            for affinity in anti_affinities.filter(|affinity| affinity.service != service.name) {
                relations
                    .avoided_by
                    .entry(affinity.service.clone())
                    .or_default()
                    .insert(service.name.clone());
            }
        }
        relations
    }
}

impl PlacementRules {
    /// The rules of a service of a project.
    #[must_use]
    pub fn from_spec(spec: &ServiceSpec, project: &ProjectSpec) -> Self {
        Self::from_spec_and_relations(spec, project, &ServiceRelations::from_project(project))
    }

    /// The same, with relations that are computed once for all services of a project.
    #[must_use]
    pub fn from_spec_and_relations(
        spec: &ServiceSpec,
        project: &ProjectSpec,
        relations: &ServiceRelations,
    ) -> Self {
        let key = |service: &ServiceName| ServiceKey {
            project: project.name.clone(),
            service: service.clone(),
        };
        let placement = &spec.deploy.placement;
        let anti_affinities = spec
            .x_fizz
            .affinities
            .iter()
            .filter(|affinity| !affinity.is_near)
            .map(|affinity| &affinity.service);
        let mut anti_affinities: BTreeSet<&ServiceName> = anti_affinities.collect();
        let one_per_node = anti_affinities.remove(&spec.name).then_some(1);
        anti_affinities.retain(|service| project.services.contains_key(*service));
        let group = spec.x_fizz.group.as_ref().and_then(|group| relations.groups.get(group));
        Self {
            constraints: placement.constraints.clone(),
            labels: spec.x_fizz.node_labels.clone(),
            nodes: spec.x_fizz.nodes.clone(),
            platform: Platform::parse(spec.container.platform.as_deref()),
            engine_networks: vec![],
            spread: placement.spread.iter().map(|label| label.0.clone()).collect(),
            per_node_max: placement.per_node_max.into_iter().chain(one_per_node).min(),
            affinities: colocated_with(&spec.name, project).iter().map(key).collect(),
            anti_affinities: anti_affinities.into_iter().map(key).collect(),
            avoided_by: relations
                .avoided_by
                .get(&spec.name)
                .into_iter()
                .flatten()
                .map(key)
                .collect(),
            group_services: group.into_iter().flatten().map(key).collect(),
            resource_claim: Arc::new(resource_claim(spec, false)),
            volumes: volumes(spec, project, false),
            external_volumes: volumes(spec, project, true),
            replica_volumes: volumes_with(VolumeSharing::PerReplica, spec, project),
            shares_volume: !volumes_with(VolumeSharing::Shared, spec, project).is_empty(),
            bindings: ReplicaBindings::default(),
            paths: local_resources::paths_among(&relations.written_paths, spec, project),
            read_paths: ReadPath::all_of(spec, project, &relations.all_written_paths),
            plugin_volumes: local_resources::plugin_volumes(spec, project),
            disposable: mounted_data(&spec.container, &spec.x_fizz, project)
                .filter(|data| data.is_disposable)
                .map(|data| data.name)
                .collect(),
            image: None,
            partition: spec.x_fizz.partition.or(project.x_fizz.partition),
            writes_local_volumes: [false, true].iter().any(|external| {
                local_volumes(spec, project, *external).any(|mount| !mount.read_only)
            }),
        }
    }

    /// The rules in a project in the mesh, where published ports need no host port.
    #[must_use]
    pub fn with_overlay(self, spec: &ServiceSpec) -> Self {
        Self { resource_claim: Arc::new(resource_claim(spec, true)), ..self }
    }

    /// The rules with those that follow from the service's extension. `uses_mesh`: whether the project uses the mesh.
    #[must_use]
    #[doc(hidden)]
    pub fn with_extension(
        mut self,
        extension: &ServiceExtension,
        project: &ProjectSpec,
        uses_mesh: bool,
    ) -> Self {
        if uses_mesh {
            let networks = extension.engine_network_specs(project);
            self.engine_networks = networks.map(|network| network.name.clone()).collect();
        }
        self
    }

    /// Whether the service needs any of the devices, generic resources or engine networks that a node advertises.
    #[must_use]
    #[doc(hidden)]
    pub fn needs_devices(&self) -> bool {
        !self.resource_claim.devices.is_empty() || !self.engine_networks.is_empty()
    }

    /// The rules with a locally built image, which only some nodes have.
    #[must_use]
    pub fn with_image(self, image: Option<String>) -> Self {
        Self { image, ..self }
    }

    /// The rules with the directories that replicas are bound to.
    #[must_use]
    pub fn with_bindings(self, bindings: ReplicaBindings) -> Self {
        Self { bindings, ..self }
    }

    /// The directories that replicas are bound to.
    #[must_use]
    pub fn bindings(&self) -> &ReplicaBindings {
        &self.bindings
    }

    /// The rules with an image for these architectures. A `platform` of the service has precedence.
    #[must_use]
    pub fn with_architectures(self, architectures: &[String]) -> Self {
        if architectures.is_empty() || !self.platform.architectures.is_empty() {
            return self;
        }
        let text = format!("linux/{} of its image", architectures.join(" or linux/"));
        let architectures = architectures.iter().map(|text| architecture(text)).collect();
        Self { platform: Platform { os: self.platform.os, architectures, text }, ..self }
    }

    /// The resources that one container uses.
    #[must_use]
    pub fn resource_claim(&self) -> &Arc<ResourceClaim> {
        &self.resource_claim
    }

    /// The service's behaviour during a network partition (`x-fizz.partition`), if the Compose file sets it.
    #[must_use]
    pub fn on_network_partition(&self) -> Option<NetworkPartitionMode> {
        self.partition
    }

    /// The runtime's names of the local volumes that the project creates. Only one node will have them.
    pub fn volumes(&self) -> impl Iterator<Item = &str> {
        self.volumes.iter().map(String::as_str)
    }

    /// The volumes of which each replica has its own, by their names without a replica's number.
    pub fn replica_volumes(&self) -> impl Iterator<Item = &str> {
        self.replica_volumes.iter().map(String::as_str)
    }

    /// The replica whose own volume has this name.
    #[must_use]
    pub fn replica_of(&self, name: &str) -> Option<Slot> {
        self.replica_volumes().find_map(|volume| replica_of_volume(volume, name))
    }

    /// Whether all replicas must run on one node, to share a volume.
    #[must_use]
    pub fn shares_volume(&self) -> bool {
        self.shares_volume
    }

    /// The host paths with the service's data.
    #[must_use]
    pub fn paths(&self) -> &[String] {
        &self.paths
    }

    /// The service's locally built image, as nodes advertise it.
    #[must_use]
    pub fn image(&self) -> Option<&String> {
        self.image.as_ref()
    }

    /// The volumes and paths that bind the service to the nodes that have them.
    pub fn local_volumes_and_paths(&self) -> impl Iterator<Item = &String> {
        self.volumes.iter().chain(&self.external_volumes).chain(&self.paths)
    }

    /// Whether any local volume or path binds the service, or one of its replicas, to a node.
    #[must_use]
    pub fn has_local_data(&self) -> bool {
        self.local_volumes_and_paths().next().is_some()
            || !self.replica_volumes.is_empty()
            || !self.bindings.bound.is_empty()
    }

    /// The volumes that a plugin may keep on one node, as nodes advertise them.
    #[must_use]
    pub fn plugin_volumes(&self) -> &[String] {
        &self.plugin_volumes
    }

    /// Whether any of these advertised strings is about a path that the service reads.
    #[must_use]
    pub fn reads_any_of(&self, resources: &BTreeSet<String>) -> bool {
        self.read_paths.iter().any(|path| path.is_among(resources))
    }

    /// Whether a node advertises that it has no files at a path that the service reads.
    #[must_use]
    pub fn lacks_files_on(&self, node: &NodeInfo) -> bool {
        self.read_paths.iter().any(|path| path.rules_out(node))
    }

    /// Whether the rules keep so many replicas from all running on one node.
    #[must_use]
    pub fn keeps_apart(&self, replicas: u32) -> bool {
        self.per_node_max.is_some_and(|max| max < replicas)
            || !self.group_services.is_empty()
            || !self.resource_claim.ports.is_empty()
    }

    /// Whether more than one node meets the rules that do not depend on its containers.
    #[must_use]
    pub fn allows_several_of(&self, nodes: &NodeTable) -> bool {
        let is_passing = |violation| {
            matches!(violation, RuleViolation::Runtime(RuntimeAvailability::Unavailable))
        };
        nodes.entries().iter().filter(|node| self.allow(node, is_passing)).nth(1).is_some()
    }

    /// Whether the service's containers write to a local volume.
    #[must_use]
    pub fn writes_local_volumes(&self) -> bool {
        self.writes_local_volumes
    }

    /// Whether one of its volumes or paths has scratch data.
    #[must_use]
    pub fn is_disposable(&self, data: &str) -> bool {
        self.disposable.iter().any(|name| name == data)
    }

    /// Whether the service waits for a node that has one of its volumes or paths. Otherwise it starts on another node
    /// without that data.
    pub(super) fn waits_for(&self, data: &str, node: Schedulability) -> bool {
        let is_available = self.partition == Some(NetworkPartitionMode::Available);
        match node {
            Schedulability::Dead => !is_available && !self.is_disposable(data),
            Schedulability::Draining => !self.is_disposable(data),
            Schedulability::Schedulable
            | Schedulability::Cordoned
            | Schedulability::Unreachable => true,
        }
    }

    /// Whether a node meets all rules that do not depend on its containers, except those whose violation
    /// `is_tolerated`. It is called for each violation in turn, until it returns `false`.
    pub(super) fn allow<'a>(
        &'a self,
        node: &NodeEntry,
        mut is_tolerated: impl FnMut(RuleViolation<'a>) -> bool,
    ) -> bool {
        let NodeInfo { runtime, name, labels, .. } = &node.node_info;
        (*runtime == RuntimeAvailability::Available
            || is_tolerated(RuleViolation::Runtime(*runtime)))
            && (self.platform.runs_on(node) || is_tolerated(RuleViolation::Platform))
            && (self.nodes.is_empty()
                || self.nodes.contains(name)
                || is_tolerated(RuleViolation::Name))
            && self.labels.iter().all(|(key, value)| {
                labels.get(key) == Some(value) || is_tolerated(RuleViolation::Label(key, value))
            })
            && self.constraints.iter().all(|constraint| {
                constraint_holds(constraint, node)
                    || is_tolerated(RuleViolation::Constraint(constraint))
            })
            && self.engine_networks.iter().all(|name| {
                node.devices.engine_networks.contains(name)
                    || is_tolerated(RuleViolation::EngineNetwork(name))
            })
    }
}

/// A rule that a node violates, regardless of its containers. It borrows from the rules, and becomes a [`Rejection`]
/// only on demand.
#[derive(Clone, Copy)]
pub(super) enum RuleViolation<'a> {
    Runtime(RuntimeAvailability),
    Platform,
    Name,
    Label(&'a str, &'a str),
    Constraint(&'a Constraint),
    EngineNetwork(&'a str),
}

impl RuleViolation<'_> {
    /// The violation as a rejection, which owns its data.
    pub(super) fn rejection(self, rules: &PlacementRules, node: &NodeEntry) -> Rejection {
        let label_value = |label: &str| node.node_info.labels.get(label).cloned();
        match self {
            Self::Runtime(runtime) => Rejection::Runtime(runtime),
            Self::Platform => Rejection::Platform {
                required: rules.platform.text.clone(),
                actual: format!("linux/{}", node.architecture),
            },
            Self::Name => Rejection::Name { allowed: rules.nodes.clone() },
            Self::Label(label, required) => Rejection::Label {
                label: label.to_owned(),
                actual: label_value(label),
                required: required.to_owned(),
            },
            Self::EngineNetwork(name) => {
                let resource = LocalResource::EngineNetwork(name).to_string();
                Rejection::MissingResource { resource, nodes: vec![] }
            }
            Self::Constraint(constraint) => Rejection::Constraint {
                constraint: constraint.clone(),
                actual: match &constraint.attribute {
                    NodeAttribute::Id => Some(node.node_info.id.to_string()),
                    NodeAttribute::Hostname => Some(node.node_info.name.clone()),
                    NodeAttribute::Role => Some("manager and worker".to_owned()),
                    NodeAttribute::Os => Some("linux".to_owned()),
                    NodeAttribute::Architecture => Some(node.architecture.clone()),
                    NodeAttribute::Label(label) => label_value(label),
                    NodeAttribute::Unknown(_) => None,
                },
            },
        }
    }
}

/// Whether a node meets a constraint. As in swarmkit, the comparison ignores case, and a constraint on an unknown
/// attribute is never met.
fn constraint_holds(constraint: &Constraint, node: &NodeEntry) -> bool {
    let Constraint { attribute, must_be_equal, value } = constraint;
    let equals_value = |text: &str| text.eq_ignore_ascii_case(value);
    let is_equal = match attribute {
        NodeAttribute::Id => {
            equals_value(&node.node_info.id.to_string()) || equals_value(&node.node_info.id.short())
        }
        NodeAttribute::Hostname => equals_value(&node.node_info.name),
        NodeAttribute::Role => equals_value("manager") || equals_value("worker"),
        NodeAttribute::Os => equals_value("linux"),
        NodeAttribute::Architecture => architecture(value) == node.architecture,
        NodeAttribute::Label(label) => {
            node.node_info.labels.get(label).is_some_and(|text| equals_value(text))
        }
        NodeAttribute::Unknown(_) => return false,
    };
    is_equal == *must_be_equal
}

impl Platform {
    /// Parses `os`, `architecture`, `os/architecture` or `os/architecture/variant`.
    fn parse(text: Option<&str>) -> Self {
        let Some(text) = text else { return Self::default() };
        let lower = text.to_ascii_lowercase();
        let parts: Vec<&str> = lower.split('/').collect();
        let (os, arch) = match parts[..] {
            [part] if ["linux", "windows", "darwin", "freebsd"].contains(&part) => {
                (Some(part), None)
            }
            [part] => (None, Some(part)),
            [os, arch, ..] => (Some(os), Some(arch)),
            [] => (None, None),
        };
        let os = os.map(str::to_owned);
        Self {
            os,
            architectures: arch.map(architecture).into_iter().collect(),
            text: text.to_owned(),
        }
    }

    /// Whether a node can run the platform natively. 64-bit machines also run the programs of their 32-bit
    /// predecessors, as in containerd's `platforms.Only`.
    fn runs_on(&self, node: &NodeEntry) -> bool {
        let actual = node.architecture.as_str();
        let runs_one = self.architectures.iter().any(|required| {
            actual == required
                || matches!((actual, required.as_str()), ("arm64", "arm") | ("amd64", "386"))
        });
        let is_unknown = self.architectures.is_empty() || actual.is_empty();
        self.is_linux() && (is_unknown || runs_one)
    }

    fn is_linux(&self) -> bool {
        self.os.as_ref().is_none_or(|text| text == "linux")
    }
}

/// The order in which to place services. A service comes after those that it has an affinity or anti-affinity for;
/// otherwise the order is by name.
#[must_use]
pub fn placement_order<'a>(
    services: impl IntoIterator<Item = (&'a ServiceKey, &'a PlacementRules)>,
) -> Vec<&'a ServiceKey> {
    let services: BTreeMap<&ServiceKey, &PlacementRules> = services.into_iter().collect();
    let mut order = Vec::new();
    let mut visited = BTreeSet::new();
    for start in services.keys() {
        // A depth-first search. Each service is pushed twice: first to visit the services before it, then to add it.
        let mut stack = vec![(*start, false)];
        while let Some((key, is_expanded)) = stack.pop() {
            if is_expanded {
                order.push(key);
            } else if let Some((key, rules)) = services.get_key_value(key)
                && visited.insert(*key)
            {
                stack.push((key, true));
                stack.extend(
                    rules
                        .affinities
                        .iter()
                        .chain(&rules.anti_affinities)
                        .rev()
                        .map(|key| (key, false)),
                );
            }
        }
    }
    order
}

/// Billionths of a core in a thousandth.
const NANOS_PER_MILLI: u64 = 1_000_000;

/// The resources that one container of a service uses. Only reservations count, not limits.
fn resource_claim(spec: &ServiceSpec, uses_mesh: bool) -> ResourceClaim {
    let ResourceLimits { reserved_nano_cpus, reserved_memory_bytes, .. } = spec.container.resources;
    let fixed_ports = spec.container.host_ports(uses_mesh).map(|(published, port)| HostPort {
        address: published.host_ip,
        port,
        protocol: published.protocol,
    });
    ResourceClaim {
        cpus_milli: reserved_nano_cpus.unwrap_or(0).div_ceil(NANOS_PER_MILLI),
        memory_bytes: reserved_memory_bytes.unwrap_or(0),
        ports: fixed_ports.collect::<BTreeSet<_>>().into_iter().collect(),
        name: spec.container_name.clone(),
        devices: DeviceClaim::new(&spec.container.resources),
    }
}

/// The volumes that tie the whole service to the nodes that have them.
fn volumes(spec: &ServiceSpec, project: &ProjectSpec, external: bool) -> Vec<String> {
    let volumes = local_volumes(spec, project, external).map(|mount| mount.volume);
    sorted_names(
        volumes
            .filter(|volume| matches!(volume.x_fizz.sharing, None | Some(VolumeSharing::Shared))),
    )
}

fn volumes_with(sharing: VolumeSharing, spec: &ServiceSpec, project: &ProjectSpec) -> Vec<String> {
    let volumes = local_volumes(spec, project, false).chain(local_volumes(spec, project, true));
    let volumes = volumes.map(|mount| mount.volume);
    sorted_names(volumes.filter(|volume| volume.x_fizz.sharing == Some(sharing)))
}

fn sorted_names<'a>(volumes: impl Iterator<Item = &'a VolumeSpec>) -> Vec<String> {
    let names: BTreeSet<&String> = volumes.map(|volume| &volume.name).collect();
    names.into_iter().cloned().collect()
}

/// A volume that a service mounts.
struct MountedVolume<'a> {
    volume: &'a VolumeSpec,
    read_only: bool,
}

/// The volumes of a service that only one node has. `external` selects external volumes, otherwise the result has the
/// volumes that the project creates. Only the nodes know whether an external volume is local, and they advertise only
/// local ones.
fn local_volumes<'a>(
    spec: &'a ServiceSpec,
    project: &'a ProjectSpec,
    external: bool,
) -> impl Iterator<Item = MountedVolume<'a>> {
    let named_mounts = spec.container.mounts.iter().filter_map(|mount| match &mount.kind {
        MountKind::Volume { name, .. } => Some((name.as_ref()?, mount.read_only)),
        MountKind::Bind(_) | MountKind::Tmpfs { .. } | MountKind::Image { .. } => None,
    });
    let volumes = named_mounts.filter_map(|(name, read_only)| {
        Some(MountedVolume { volume: project.volumes.get(name)?, read_only })
    });
    volumes.filter(move |MountedVolume { volume, .. }| {
        volume.external == external
            && is_node_local_volume(volume.driver.as_deref(), &volume.driver_options)
    })
}

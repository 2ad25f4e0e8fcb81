//! A parsed deployment with its placement rules. It is computed once after each change of the deployment.
//!
//! During a rollout a service has two templates.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{ClusterState, DeploymentRecord, Template};
use fizz_model::{
    ClusterImage, GroupName, ImageId, ProjectName, ServiceKey, ServiceName, TemplateHash,
    spec::{
        ExtendedProject, NetworkMode, NetworkPartitionMode, ProjectSpec, ServiceExtension,
        ServiceSpec,
    },
};
use fizz_reconcile as reconcile;
use fizz_scheduler::{self as scheduler, PlacementRules, ServiceRelations};

use super::{
    clients::services_with_clients,
    definition,
    definition_cache::DefinitionCache,
    disjoint_sets::DisjointSets,
    renames::{Rename, stored_renames},
    transition::Transition,
    version_facts::VersionFacts,
};

/// A parsed deployment with its placement rules. A deploy request computes it to plan its changes, and the node keeps
/// the same one once the plan is applied.
#[derive(Clone, Debug)]
pub(crate) struct ParsedProject {
    /// The specs of the deployment.
    pub(crate) spec: ExtendedProject,
    /// The templates that differ from the deployment: the previous template of a service during a rollout, or one with
    /// configs, secrets, networks or volumes of an earlier deployment.
    other_templates: BTreeMap<(ServiceName, TemplateHash), OtherTemplate>,
    /// Where the containers of each service may run.
    pub(crate) rules: Arc<BTreeMap<ServiceName, PlacementRules>>,
    /// The services of each `x-fizz.group`.
    pub(crate) groups: Arc<BTreeMap<GroupName, BTreeSet<ServiceName>>>,
    /// Groups of services that must share a node. Shared paths are not considered.
    colocation_groups: Arc<Vec<Vec<ServiceName>>>,
    /// The data paths that several services mount, each with these services.
    services_by_path: Arc<BTreeMap<String, Vec<ServiceName>>>,
    /// The services whose image is built or never pulled, and in no registry as far as the node knows.
    local_image_services: Arc<BTreeSet<ServiceName>>,
    /// The services that use a volume with standby copies, or share a node with one that does.
    standby_services: Arc<BTreeSet<ServiceName>>,
    /// The services that something connects to.
    served: Arc<BTreeSet<ServiceName>>,
    /// For each service, the services that depend on it.
    dependents: Arc<BTreeMap<ServiceName, Vec<ServiceName>>>,
    /// For each service, the services whose plan reads its containers.
    readers: Arc<BTreeMap<ServiceName, Vec<ServiceName>>>,
    /// The pairs of services that never run at once. A planned project has none.
    pub(crate) renames: Arc<BTreeSet<Rename>>,
    /// What the stages of its version follow from. A planned project has nothing of it.
    pub(crate) version: Arc<VersionFacts>,
    /// The inputs from which everything but `other_templates` is computed.
    inputs: ParseInputs,
}

/// A template that differs from the deployment.
#[derive(Clone, Debug)]
struct OtherTemplate {
    definition: Arc<str>,
    old_resource_definitions: Option<Arc<str>>,
    /// A project with only this service, made from the template.
    project: ExtendedProject,
}

/// The inputs from which a deployment's specs and rules are computed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ParseInputs {
    model: Arc<str>,
    uses_mesh: bool,
    templates: BTreeMap<ServiceName, Template>,
    /// The previous templates that have the same hash as the current one. The rules are then computed from these.
    previous: BTreeMap<ServiceName, Arc<Template>>,
}

impl ParseInputs {
    fn of(state: &ClusterState, name: &ProjectName, deployment: &DeploymentRecord) -> Self {
        let mut templates = BTreeMap::new();
        let mut previous = BTreeMap::new();
        for (key, record) in state.services_of(name) {
            templates.insert(key.service.clone(), record.template.clone());
            let same_hash =
                record.previous.as_ref().filter(|template| template.hash == record.template.hash);
            previous.extend(same_hash.map(|template| (key.service.clone(), Arc::clone(template))));
        }
        Self { model: deployment.model.clone(), uses_mesh: deployment.overlay, templates, previous }
    }
}

impl ParsedProject {
    /// Parses a deployment of the replicated state whose definitions are decoded. `None` if it does not exist. Parts of
    /// the previous parsed project are reused if they are still valid.
    pub(crate) fn decode(
        state: &ClusterState,
        name: &ProjectName,
        definitions: &DefinitionCache,
        previous: Option<Self>,
    ) -> Option<Self> {
        let deployment = state.deployments().get(name)?;
        let reusable = previous.as_ref().filter(|parsed| parsed.inputs.model == deployment.model);
        let reusable = reusable.map(|parsed| &parsed.other_templates);
        let other_templates = other_templates(state, name, definitions, reusable);
        let inputs = ParseInputs::of(state, name, deployment);
        let transition = Transition::of(state, name);
        let mut renames = stored_renames(&deployment.model);
        renames.extend(transition.renames().filter(|it| inputs.templates.contains_key(&it.old)));
        let renames = Arc::new(renames);
        let earlier_version = previous.as_ref().map(|parsed| Arc::clone(&parsed.version));
        if let Some(previous) = previous.filter(|parsed| parsed.inputs == inputs) {
            let version =
                VersionFacts::find(state, &previous.spec, transition, earlier_version.as_deref());
            return Some(Self { other_templates, renames, version, ..previous });
        }
        let templates = &inputs.templates;
        let specs =
            templates.iter().filter_map(|(name, template)| definitions.spec(name, template));
        let spec = definitions.project_without_services().with_services(specs);
        let local_image_services = local_image_services(&spec, |service| {
            templates.get(service).and_then(|template| template.image.as_ref())
        });
        let relations = ServiceRelations::from_project(&spec);
        let rules = templates.iter().filter_map(|(name, template)| {
            let image = template
                .image
                .as_ref()
                .filter(|image| limits_placement(image, local_image_services.contains(name)));
            let rules = match other_templates.get(&(name.clone(), template.hash)) {
                Some(OtherTemplate { project, .. }) => rules(
                    project,
                    &ServiceRelations::from_project(project),
                    name,
                    image,
                    deployment.overlay,
                ),
                None => rules(&spec, &relations, name, image, deployment.overlay),
            };
            Some((name.clone(), rules?))
        });
        let rules = rules.collect();
        let version = VersionFacts::find(state, &spec, transition, earlier_version.as_deref());
        let parsed = Self::new(spec, rules, local_image_services, deployment.overlay);
        Some(Self { other_templates, renames, version, inputs, ..parsed })
    }

    /// Parses the specs of a planned deployment. `images` are the images that its services are pinned to.
    pub(super) fn from_spec(
        spec: ExtendedProject,
        images: &BTreeMap<&ServiceName, &ImageId>,
        uses_mesh: bool,
    ) -> Self {
        let local_image_services =
            local_image_services(&spec, |service| images.get(service).copied());
        let relations = ServiceRelations::from_project(&spec);
        let rules = spec.services.keys().filter_map(|name| {
            let image = images
                .get(name)
                .copied()
                .filter(|image| limits_placement(image, local_image_services.contains(name)));
            Some((name.clone(), rules(&spec, &relations, name, image, uses_mesh)?))
        });
        let rules = rules.collect();
        let parsed = Self::new(spec, rules, local_image_services, uses_mesh);
        Self { inputs: ParseInputs { uses_mesh, ..ParseInputs::default() }, ..parsed }
    }

    fn new(
        spec: ExtendedProject,
        rules: BTreeMap<ServiceName, PlacementRules>,
        local_image_services: BTreeSet<ServiceName>,
        uses_mesh: bool,
    ) -> Self {
        let parsed = Self {
            standby_services: Arc::default(),
            renames: Arc::default(),
            version: Arc::default(),
            other_templates: BTreeMap::new(),
            colocation_groups: Arc::new(colocation_groups(&spec, &rules, uses_mesh)),
            services_by_path: Arc::new(services_by_path(&rules)),
            local_image_services: Arc::new(local_image_services),
            groups: Arc::new(spec.groups()),
            served: Arc::new(services_with_clients(&spec)),
            dependents: Arc::new(inverse(&spec, reconcile::dependencies_of)),
            readers: Arc::new(inverse(&spec, reconcile::services_needed_to_plan)),
            inputs: ParseInputs::default(),
            rules: Arc::new(rules),
            spec,
        };
        Self { standby_services: Arc::new(parsed.find_standby_services()), ..parsed }
    }

    fn find_standby_services(&self) -> BTreeSet<ServiceName> {
        let volumes = self.spec.volumes.values().filter(|volume| volume.x_fizz.standby.is_some());
        let volumes: BTreeSet<&String> = volumes.map(|volume| &volume.name).collect();
        if volumes.is_empty() {
            return BTreeSet::new();
        }
        let groups = self.colocation_groups(|_, _| true);
        let groups = groups.iter().filter(|group| {
            group
                .iter()
                .filter_map(|service| self.rules.get(service))
                .any(|rules| rules.local_volumes_and_paths().any(|name| volumes.contains(name)))
        });
        groups.flatten().cloned().collect()
    }

    /// Whether a service uses a volume with standby copies, or shares a node with one that does.
    pub(crate) fn has_standby(&self, service: &ServiceName) -> bool {
        self.standby_services.contains(service)
    }

    /// Whether a service starts with empty data rather than wait for its own (`partition: available`). Standby copies
    /// override that.
    pub(crate) fn prefers_availability(&self, service: &ServiceName) -> bool {
        let mode = self.rules.get(service).and_then(PlacementRules::on_network_partition);
        mode == Some(NetworkPartitionMode::Available) && !self.has_standby(service)
    }

    /// Whether two containers of a service must never run at once. Standby copies of its data make it such a singleton.
    /// A global service is never one.
    pub(crate) fn is_singleton(&self, service: &ServiceName) -> bool {
        self.rules.get(service).is_some_and(|rules| self.is_singleton_with(service, rules))
    }

    /// Whether the file shows that something connects to a service.
    pub(crate) fn has_clients(&self, service: &ServiceName) -> bool {
        self.served.contains(service)
    }

    /// The services that a volume or path ties to its node.
    pub(crate) fn users_of(&self, data: &str) -> impl Iterator<Item = &ServiceName> {
        let users = self.rules.iter();
        users
            .filter(move |(_, rules)| rules.local_volumes_and_paths().any(|name| name == data))
            .map(|(service, _)| service)
    }

    /// Whether any service is a singleton.
    pub(super) fn has_singletons(&self) -> bool {
        self.rules.iter().any(|(service, rules)| self.is_singleton_with(service, rules))
    }

    fn is_singleton_with(&self, service: &ServiceName, rules: &PlacementRules) -> bool {
        (rules.on_network_partition() == Some(NetworkPartitionMode::Singleton)
            || self.has_standby(service))
            && !self.spec.services.get(service).is_some_and(|spec| spec.deploy.mode.is_global())
    }

    /// Turns a planned project into the deployed one. `None` unless the deployment has exactly the planned services,
    /// each with the planned definition.
    pub(super) fn into_deployed(self, state: &ClusterState, name: &ProjectName) -> Option<Self> {
        let inputs = ParseInputs::of(state, name, state.deployments().get(name)?);
        let has_all_services = inputs.templates.keys().eq(self.spec.services.keys());
        let is_planned = inputs.previous.is_empty()
            && inputs.uses_mesh == self.inputs.uses_mesh
            && inputs
                .templates
                .values()
                .all(|template| template.old_resource_definitions.is_none());
        (has_all_services && is_planned).then(|| Self { inputs, ..self })
    }

    /// Whether a service's image is built or never pulled, and in no registry as far as the node knows.
    pub(crate) fn has_local_image(&self, service: &ServiceName) -> bool {
        self.local_image_services.contains(service)
    }

    /// These services, and all services that are related to them, directly or transitively, so that reconciling needs
    /// them.
    pub(crate) fn with_related_services(
        &self,
        services: &BTreeSet<ServiceName>,
    ) -> BTreeSet<ServiceName> {
        let mut pending: Vec<ServiceName> = services.iter().cloned().collect();
        let mut related = BTreeSet::new();
        while let Some(service) = pending.pop() {
            if related.contains(&service) {
                continue;
            }
            if let Some(spec) = self.spec.services.get(&service) {
                pending.extend(reconcile::services_needed_to_plan(spec));
                related.insert(service);
            }
        }
        related
    }

    /// The services that depend on this one.
    pub(crate) fn dependents_of(&self, service: &ServiceName) -> &[ServiceName] {
        self.dependents.get(service).map_or(&[], Vec::as_slice)
    }

    /// A service, and the others that may be waiting for one of its containers to start or to stop.
    pub(crate) fn with_waiting_services(&self, service: &ServiceName) -> Vec<ServiceName> {
        let spec = self.spec.services.get(service);
        let mut services = spec.map_or(vec![], |spec| reconcile::services_needed_to_plan(spec));
        services.extend(self.readers_of(service).iter().cloned());
        services.push(service.clone());
        services
    }

    /// The specs from which the containers of a service with this template hash are made: that of the project, and that
    /// of the service. If the hash is neither the current nor the previous one, these are the current specs.
    pub(crate) fn specs_of_template(
        &self,
        service: &ServiceName,
        template_hash: TemplateHash,
    ) -> Option<(&ExtendedProject, &ServiceSpec)> {
        let other_template = self.other_templates.get(&(service.clone(), template_hash));
        let project = other_template.map_or(&self.spec, |other_template| &other_template.project);
        Some((project, project.services.get(service)?))
    }

    /// The specs of the other templates that have HTTP routes.
    pub(crate) fn old_specs_with_routes(
        &self,
    ) -> impl Iterator<Item = ((ServiceKey, TemplateHash), Arc<ServiceSpec>)> {
        self.other_templates.iter().filter_map(|((service, hash), template)| {
            let spec = template
                .project
                .services
                .get(service)
                .filter(|spec| !spec.x_fizz.http.is_empty())?;
            let key = ServiceKey { project: self.spec.name.clone(), service: service.clone() };
            Some(((key, *hash), Arc::clone(spec)))
        })
    }

    /// The extensions of the other templates that differ from those of the deployment.
    pub(crate) fn old_extensions(
        &self,
    ) -> impl Iterator<Item = ((ServiceKey, TemplateHash), Arc<ServiceExtension>)> {
        self.other_templates.iter().filter_map(|((service, hash), template)| {
            let extension = template.project.extension.services.get(service)?;
            if **extension == *self.spec.extension.of(service) {
                return None;
            }
            let key = ServiceKey { project: self.spec.name.clone(), service: service.clone() };
            Some(((key, *hash), Arc::clone(extension)))
        })
    }

    /// The services whose current template has configs, secrets, networks or volumes of an earlier deployment, each with
    /// a project that has those.
    pub(crate) fn old_resources(&self) -> impl Iterator<Item = (ServiceKey, Arc<ProjectSpec>)> {
        self.other_templates.iter().filter_map(|((service, hash), other)| {
            let current = self.inputs.templates.get(service)?;
            if current.hash != *hash || current.old_resource_definitions.is_none() {
                return None;
            }
            let key = ServiceKey { project: self.spec.name.clone(), service: service.clone() };
            Some((key, Arc::clone(&other.project.base)))
        })
    }

    /// The services whose plan reads the containers of this one.
    pub(crate) fn readers_of(&self, service: &ServiceName) -> &[ServiceName] {
        self.readers.get(service).map_or(&[], Vec::as_slice)
    }

    /// Groups of services that must share a node. `must_colocate` tells whether the services that mount a path must
    /// share a node, because the model does not tell whether the path is on a network file system.
    pub(crate) fn colocation_groups(
        &self,
        must_colocate: impl Fn(&str, &[ServiceName]) -> bool,
    ) -> Cow<'_, [Vec<ServiceName>]> {
        let colocated =
            self.services_by_path.iter().filter(|(path, services)| must_colocate(path, services));
        let colocated: Vec<&Vec<ServiceName>> = colocated.map(|(_, services)| services).collect();
        if colocated.is_empty() {
            return Cow::Borrowed(&self.colocation_groups);
        }
        let colocation_groups = self.colocation_groups.iter().enumerate();
        let group_of: BTreeMap<&ServiceName, usize> = colocation_groups
            .flat_map(|(index, group)| group.iter().map(move |service| (service, index)))
            .collect();
        let mut sets = DisjointSets::new(self.colocation_groups.len());
        for services in colocated {
            let mut indices = services.iter().filter_map(|service| group_of.get(service).copied());
            if let Some(first) = indices.next() {
                for index in indices {
                    sets.union(first, index);
                }
            }
        }
        Cow::Owned(sets.into_groups(self.colocation_groups.iter().map(Vec::as_slice)))
    }
}

/// For each service, the services that have it among their `targets`.
fn inverse(
    project: &ProjectSpec,
    targets: fn(&ServiceSpec) -> Vec<ServiceName>,
) -> BTreeMap<ServiceName, Vec<ServiceName>> {
    let mut sources: BTreeMap<ServiceName, Vec<ServiceName>> = BTreeMap::new();
    for (name, spec) in &project.services {
        for target in targets(spec) {
            sources.entry(target).or_default().push(name.clone());
        }
    }
    sources
}

/// The templates that differ from the deployment: previous ones, and those with configs, secrets, networks or volumes
/// of an earlier deployment. `reusable` are those of the previous parsed project.
fn other_templates(
    state: &ClusterState,
    name: &ProjectName,
    definitions: &DefinitionCache,
    reusable: Option<&BTreeMap<(ServiceName, TemplateHash), OtherTemplate>>,
) -> BTreeMap<(ServiceName, TemplateHash), OtherTemplate> {
    let templates = state.services_of(name).flat_map(|(key, service)| {
        let current =
            Some(&service.template).filter(|template| template.old_resource_definitions.is_some());
        service
            .previous
            .as_deref()
            .into_iter()
            .chain(current)
            .map(move |template| (&key.service, template))
    });
    // Many templates have the same referenced definitions, so each is decoded once.
    let mut projects_without_services: BTreeMap<&Arc<str>, Option<ExtendedProject>> =
        BTreeMap::new();
    let mut other_templates = BTreeMap::new();
    for (service, template) in templates {
        let key = (service.clone(), template.hash);
        let unchanged = reusable.and_then(|templates| templates.get(&key)).filter(|other| {
            other.definition == template.definition
                && other.old_resource_definitions == template.old_resource_definitions
        });
        if let Some(unchanged) = unchanged {
            other_templates.insert(key, unchanged.clone());
            continue;
        }
        let Some(spec) = definitions.spec(service, template) else { continue };
        let project_without_services = match &template.old_resource_definitions {
            None => Some(definitions.project_without_services()),
            Some(referenced) => projects_without_services
                .entry(referenced)
                .or_insert_with(|| {
                    definition::decode_without_services(definitions.model(), Some(referenced)).ok()
                })
                .as_ref(),
        };
        let Some(project_without_services) = project_without_services else { continue };
        let project = project_without_services.with_services([spec]);
        let definition = template.definition.clone();
        let old_resource_definitions = template.old_resource_definitions.clone();
        other_templates
            .insert(key, OtherTemplate { definition, old_resource_definitions, project });
    }
    other_templates
}

fn rules(
    project: &ExtendedProject,
    relations: &ServiceRelations,
    service: &ServiceName,
    image: Option<&ImageId>,
    uses_mesh: bool,
) -> Option<PlacementRules> {
    let spec = project.services.get(service)?;
    let rules = PlacementRules::from_spec_and_relations(spec, project, relations)
        .with_extension(project.extension.of(service), project, uses_mesh)
        .with_image(image.and_then(scheduler::local_image_key))
        .with_architectures(
            &image.and_then(ClusterImage::from_image_id).unwrap_or_default().architectures,
        );
    Some(if uses_mesh { rules.with_overlay(spec) } else { rules })
}

/// Whether only some nodes can run an image: those that have it, or those of its architecture.
fn limits_placement(image: &ImageId, is_local: bool) -> bool {
    is_local || ClusterImage::has_id_prefix(image)
}

/// The services whose image the project builds or never pulls, except those whose image is in a registry or in the
/// image store of the cluster's nodes. `pinned_image` is the image that a service is pinned to.
pub(crate) fn local_image_services<'a>(
    project: &ProjectSpec,
    pinned_image: impl Fn(&ServiceName) -> Option<&'a ImageId>,
) -> BTreeSet<ServiceName> {
    let local_images = project.services.values().filter(|service| service.needs_local_image());
    let local_images: BTreeSet<&str> =
        local_images.map(|service| service.container.image.as_str()).collect();
    let services = project
        .services
        .values()
        .filter(|service| local_images.contains(service.container.image.as_str()));
    let services = services.map(|service| &service.name);
    services
        .filter(|service| {
            pinned_image(service).is_none_or(|id| scheduler::local_image_key(id).is_some())
        })
        .cloned()
        .collect()
}

/// The data paths that several services mount, each with these services.
fn services_by_path(
    rules: &BTreeMap<ServiceName, PlacementRules>,
) -> BTreeMap<String, Vec<ServiceName>> {
    let mut services_by_path: BTreeMap<String, Vec<ServiceName>> = BTreeMap::new();
    for (name, rules) in rules {
        for path in rules.paths() {
            services_by_path.entry(path.clone()).or_default().push(name.clone());
        }
    }
    services_by_path.retain(|_, services| services.len() > 1);
    services_by_path
}

/// Groups of services that share resources of one node: namespaces, local volumes, and networks that do not span the
/// nodes.
fn colocation_groups(
    project: &ProjectSpec,
    rules: &BTreeMap<ServiceName, PlacementRules>,
    uses_mesh: bool,
) -> Vec<Vec<ServiceName>> {
    let mut sets = DisjointSets::new(project.services.len());
    // The first service that uses each resource.
    let mut first_users: BTreeMap<SharedResource<'_>, usize> = BTreeMap::new();
    // A global service and its init containers have separate volumes on each node.
    let is_global_init = |service: &ServiceSpec| {
        service.init_container_of().is_some() && service.deploy.mode.is_global()
    };
    let services = project.services.iter().enumerate();
    for (index, (name, service)) in services.filter(|(_, (_, service))| !is_global_init(service)) {
        let mut resources = shared_resources(service, rules.get(name), uses_mesh);
        resources.push(SharedResource::Namespaces(name.clone()));
        for resource in resources {
            let first = *first_users.entry(resource).or_insert(index);
            sets.union(first, index);
        }
    }
    let init_containers =
        project.services.values().enumerate().filter(|(_, service)| is_global_init(service));
    for (index, init_container) in init_containers {
        let service = init_container.init_container_of().and_then(|name| name.parse().ok());
        let service =
            service.and_then(|service| first_users.get(&SharedResource::Namespaces(service)));
        // A global service that must share a node with others runs only there, so its init containers do, too.
        if let Some(service) = service.filter(|index| sets.has_others(**index)) {
            sets.union(*service, index);
        }
    }
    sets.into_groups(project.services.keys().map(std::slice::from_ref))
}

/// A resource that the services that share it can use only on one node.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SharedResource<'a> {
    /// The namespaces of this service's containers.
    Namespaces(ServiceName),
    Volume(&'a str),
    Network(&'a str),
}

fn shared_resources<'a>(
    service: &'a ServiceSpec,
    rules: Option<&'a PlacementRules>,
    uses_mesh: bool,
) -> Vec<SharedResource<'a>> {
    let namespaces =
        reconcile::shared_namespace_services(service).into_iter().map(SharedResource::Namespaces);
    let volumes = rules.into_iter().flat_map(PlacementRules::volumes).map(SharedResource::Volume);
    let networks = match &service.container.network {
        NetworkMode::Networks(networks) if !uses_mesh => {
            networks.keys().map(|network| SharedResource::Network(network)).collect()
        }
        NetworkMode::Networks(_)
        | NetworkMode::None
        | NetworkMode::Host
        | NetworkMode::Bridge
        | NetworkMode::Service(_)
        | NetworkMode::Container(_)
        | NetworkMode::Named(_) => vec![],
    };
    namespaces.chain(volumes).chain(networks).collect()
}

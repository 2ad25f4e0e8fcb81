//! What this node has computed from the deployments: their parsed projects, and their placements from the last
//! reconcile pass.

pub(super) mod clients;
pub(super) mod definition;
mod definition_cache;
mod disjoint_sets;
pub(super) mod migrations;
pub(super) mod parsed_compose;
pub(super) mod parsed_project;
pub(super) mod placements;
pub(super) mod renames;
pub(super) mod transition;
pub(super) mod version_facts;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{ClusterState, ContainerRecord};
use fizz_model::{
    ProjectName, ServiceKey, ServiceName, TemplateHash,
    spec::{
        ContainerSpec, DependencyCondition, ExtendedProject, ExtendedService, ProjectSpec,
        ServiceExtension, ServiceSpec,
    },
};
use fizz_reconcile as reconcile;
use fizz_scheduler::{
    self as scheduler, NodeDevices, PlacementRules, ResourceClaim, TakenPortOrName,
};

use super::{Placements, Refusal};
pub(super) use definition_cache::DEFINITIONS_MAX;
use definition_cache::DefinitionCache;
use parsed_project::ParsedProject;

/// The parsed projects of all deployments. They are computed from the replicated state, but over several steps, because
/// other nodes may write many definitions at once and a step must be short.
#[derive(Debug, Default)]
pub(super) struct Projects {
    parsed: BTreeMap<ProjectName, ParsedProject>,
    /// The decoded definitions of each project.
    definitions: BTreeMap<ProjectName, DefinitionCache>,
    /// The projects that have changed since they were last decoded.
    awaiting_decode: BTreeSet<ProjectName>,
    /// The parsed projects of deployments that this node has just applied, as computed for the plan. These projects are
    /// dirty, and no other node has written to them since.
    planned: BTreeMap<ProjectName, ParsedProject>,
    /// The placements from the last reconcile pass. A project that was parsed again since then has none.
    placements: BTreeMap<ProjectName, Placements>,
    /// The projects with singletons.
    singletons: BTreeSet<ProjectName>,
}

/// The specs from which a container is made.
pub(super) struct ContainerSpecs<'a> {
    pub(super) project: &'a ExtendedProject,
    pub(super) service: &'a ServiceSpec,
    /// That of the service, unless it is a container of `fizz run`, which has a definition of its own.
    pub(super) container: Arc<ContainerSpec>,
    /// The extension of the definition that `container` is from.
    pub(super) extension: Arc<ServiceExtension>,
}

/// The result of decoding a deployment.
#[derive(Debug)]
pub(super) enum Decoding {
    /// Some definitions are not decoded yet. Until they are, the previous parsed project is used.
    Partial,
    /// The parsed project is the same as before.
    Unchanged,
    /// The parsed project has changed, or the deployment is gone.
    Changed,
    /// Its definitions cannot be read, so it has no parsed project.
    Unreadable(Refusal),
}

impl Projects {
    /// Marks projects that other nodes have changed. They must be decoded again.
    pub(super) fn mark_dirty(&mut self, projects: impl IntoIterator<Item = ProjectName>) {
        for project in projects {
            self.planned.remove(&project);
            self.awaiting_decode.insert(project);
        }
    }

    /// Stores the parsed project of a deployment that this node has just applied with all of its services. The project
    /// is marked as dirty, and the next decoding reuses this result.
    pub(super) fn set_planned(&mut self, name: &ProjectName, planned: ParsedProject) {
        self.planned.insert(name.clone(), planned);
        self.awaiting_decode.insert(name.clone());
    }

    /// Whether a project has changed since it was last decoded.
    pub(super) fn is_dirty(&self, project: &ProjectName) -> bool {
        self.awaiting_decode.contains(project)
    }

    /// The projects that have changed since they were last decoded.
    pub(super) fn awaiting_decode(&self) -> impl Iterator<Item = &ProjectName> {
        self.awaiting_decode.iter()
    }

    /// Marks a project as decoded, with all changes so far.
    pub(super) fn mark_clean(&mut self, project: &ProjectName) {
        self.awaiting_decode.remove(project);
    }

    /// Takes the projects that must be decoded. The caller decodes them.
    pub(super) fn take_dirty(&mut self) -> BTreeSet<ProjectName> {
        std::mem::take(&mut self.awaiting_decode)
    }

    /// Decodes at most `budget` definitions of a deployment, and subtracts their number from it. Once all are decoded,
    /// the project is parsed.
    pub(super) fn decode(
        &mut self,
        state: &ClusterState,
        name: &ProjectName,
        budget: &mut usize,
    ) -> Decoding {
        let previous = self.definitions.remove(name);
        let planned = self.planned.remove(name);
        let definitions = state.deployments().get(name).map(|deployment| {
            let mut definitions = DefinitionCache::new(deployment, previous)?;
            if let Some(planned) = &planned {
                definitions.add_specs(state, name, &planned.spec, |_| true);
            }
            let is_complete = definitions.decode_missing(state, name, budget)?;
            Ok::<_, Refusal>((definitions, is_complete))
        });
        let definitions = match definitions {
            None => None,
            Some(Ok((definitions, true))) => Some(definitions),
            Some(Ok((definitions, false))) => {
                self.definitions.insert(name.clone(), definitions);
                self.planned.extend(planned.map(|planned| (name.clone(), planned)));
                return Decoding::Partial;
            }
            Some(Err(refusal)) => {
                self.parsed.remove(name);
                self.parsed_changed(name);
                return Decoding::Unreadable(refusal);
            }
        };
        let parsed = self.parsed.remove(name);
        let spec_before = parsed.as_ref().map(|parsed| parsed.spec.base.clone());
        if let Some(mut definitions) = definitions {
            definitions.drop_unused(state, name);
            let deployed = planned.and_then(|planned| planned.into_deployed(state, name));
            let parsed = ParsedProject::decode(state, name, &definitions, deployed.or(parsed));
            self.parsed.extend(parsed.map(|parsed| (name.clone(), parsed)));
            self.definitions.insert(name.clone(), definitions);
        }
        let spec_after = self.parsed.get(name).map(|parsed| &parsed.spec.base);
        if spec_before.as_ref().zip(spec_after).is_some_and(|(a, b)| Arc::ptr_eq(a, b)) {
            return Decoding::Unchanged;
        }
        self.parsed_changed(name);
        Decoding::Changed
    }

    /// Caches the specs of services that were just deployed, as they were decoded for the request already.
    pub(super) fn cache_specs(
        &mut self,
        state: &ClusterState,
        name: &ProjectName,
        project: &ExtendedProject,
        services: &BTreeSet<ServiceName>,
    ) {
        let Some(deployment) = state.deployments().get(name) else { return };
        let previous = self.definitions.remove(name);
        let Ok(mut definitions) = DefinitionCache::new(deployment, previous) else { return };
        definitions.add_specs(state, name, project, |service| services.contains(service));
        self.definitions.insert(name.clone(), definitions);
    }

    /// Updates what depends on a project's parsed specs, after these have changed.
    fn parsed_changed(&mut self, name: &ProjectName) {
        self.placements.remove(name);
        if self.parsed.get(name).is_some_and(ParsedProject::has_singletons) {
            self.singletons.insert(name.clone());
        } else {
            self.singletons.remove(name);
        }
    }

    /// Removes everything about a deployment that was deleted.
    pub(super) fn remove(&mut self, name: &ProjectName) {
        self.parsed.remove(name);
        self.planned.remove(name);
        self.definitions.remove(name);
        self.parsed_changed(name);
    }

    /// A parsed project, if its deployment can be read.
    pub(super) fn get(&self, name: &ProjectName) -> Option<&ParsedProject> {
        self.parsed.get(name)
    }

    /// All parsed projects.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&ProjectName, &ParsedProject)> {
        self.parsed.iter()
    }

    /// The placement rules of the services of all projects.
    pub(super) fn rules(&self) -> impl Iterator<Item = &PlacementRules> {
        self.parsed.values().flat_map(|parsed| parsed.rules.values())
    }

    /// Whether a service needs a resource: the data at a path, a volume, or an image.
    pub(super) fn is_needed(&self, resource: &str) -> bool {
        self.rules().any(|rules| {
            rules.local_volumes_and_paths().chain(rules.image()).any(|needed| needed == resource)
                || rules.replica_of(resource).is_some()
        })
    }

    /// The projects with a service that needs one of these resources. A resource is a string that a node advertises. It
    /// can also state that a port or a name is used by another program, which affects the services that need this port
    /// or name.
    pub(super) fn affected_by_resources(
        &self,
        resources: &BTreeSet<String>,
    ) -> impl Iterator<Item = &ProjectName> {
        let taken_ports_and_names: Vec<TakenPortOrName> =
            resources.iter().filter_map(|resource| TakenPortOrName::parse(resource)).collect();
        let has_devices = resources.iter().any(|resource| NodeDevices::is_resource(resource));
        let affected = self.parsed.iter().filter(move |(_, parsed)| {
            parsed.rules.values().any(|rules| {
                rules
                    .local_volumes_and_paths()
                    .chain(rules.plugin_volumes())
                    .chain(rules.image())
                    .any(|needed| resources.contains(needed))
                    || rules.reads_any_of(resources)
                    || (rules.replica_volumes().next().is_some()
                        && resources.iter().any(|resource| rules.replica_of(resource).is_some()))
                    || (has_devices && rules.needs_devices())
                    || taken_ports_and_names
                        .iter()
                        .any(|taken| taken.conflicts_with(rules.resource_claim()))
            })
        });
        affected.map(|(name, _)| name)
    }

    /// A service's placement rules.
    pub(super) fn rules_of(&self, key: &ServiceKey) -> Option<&PlacementRules> {
        self.parsed.get(&key.project)?.rules.get(&key.service)
    }

    /// A service's current spec.
    pub(super) fn spec_of(&self, key: &ServiceKey) -> Option<&ServiceSpec> {
        self.parsed.get(&key.project)?.spec.services.get(&key.service).map(AsRef::as_ref)
    }

    /// The spec from which a service's containers with this template hash are made.
    pub(super) fn spec_of_template(
        &self,
        key: &ServiceKey,
        template_hash: TemplateHash,
    ) -> Option<&ServiceSpec> {
        Some(self.parsed.get(&key.project)?.specs_of_template(&key.service, template_hash)?.1)
    }

    /// The specs from which a container is made.
    pub(super) fn specs_of(
        &self,
        record: &ContainerRecord,
        state: &ClusterState,
    ) -> Option<ContainerSpecs<'_>> {
        let parsed = self.parsed.get(&record.service.project)?;
        let (project, service) =
            parsed.specs_of_template(&record.service.service, record.template_hash)?;
        let own = match &record.one_off {
            Some(one_off) => one_off_spec(state, &record.service, &one_off.definition)?,
            None => project.service(&record.service.service)?,
        };
        let container = Arc::new(own.base.container.clone());
        Some(ContainerSpecs { project, service, container, extension: own.extension })
    }

    /// The bind-mounted host paths with the data of a service's containers with this template hash.
    pub(super) fn data_paths(
        &self,
        key: &ServiceKey,
        template_hash: TemplateHash,
        state: &ClusterState,
    ) -> Option<Vec<String>> {
        let parsed = self.parsed.get(&key.project)?;
        let current_hash = state.services().get(key).map(|service| service.template.hash);
        if current_hash == Some(template_hash)
            && let Some(rules) = parsed.rules.get(&key.service)
        {
            return Some(rules.paths().to_vec());
        }
        let (project, service) = parsed.specs_of_template(&key.service, template_hash)?;
        Some(scheduler::data_paths(service, project))
    }

    /// The services that must restart when these restart, because of `depends_on` with `restart: true`.
    pub(super) fn restarting_dependents(
        &self,
        project: &ProjectName,
        restarted: &BTreeSet<ServiceName>,
    ) -> BTreeSet<ServiceName> {
        let parsed = self.parsed.get(project);
        transitive_dependents(
            parsed.into_iter().flat_map(|parsed| &parsed.spec.services),
            restarted,
        )
    }

    /// Like [`Self::restarting_dependents`], for a project that was just deployed and is not decoded yet. `next` has
    /// the applied services.
    pub(super) fn restarting_dependents_after(
        &self,
        project: &ProjectName,
        next: &ProjectSpec,
        restarted: &BTreeSet<ServiceName>,
    ) -> BTreeSet<ServiceName> {
        let current = self.parsed.get(project).into_iter().flat_map(|parsed| &parsed.spec.services);
        let others = current.filter(|(service, _)| !next.services.contains_key(*service));
        transitive_dependents(next.services.iter().chain(others), restarted)
    }

    /// Whether a job's container has finished the run of its replica.
    pub(super) fn is_job_finished(
        &self,
        container: &ContainerRecord,
        state: &ClusterState,
    ) -> bool {
        let service = state.services().get(&container.service);
        let record_and_spec = service.zip(self.spec_of(&container.service));
        record_and_spec
            .is_some_and(|(service, spec)| reconcile::is_finished(container, service, spec))
    }

    /// Whether another service waits for this one to complete, as for a migration.
    pub(super) fn is_awaited_to_complete(&self, key: &ServiceKey) -> bool {
        let Some(parsed) = self.parsed.get(&key.project) else { return false };
        let dependents = parsed.dependents_of(&key.service).iter();
        let mut dependencies = dependents
            .filter_map(|name| parsed.spec.services.get(name)?.depends_on.get(&key.service));
        dependencies.any(|it| it.condition == DependencyCondition::Completed)
    }

    /// Whether a container belongs to a job, which runs to completion.
    pub(super) fn is_job_container(&self, container: &ContainerRecord) -> bool {
        container.one_off.is_none()
            && self.spec_of(&container.service).is_some_and(|service| service.deploy.mode.is_job())
    }

    /// The resources of its node that a container uses exclusively. A finished container of a job uses only its name. A
    /// container of `fizz run` has a name of its own, so it does not use the service's.
    pub(super) fn claim_of(
        &self,
        container: &ContainerRecord,
        state: &ClusterState,
    ) -> Arc<ResourceClaim> {
        let Some(claim) = self.rules_of(&container.service).map(PlacementRules::resource_claim)
        else {
            return Arc::default();
        };
        let is_named = container.one_off.is_none() && claim.name.is_some();
        match (self.is_job_finished(container, state), is_named) {
            (true, false) => Arc::default(),
            (true, true) => {
                Arc::new(ResourceClaim { name: claim.name.clone(), ..ResourceClaim::default() })
            }
            (false, false) if claim.name.is_some() => {
                Arc::new(ResourceClaim { name: None, ..ResourceClaim::clone(claim) })
            }
            (false, _) => claim.clone(),
        }
    }

    /// Whether a service is a singleton: two containers of it must never run at once. A service is one, too, if other
    /// nodes keep standby copies of its data for a failover. A global service is never one.
    pub(super) fn is_singleton(&self, key: &ServiceKey) -> bool {
        self.parsed.get(&key.project).is_some_and(|parsed| parsed.is_singleton(&key.service))
    }

    /// Whether the current version of its project drops a service.
    pub(super) fn is_retiring(&self, key: &ServiceKey) -> bool {
        let parsed = self.parsed.get(&key.project);
        parsed.is_some_and(|parsed| parsed.version.transition.is_retiring(&key.service))
    }

    /// Whether a container is a migration in the version that it was created for.
    pub(super) fn is_migration(&self, state: &ClusterState, container: &ContainerRecord) -> bool {
        let parsed = self.parsed.get(&container.service.project);
        parsed.is_some_and(|parsed| parsed.version.migrations.has_container(state, container))
    }

    /// The projects with singletons.
    pub(super) fn with_singletons(&self) -> &BTreeSet<ProjectName> {
        &self.singletons
    }

    /// A project's placements from the last reconcile pass.
    pub(super) fn placements(&self, project: &ProjectName) -> Option<&Placements> {
        self.placements.get(project)
    }

    /// Removes and returns a project's placements, to update them.
    pub(super) fn take_placements(&mut self, project: &ProjectName) -> Option<Placements> {
        self.placements.remove(project)
    }

    /// Stores a project's placements.
    pub(super) fn set_placements(&mut self, project: &ProjectName, placements: Placements) {
        self.placements.insert(project.clone(), placements);
    }

    /// All parsed projects that have placements, with their placements.
    pub(super) fn with_placements(
        &self,
    ) -> impl Iterator<Item = (&ProjectName, &ParsedProject, &Placements)> {
        self.placements
            .iter()
            .filter_map(|(name, placements)| Some((name, self.parsed.get(name)?, placements)))
    }
}

/// The services that must restart when these restart, directly or transitively.
#[must_use]
pub fn transitive_dependents<'a>(
    services: impl Iterator<Item = (&'a ServiceName, &'a Arc<ServiceSpec>)>,
    restarted: &BTreeSet<ServiceName>,
) -> BTreeSet<ServiceName> {
    let mut dependents: BTreeMap<&ServiceName, Vec<&ServiceName>> = BTreeMap::new();
    for (service, spec) in services {
        for (name, _) in spec.depends_on.iter().filter(|(_, dependency)| dependency.restart) {
            dependents.entry(name).or_default().push(service);
        }
    }
    let mut reached = BTreeSet::new();
    let mut pending: Vec<&ServiceName> = restarted.iter().collect();
    while let Some(name) = pending.pop() {
        for &service in dependents.get(name).into_iter().flatten() {
            if reached.insert(service.clone()) {
                pending.push(service);
            }
        }
    }
    reached
}

fn one_off_spec(
    state: &ClusterState,
    key: &ServiceKey,
    definition: &str,
) -> Option<ExtendedService> {
    let deployment = state.deployments().get(&key.project)?;
    let services = [(key.service.clone(), definition)];
    let project = definition::decode_deployment(&deployment.model, services.into_iter()).ok()?;
    project.service(&key.service)
}

//! Deployments: plans the changes for a model, and writes them to the state.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde_json::Value;

use super::{
    DeployRequest, DeploymentPlan, Node, Now, PlannedAction, PlannedService, Refusal, Response,
    definition, init,
    parsed_model::{Definition, ParsedModel},
    parsed_project::ParsedProject,
    preflight::{self, FieldError},
    secrets::has_named_secret,
    volume_backups::backup_errors,
};
use crate::{
    model::{
        ImageId, Millis, ProjectName, ServiceKey, ServiceName, TemplateHash,
        spec::{ProjectSpec, ServiceSpec},
    },
    reconcile,
    state::{
        Change, DeploymentRecord, Intent, Rollout, SealedSecret, SecretPath, ServiceRecord,
        Template,
    },
};

/// The model to deploy.
struct Model<'a> {
    project: &'a ProjectSpec,
    /// The definition of each service in the model.
    definitions: &'a BTreeMap<ServiceName, Definition>,
    /// For each pre-rollout job, the services that wait for it.
    dependents_by_job: BTreeMap<&'a ServiceName, Vec<&'a ServiceSpec>>,
}

/// The planned change of one service, and its new record.
pub(super) struct Decision {
    pub(super) plan: PlannedService,
    pub(super) record: ServiceRecord,
}

/// The parts of a new version of a deployment, apart from its services' records.
pub(super) struct NewDeployment<'a> {
    pub(super) model: &'a Value,
    /// The specs of the services that are applied.
    pub(super) spec: Option<&'a ProjectSpec>,
    /// The parsed project, if all services are applied. This step only stores it, and later steps apply it: that would
    /// take too long for one step if there are a thousand services.
    pub(super) parsed: Option<ParsedProject>,
    pub(super) working_dir: &'a str,
    pub(super) files: &'a [String],
    pub(super) version: u64,
    /// The version that is restored, if this is a rollback.
    pub(super) rollback_to: Option<u64>,
    /// Whether the project's networks span the nodes.
    pub(super) overlay: bool,
    /// The time that replaced containers may take to stop.
    pub(super) grace: Option<Millis>,
    /// The writes of the request's secrets.
    pub(super) secrets: Vec<Change>,
}

impl Node {
    /// Plans a deployment, and applies it unless the request is a dry run.
    pub(super) fn deploy(
        &mut self,
        request: &DeployRequest,
        now: Now,
    ) -> Result<Response, Refusal> {
        let parsed_model = match &request.parsed_model {
            Some(parsed_model) => Arc::clone(parsed_model),
            None => Arc::new(ParsedModel::parse(&request.model)?),
        };
        let ParsedModel { project, definitions, .. } = &*parsed_model;
        if let Some(external_uses) = &request.external_uses {
            self.advertised_resources.update_external_uses(external_uses, &self.projects);
        }
        let name = project.name.clone();
        let current = self.state.deployments().get(&name).cloned();
        let version = current.as_ref().map_or(0, |deployment| deployment.version);
        self.refuse_during_removal(&name)?;
        if let Some(planned) = request.if_version.filter(|number| *number != version) {
            return Err(Refusal::VersionConflict { project: name, version, planned });
        }
        let selected = selected_services(project, request)?;
        // Networks change only for all services at once, as a service in the old network could not reach the others.
        let applies_all = selected.len() == project.services.len() && !request.no_recreate;
        let overlay = current.as_ref().is_some_and(|deployment| deployment.overlay)
            || (applies_all && self.can_use_overlay());
        let errors = self.deployment_errors(project, &selected, request, overlay);
        if !request.dry_run {
            preflight::refuse_errors(&errors)?;
        }
        let mut decisions = vec![];
        let model = Model { project, definitions, dependents_by_job: dependents_by_job(project) };
        for service in &selected {
            let Some(definition) = definitions.get(service) else { continue };
            decisions.push(self.decide(&model, service, definition, request, overlay, now)?);
        }
        self.skip_completed_init_containers(project, &mut decisions);
        let parsed = parsed_model.parsed_project(&images_of(&decisions), overlay);
        let required_nodes = self.required_nodes(&parsed, &selected, request);
        let (orphans, mut removed) =
            self.orphans(project, &request.inactive, request.remove_orphans);
        removed.extend(self.obsolete_init_containers(project, &selected));
        let (networks, volumes) = self.new_networks_and_volumes(project);
        let mut planned = DeploymentPlan {
            version_before: version,
            version: version + 1,
            services: self.planned_services(&decisions, &removed),
            networks,
            volumes,
            orphans,
            overlay,
            required_nodes,
            errors,
            unplaced: vec![],
        };
        if request.dry_run {
            self.check_placement(&parsed, &decisions, &mut planned, now);
        } else {
            let volumes = &request.external_volumes;
            self.choose_nodes_for_new_volumes(&parsed, &mut decisions, volumes, now);
            self.apply_required_nodes(&planned.required_nodes, &mut decisions, request, now);
            let deployment = NewDeployment {
                model: &parsed_model.model_without_services,
                spec: Some(project),
                parsed: Some(parsed).filter(|_| applies_all),
                working_dir: &request.working_dir,
                files: &request.files,
                version: version + 1,
                rollback_to: None,
                overlay,
                grace: request.grace,
                secrets: self.secret_changes(&name, request)?,
            };
            self.apply(&name, deployment, decisions, &removed, now);
        }
        Ok(Response::Planned(Box::new(planned)))
    }

    /// The reasons why the selected services cannot run in the cluster as it is.
    fn deployment_errors(
        &self,
        project: &ProjectSpec,
        selected: &BTreeSet<ServiceName>,
        request: &DeployRequest,
        overlay: bool,
    ) -> Vec<FieldError> {
        let mut errors = self.conflicts(project, selected, &request.scale, overlay);
        errors.extend(self.secret_errors(project, selected));
        errors.extend(self.route_errors(project, selected));
        let deployed = self.projects.iter().map(|(_, parsed)| &*parsed.spec);
        let has_secret = |name: &str| has_named_secret(&self.state, &project.name, name);
        errors.extend(backup_errors(&self.state, project, deployed, has_secret));
        errors.extend(self.cluster_image_errors(request));
        errors.extend(self.standby_errors(project));
        errors
    }

    /// The keys of the project's new networks and volumes, without external ones.
    fn new_networks_and_volumes(&self, project: &ProjectSpec) -> (Vec<String>, Vec<String>) {
        let current = self.projects.get(&project.name).map(|parsed| &parsed.spec);
        let networks = project.networks.iter().filter(|(key, network)| {
            !network.external && !current.is_some_and(|project| project.networks.contains_key(*key))
        });
        let volumes = project.volumes.iter().filter(|(key, volume)| {
            !volume.external && !current.is_some_and(|project| project.volumes.contains_key(*key))
        });
        (
            networks.map(|(key, _)| key.clone()).collect(),
            volumes.map(|(key, _)| key.clone()).collect(),
        )
    }

    /// Decides the change of one service.
    fn decide(
        &self,
        model: &Model<'_>,
        service: &ServiceName,
        definition: &Definition,
        request: &DeployRequest,
        overlay: bool,
        now: Now,
    ) -> Result<Decision, Refusal> {
        let project = model.project;
        let key = ServiceKey { project: project.name.clone(), service: service.clone() };
        let Some(spec) = project.services.get(service) else {
            return Err(Refusal::NotFound { what: "service", name: service.to_string() });
        };
        if let Some(error) = &definition.name_error {
            return Err(Refusal::Invalid(vec![format!("services.{service}: {error}")]));
        }
        let current = self.state.services().get(&key);
        let base = self.base_hash(model, spec, definition, request);
        let base = if overlay { definition::overlay_template_hash(base, spec) } else { base };
        let replicas_in_file = definition::replica_count(spec.deploy.mode);
        let default_replicas = current
            .filter(|_| request.only_secrets)
            .map_or(replicas_in_file, |service| service.replicas);
        let replicas = request.scale.get(service).copied().unwrap_or(default_replicas);
        if request.scale.contains_key(service) {
            definition::check_scale(spec, replicas)?;
        }
        // The record, if its containers stay.
        let unchanged =
            current.filter(|service| request.no_recreate || service.template.base_hash == base);
        let hash = match (request.recreate_nonce(spec), unchanged) {
            (Some(nonce), _) => definition::forced_template_hash(base, nonce),
            (None, Some(current)) => current.template.hash,
            (None, None) => base,
        };
        let image = self.pinned_image(&key, spec, request);
        let template = Template {
            definition: definition.text.clone(),
            base_hash: unchanged.map_or(base, |service| service.template.base_hash),
            hash,
            image,
            referenced_definitions: None,
        };
        let is_running = is_running(current, &template);
        let intent = intent_of(project, spec, request, current, &template);
        let start_requests = current.map_or(0, |service| service.start_requests);
        let is_deleted =
            |service: &&Arc<ServiceRecord>| matches!(service.intent, Intent::DeleteService { .. });
        let previous_record = current.filter(|service| !is_deleted(service)).map(AsRef::as_ref);
        let has_canary = spec.extension.canary.is_some();
        let (previous, rollout) =
            self.next_rollout(&key, spec, previous_record, &template, has_canary);
        let completed_slots = previous_record
            .filter(|service| service.template.is_same(&template))
            .map(|service| service.completed_slots.clone());
        let mut record = ServiceRecord {
            template,
            previous,
            rollout,
            requested_nodes: current
                .map(|service| service.requested_nodes.clone())
                .unwrap_or_default(),
            scheduled_after: self.scheduled_after(&key, spec, now),
            completed_slots: completed_slots.unwrap_or_default(),
            replicas,
            intent,
            restart_requests: current.map_or(0, |service| service.restart_requests),
            start_requests: start_requests + u64::from(!(request.no_start && is_running)),
            grace: request.grace,
            renew_volumes: request.renew_volumes,
        };
        self.reset_rollout_if_empty(&key, &mut record);
        let plan = self.planned_service(&key, current.map(AsRef::as_ref), &record);
        Ok(Decision { plan, record })
    }

    /// The previous template and the rollout of a service that changes from its current record to `template`.
    pub(super) fn next_rollout(
        &self,
        key: &ServiceKey,
        spec: &ServiceSpec,
        current: Option<&ServiceRecord>,
        template: &Template,
        has_canary: bool,
    ) -> (Option<Arc<Template>>, Rollout) {
        let is_job = spec.deploy.mode.is_job();
        let is_ready = self.last_reported.is_ready(key);
        let (previous, rollout) =
            reconcile::begin_rollout(current, template, has_canary && !is_job, is_ready);
        // A job has no previous template to roll back to. The runs of a scheduled service keep the template that they
        // were created from.
        let is_scheduled = spec.extension.cron.is_some();
        let rollout = if is_scheduled { Rollout::default() } else { rollout };
        (previous.filter(|_| !is_job), rollout)
    }

    /// The digest or id of the image that a service is pinned to: the requested image, or the previous one if the
    /// image's name has not changed.
    fn pinned_image(
        &self,
        key: &ServiceKey,
        spec: &ServiceSpec,
        request: &DeployRequest,
    ) -> Option<ImageId> {
        let current = self.state.services().get(key);
        let current_image = current.and_then(|service| service.template.image.clone());
        if request.no_recreate && current.is_some() {
            return current_image;
        }
        let is_same_name = self
            .projects
            .spec_of(key)
            .is_some_and(|service| service.container.image == spec.container.image);
        request.images.get(&key.service).cloned().or(current_image.filter(|_| is_same_name))
    }

    /// The template hash of a service: a hash of its definition, configs and secrets. For a pre-rollout job it includes
    /// the hashes of the services that wait for it, so that the job runs again for each of their versions.
    fn base_hash(
        &self,
        model: &Model<'_>,
        spec: &ServiceSpec,
        definition: &Definition,
        request: &DeployRequest,
    ) -> TemplateHash {
        let project = model.project;
        let dependents = model.dependents_by_job.get(&spec.name).into_iter().flatten();
        let dependents = dependents
            .filter_map(|service| Some((*service, model.definitions.get(&service.name)?)));
        let mut dependent_hashes = vec![];
        for (service, definition) in dependents {
            dependent_hashes.push(
                self.template_hash_with(project, service, definition, request, &[]).to_string(),
            );
            // An init container must also run again for a new image of its service.
            if spec.initialized_service().is_some() {
                let key =
                    ServiceKey { project: project.name.clone(), service: service.name.clone() };
                dependent_hashes.extend(
                    self.pinned_image(&key, service, request).map(|image| image.to_string()),
                );
            }
        }
        self.template_hash_with(project, spec, definition, request, &dependent_hashes)
    }

    /// The template hash of a service, from its own definition and the hashes of its dependents.
    fn template_hash_with(
        &self,
        project: &ProjectSpec,
        spec: &ServiceSpec,
        definition: &Definition,
        request: &DeployRequest,
        dependent_hashes: &[String],
    ) -> TemplateHash {
        let configs = spec.container.configs.iter();
        let configs =
            configs.filter_map(|mount| project.configs.get(&mount.source)?.content.as_deref());
        let secrets = spec.container.secrets.iter().filter_map(|mount| {
            let pinned = project.secrets.get(&mount.source).and_then(|secret| secret.version);
            let version = pinned.or_else(|| {
                let path = SecretPath::Project(project.name.clone(), mount.source.clone());
                let sealed = request.secrets.get(&mount.source);
                let sealed = sealed.or_else(|| self.state.secrets().get(&path).map(AsRef::as_ref));
                sealed.map(SealedSecret::version)
            });
            version.map(|version| version.0.to_be_bytes())
        });
        let secrets: Vec<[u8; 16]> = secrets.collect();
        let secrets = secrets.iter().map(<[u8; 16]>::as_slice);
        let dependents = dependent_hashes.iter().map(|hash| hash.as_bytes());
        let mut contents = configs.chain(secrets).chain(dependents).peekable();
        if contents.peek().is_none() {
            return definition.template_hash;
        }
        definition.hash.template_hash(contents)
    }

    /// The deployed services that the new model lacks: first those that stay, then those that are removed.
    pub(super) fn orphans(
        &self,
        project: &ProjectSpec,
        inactive: &[ServiceName],
        remove: bool,
    ) -> (Vec<ServiceName>, Vec<ServiceKey>) {
        let services = self.state.services_of(&project.name);
        let orphans = services.filter(|(key, record)| {
            let is_no_orphan = matches!(record.intent, Intent::DeleteService { .. })
                || inactive.contains(&key.service)
                || self.is_init_container_of(key, inactive);
            !project.services.contains_key(&key.service) && !is_no_orphan
        });
        let orphans: Vec<ServiceKey> = orphans.map(|(key, _)| key.clone()).collect();
        if remove {
            (vec![], orphans)
        } else {
            let orphans =
                orphans.into_iter().filter(|service| self.initialized_service(service).is_none());
            (orphans.map(|key| key.service).collect(), vec![])
        }
    }

    /// Writes a deployment. The record of its revision is the last write, so that a member with that record has all
    /// writes of the deployment (`docs/protocol/state.md`, "Deployments").
    pub(super) fn apply(
        &mut self,
        name: &ProjectName,
        deployment: NewDeployment<'_>,
        mut decisions: Vec<Decision>,
        removed: &[ServiceKey],
        now: Now,
    ) {
        let mut model = definition::without_services(deployment.model);
        let model_before =
            self.state.deployments().get(name).map(|deployment| deployment.model.parse());
        let model_before: Value = model_before.and_then(Result::ok).unwrap_or_default();
        let is_same_model = model_before == model;
        let mut snapshot = |template: &Template| match &template.referenced_definitions {
            None if is_same_model => template.clone(),
            Some(_) | None => definition::snapshot_references(template, &model_before, &mut model),
        };
        for Decision { record, .. } in &mut decisions {
            record.previous =
                record.previous.as_deref().map(|template| Arc::new(snapshot(template)));
        }
        let applied: BTreeSet<ServiceName> =
            decisions.iter().map(|decision| decision.plan.service.clone()).collect();
        let other_services =
            self.state.services_of(name).filter(|(key, _)| !applied.contains(&key.service));
        let other_changes = other_services.filter_map(|(key, service)| {
            let previous = service.previous.as_deref().map(|template| Arc::new(snapshot(template)));
            let mut record = ServiceRecord {
                template: snapshot(&service.template),
                previous,
                ..(**service).clone()
            };
            if removed.contains(key) {
                (record.intent, record.grace) =
                    (Intent::DeleteService { volumes: false }, deployment.grace);
            }
            (record != **service).then(|| Change::Service(key.clone(), Some(Arc::new(record))))
        });
        let other_changes: Vec<Change> = other_changes.collect();
        let record = DeploymentRecord {
            version: deployment.version,
            model: model.to_string().into(),
            working_dir: deployment.working_dir.to_owned(),
            files: deployment.files.to_vec(),
            updated: now.wall,
            overlay: deployment.overlay,
            removal: None,
        };
        let mut changes = vec![Change::Deployment(name.clone(), Some(Arc::new(record)))];
        changes.extend(deployment.secrets.iter().cloned().chain(other_changes));
        let mut replaced = BTreeSet::new();
        for Decision { plan, record } in decisions {
            if plan.action == PlannedAction::Replace {
                replaced.insert(plan.service.clone());
            }
            let key = ServiceKey { project: name.clone(), service: plan.service };
            changes.push(Change::Service(key, Some(Arc::new(record))));
        }
        self.write_batch(changes, now);
        // This includes dependents that are replaced themselves, as they must stop before their dependencies.
        let dependents = match deployment.parsed {
            Some(parsed) => {
                let dependents =
                    self.projects.restarting_dependents_after(name, &parsed.spec, &replaced);
                self.projects.set_planned(name, parsed);
                dependents
            }
            None => {
                if let Some(spec) = deployment.spec {
                    self.projects.cache_specs(&self.state, name, spec, &applied);
                }
                self.reparse_project(name);
                self.projects.restarting_dependents(name, &replaced)
            }
        };
        self.restart_services(name, dependents, deployment.grace, now);
        self.record_revision(name, deployment.rollback_to, now);
    }
}

/// The intent of a service after a request.
fn intent_of(
    project: &ProjectSpec,
    spec: &ServiceSpec,
    request: &DeployRequest,
    current: Option<&Arc<ServiceRecord>>,
    template: &Template,
) -> Intent {
    if let Some(current) = current.filter(|_| request.only_secrets) {
        return current.intent;
    }
    if init::is_unneeded_init_container(project, spec, request, current) {
        return Intent::RemoveContainers { volumes: false };
    }
    // A request with `no_start` does not stop containers that are up to date.
    if request.no_start && !is_running(current, template) { Intent::Stop } else { Intent::Run }
}

/// Whether a service should run already, with this template.
fn is_running(current: Option<&Arc<ServiceRecord>>, template: &Template) -> bool {
    current
        .is_some_and(|service| service.intent == Intent::Run && service.template.is_same(template))
}

/// The images that services are pinned to.
fn images_of(decisions: &[Decision]) -> BTreeMap<&ServiceName, &ImageId> {
    decisions
        .iter()
        .filter_map(|decision| {
            Some((&decision.plan.service, decision.record.template.image.as_ref()?))
        })
        .collect()
}

/// The pre-rollout jobs, each with the services that wait for it.
fn dependents_by_job(project: &ProjectSpec) -> BTreeMap<&ServiceName, Vec<&ServiceSpec>> {
    let mut dependents: BTreeMap<&ServiceName, Vec<&ServiceSpec>> = BTreeMap::new();
    for service in project.services.values() {
        for job in service.pre_rollout_jobs() {
            dependents.entry(job).or_default().push(service);
        }
    }
    dependents
}

/// The services to apply: the requested ones with their dependencies.
fn selected_services(
    project: &ProjectSpec,
    request: &DeployRequest,
) -> Result<BTreeSet<ServiceName>, Refusal> {
    let requested = request.services.iter().chain(request.scale.keys());
    for service in requested {
        if !project.services.contains_key(service) {
            return Err(Refusal::NotFound { what: "service", name: service.to_string() });
        }
    }
    if request.services.is_empty() {
        return Ok(project.services.keys().cloned().collect());
    }
    let mut selected = BTreeSet::new();
    let mut pending = request.services.clone();
    while let Some(service) = pending.pop() {
        let Some(spec) = project.services.get(&service) else { continue };
        if selected.insert(service) && !request.no_deps {
            pending.extend(spec.depends_on.keys().cloned());
        }
    }
    let init_containers = selected
        .iter()
        .filter_map(|name| project.services.get(name))
        .flat_map(|service| &service.init_containers);
    let init_containers: Vec<ServiceName> = init_containers.cloned().collect();
    selected.extend(init_containers);
    Ok(selected)
}

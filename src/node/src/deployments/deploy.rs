//! Deploys a project's Compose model: checks it, and decides the change of each service. [`super::decision`] writes the
//! result.
//!
//! A template's hash does not cover the pinned image.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
};

use fizz_cluster::state::{DesiredState, ServiceRecord, Stage, Template};
use fizz_compose::project::normalise_name;
use fizz_model::{
    ImageId, ServiceKey, ServiceName,
    spec::{ExtendedProject, ProjectSpec, ServiceSpec},
};
use serde_json::Value;

use super::{
    completed_init::skip_completed_init_containers,
    compose_adoption::place_adopted_replicas,
    cron::cron_start_time,
    decision::{NewDeployment, ServiceDecision, apply, changed_services, next_rollout, orphans},
    ended::keep_ended_in_rotation,
    federation::{federation_errors, import_changes},
    http_routes::route_errors,
    identity::{extension_errors, identity_errors},
    init::{self, obsolete_init_containers},
    live_settings::health_check_nonce,
    lookup::{dependents_by_job, refuse_during_removal},
    mesh::can_use_mesh,
    novelty::{Novelty, keep_services},
    orphaned_migrations::take_unfinished_migrations,
    placement_checks::{check_placement, layout_errors},
    planned_members::{choose_nodes_for_members, group_warnings, scaling_warnings},
    planned_services::{planned_service, planned_services, services_that_run_once},
    ports::conflicts,
    pre_deploy::new_image_nonce,
    proxy_variables::with_deployed_proxies,
    replace_reasons::explain_replacements,
    replica_requests::start_stopped_replicas,
    template_hash::{Model, base_hash, images_of_dependents, pinned_image},
};
use crate::{
    DataChange, DeployRequest, DeploymentPlan, FieldError, Now, ParsedCompose, PlannedService,
    Refusal, Response,
    cluster_images::cluster_image_errors,
    data::{
        plan::{
            changes::data_changes,
            empty_starts::{EmptyStart, empty_starts, report_empty_starts},
            existing::{data_errors, record_existing_volumes},
            location::{
                advertise_local_resources, choose_nodes_for_external_volumes,
                choose_nodes_for_new_volumes, choose_nodes_for_plugin_volumes, node_bound_services,
                set_target_nodes,
            },
            new_replicas::plan_new_replicas,
            planner::PlannedServices,
            second_writers::NextVersion,
            sharing::sharing_errors,
        },
        volumes::{
            backups::backup_errors,
            snapshots::{planned_snapshots, snapshot_errors},
            standby_specs::standby_copy_errors,
        },
    },
    groups::group_errors,
    preflight,
    projects::{
        definition, parsed_compose::Definition, parsed_project::ParsedProject, renames::set_renames,
    },
    secrets::mounts::{has_external_secret, secret_changes, secret_errors},
    sources::Provenance,
    store::Store,
};

/// The most Compose files of other folders that a deployment keeps.
const EARLIER_FILES_MAX: usize = 8;

/// Plans a deployment, and applies it unless the request is a dry run.
pub(crate) fn deploy(
    store: &mut Store,
    request: &DeployRequest,
    now: Now,
) -> Result<Response, Refusal> {
    let parsed_compose = match &request.parsed_compose {
        Some(parsed_compose) => Arc::clone(parsed_compose),
        None => Arc::new(ParsedCompose::parse(&request.model)?),
    };
    let project = &parsed_compose.extended_project();
    let definitions = &parsed_compose.definitions;
    refresh_nodes(store, request);
    let name = project.name.clone();
    let current = store.state.deployments().get(&name).cloned();
    let version = version_to_change(store, project, request)?;
    let selected = selected_services(project, request)?;
    // Networks change only for all services at once, as a service in the old network could not reach the others.
    let applies_all = selected.len() == project.services.len() && !request.no_recreate;
    let uses_mesh = current.as_ref().is_some_and(|deployment| deployment.overlay)
        || ((applies_all || current.is_none()) && can_use_mesh(store));
    let mut errors = deployment_errors(store, project, &selected, request, uses_mesh);
    errors.extend(extension_errors(store, project));
    let model = Model { project, definitions, dependents_by_job: dependents_by_job(project) };
    let mut decisions = decide_all(store, &model, &selected, request, uses_mesh, now)?;
    if let corrected @ Some(_) = with_deployed_proxies(store, &parsed_compose, &decisions)? {
        return deploy(store, &DeployRequest { parsed_compose: corrected, ..request.clone() }, now);
    }
    let mut rotation_warnings = vec![];
    if request.only_secrets {
        rotation_warnings = keep_ended_in_rotation(store, &name, &mut decisions, now);
    }
    let parsed = parsed_compose.parsed_project(&images_of(&decisions), uses_mesh);
    errors.extend(place_adopted_replicas(store, &parsed, &mut decisions, request, now));
    errors.extend(layout_errors(store, &parsed, &decisions, request));
    if !request.dry_run {
        preflight::refuse_errors(&errors)?;
        record_existing_volumes(store, project, &selected, request, now);
    }
    // These can run only on the node that has their data or their built image.
    let node_bound_services = node_bound_services(store, &parsed, &selected, request);
    let (mut orphans, mut removed) =
        orphans(store, project, &request.disabled_by_profile, request.remove_orphans);
    removed.extend(obsolete_init_containers(store, project, &selected));
    removed.extend(take_unfinished_migrations(store, &name, &selected, &mut orphans));
    let (networks, volumes) = new_networks_and_volumes(store, project);
    let next = NextVersion::new(store, project, &request.disabled_by_profile, &decisions, &removed);
    let takeovers = next.takeovers();
    let mut model = parsed_compose.model_without_services.clone();
    let (data, empty_starts) = plan_data(&next, &selected, &orphans, request, &mut model);
    Provenance::keep_newer(&mut model, current.as_ref().map(|it| &*it.model));
    let novelty = if current.is_some_and(|it| it.overlay == uses_mesh) {
        Novelty::of(&store.state, &name, &mut model, &decisions, &removed)
    } else {
        Novelty::NewVersion
    };
    if novelty == Novelty::SameVersionFromSource {
        keep_services(store, &name, &mut decisions);
    }
    let mut planned = DeploymentPlan {
        version_before: version,
        version: novelty.version_after(version),
        services: planned_services(store, &decisions, &removed),
        networks,
        volumes,
        orphans,
        overlay: uses_mesh,
        node_bound_services,
        runs_once: services_that_run_once(store, &parsed, &decisions),
        data,
        errors,
        imports: import_changes(store, Some(project)),
        ..DeploymentPlan::default()
    };
    if !changed_services(store, &name, &decisions).is_empty() {
        planned.data.extend(planned_snapshots(store, project));
    }
    if novelty != Novelty::SameVersionFromSource {
        choose_nodes(store, &parsed, &mut decisions, &mut planned, request, now);
    }
    planned.warnings.extend(rotation_warnings);
    if request.dry_run {
        check_placement(store, &parsed, &decisions, &mut planned, now);
    } else {
        let deployment = NewDeployment {
            model: &model,
            spec: Some(project),
            parsed: applies_all.then_some(parsed),
            working_dir: &request.working_dir,
            files: &compose_files(store, project, request, &planned.orphans),
            version: planned.version,
            rollback_to: None,
            restores_data: false,
            only_secrets: request.only_secrets,
            uses_mesh,
            grace: request.grace,
            secrets: secret_changes(store, &name, request)?,
            takeovers,
        };
        apply(store, &name, deployment, decisions, &removed, now);
        report_empty_starts(store, &name, empty_starts, now);
    }
    Ok(Response::Planned(Box::new(planned)))
}

/// Chooses the nodes of the replicas that get new data or a built image, and adds their directories to the plan.
fn choose_nodes(
    store: &mut Store,
    parsed: &ParsedProject,
    decisions: &mut [ServiceDecision],
    plan: &mut DeploymentPlan,
    request: &DeployRequest,
    now: Now,
) {
    choose_nodes_for_members(store, parsed, decisions, now);
    choose_nodes_for_external_volumes(store, parsed, decisions, request);
    choose_nodes_for_plugin_volumes(store, parsed, decisions);
    if !request.dry_run {
        choose_nodes_for_new_volumes(store, parsed, decisions, &request.external_volumes, now);
        advertise_local_resources(store, &plan.node_bound_services, request, now);
    }
    set_target_nodes(&plan.node_bound_services, decisions);
    for ServiceDecision { plan: PlannedService { service, .. }, record } in &mut *decisions {
        let key = ServiceKey { project: parsed.spec.name.clone(), service: service.clone() };
        let is_scaled = request.scale.contains_key(service);
        let replicas = plan_new_replicas(store, parsed, &key, record, is_scaled, now);
        plan.data.extend(replicas.changes);
        if !request.dry_run {
            store.write_batch(replicas.bindings, now);
        }
        if !(request.dry_run || request.only_secrets || request.no_start) {
            start_stopped_replicas(store, &key, now);
        }
    }
    plan.warnings = group_warnings(store, parsed, decisions, now);
    plan.warnings.extend(scaling_warnings(store, &parsed.spec.name, &plan.services));
}

/// The current version of a project's deployment, if a request may change it. It is 0 if there is none.
fn version_to_change(
    store: &Store,
    project: &ProjectSpec,
    request: &DeployRequest,
) -> Result<u64, Refusal> {
    let name = &project.name;
    let version = store.state.deployments().get(name).map_or(0, |deployment| deployment.version);
    refuse_during_removal(store, name)?;
    match request.if_version.filter(|number| *number != version) {
        Some(planned) => Err(Refusal::VersionConflict { project: name.clone(), version, planned }),
        None => Ok(version),
    }
}

/// Brings what is known of the nodes up to date, with the host ports and container names that programs other than Fizz
/// use on this machine.
fn refresh_nodes(store: &mut Store, request: &DeployRequest) {
    if let Some(taken) = &request.taken_ports_and_names {
        store.host.advertised_inventory.update_taken_ports_and_names(taken, &store.projects);
    }
    store.refresh_node_cache();
}

/// What a deployment does to data, and which services start empty. Adds the renamed services to the model.
fn plan_data(
    next: &NextVersion<'_>,
    applied: &BTreeSet<ServiceName>,
    orphans: &[ServiceName],
    request: &DeployRequest,
    model: &mut Value,
) -> (Vec<DataChange>, BTreeSet<EmptyStart>) {
    let existing = request.existing_volumes.keys().chain(&request.external_volumes);
    let folder = request.working_dir.rsplit(['/', '\\']).next().unwrap_or_default();
    let planned = PlannedServices {
        project: next.project,
        applied,
        removed: next.removed,
        orphans,
        renews_volumes: request.renew_volumes,
        sees_other_projects: request.sees_other_projects,
        has_name_of_folder: normalise_name(folder) == next.project.name.as_str(),
        existing: &existing.map(String::as_str).collect(),
    };
    let renames = next.renames(&[model]);
    set_renames(model, &renames);
    let changes = [data_changes(next.store, &planned), next.data_changes(&renames)].concat();
    (changes, empty_starts(next.store, &planned))
}

/// The paths of the Compose files of a new deployment. While it has orphans (deployed services that the model lacks), it
/// also lists the earlier files that were in other directories, so that a client can tell where the orphans came from.
fn compose_files(
    store: &Store,
    project: &ProjectSpec,
    request: &DeployRequest,
    orphans: &[ServiceName],
) -> Vec<String> {
    let mut files = request.files.clone();
    if !orphans.is_empty()
        && let Some(current) = store.state.deployments().get(&project.name)
    {
        let earlier = current.files.iter().filter(|file| {
            let path = Path::new(file.as_str());
            path.is_absolute()
                && !path.starts_with(&request.working_dir)
                && !request.files.contains(file)
        });
        files.extend(earlier.take(EARLIER_FILES_MAX).cloned());
    }
    files
}

/// The reasons why the selected services cannot run in the cluster as it is.
fn deployment_errors(
    store: &Store,
    project: &ExtendedProject,
    selected: &BTreeSet<ServiceName>,
    request: &DeployRequest,
    uses_mesh: bool,
) -> Vec<FieldError> {
    let mut errors = conflicts(store, project, selected, &request.scale, uses_mesh);
    errors.extend(secret_errors(store, project, selected));
    errors.extend(route_errors(store, project, selected));
    errors.extend(group_errors(store, project, selected));
    errors.extend(federation_errors(store, project));
    errors.extend(identity_errors(store, project, uses_mesh));
    let deployed = store.projects.iter().map(|(_, parsed)| &*parsed.spec);
    errors.extend(backup_errors(&store.state, project, deployed, |name| {
        has_external_secret(&store.state, &project.name, name)
    }));
    // Cluster images are those that the nodes store themselves, instead of a registry.
    errors.extend(cluster_image_errors(store, request));
    // Standby copies are copies of local volumes on other nodes, for failover.
    errors.extend(standby_copy_errors(store, project));
    errors.extend(snapshot_errors(store, project, &request.model));
    errors.extend(data_errors(store, project, selected, request));
    errors
        .extend(sharing_errors(store, project, |name| request.existing_volumes.contains_key(name)));
    errors
}

/// The keys of the project's new networks and volumes, without external ones.
fn new_networks_and_volumes(store: &Store, project: &ProjectSpec) -> (Vec<String>, Vec<String>) {
    let current = store.projects.get(&project.name).map(|parsed| &parsed.spec);
    let networks = project.networks.iter().filter(|(key, network)| {
        !network.external && !current.is_some_and(|project| project.networks.contains_key(*key))
    });
    let volumes = project.volumes.iter().filter(|(key, volume)| {
        !volume.external && !current.is_some_and(|project| project.volumes.contains_key(*key))
    });
    (networks.map(|(key, _)| key.clone()).collect(), volumes.map(|(key, _)| key.clone()).collect())
}

/// Decides the changes of the selected services.
fn decide_all(
    store: &Store,
    model: &Model<'_>,
    selected: &BTreeSet<ServiceName>,
    request: &DeployRequest,
    uses_mesh: bool,
    now: Now,
) -> Result<Vec<ServiceDecision>, Refusal> {
    let mut decisions = vec![];
    for service in selected {
        let Some(definition) = model.definitions.get(service) else { continue };
        decisions.push(decide(store, model, service, definition, request, uses_mesh, now)?);
    }
    skip_completed_init_containers(store, model.project, &mut decisions);
    explain_replacements(store, model.project, uses_mesh, &mut decisions);
    Ok(decisions)
}

/// Decides the change of one service.
fn decide(
    store: &Store,
    model: &Model<'_>,
    service: &ServiceName,
    definition: &Definition,
    request: &DeployRequest,
    uses_mesh: bool,
    now: Now,
) -> Result<ServiceDecision, Refusal> {
    let project = model.project;
    let key = ServiceKey { project: project.name.clone(), service: service.clone() };
    let Some(spec) = project.services.get(service) else {
        return Err(Refusal::NotFound { what: "service", name: service.to_string() });
    };
    if let Some(error) = &definition.name_error {
        return Err(Refusal::Invalid(vec![format!("services.{service}: {error}")]));
    }
    let current = store.state.services().get(&key);
    let base = base_hash(store, model, spec, definition, request);
    let extension = project.extension.of(service);
    let base = if uses_mesh { definition::mesh_template_hash(base, spec, extension) } else { base };
    let replicas_in_file = definition::replica_count(spec.deploy.mode);
    // The rotation of a secret deploys the project again, and must not undo `fizz scale`.
    let default_replicas = if request.only_secrets
        && let Some(current) = current
    {
        current.replicas
    } else {
        replicas_in_file
    };
    let replicas = request.scale.get(service).copied().unwrap_or(default_replicas);
    if request.scale.contains_key(service) {
        definition::check_scale(spec, replicas)?;
    }
    // The current record, if its template hash is kept.
    let unchanged =
        current.filter(|service| request.no_recreate || service.template.base_hash == base);
    let nonce = request.recreate_nonce(spec).or_else(|| {
        let current = unchanged.filter(|_| !request.no_recreate)?;
        health_check_nonce(spec, &current.template, definition).or_else(|| {
            new_image_nonce(store, definition, &images_of_dependents(store, model, spec, request))
        })
    });
    let hash = match (nonce, unchanged) {
        (Some(nonce), _) => definition::forced_template_hash(base, nonce),
        (None, Some(current)) => current.template.hash,
        (None, None) => base,
    };
    let image = pinned_image(store, &key, spec, request);
    let template = Template {
        definition: definition.text.clone(),
        base_hash: unchanged.map_or(base, |service| service.template.base_hash),
        hash,
        image,
        // Set once a later deployment replaces this template: a copy of the networks, volumes, configs and secrets that
        // it refers to, for a rollback.
        old_resource_definitions: None,
    };
    let is_running = is_running(current, &template);
    let desired_state = desired_state_of(project, spec, request, current, &template);
    let start_requests = current.map_or(0, |service| service.start_requests);
    let previous_record = current
        .filter(|service| !matches!(service.desired_state, DesiredState::DeleteService { .. }))
        .map(AsRef::as_ref);
    let has_canary = spec.x_fizz.canary.is_some();
    let (previous, rollout) =
        next_rollout(store, &key, spec, previous_record, &template, has_canary);
    let completed_job_slots = previous_record
        .filter(|service| service.template.is_same(&template))
        .map(|service| service.completed_job_slots.clone());
    let mut record = ServiceRecord {
        template,
        previous,
        rollout,
        // The node that each replica is to be placed on, if a rebalance or its data has chosen one.
        target_nodes: current.map(|service| service.target_nodes.clone()).unwrap_or_default(),
        cron_start_time: cron_start_time(store, &key, spec, now),
        completed_job_slots: completed_job_slots.unwrap_or_default(),
        replicas,
        desired_state,
        restart_requests: current.map_or(0, |service| service.restart_requests),
        start_requests: start_requests + u64::from(!(request.no_start && is_running)),
        grace: request.grace,
        renew_volumes: request.renew_volumes,
    };
    store.complete_request(&key, Some(spec), &mut record);
    record.renew_volumes &= record.rollout.stage != Stage::Done;
    let plan = planned_service(store, &key, current.map(AsRef::as_ref), &record);
    Ok(ServiceDecision { plan, record })
}

/// The desired state of a service after a request.
fn desired_state_of(
    project: &ProjectSpec,
    spec: &ServiceSpec,
    request: &DeployRequest,
    current: Option<&Arc<ServiceRecord>>,
    template: &Template,
) -> DesiredState {
    if request.only_secrets
        && let Some(current) = current
    {
        return current.desired_state;
    }
    if init::is_unneeded_init_container(project, spec, request, current) {
        return DesiredState::RemoveContainers { volumes: false };
    }
    // A request with `no_start` does not stop containers that are up to date.
    if request.no_start && !is_running(current, template) {
        DesiredState::Stop
    } else {
        DesiredState::Run
    }
}

/// Whether a service should run already, with this template.
fn is_running(current: Option<&Arc<ServiceRecord>>, template: &Template) -> bool {
    current.is_some_and(|service| {
        service.desired_state == DesiredState::Run && service.template.is_same(template)
    })
}

/// The images that services are pinned to.
fn images_of(decisions: &[ServiceDecision]) -> BTreeMap<&ServiceName, &ImageId> {
    decisions
        .iter()
        .filter_map(|decision| {
            Some((&decision.plan.service, decision.record.template.image.as_ref()?))
        })
        .collect()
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

//! Users' control of rollouts: pause, resume, promote, abort, and roll back to an earlier version.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{
    ClusterState, DeploymentRecord, DesiredState, RevertRecord, RevisionKey, RevisionRecord,
    Rollout, RolloutFailure, ServiceRecord, Stage, Template,
};
use fizz_model::{
    ProjectName, ServiceKey, ServiceName,
    spec::{ProjectSpec, ServiceSpec},
};
use fizz_reconcile as reconcile;
use serde_json::Value;

use super::{
    completed_init::skip_completed_init_containers,
    cron::cron_start_time,
    decision::{NewDeployment, ServiceDecision, apply, next_rollout, orphans},
    ended::keep_completed_in_rollback,
    failed_versions::{failed_template, is_other_version},
    federation::{has_other_imports, import_changes},
    http_routes::console_host_errors,
    identity::lost_network_warnings,
    init::{obsolete_init_containers, roll_back_init_containers},
    live_settings::has_other_settings,
    lookup::{refuse_during_removal, service_keys},
    mesh::hash_for_rollback,
    novelty::Novelty,
    opened_data::KeptServices,
    planned_members::departure_warnings,
    planned_services::{planned_service, planned_services},
    ports::conflicts,
    replace_reasons::explain_replacements,
    skipped_migrations::{skip_completed_services, skip_migrations},
    watches::{crash_loop_of, is_abandoned, is_marked, is_undone},
};
use crate::{
    DataChange, DeploymentPlan, Now, Refusal, Response, RollbackRequest, RolloutVerb,
    data::{
        plan::{
            changes::data_changes,
            planner::PlannedServices,
            rollback::{
                KeptSnapshot, abandon_later_versions, last_version_with_data, plan_reverts,
                services_to_stop, snapshots_of_version,
            },
            second_writers::NextVersion,
            sharing::sharing_errors,
        },
        volumes::revert::write_revert,
    },
    preflight,
    projects::{definition, renames::set_renames, transition::deployed_services},
    secrets::mounts::lost_secret_errors,
    sources::Provenance,
    store::Store,
};

/// Pauses, resumes, promotes or aborts rollouts.
pub(crate) fn control_rollout(
    store: &mut Store,
    project: &ProjectName,
    services: &[ServiceName],
    verb: RolloutVerb,
    now: Now,
) -> Result<Response, Refusal> {
    refuse_during_removal(store, project)?;
    let keys = service_keys(&store.state, project, services)?;
    let applicable = keys.iter().filter(|key| {
        store.state.services().get(key).is_some_and(|service| {
            verb.applies_to(service.rollout.stage)
                && (verb != RolloutVerb::Abort || service.previous.is_some())
        })
    });
    let keys: Vec<ServiceKey> = applicable.cloned().collect();
    if keys.is_empty() {
        let reason =
            format!("no service of `{project}` {}; see `fizz ps`", verb.required_condition());
        return Err(Refusal::Conflict(reason));
    }
    for key in keys {
        let stage = if verb == RolloutVerb::Resume && has_only_canaries(store, &key) {
            Stage::Canary
        } else {
            Stage::Progressing
        };
        store.update_service(&key, now, |record| match verb {
            RolloutVerb::Pause => record.rollout.stage = Stage::Paused,
            RolloutVerb::Resume | RolloutVerb::Promote => {
                // The containers that have failed start again, as their failure would pause the rollout at once.
                record.start_requests += u64::from(record.rollout.last_failure.is_some());
                record.rollout = Rollout { stage, last_failure: None };
            }
            RolloutVerb::Abort => {
                reconcile::roll_back(record, Some(RolloutFailure::Aborted.text().into()))
            }
        });
        if verb == RolloutVerb::Abort {
            roll_back_init_containers(store, &key, now);
        }
    }
    store.reparse_project(project);
    Ok(Response::Done)
}

/// Whether a service's rollout has updated only its canaries.
fn has_only_canaries(store: &Store, key: &ServiceKey) -> bool {
    let canaries = store.projects.spec_of(key).and_then(|service| service.x_fizz.canary);
    let Some(canaries) = canaries else { return false };
    let Some(record) = store.state.services().get(key) else { return false };
    let containers = store.containers.of_service(key);
    let updated =
        containers.filter(|container| container.matches_template(&record.template)).count();
    record.previous.is_some() && updated <= canaries as usize
}

/// What a rollback takes back.
#[derive(Clone, Copy)]
pub(crate) enum RollbackMode<'a> {
    /// The services that the request selects. The data stays as it is.
    Plain,
    /// Nobody has asked for it, so these services stay as they are, too.
    Automatic(&'a KeptServices),
    /// The data returns to its snapshots from the end of the target version.
    WithData,
}

/// Rolls back a deployment, or one of its services.
pub(crate) fn roll_back(
    store: &mut Store,
    request: &RollbackRequest,
    mode: RollbackMode<'_>,
    now: Now,
) -> Result<Response, Refusal> {
    let name = &request.project;
    refuse_during_removal(store, name)?;
    let deployment = deployment_at_version(store, name, request.if_version)?;
    let restores_data = matches!(mode, RollbackMode::WithData);
    let (target, record) = if restores_data {
        target_with_data(&store.state, request)?
    } else {
        rollback_target(&store.state, request)?
    };
    let services =
        record.services.iter().map(|(name, template)| (name.clone(), &*template.definition));
    let target_spec = definition::decode_deployment(&record.model, services)?;
    let target_model: Value = record.model.parse().unwrap_or_default();
    // If only one service is rolled back, the networks, volumes, configs and secrets of the others do not change.
    let (mut model, mut removed) = match &request.service {
        Some(_) => (deployment.model.parse().unwrap_or_default(), vec![]),
        None => (target_model.clone(), orphans(store, &target_spec, &[], true).1),
    };
    let mut restored = record.services.clone();
    if let RollbackMode::Automatic(kept) = mode {
        restored.retain(|service, _| !kept.all.contains(service));
        removed.retain(|key| !kept.all.contains(&key.service));
        Provenance::add_later_services(&mut model, &kept.with_data);
    }
    let mut decisions = vec![];
    for (service, template) in &restored {
        if let Some(spec) = selected_spec(request, &target_spec, service) {
            let key = ServiceKey { project: name.clone(), service: service.clone() };
            let template = definition::save_top_level_entries(template, &target_model, &mut model);
            let extension = target_spec.extension.of(service);
            let hash = hash_for_rollback(store, &key, &template, spec, extension);
            let template = Template { hash, ..template };
            decisions.push(decide_rollback(store, &key, &template, spec, now));
        }
    }
    skip_completed_init_containers(store, &target_spec, &mut decisions);
    explain_replacements(store, &target_spec, deployment.overlay, &mut decisions);
    let applied = decisions.iter().map(|decision| decision.plan.service.clone()).collect();
    removed.extend(obsolete_init_containers(store, &target_spec, &applied));
    check_rollback(store, &target_spec, &decisions, deployment.overlay)?;
    let mut warnings = departure_warnings(store, &target_spec, &decisions);
    if !request.runs_migrations {
        skip_migrations(store, &target_spec, &mut decisions)?;
        warnings.extend(skip_completed_services(store, &target_spec, &mut decisions, now));
        keep_completed_in_rollback(store, name, &mut decisions, now);
    }
    let next = NextVersion::new(store, &target_spec, &[], &decisions, &removed);
    let takeovers = next.takeovers();
    let mut plan = DeploymentPlan {
        version_before: deployment.version,
        version: deployment.version + 1,
        services: planned_services(store, &decisions, &removed),
        overlay: deployment.overlay,
        imports: import_changes(store, request.service.is_none().then_some(&target_spec)),
        data: plan_mounts(&next, &applied, &target_model, &mut model),
        warnings,
        ..DeploymentPlan::default()
    };
    if deployment.overlay {
        plan.warnings.extend(lost_network_warnings(store, &target_spec, &applied));
    }
    let mut reverts = vec![];
    if restores_data {
        let snapshots = snapshots_of_version(&store.state, (&target, &record))?;
        reverts = plan_data(store, &target, &snapshots, (&decisions, &removed), &mut plan, now)?;
        abandon_later_versions(&mut decisions);
    } else {
        let novelty = Novelty::of(&store.state, name, &mut model, &decisions, &removed);
        plan.version = novelty.version_after(deployment.version);
    }
    // They come first, so that no node starts the earlier version with the current data.
    for revert in reverts {
        write_revert(store, revert, now);
    }
    let next = NewDeployment {
        model: &model,
        spec: Some(&target_spec),
        parsed: None,
        working_dir: &deployment.working_dir,
        files: &deployment.files,
        version: plan.version,
        rollback_to: Some(target.version),
        restores_data,
        uses_mesh: deployment.overlay,
        grace: None,
        only_secrets: false,
        secrets: vec![],
        takeovers,
    };
    apply(store, name, next, decisions, &removed, now);
    Ok(Response::Planned(Box::new(plan)))
}

/// The version that a rollback with data returns to: the requested one, or else the one before the last update.
fn target_with_data(
    state: &ClusterState,
    request: &RollbackRequest,
) -> Result<(RevisionKey, Arc<RevisionRecord>), Refusal> {
    let mut request = request.clone();
    if request.version.is_none() {
        let key = last_version_with_data(state, &request.project)?;
        request.version = Some(key.version);
        request.content = Some(key.content.to_string());
    }
    rollback_target(state, &request)
}

/// The spec of a service in the target version, if the request rolls that service back.
fn selected_spec<'a>(
    request: &RollbackRequest,
    target: &'a ProjectSpec,
    service: &ServiceName,
) -> Option<&'a ServiceSpec> {
    let is_selected = request.service.as_ref().is_none_or(|name| {
        let spec = target.services.get(name);
        name == service || spec.is_some_and(|spec| spec.init_containers.contains(service))
    });
    if is_selected { target.services.get(service).map(AsRef::as_ref) } else { None }
}

/// Refuses a rollback whose services could not run in the cluster as it is now.
fn check_rollback(
    store: &Store,
    target: &ProjectSpec,
    decisions: &[ServiceDecision],
    uses_mesh: bool,
) -> Result<(), Refusal> {
    let applied = decisions.iter().map(|decision| decision.plan.service.clone()).collect();
    let replicas =
        decisions.iter().map(|decision| (decision.plan.service.clone(), decision.record.replicas));
    let mut errors = conflicts(store, target, &applied, &replicas.collect(), uses_mesh);
    errors.extend(lost_secret_errors(&store.state, target, &applied));
    errors.extend(console_host_errors(store, target, &applied));
    errors.extend(sharing_errors(store, target, |_| false));
    preflight::refuse_errors(&errors)
}

/// The reverts of a rollback with data. Adds them to its plan.
fn plan_data(
    store: &mut Store,
    target: &RevisionKey,
    snapshots: &[KeptSnapshot],
    (decisions, removed): (&[ServiceDecision], &[ServiceKey]),
    plan: &mut DeploymentPlan,
    now: Now,
) -> Result<Vec<RevertRecord>, Refusal> {
    store.refresh_node_cache();
    let stopped = services_to_stop(store, &target.project, decisions, removed);
    let (reverts, changes) = plan_reverts(store, snapshots, &stopped, (target, plan.version), now)?;
    plan.data.extend(changes);
    Ok(reverts)
}

/// What the mounts of the target version do to data. Adds the renamed services to the model.
fn plan_mounts(
    next: &NextVersion<'_>,
    applied: &BTreeSet<ServiceName>,
    target_model: &Value,
    model: &mut Value,
) -> Vec<DataChange> {
    let planned = PlannedServices {
        project: next.project,
        applied,
        removed: next.removed,
        orphans: &[],
        renews_volumes: false,
        sees_other_projects: false,
        has_name_of_folder: false,
        existing: &BTreeSet::new(),
    };
    let renames = next.renames(&[model, target_model]);
    set_renames(model, &renames);
    [data_changes(next.store, &planned), next.data_changes(&renames)].concat()
}

/// A deployment. It is an error if it is no longer at the version that the request was planned for.
pub(super) fn deployment_at_version(
    store: &Store,
    name: &ProjectName,
    planned: Option<u64>,
) -> Result<Arc<DeploymentRecord>, Refusal> {
    let Some(deployment) = store.state.deployments().get(name).cloned() else {
        return Err(Refusal::NotFound { what: "deployment", name: name.to_string() });
    };
    let version = deployment.version;
    match planned.filter(|number| *number != version) {
        Some(planned) => Err(Refusal::VersionConflict { project: name.clone(), version, planned }),
        None => Ok(deployment),
    }
}

/// The planned change of one service that is rolled back to a template, and its new record.
pub(super) fn decide_rollback(
    store: &Store,
    key: &ServiceKey,
    template: &Template,
    spec: &ServiceSpec,
    now: Now,
) -> ServiceDecision {
    let current = store.state.services().get(key).map(AsRef::as_ref);
    let (previous, rollout) = next_rollout(store, key, spec, current, template, false);
    let new_record = ServiceRecord {
        template: template.clone(),
        previous,
        rollout,
        target_nodes: BTreeMap::new(),
        cron_start_time: cron_start_time(store, key, spec, now),
        completed_job_slots: BTreeSet::new(),
        replicas: definition::replica_count(spec.deploy.mode),
        desired_state: DesiredState::Run,
        restart_requests: 0,
        start_requests: 1,
        grace: None,
        renew_volumes: false,
    };
    let mut record = match current {
        None => new_record,
        Some(current) => ServiceRecord {
            target_nodes: current.target_nodes.clone(),
            completed_job_slots: if current.template.is_same(template) {
                current.completed_job_slots.clone()
            } else {
                BTreeSet::new()
            },
            replicas: current.replicas,
            restart_requests: current.restart_requests,
            start_requests: current.start_requests + 1,
            ..new_record
        },
    };
    store.complete_request(key, Some(spec), &mut record);
    let plan = planned_service(store, key, current, &record);
    ServiceDecision { plan, record }
}

fn would_change(current: &Template, target: &Template) -> bool {
    is_other_version(current, target) || has_other_settings(current, target)
}

/// The version to roll back to: the requested one, or else the last one that differs from the current version.
pub fn rollback_target(
    state: &ClusterState,
    request: &RollbackRequest,
) -> Result<(RevisionKey, Arc<RevisionRecord>), Refusal> {
    let name = &request.project;
    let mut keys = service_keys(state, name, request.service.as_slice())?;
    if request.service.is_none() {
        let deployed: BTreeSet<_> = deployed_services(state, name).map(|(it, _)| it).collect();
        keys.retain(|key| deployed.contains(&key.service));
    }
    let revisions: Vec<_> =
        state.revisions_of(name).map(|(key, revision)| (key.clone(), revision.clone())).collect();
    let matching: Vec<_> =
        revisions.iter().filter(|(key, _)| is_requested(request, key)).cloned().collect();
    let Some(version) = request.version else {
        // The default target is never a version whose rollout has just failed, or one that is known not to work.
        let failed: Vec<(&ServiceName, Template)> = keys
            .iter()
            .filter_map(|key| Some((&key.service, failed_template(state, key)?)))
            .collect();
        let candidates = revisions.into_iter().rev().filter(|(_, revision)| {
            differs(state, request, &keys, revision)
                && failed.iter().all(|(service, failed)| {
                    let template = revision.services.get(*service);
                    template.is_none_or(|template| is_other_version(template, failed))
                })
        });
        let mut newest_flaw = None;
        for (key, revision) in candidates {
            // A second rollback undoes the first. But a version that was given up is no substitute for a flawed one.
            if newest_flaw.is_some() && is_undone(state, &key) {
                continue;
            }
            let Some(flaw) = flaw_of(state, request, &key, &revision) else {
                return Ok((key, revision));
            };
            newest_flaw.get_or_insert((key.version, flaw));
        }
        return Err(Refusal::Conflict(match newest_flaw {
            Some((version, flaw)) => format!(
                "version {version} of `{name}` {flaw}, and no other one has worked: to return to it anyway, name it"
            ),
            None => format!("`{name}` has no earlier version: see `fizz history {name}`"),
        }));
    };
    match matching.as_slice() {
        [(key, revision)] => match &request.service {
            Some(service) if !revision.services.contains_key(service) => {
                let reason = format!("version {version} of `{name}` has no service `{service}`");
                Err(Refusal::Conflict(reason))
            }
            Some(_) | None => Ok((key.clone(), revision.clone())),
        },
        [] => Err(Refusal::NotFound { what: "version", name: format!("{name} {version}") }),
        revisions => {
            let names = revisions.iter().map(|(key, _)| format!("{version}.{}", key.short()));
            let names: Vec<String> = names.collect();
            let reason = format!(
                "version {version} of `{name}` was applied in two parts of the cluster at the same time: specify {}",
                names.join(" or ")
            );
            Err(Refusal::Conflict(reason))
        }
    }
}

/// Why a user must name a version to return to it.
fn flaw_of(
    state: &ClusterState,
    request: &RollbackRequest,
    key: &RevisionKey,
    revision: &RevisionRecord,
) -> Option<&'static str> {
    if is_abandoned(state, key) {
        Some("never got past its migrations")
    } else {
        kept_crashing(state, request, key, revision).then_some("kept crashing")
    }
}

/// Whether what the request selects of a revision is marked with a crash loop.
fn kept_crashing(
    state: &ClusterState,
    request: &RollbackRequest,
    key: &RevisionKey,
    revision: &RevisionRecord,
) -> bool {
    let Some(service) = &request.service else { return is_marked(state, key) };
    let service = ServiceKey { project: key.project.clone(), service: service.clone() };
    let template = revision.services.get(&service.service);
    let crash_loop = template.and_then(|template| crash_loop_of(state, &service, template));
    crash_loop.is_some_and(|((marked, _), _)| marked.version <= key.version)
}

/// Whether a rollback to a revision would change what the request selects. `keys` are the selected services.
fn differs(
    state: &ClusterState,
    request: &RollbackRequest,
    keys: &[ServiceKey],
    revision: &RevisionRecord,
) -> bool {
    let has_other_template = keys.iter().any(|key| {
        match (state.services().get(key), revision.services.get(&key.service)) {
            (Some(current), Some(target)) => would_change(&current.template, target),
            (Some(_), None) => request.service.is_none(),
            (None, target) => target.is_some(),
        }
    });
    if has_other_template {
        return true;
    }
    if request.service.is_some() {
        return false;
    }
    let has_removed_service =
        revision.services.keys().any(|service| !keys.iter().any(|key| key.service == *service));
    has_removed_service || has_other_imports(state, &request.project, &revision.model)
}

fn is_requested(request: &RollbackRequest, key: &RevisionKey) -> bool {
    // `content` is a hash of the revision, of which the request may give a prefix.
    request.version.is_none_or(|number| number == key.version)
        && request
            .content
            .as_ref()
            .is_none_or(|content| key.content.to_string().starts_with(content))
}

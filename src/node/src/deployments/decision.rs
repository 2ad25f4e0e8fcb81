//! The planned change of a deployment, and how it is written to the replicated state.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::{
    Change, DeploymentRecord, DesiredState, Rollout, ServiceRecord, Stage, Template,
};
use fizz_model::{
    Millis, ProjectName, ServiceKey, ServiceName,
    spec::{ExtendedProject, ProjectSpec, ServiceSpec},
};
use fizz_reconcile as reconcile;
use serde_json::Value;

use super::{
    commands::{Pace, restart_services},
    history::{record_revision, renew_revision},
    init::{init_container_of, is_init_container_of},
    next_transition::{NextTransition, is_in_use},
    watches::record_abandonment,
};
use crate::{
    Now, PlannedAction, PlannedService,
    data::volumes::{
        revert::abandon_stuck_reverts,
        snapshots::{release_from_snapshots, request_snapshots},
    },
    ended::has_ended,
    projects::{
        definition,
        parsed_project::ParsedProject,
        renames::Rename,
        transition::{TRANSITIONS, Transition},
    },
    secrets::mounts::drop_unused_secrets,
    store::Store,
};

/// The planned change of one service, and its new record.
pub(crate) struct ServiceDecision {
    pub(crate) plan: PlannedService,
    pub(crate) record: ServiceRecord,
}

/// The parts of a new version of a deployment, apart from its services' records.
pub(crate) struct NewDeployment<'a> {
    pub(crate) model: &'a Value,
    /// The specs of the services that are applied.
    pub(crate) spec: Option<&'a ExtendedProject>,
    /// The parsed project, if all services are applied. It is only stored now and takes effect in later steps of the
    /// event loop, as a thousand services would take too long for one step.
    pub(crate) parsed: Option<ParsedProject>,
    pub(crate) working_dir: &'a str,
    pub(crate) files: &'a [String],
    /// The number of the current version if the deployment is no new one.
    pub(crate) version: u64,
    /// The version that is restored, if this is a rollback.
    pub(super) rollback_to: Option<u64>,
    /// Whether it is a rollback with data. Nothing of the version that it leaves may run on that data.
    pub(crate) restores_data: bool,
    /// Whether it only rotates a secret.
    pub(crate) only_secrets: bool,
    /// Whether the project uses the mesh, which spans the nodes.
    pub(crate) uses_mesh: bool,
    /// The time that replaced containers may take to stop.
    pub(crate) grace: Option<Millis>,
    /// The writes of the request's secrets.
    pub(crate) secrets: Vec<Change>,
    /// The pairs of a service that it drops and one that takes over its data.
    pub(crate) takeovers: Vec<Rename>,
}

/// The previous template and the rollout of a service that changes from its current record to `template`.
pub(super) fn next_rollout(
    store: &Store,
    key: &ServiceKey,
    spec: &ServiceSpec,
    current: Option<&ServiceRecord>,
    template: &Template,
    has_canary: bool,
) -> (Option<Arc<Template>>, Rollout) {
    let is_job = spec.deploy.mode.is_job();
    let can_fall_back = store.last_published_status.is_ready(key)
        || current.is_some_and(|current| is_returning(store, key, current));
    let (previous, rollout) =
        reconcile::begin_rollout(current, template, has_canary && !is_job, can_fall_back);
    // A job has no previous template to roll back to. The runs of a service with a cron schedule keep the template that
    // they were created from.
    let is_scheduled = spec.x_fizz.cron.is_some();
    let rollout = if is_scheduled { Rollout::default() } else { rollout };
    let previous = if is_job { None } else { previous };
    (previous, rollout)
}

/// Whether a service is on its way back to the template that it was updated from. Like a new service, it then has no previous
/// template, but its own has worked.
fn is_returning(store: &Store, key: &ServiceKey, record: &ServiceRecord) -> bool {
    let revisions = store.state.revisions_of(&key.project);
    let templates = revisions.filter_map(|(_, revision)| revision.services.get(&key.service));
    let mut since_first_use = templates.skip_while(|it| !it.is_same(&record.template));
    record.previous.is_none() && since_first_use.any(|it| !it.is_same(&record.template))
}

/// The deployed services that the new model lacks: first those that stay, then those that are removed.
pub(crate) fn orphans(
    store: &Store,
    project: &ProjectSpec,
    disabled_by_profile: &[ServiceName],
    remove: bool,
) -> (Vec<ServiceName>, Vec<ServiceKey>) {
    let transition = Transition::of(&store.state, &project.name);
    let services = store.state.services_of(&project.name);
    let orphans = services.filter(|(key, record)| {
        !(project.services.contains_key(&key.service)
            || transition.drops(&key.service, record)
            || disabled_by_profile.contains(&key.service)
            || is_init_container_of(store, key, disabled_by_profile))
    });
    let orphans: Vec<ServiceKey> = orphans.map(|(key, _)| key.clone()).collect();
    if remove {
        (vec![], orphans)
    } else {
        let orphans =
            orphans.into_iter().filter(|service| init_container_of(store, service).is_none());
        (orphans.map(|key| key.service).collect(), vec![])
    }
}

/// Writes a deployment. The record of its revision is the last write, so that a node with that record has all writes of
/// the deployment (`docs/protocol/state.md`, "Deployments").
pub(crate) fn apply(
    store: &mut Store,
    name: &ProjectName,
    deployment: NewDeployment<'_>,
    mut decisions: Vec<ServiceDecision>,
    removed: &[ServiceKey],
    now: Now,
) {
    let is_new_version =
        store.state.deployments().get(name).is_none_or(|it| it.version != deployment.version);
    abandon_stuck_reverts(store, name, now);
    prepare_undo(store, name, &deployment, &decisions, removed, now);
    if is_new_version {
        record_abandonment(store, name, now);
    }
    let next = NextTransition {
        store,
        name,
        project: deployment.spec.map(|project| &*project.base),
        applied: decisions.iter().map(|it| (&it.plan.service, &it.record)).collect(),
        changed: changed_services(store, name, &decisions),
        removed,
        takeovers: &deployment.takeovers,
        is_new_version,
        is_rollback: deployment.rollback_to.is_some(),
        restores_data: deployment.restores_data,
    };
    let awaits_migrations = next.awaits_migrations() && store.can_write(TRANSITIONS);
    let transition = next.decide();
    if let Some(spec) = deployment.spec.filter(|_| awaits_migrations && !deployment.restores_data) {
        keep_earlier_schedules(store, spec, &mut decisions);
    }
    let other_services =
        OtherServices { removed, transition: &transition, grace: deployment.grace };
    let (model, other_changes) =
        keep_earlier_definitions(store, name, deployment.model, &mut decisions, &other_services);
    let applied: BTreeSet<ServiceName> =
        decisions.iter().map(|decision| decision.plan.service.clone()).collect();
    let record = DeploymentRecord {
        version: deployment.version,
        model: model.to_string().into(),
        working_dir: deployment.working_dir.to_owned(),
        files: deployment.files.to_vec(),
        updated: now.wall,
        overlay: deployment.uses_mesh,
        removal: None,
    };
    let mut changes = vec![Change::Deployment(name.clone(), Some(Arc::new(record)))];
    changes.extend(deployment.secrets.iter().cloned().chain(other_changes));
    let mut replaced = BTreeSet::new();
    for ServiceDecision { plan, record } in decisions {
        if plan.action == PlannedAction::Replace {
            replaced.insert(plan.service.clone());
        }
        let key = ServiceKey { project: name.clone(), service: plan.service };
        changes.push(Change::Service(key, Some(Arc::new(record))));
    }
    store.write_batch(changes, now);
    // This includes dependents that are replaced themselves, as they must stop before their dependencies.
    let mut dependents = match deployment.parsed {
        Some(parsed) => {
            let dependents =
                store.projects.restarting_dependents_after(name, &parsed.spec, &replaced);
            store.set_planned_project(name, parsed);
            dependents
        }
        None => {
            store.reparse_with_specs(name, deployment.spec, &applied);
            store.projects.restarting_dependents(name, &replaced)
        }
    };
    if deployment.only_secrets || deployment.rollback_to.is_some() {
        dependents.retain(|service| {
            !has_ended(store, &ServiceKey { project: name.clone(), service: service.clone() }, now)
        });
    }
    let pace = pace_of_dependents(deployment.spec, &replaced, awaits_migrations);
    restart_services(store, (name, dependents), deployment.grace, pace, now);
    if is_new_version {
        record_revision(store, name, deployment.rollback_to, now);
    } else {
        renew_revision(store, name, now);
    }
    drop_unused_secrets(store, now);
}

/// Gives each changed service with a cron schedule a rollout, in which its runs keep the earlier template until the
/// migrations have completed.
fn keep_earlier_schedules(store: &Store, project: &ProjectSpec, decisions: &mut [ServiceDecision]) {
    for ServiceDecision { plan, record } in decisions {
        let key = ServiceKey { project: project.name.clone(), service: plan.service.clone() };
        let has_schedule = |spec: &ServiceSpec| spec.x_fizz.cron.is_some();
        let stays_scheduled = store.projects.spec_of(&key).is_some_and(has_schedule)
            && project.services.get(&key.service).is_some_and(|it| has_schedule(it));
        let Some(current) = store.state.services().get(&key).filter(|_| stays_scheduled) else {
            continue;
        };
        let earlier = current.previous.as_deref().unwrap_or(&current.template);
        if !earlier.is_same(&record.template) {
            record.previous = Some(Arc::new(earlier.clone()));
            record.rollout.stage = Stage::Progressing;
        }
    }
}

/// What a deployment does to the services that it does not apply.
struct OtherServices<'a> {
    removed: &'a [ServiceKey],
    transition: &'a Transition,
    /// The time that the containers of removed services may take to stop.
    grace: Option<Millis>,
}

/// The model to store, and the changes of the services that are not applied. All templates but the new ones keep the
/// networks, volumes, configs and secrets that they were deployed with.
fn keep_earlier_definitions(
    store: &Store,
    name: &ProjectName,
    model: &Value,
    decisions: &mut [ServiceDecision],
    others: &OtherServices<'_>,
) -> (Value, Vec<Change>) {
    let mut model = definition::without_services(model);
    let model_before =
        store.state.deployments().get(name).map(|deployment| deployment.model.parse());
    let mut model_before: Value = model_before.and_then(Result::ok).unwrap_or_default();
    Transition::remove_from(&mut model);
    Transition::remove_from(&mut model_before);
    let is_same_model = model_before == model;
    let mut snapshot = |template: &Template| match &template.old_resource_definitions {
        None if is_same_model => template.clone(),
        Some(_) | None => definition::save_top_level_entries(template, &model_before, &mut model),
    };
    for ServiceDecision { record, .. } in &mut *decisions {
        record.previous = record.previous.as_deref().map(|template| Arc::new(snapshot(template)));
    }
    let applied: BTreeSet<&ServiceName> = decisions.iter().map(|it| &it.plan.service).collect();
    let earlier = Transition::of(&store.state, name);
    let mut changes = vec![];
    for (key, service) in store.state.services_of(name) {
        if applied.contains(&key.service) {
            continue;
        }
        let previous = service.previous.as_deref().map(|template| Arc::new(snapshot(template)));
        let template = snapshot(&service.template);
        let mut record = ServiceRecord { template, previous, ..(**service).clone() };
        if others.removed.contains(key) {
            record.grace = others.grace;
        }
        let is_dropped = others.removed.contains(key) || earlier.is_retiring(&key.service);
        let stays = others.transition.is_retiring(&key.service) && is_in_use(store, key);
        if is_dropped
            && !stays
            && !matches!(record.desired_state, DesiredState::DeleteService { .. })
        {
            record.desired_state = DesiredState::DeleteService { volumes: false };
        }
        if record != **service {
            changes.push(Change::Service(key.clone(), Some(Arc::new(record))));
        }
    }
    others.transition.add_to(&mut model);
    (model, changes)
}

/// How the dependents of replaced services restart. A migration and the update of a group may take long, so the dependents
/// then keep running until the update is done. `spec` is the new project, which may not be decoded yet.
fn pace_of_dependents(
    spec: Option<&ExtendedProject>,
    replaced: &BTreeSet<ServiceName>,
    awaits_migrations: bool,
) -> Pace {
    let groups = spec.map(|project| project.groups()).unwrap_or_default();
    if !awaits_migrations && groups.values().all(|services| services.is_disjoint(replaced)) {
        Pace::AtOnce
    } else {
        Pace::AfterDependencies
    }
}

/// Requests the snapshots that a new version waits for. A rollback never waits.
fn prepare_undo(
    store: &mut Store,
    name: &ProjectName,
    deployment: &NewDeployment<'_>,
    decisions: &[ServiceDecision],
    removed: &[ServiceKey],
    now: Now,
) {
    if deployment.rollback_to.is_some() {
        let applied = decisions.iter().map(|decision| &decision.plan.service);
        let rolled_back = applied.chain(removed.iter().map(|key| &key.service)).collect();
        return release_from_snapshots(store, name, &rolled_back, now);
    }
    let deployed = store.projects.get(name).map(|parsed| parsed.spec.clone());
    if let Some(wanted) = deployment.spec.or(deployed.as_ref()) {
        request_snapshots(store, wanted, changed_services(store, name, decisions), now);
    }
}

/// The services that are new, or get another template.
pub(crate) fn changed_services(
    store: &Store,
    name: &ProjectName,
    decisions: &[ServiceDecision],
) -> BTreeSet<ServiceName> {
    let changed = decisions.iter().filter(|ServiceDecision { plan, record }| {
        let key = ServiceKey { project: name.clone(), service: plan.service.clone() };
        store.state.services().get(&key).is_none_or(|it| !it.template.is_same(&record.template))
    });
    changed.map(|decision| decision.plan.service.clone()).collect()
}

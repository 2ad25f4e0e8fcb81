//! A rollback runs no migration and no job of the version that it restores, unless it is asked to.
//!
//! They have run for that version before. A second run would meet the data of a later one, and a tool that makes the schema equal
//! to its code would drop what it does not know.

use fizz_cluster::state::Stage;
use fizz_model::{
    ServiceKey,
    spec::{ProjectSpec, ServiceSpec},
};

use super::decision::ServiceDecision;
use crate::{
    FieldError, Now, PlannedAction, Refusal,
    ended::Outcome,
    nature,
    projects::{
        migrations::{can_skip, migrations_of, skip},
        transition::TRANSITIONS,
    },
    store::Store,
};

/// Lets the restored migrations and jobs count as completed. Fails if one of them would have to run.
pub(super) fn skip_migrations(
    store: &Store,
    target: &ProjectSpec,
    decisions: &mut [ServiceDecision],
) -> Result<(), Refusal> {
    let migrations = migrations_of(target);
    for ServiceDecision { plan, record } in decisions {
        let service = &plan.service;
        let is_job = target.services.get(service).is_some_and(|spec| is_unscheduled_job(spec));
        if !is_job && !migrations.contains_key(service) {
            continue;
        }
        store.state.supports(TRANSITIONS).map_err(|error| Refusal::Conflict(error.to_string()))?;

        // A request to start would repeat a migration that does not change.
        let key = ServiceKey { project: target.name.clone(), service: service.clone() };
        if let Some(current) = store.state.services().get(&key)
            && current.template.is_same(&record.template)
            && current.desired_state == record.desired_state
            && current.rollout.stage == Stage::Done
        {
            record.start_requests = current.start_requests;
            record.completed_job_slots.clone_from(&current.completed_job_slots);
            continue;
        }

        let would_run = matches!(
            plan.action,
            PlannedAction::Create | PlannedAction::Replace | PlannedAction::Start
        );
        if can_skip(target, service) {
            skip(record);
        } else if would_run {
            return Err(Refusal::Conflict(format!(
                "`{service}` would run again, as it is global or another service needs its container; if that can't harm \
                 the data, run `fizz rollback` with `--run-migrations`"
            )));
        }
        if would_run {
            plan.action = PlannedAction::Update;
        }
    }
    Ok(())
}

/// Does the same for the changed services that have completed, although nothing says that they are meant to end. Many files have
/// such a migration. Returns a warning for each, as it may also be a worker whose later version has ended by mistake.
pub(super) fn skip_completed_services(
    store: &Store,
    target: &ProjectSpec,
    decisions: &mut [ServiceDecision],
    now: Now,
) -> Vec<FieldError> {
    let mut warnings = vec![];
    for ServiceDecision { plan, record } in decisions {
        let key = ServiceKey { project: target.name.clone(), service: plan.service.clone() };
        let Some(current) = store.state.services().get(&key) else { continue };
        let Some(spec) = target.services.get(&key.service) else { continue };
        if plan.action != PlannedAction::Replace
            || !nature::ends(spec, false)
            || spec.x_fizz.cron.is_some()
            || !can_skip(target, &key.service)
            || !Outcome::of(store, &key, now).is_complete(current)
        {
            continue;
        }

        skip(record);
        plan.action = PlannedAction::Update;
        let ServiceKey { project, service } = &key;
        let message = format!(
            "has completed, and does not run again; to run its earlier version, use `fizz -p {project} start {service}`"
        );
        warnings.push(FieldError::new(&["services", service.as_str()], message));
    }
    warnings
}

/// Whether a service is a job that runs once for each of its definitions.
pub(super) fn is_unscheduled_job(spec: &ServiceSpec) -> bool {
    spec.deploy.mode.is_job() && spec.x_fizz.cron.is_none()
}

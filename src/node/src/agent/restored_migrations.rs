//! Gives up a migration that fails in a rollback. It then counts as completed, and its failure is a notice.
//!
//! Most tools refuse to migrate a database whose schema is newer than their code, so this failure is common, and the
//! rollback is needed all the same.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::{DesiredState, NoticeKind, NoticeRecord, Stage};
use fizz_model::{ContainerState, ProjectName, ServiceKey, ServiceName};
use fizz_reconcile::{Plan, RolloutOutcome};

use crate::{
    Now, notices,
    projects::migrations::{can_skip, end_rollout, skip},
    store::Store,
};

/// After this many restarts in a row, a migration without a limit of attempts has failed.
const RESTARTS_MAX: u32 = 3;

/// A migration of a rollback, and why it has failed.
pub(super) type FailedMigration = (ServiceName, Arc<str>);

/// Takes the failures of restored migrations out of the plan for `services`, so that they fail no rollout and no command.
pub(super) fn take_failures(
    store: &Store,
    name: &ProjectName,
    services: &BTreeSet<ServiceName>,
    plan: &mut Plan,
) -> Vec<FailedMigration> {
    let Some(parsed) = store.projects.get(name) else { return vec![] };
    let version = &parsed.version;
    let mut failures = vec![];
    for service in version.migrations.required().filter(|it| services.contains(*it)) {
        let key = ServiceKey { project: name.clone(), service: service.clone() };
        let Some(record) = store.state.services().get(&key) else { continue };
        let is_given_up = record.rollout.stage == Stage::Done
            && (!record.completed_job_slots.is_empty() || !can_skip(&parsed.spec, service));
        if !version.transition.is_restored(service) || is_given_up {
            continue;
        }
        let paused = plan.rollout_outcomes.iter().find_map(|(other, outcome)| match outcome {
            RolloutOutcome::Pause(reason) if other == service => Some(reason.clone()),
            RolloutOutcome::Pause(_) | RolloutOutcome::RollBack(_) | RolloutOutcome::Succeeded => {
                None
            }
        });
        let is_stopped =
            record.desired_state == DesiredState::Stop && record.rollout.stage != Stage::Done;
        let stopped = is_stopped.then(|| "it was stopped".into());
        let failure = plan.stuck.remove(service).or(paused).or(stopped);
        if let Some(reason) = failure.or_else(|| crash_loop(store, &key)) {
            plan.rollout_outcomes.retain(|(other, _)| other != service);
            failures.push((service.clone(), reason));
        }
    }
    failures
}

/// Why a migration keeps failing, if its restart policy would repeat it for ever.
fn crash_loop(store: &Store, key: &ServiceKey) -> Option<Arc<str>> {
    let record = store.state.services().get(key)?;
    store.projects.spec_of(key).filter(|spec| spec.deploy.restart.attempts_max.is_none())?;
    let failing = store.containers.of_service(key).find(|container| {
        container.one_off.is_none()
            && container.matches_template(&record.template)
            && container.state == ContainerState::Failed
            && container.consecutive_restarts >= RESTARTS_MAX
    })?;
    Some(failing.describe_end().into())
}

/// Lets the rollback continue without a migration, and reports that. Only the project's coordinator may.
pub(super) fn give_up(
    store: &mut Store,
    name: &ProjectName,
    (service, reason): FailedMigration,
    now: Now,
) {
    let Some(version) = store.state.deployments().get(name).map(|it| it.version) else { return };
    let is_skipped =
        store.projects.get(name).is_some_and(|parsed| can_skip(&parsed.spec, &service));
    let key = ServiceKey { project: name.clone(), service: service.clone() };
    let notice = NoticeRecord {
        project: name.clone(),
        data: String::new(),
        node: store.me,
        at: now.wall,
        kind: NoticeKind::MigrationFailed { service, version, cause: reason.to_string() },
        is_acknowledged: false,
    };
    notices::raise_again(store, notice, now);
    store.update_service_status(&key, now, if is_skipped { skip } else { end_rollout });
}

//! Deployments that do not ask for another run of what has [ended](crate::ended): the rotation of a secret, and a rollback.

use fizz_cluster::state::{DesiredState, ServiceRecord};
use fizz_model::{ProjectName, ServiceKey};

use super::decision::ServiceDecision;
use crate::{
    FieldError, Now, PlannedAction, ended::Outcome, projects::migrations::end_rollout, store::Store,
};

/// Lets the replicas that have ended get a rotated secret with their next run. Returns a warning for each service that stops
/// for that.
pub(super) fn keep_ended_in_rotation(
    store: &Store,
    project: &ProjectName,
    decisions: &mut [ServiceDecision],
    now: Now,
) -> Vec<FieldError> {
    let mut warnings = vec![];
    for ServiceDecision { plan, record } in decisions {
        let key = ServiceKey { project: project.clone(), service: plan.service.clone() };
        let Some(current) = store.state.services().get(&key) else { continue };
        if current.template.is_same(&record.template) {
            take_back_start(current, record);
            continue;
        }

        let outcome = Outcome::of(store, &key, now);
        if outcome.has_failed {
            record.desired_state = DesiredState::Stop;
            let service = key.service.as_str();
            let message = format!(
                "has ended, and stays stopped; to run it with the new value, use `fizz -p {project} start {service}`"
            );
            warnings.push(FieldError::new(&["services", service], message));
        } else if outcome.is_complete(record) {
            end_rollout(record);
            plan.action = PlannedAction::Update;
        }
        record.completed_job_slots = outcome.completed;
    }
    warnings
}

/// Keeps a rollback from starting the completed services that it does not change. It has its own rules for migrations.
pub(super) fn keep_completed_in_rollback(
    store: &Store,
    project: &ProjectName,
    decisions: &mut [ServiceDecision],
    now: Now,
) {
    for ServiceDecision { plan, record } in decisions {
        let key = ServiceKey { project: project.clone(), service: plan.service.clone() };
        if let Some(current) = store.state.services().get(&key)
            && current.desired_state == DesiredState::Run
            && current.template.is_same(&record.template)
            && !store.projects.is_awaited_to_complete(&key)
            && Outcome::of(store, &key, now).is_complete(current)
        {
            take_back_start(current, record);
        }
    }
}

fn take_back_start(current: &ServiceRecord, next: &mut ServiceRecord) {
    next.start_requests = current.start_requests;
    next.completed_job_slots.clone_from(&current.completed_job_slots);
}

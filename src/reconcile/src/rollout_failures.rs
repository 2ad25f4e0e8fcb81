//! Which containers count as failed during a rolling update, and how many of them the update tolerates.

use std::sync::Arc;

use fizz_cluster::state::Stage;
use fizz_model::{
    ContainerState,
    spec::{FailureAction, RestartCondition, UpdateSpec},
};

use super::{ContainerView, ContainersByReplica, ServiceView, container_view};

/// The number of failed replicas that the rollout does not wait for. 0 if the failures end the rollout.
pub(super) fn tolerated_failures(
    view: &ServiceView<'_>,
    containers_by_replica: &ContainersByReplica<'_>,
    update_spec: &UpdateSpec,
    replica_count: usize,
) -> usize {
    let continues = update_spec.failure_action == FailureAction::Continue
        || failure(view, containers_by_replica, update_spec, replica_count).is_none();
    let may_fail = continues && view.record.rollout.stage != Stage::Done;
    if !may_fail {
        return 0;
    }
    let failed = containers_by_replica.values().filter(|containers| {
        containers.iter().any(|container| has_failed(container, view, update_spec))
    });
    failed.count()
}

/// The reason why a rollout has failed. `None` unless more replicas have failed than `max_failure_ratio` allows.
pub(super) fn failure(
    view: &ServiceView<'_>,
    containers_by_replica: &ContainersByReplica<'_>,
    update_spec: &UpdateSpec,
    replica_count: usize,
) -> Option<Arc<str>> {
    let record = view.record;
    // A rollout can fail only if there is a previous version to roll back to, or if it is a rollback.
    if record.previous.is_none() && record.rollout.stage != Stage::RollingBack {
        return None;
    }
    let failed = containers_by_replica.values().filter_map(|containers| {
        containers.iter().find(|container| has_failed(container, view, update_spec))
    });
    let failed: Vec<&ContainerView<'_>> = failed.collect();
    let first = failed.first()?;
    let allowed_ppm = u128::from(update_spec.failure_ratio_max_ppm) * replica_count as u128;
    if failed.len() as u128 * 1_000_000 <= allowed_ppm {
        return None;
    }
    let reason = first.record.reason.as_deref().unwrap_or("it exited repeatedly");
    Some(format!("{}: {reason}", first.record.name).into())
}

/// Whether a container will not serve without help, or crashes repeatedly.
pub(super) fn cannot_recover(view: &ServiceView<'_>, container: &ContainerView<'_>) -> bool {
    let record = container.record;
    match record.state {
        ContainerState::Unhealthy => true,
        ContainerState::Pending | ContainerState::Running => {
            record.consecutive_restarts > 1 && !container.is_healthy()
        }
        ContainerState::Healthy => false,
        ContainerState::Stopped | ContainerState::Failed => {
            container_view::has_ended_for_good(container, view.record, view.spec.deploy.restart)
        }
    }
}

/// Whether an attempt to create a container has failed, even if another one follows.
pub(super) fn creation_has_failed(container: &ContainerView<'_>) -> bool {
    let record = container.record;
    record.runtime_id.is_none() && record.reason.is_some() && !record.is_pruned()
}

/// Whether a container from the new template has failed. One that starts again after a reboot, or because a person has asked
/// for that since, gets another chance.
fn has_failed(
    container: &ContainerView<'_>,
    view: &ServiceView<'_>,
    update_spec: &UpdateSpec,
) -> bool {
    let record = container.record;
    let is_retried = record.state == ContainerState::Failed
        && !record.is_withdrawn()
        && !record.has_handled_start_requests(view.record);
    let is_excused = is_retried
        || (record.was_interrupted()
            && view.spec.deploy.restart.condition != RestartCondition::Never);
    container.matches_template(&view.record.template)
        && container.record.is_failing(container.time_in_state, update_spec.monitor)
        && !is_excused
}

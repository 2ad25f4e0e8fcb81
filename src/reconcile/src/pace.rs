//! Decides whether the batches of a rollout wait for the monitor period (`update_config.monitor`).
//!
//! The first batch always does, as it finds a bad version, and so does the end of the rollout. The batches in between are
//! watched while the next one proceeds.

use fizz_model::spec::UpdateSpec;

use super::{ContainerView, ContainersByReplica, ServiceView};

/// Whether the first batch has proven the new version, so that a replica is updated as soon as its container is healthy.
pub(super) fn is_proven(
    view: &ServiceView<'_>,
    containers_by_replica: &ContainersByReplica<'_>,
    update_spec: &UpdateSpec,
) -> bool {
    if update_spec.parallelism == 0 || waits_for_each_batch(view) {
        return false;
    }
    // Without a health check, the monitor period is the only time that a server has to begin to listen.
    let has_visitors = view.spec.x_fizz.is_routed() || !view.spec.container.ports.is_empty();
    let is_proof = |container: &ContainerView<'_>| {
        container.matches_template(&view.record.template)
            && container.is_healthy()
            && container.time_in_state >= update_spec.monitor
            && (container.record.has_health_check || !has_visitors)
    };
    let proven = containers_by_replica.values().filter(|it| it.iter().any(is_proof));
    proven.count() >= update_spec.parallelism as usize
}

/// Whether a replica may fail for a reason of its own, such as its data, or must not be missing together with others.
fn waits_for_each_batch(view: &ServiceView<'_>) -> bool {
    let settings = &view.spec.x_fizz;
    settings.group.is_some()
        || settings.primary.is_some()
        || view.singleton_gate.is_some()
        || view.writes_local_volumes
        || view.spec.container.shares_resources()
        || view.containers.iter().any(|container| container.writes_volumes)
}

//! The conditions for starting a container of a singleton.

use std::sync::Arc;

use fizz_cluster::state::ContainerRecord;
use fizz_model::{ContainerState, Millis, NodeId};

use super::ContainerView;

/// The conditions under which a singleton's container may start on this node. The default blocks no container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SingletonGate {
    /// The reason why no singleton may start, if there is one.
    pub all_starts_wait_for: Option<Arc<str>>,
    /// The reason why containers that have not run on this node yet may not start: another node may still run them.
    pub first_start_waits_for: Option<Arc<str>>,
    /// How long a new container's record must exist in the replicated state before the container starts, so that all
    /// nodes have seen the record.
    pub record_age_min: Millis,
    /// The time until the next reconcile pass, if nothing happens before.
    pub wake: Option<Millis>,
    /// Whether this node has lost contact with a majority of the nodes. It then stops its singletons until they answer
    /// again.
    pub is_quorum_lost: bool,
}

impl SingletonGate {
    /// The reason why a container may not start, if there is one.
    pub(super) fn blocking_reason(&self, container: &ContainerView<'_>) -> Option<Arc<str>> {
        if self.all_starts_wait_for.is_some() || container.has_kept_quorum {
            return self.all_starts_wait_for.clone();
        }
        if self.first_start_waits_for.is_some() {
            return self.first_start_waits_for.clone();
        }
        (container.time_in_state < self.record_age_min)
            .then(|| "all nodes to learn about it".into())
    }

    /// The time until the next reconcile pass for this node's containers, if nothing happens before.
    pub(super) fn wake_for(&self, me: NodeId, containers: &[ContainerView<'_>]) -> Option<Millis> {
        let new_containers = containers
            .iter()
            .filter(|container| container.record.node == me && !container.has_kept_quorum);
        let remaining = new_containers
            .map(|container| self.record_age_min - container.time_in_state)
            .filter(|millis| *millis != Millis(0));
        remaining.chain(self.wake).min()
    }
}

/// Whether another container of a replica blocks the start of the container on `node`. On the same node both have the
/// same name, so that the other must be removed first.
pub(super) fn blocks_start(
    other: &ContainerView<'_>,
    node: NodeId,
    gate: Option<&SingletonGate>,
) -> bool {
    other.alive || other.record.node == node || (gate.is_some() && may_run(other.record))
}

/// Whether a container on another node may be running or about to start. A container whose liveness check failed runs
/// until it is stopped. Only then does it have an exit status.
fn may_run(container: &ContainerRecord) -> bool {
    let runs_unhealthy = container.state == ContainerState::Failed && container.exit_code.is_none();
    !container.state.has_ended() || (runs_unhealthy && container.runtime_id.is_some())
}

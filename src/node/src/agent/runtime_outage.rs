//! Outages of the container runtime. After a long outage, other nodes take over the containers. After a short one, as
//! during an upgrade of the runtime, nothing changes.

use std::sync::Arc;

use fizz_cluster::state::{ContainerReason, ContainerRecord, Outage};
use fizz_model::{ContainerEvent, ContainerId, WallTime};

use super::{
    ContainerAgent,
    interruptions::{is_interrupted, start_again_later},
};
use crate::{EventSubject, Now, RuntimeStatus, overlap::Overlap, store::Store};

impl ContainerAgent {
    /// After a timeout, marks this node as without a runtime and its containers as failed, so that they fail over to
    /// other nodes. Containers that still run are removed once the runtime answers again. Containers that only this
    /// node may run are not affected, and neither are those that must not run twice.
    pub(crate) fn fail_over_on_runtime_outage(&mut self, store: &mut Store, now: Now) {
        let RuntimeStatus::Down(reason) = store.host.runtime.status() else { return };
        if store.runtime_failover_at().is_none_or(|deadline| deadline > now.monotonic) {
            return;
        }
        let reason = format!("the container runtime is down: {reason}");
        store.host.runtime.mark_unavailable();
        let failed = store.state.containers().filter(|container| {
            let is_local_replica = container.node == store.me && container.one_off.is_none();
            is_local_replica && container.state.is_up() && may_fail_over(store, container)
        });
        let failed: Vec<ContainerId> = failed.map(|container| container.id).collect();
        for id in failed {
            if let Some(local_container) = self.containers.get_mut(&id) {
                // If the runtime reports it again, it counts as newly started.
                local_container.alive = false;
                local_container.health_checker = None;
                local_container.started_at = WallTime(0);
            }
            if store.state.container(id).is_some_and(|it| is_interrupted(store, it, 0)) {
                start_again_later(store, id, now);
            }
            store.transition(
                id,
                ContainerEvent::Failed,
                Some(ContainerReason::Other(&reason)),
                now,
            );
        }
        store.work_queue.enqueue_all();
    }

    /// Handles the start of an outage. The containers may keep running, so their records do not change.
    pub(crate) fn runtime_lost(&mut self, store: &mut Store, reason: Arc<str>, now: Now) {
        self.note_outage(Outage::Runtime);
        if store.host.runtime.lost(&reason, now.monotonic) {
            let state = Some("down".to_owned());
            store.pending_output.notify("runtime.state", EventSubject::Node, state, Some(reason));
            self.end_containers_of_previous_boot(store, now);
        }
    }
}

/// Whether another node may take over a container's replica: its data is not on this node, and the service is
/// not global and may run twice. Nor is it a migration of any version, which may still run, or complete unseen.
fn may_fail_over(store: &Store, container: &ContainerRecord) -> bool {
    let key = &container.service;
    let rules = store.projects.rules_of(key);
    // The replicated record is used instead of `store.host.advertised_inventory`, which is incomplete after a restart
    // until the runtime has listed its resources.
    let advertised = store.state.nodes().get(&store.me).map(|node| &node.local_resources);
    let has_local_data = rules.is_none_or(|rules| {
        let mut resources = rules.local_volumes_and_paths();
        resources.any(|resource| advertised.is_some_and(|advertised| advertised.contains(resource)))
            || rules.replica_volumes().next().is_some()
    });
    let is_global =
        store.projects.spec_of(key).is_none_or(|service| service.deploy.mode.is_global());
    let is_migration = store.projects.is_migration(&store.state, container);
    let runs_once = store.projects.is_singleton(key) || Overlap::of(store, key).is_gated();
    !has_local_data && !is_global && !is_migration && !runs_once
}

//! Spreads out the replicas that a failure has piled up on one node, once the nodes that returned have been stable.

use std::collections::BTreeMap;

use fizz_cluster::state::Stage;
use fizz_model::{Millis, MonotonicTime, NodeId, ServiceKey};
use fizz_scheduler::Move;

use super::rebalance::balancing_moves;
use crate::{Now, store::Store};

/// How long no node must have returned. A node that keeps failing then gets no replicas back.
const STABLE_TIME: Millis = Millis::from_secs(5 * 60);

/// Knows when to spread the replicas.
#[derive(Debug, Default)]
pub(crate) struct ReplicaSpreader {
    /// Whether this node has returned itself, and has not started its timer yet.
    has_rebooted: bool,
    due: Option<MonotonicTime>,
}

impl ReplicaSpreader {
    pub(crate) fn note_reboot(&mut self) {
        self.has_rebooted = true;
    }

    pub(crate) fn due(&self) -> Option<MonotonicTime> {
        self.due
    }

    /// Follows the nodes that return, and requests the moves once they are due. Only one node of the cluster does that.
    pub(crate) fn spread_replicas(&mut self, store: &mut Store, now: Now) {
        let has_returned = std::mem::take(&mut self.has_rebooted)
            || store.cluster.partition_recovery_until(now.monotonic).is_some();
        if has_returned && store.cluster.is_joined() {
            self.due = Some(now.monotonic + STABLE_TIME);
        }
        if self.due.take_if(|due| *due <= now.monotonic).is_none()
            || !store.cluster.has_lowest_live_id()
        {
            return;
        }
        let mut counts = BTreeMap::new();
        for Move { service, slot, from, to } in balancing_moves(store, now) {
            let counts =
                counts.entry(service.clone()).or_insert_with(|| replicas_by_node(store, &service));
            let is_piled_up =
                counts.get(&from).is_some_and(|count| 1 < *count) && !counts.contains_key(&to);
            if is_piled_up && moves_unnoticed(store, &service) {
                counts.entry(from).and_modify(|count| *count -= 1);
                counts.insert(to, 1);
                store.update_service_status(&service, now, |record| {
                    record.target_nodes.insert(slot, to);
                });
            }
        }
    }
}

/// The number of running replicas on each node that has any.
fn replicas_by_node(store: &Store, key: &ServiceKey) -> BTreeMap<NodeId, usize> {
    let mut counts = BTreeMap::new();
    let containers = store.containers.of_service(key);
    for container in containers.filter(|it| it.one_off.is_none() && it.state.is_up()) {
        *counts.entry(container.node).or_default() += 1;
    }
    counts
}

/// Whether the replicas of a service have no data, and nothing else is happening to them.
fn moves_unnoticed(store: &Store, key: &ServiceKey) -> bool {
    let service = store.state.services().get(key).zip(store.projects.spec_of(key));
    service.is_some_and(|(record, spec)| {
        record.rollout.stage == Stage::Done
            && store.last_published_status.is_ready(key)
            && !spec.deploy.mode.is_job()
            && !spec.container.shares_resources()
    })
}

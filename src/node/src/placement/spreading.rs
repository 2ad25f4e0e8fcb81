//! Spreads out the replicas that a failure or a drain has piled up on one node, once the nodes that returned have been
//! stable. Also finds the services that depend on one node without need.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::Stage;
use fizz_model::{Millis, MonotonicTime, NodeId, ServiceKey};
use fizz_scheduler::Move;

use super::rebalance::balancing_moves;
use crate::{Now, Spreading, store::Store};

/// How long no node must have returned. A node that keeps failing then gets no replicas back.
const STABLE_TIME: Millis = Millis::from_secs(5 * 60);

/// How much later than this node another one may find the nodes stable.
const TIMER_DIFFERENCE_MAX: Millis = Millis::from_secs(60);

/// How long after a change the services are surveyed. That runs the scheduler, so it does not follow each change.
const SURVEY_DELAY: Millis = Millis::from_secs(10);

/// Knows when to spread the replicas.
#[derive(Debug, Default)]
pub(crate) struct ReplicaSpreader {
    /// Whether this node has returned itself, and has not started its timer yet.
    has_rebooted: bool,
    due: Option<MonotonicTime>,
    /// By this time, whichever node spreads the replicas has done so.
    done_by: Option<MonotonicTime>,
    next_survey: Option<MonotonicTime>,
    on_one_node: BTreeMap<ServiceKey, Spreading>,
}

impl ReplicaSpreader {
    pub(crate) fn note_reboot(&mut self) {
        self.has_rebooted = true;
    }

    pub(crate) fn next_wake(&self) -> Option<MonotonicTime> {
        [self.due, self.done_by, self.next_survey].into_iter().flatten().min()
    }

    /// The services whose replicas all ran on one node at the last survey, although another node could run one.
    pub(crate) fn services_on_one_node(&self) -> &BTreeMap<ServiceKey, Spreading> {
        &self.on_one_node
    }

    /// Follows the nodes that return, and requests the moves once they are due. Only one node of the cluster does that.
    pub(crate) fn spread_replicas(&mut self, store: &mut Store, now: Now) {
        let has_returned = std::mem::take(&mut self.has_rebooted)
            | store.node_cache.take_has_reopened()
            | store.cluster.partition_recovery_until(now.monotonic).is_some();
        if !store.cluster.is_joined() {
            return;
        }
        if has_returned {
            self.due = Some(now.monotonic + STABLE_TIME);
            self.done_by = Some(now.monotonic + STABLE_TIME + TIMER_DIFFERENCE_MAX);
        }
        self.done_by.take_if(|time| *time <= now.monotonic);
        if self.next_survey.take_if(|time| *time <= now.monotonic).is_some() {
            self.survey(store, now);
        } else {
            self.next_survey.get_or_insert(now.monotonic + SURVEY_DELAY);
        }
        if self.due.take_if(|due| *due <= now.monotonic).is_none()
            || !store.cluster.has_lowest_live_id()
        {
            return;
        }
        let mut counts = BTreeMap::new();
        for Move { service, slot, from, to } in balancing_moves(store, |_| true, now) {
            let counts =
                counts.entry(service.clone()).or_insert_with(|| replicas_by_node(store, &service));
            let is_piled_up =
                counts.get(&from).is_some_and(|count| *count > 1) && !counts.contains_key(&to);
            if is_piled_up && moves_unnoticed(store, &service) {
                counts.entry(from).and_modify(|count| *count -= 1);
                counts.insert(to, 1);
                store.update_service_status(&service, now, |record| {
                    record.target_nodes.insert(slot, to);
                });
            }
        }
    }

    fn survey(&mut self, store: &Store, now: Now) {
        let services = store.state.services().iter();
        let replicated = services.filter(|(_, it)| it.replicas > 1 && it.target_nodes.is_empty());
        let on_one_node = replicated
            .map(|(key, _)| key)
            .filter(|key| is_settled(store, key) && replicas_by_node(store, key).len() == 1);
        let on_one_node: BTreeSet<&ServiceKey> = on_one_node.collect();
        let mut targets: BTreeMap<ServiceKey, Vec<NodeId>> = BTreeMap::new();
        if !on_one_node.is_empty() {
            for it in balancing_moves(store, |key| on_one_node.contains(key), now) {
                targets.entry(it.service).or_default().push(it.to);
            }
        }
        targets.retain(|key, nodes| on_one_node.contains(key) && spreads(store, key, nodes));
        let movable = targets.into_keys();
        let with_spreading = movable.map(|key| {
            let is_automatic = self.done_by.is_some() && moves_unnoticed(store, &key);
            (key, if is_automatic { Spreading::Automatic } else { Spreading::Manual })
        });
        self.on_one_node = with_spreading.collect();
    }
}

/// Whether moves to `nodes` spread a service. Replicas that must share a node may all move to another one.
fn spreads(store: &Store, key: &ServiceKey, nodes: &[NodeId]) -> bool {
    nodes.len() < replicas_by_node(store, key).values().sum()
        || nodes.windows(2).any(|pair| pair[0] != pair[1])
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

/// Whether a service is ready, and nothing is happening to it.
fn is_settled(store: &Store, key: &ServiceKey) -> bool {
    let service = store.state.services().get(key).zip(store.projects.spec_of(key));
    service.is_some_and(|(record, spec)| {
        record.rollout.stage == Stage::Done
            && store.last_published_status.is_ready(key)
            && !spec.deploy.mode.is_job()
    })
}

/// Whether the replicas of a settled service have no data.
fn moves_unnoticed(store: &Store, key: &ServiceKey) -> bool {
    is_settled(store, key)
        && store.projects.spec_of(key).is_some_and(|spec| !spec.container.shares_resources())
}

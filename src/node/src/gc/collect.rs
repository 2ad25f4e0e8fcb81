//! Periodic garbage collection of the replicated state: tombstones, members that have left, old keys, and records whose
//! node or project is gone.
//!
//! The *ring* is the list of members that are not dead, sorted by id. Its first member does the work that only one must
//! do. Where any member may do it, each waits longer than the one before it in the ring.

use std::sync::Arc;

use fizz_cluster::state::{Change, NodeRecord};
use fizz_model::{Millis, NodeId, NodeState, WallTime};

use super::{GarbageCollector, compromised_key::is_key_exposed_to};
use crate::{
    Now, agent::ContainerAgent, console::delete_expired_logins,
    federation::requests::delete_departed_gateways, notifications::delete_expired_notifications,
    store::Store,
};

/// The time for which a restored cluster keeps the records of nodes from its backup, in case the nodes join again.
const BACKUP_RECORD_MAX: Millis = Millis::from_secs(30 * 24 * 3_600);

/// The time for which an absent member keeps the cluster at an older version of the state's encoding, as it runs an
/// older release.
const ABSENCE_MAX: Millis = Millis::from_secs(30 * 24 * 3_600);

impl GarbageCollector {
    /// Runs the garbage collection if it is due.
    pub(crate) fn run_gc(&mut self, store: &mut Store, agent: &mut ContainerAgent, now: Now) {
        if !store.cluster.has_synced() || !self.timers.is_due(now.monotonic) {
            return;
        }
        store.cluster.forget_old_keys(&store.state);
        self.rewrap_secrets(store, now);
        collect_tombstones(store);
        delete_left_nodes(store, now);
        store.pending_output.extend(store.cluster.share_missing_keys(&store.state));
        self.rotate_compromised_key(store, now);
        self.rewrite_orphaned_writes(store, now);
        self.delete_containers_of_unknown_nodes(store, agent, now);
        self.delete_services_without_deployment(store, now);
        self.record_absences(store, now);
        if store.cluster.has_lowest_live_id() {
            delete_expired_notifications(store, now);
            delete_expired_logins(store, now);
            delete_departed_gateways(store, now);
            // A node may have written one before it received the removal of its service.
            if self.timers.orphaned_addresses.has_expired(true, 0, now.monotonic) {
                store.forget_orphaned_addresses(now);
            }
        }
    }

    /// Handles writes that arrived out of order from a writer (a node's data directory) that is gone. The missing
    /// writes before them may be lost, and then no version vector would ever include the later ones. So this node
    /// writes the current values of their keys again.
    fn rewrite_orphaned_writes(&mut self, store: &mut Store, now: Now) {
        let orphans = store.state.changes_of_orphans();
        let ring_position = store.cluster.ring_position().unwrap_or_default();
        if self.timers.orphaned_writes.has_expired(
            !orphans.is_empty(),
            ring_position,
            now.monotonic,
        ) {
            for change in orphans {
                store.write(change, now);
            }
        }
    }

    /// Deletes the records of containers whose node has no record, as the last writes of a node may arrive after the
    /// deletion of its record. The containers of a joining node may also arrive before the node's record, so this waits
    /// for a while.
    fn delete_containers_of_unknown_nodes(
        &mut self,
        store: &mut Store,
        agent: &mut ContainerAgent,
        now: Now,
    ) {
        if !store.cluster.has_lowest_live_id() {
            return;
        }
        let nodes = store.state.nodes();
        let unknown = store.state.nodes_with_containers().filter(|node| nodes.get(node).is_none());
        let ownerless = unknown.flat_map(|node| store.state.containers_on(node));
        let ownerless = ownerless.map(|container| container.id);
        let expired = self.timers.ownerless_containers.expired(ownerless, now.monotonic);
        if !expired.is_empty() {
            agent.delete_container_records(store, &expired, now);
        }
    }

    /// Deletes the services of removed projects. They exist if a node has changed them before it
    /// received the removal. The services of a new project may arrive before its deployment, so this waits for a while.
    fn delete_services_without_deployment(&mut self, store: &mut Store, now: Now) {
        if !store.cluster.has_lowest_live_id() {
            return;
        }
        let deployments = store.state.deployments();
        let services = store.state.services().iter().map(|(key, _)| key);
        let undeployed = services.filter(|service| deployments.get(&service.project).is_none());
        let expired = self.timers.undeployed_services.expired(undeployed.cloned(), now.monotonic);
        if !expired.is_empty() {
            store.delete_service_records(expired, now);
        }
    }

    /// Records the absence of members that keep the cluster at an older encoding version. After [`ABSENCE_MAX`] they
    /// are recorded as dead, and no longer count for the version. A member that returns records that it is alive.
    fn record_absences(&mut self, store: &mut Store, now: Now) {
        let absent: Vec<NodeId> = store
            .state
            .outdated_members()
            .filter(|id| *id != store.me && !store.cluster.is_alive(*id))
            .collect();
        let ring_position = store.cluster.ring_position().unwrap_or_default();
        if !self.timers.absent_members.has_expired(!absent.is_empty(), ring_position, now.monotonic)
        {
            return;
        }
        let skew_corrected_time = store.cluster.skew_corrected_time(now);
        for id in absent {
            let Some(record) = store.state.nodes().get(&id) else { continue };
            if let Some(state) = recorded_absence(record, store.deletion_time(now)) {
                let record = NodeRecord {
                    state,
                    state_since: skew_corrected_time,
                    ..NodeRecord::clone(record)
                };
                store.write_low_priority(Change::Node(id, Some(Arc::new(record))), now);
            }
        }
    }
}

/// Drops tombstones that no member needs any more.
fn collect_tombstones(store: &mut Store) {
    if !store.state.has_collectable_tombstones() {
        return;
    }
    let acknowledged = store.cluster.acknowledged_by_others(&store.state);
    // Every member must have seen every deletion of a node first: one that has not may still hold that node's writes.
    let are_known_to_all = store
        .state
        .node_tombstones()
        .all(|write_id| acknowledged.values().all(|vector| vector.contains(write_id)));
    if are_known_to_all {
        let update = store.state_mut().collect_tombstones(&acknowledged);
        if !update.is_empty() {
            store.pending_output.persist(update);
        }
    }
}

/// Deletes a departed member's record once all members know that it left, and the cluster uses a key that it never had.
/// The record stays while services wait for data on that member, so that messages can name it.
/// Also deletes the expired records of nodes that are known only from a restored backup.
fn delete_left_nodes(store: &mut Store, now: Now) {
    if !store.cluster.has_lowest_live_id() {
        return;
    }
    let deletion_time = store.deletion_time(now);
    let expired = store.state.nodes().iter().filter(|(_, node)| {
        node.is_placeholder_from_backup()
            && node.state_since.0.saturating_add(BACKUP_RECORD_MAX.0) <= deletion_time.0
    });
    let expired = expired.map(|(id, _)| *id);
    let mut departed = store.cluster.departures_known_to_all(&store.state);
    let is_rotation_done = !departed.is_empty() && store.cluster.has_all_rotated_keys(&store.state);
    departed.retain(|id| {
        let has_lost_data =
            store.state.all_data().any(|(key, data)| key.node == *id && data.ties_to_node());
        is_rotation_done
            && !has_lost_data
            && !is_key_exposed_to(&store.state, store.cluster.key_epoch(), *id)
    });
    let obsolete: Vec<NodeId> = expired.chain(departed).collect();
    for id in obsolete {
        store.write(Change::Node(id, None), now);
    }
}

/// The new state for the record of an absent node, if it must change.
fn recorded_absence(record: &NodeRecord, now: WallTime) -> Option<NodeState> {
    let is_expired = record.state_since.0.saturating_add(ABSENCE_MAX.0) <= now.0;
    match record.state {
        NodeState::Alive => Some(NodeState::Unreachable),
        NodeState::Unreachable => is_expired.then_some(NodeState::Dead),
        NodeState::Joining => is_expired.then_some(NodeState::JoinFailed),
        NodeState::Dead | NodeState::Left | NodeState::JoinFailed => None,
    }
}

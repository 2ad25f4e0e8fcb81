//! Singletons: services that must never run twice.
//!
//! Three rules ensure this. A node runs a singleton's container only while it is certainly part of a quorum (see
//! [`quorum`](crate::cluster::quorum)), and stops it otherwise. An ack of a ping proves the quorum for the time of a [`LEASE`]. A container on
//! a new node starts only after every disconnected node has had time to notice its lost quorum and stop the old
//! container. Between connected nodes, the old container stops before the new one starts.
//!
//! The *gate* is the set of conditions that a singleton's container must meet to start.

use std::sync::Arc;

use fizz_model::{ContainerId, Millis, NodeId, NodeState, ProjectName, ServiceKey};
use fizz_reconcile::SingletonGate;

use super::{
    ContainerAgent,
    local_container::Operation,
    majority::own_workers,
    members::{other_members, ping_for_quorum},
    volume_gate::has_moved_here,
};
use crate::{
    Effect, EventSubject, Now,
    cluster::quorum::{
        FAILOVER_DELAY, Fence, GOSSIP_PROPAGATION_TIME, LEASE, PROBE_INTERVAL, QuorumChange,
        STOP_GRACE,
    },
    data::volumes::standby_specs::takes_part_in_volume_failover,
    overlap::Overlap,
    store::Store,
};

/// The condition that a container waits for on a node that is not part of a quorum.
pub(super) const WAITS_FOR_QUORUM: &str =
    "a majority of the nodes to respond, because it must not run twice";

impl ContainerAgent {
    /// Tracks the quorum, sends the pings for it, and stops singletons once it is lost.
    pub(crate) fn check_quorum(&mut self, store: &mut Store, now: Now) {
        let singleton_containers: Vec<ContainerId> = store
            .projects
            .with_singletons()
            .iter()
            .flat_map(|project| singleton_containers(store, project))
            .collect();
        if (singleton_containers.is_empty() && !takes_part_in_volume_failover(store))
            || !store.cluster.is_joined()
        {
            self.fence = Fence::Off;
            return self.quorum.stop_tracking();
        }
        let others: Vec<NodeId> = other_members(store).collect();
        let acked_pings: Vec<_> = others
            .iter()
            .filter_map(|id| store.cluster.membership()?.last_acked_ping(*id))
            .collect();
        let change = self.quorum.update(others.len(), &acked_pings, now.monotonic);
        self.update_fence(store, &singleton_containers);
        let has_quorum = self.quorum.held_since().is_some();
        for id in &singleton_containers {
            let Some(local_container) = self.containers.get_mut(id) else { continue };
            if change == QuorumChange::Lost || self.quorum.is_lost(now.monotonic) {
                local_container.has_kept_quorum = false;
                // A container that is being started counts, too.
                let is_running = local_container.alive || local_container.operation.is_some();
                local_container.lease_lost_at =
                    local_container.lease_lost_at.or(is_running.then_some(now.monotonic));
            } else if has_quorum && local_container.alive && local_container.lease_lost_at.is_none()
            {
                local_container.has_kept_quorum = true;
            }
        }
        if change != QuorumChange::Unchanged {
            for project in store.projects.with_singletons() {
                store.work_queue.enqueue(project);
            }
        }
        match change {
            QuorumChange::Unchanged => {}
            QuorumChange::Gained => notify_quorum(store, "held"),
            QuorumChange::Lost => notify_quorum(store, "lost"),
        }
        if self.quorum.take_due_probe(now.monotonic) {
            ping_for_quorum(store, &others, now);
        }
        let is_lost = self.quorum.is_lost(now.monotonic);
        self.stop_without_lease(store, &singleton_containers, is_lost, now);
    }

    /// Follows the majority, and stops this node's workers once the other nodes could be one.
    pub(super) fn watch_majority(&mut self, store: &mut Store, now: Now) {
        let is_lost = self.majority.update(store, now);
        let mut workers = std::mem::take(&mut self.majority.fenced);
        if is_lost {
            workers.extend(own_workers(store));
            workers.sort_unstable();
            workers.dedup();
        }
        self.stop_without_lease(store, &workers, is_lost, now);
        workers.retain(|id| self.containers.get(id).is_some_and(|it| it.lease_lost_at.is_some()));
        self.majority.fenced = workers;
    }

    /// The conditions for a start of a singleton's containers on this node. `None` if two of its containers may overlap.
    pub(super) fn singleton_gate(
        &self,
        store: &Store,
        key: &ServiceKey,
        now: Now,
    ) -> Option<SingletonGate> {
        let overlap = Overlap::of(store, key);
        if overlap != Overlap::Singleton {
            // An open gate only lets the old container stop first. `once_gate` has the other conditions.
            return overlap.stops_first(store.projects.spec_of(key)?).then(SingletonGate::default);
        }
        let Some(started_at) = store.cluster.started_at() else {
            return Some(SingletonGate::default());
        };
        if other_members(store).next().is_none() {
            return Some(SingletonGate::default());
        }
        let record_age_min =
            if has_moved_here(store, key) { Millis(0) } else { GOSSIP_PROPAGATION_TIME };
        let mut gate = SingletonGate { record_age_min, ..SingletonGate::default() };
        gate.is_quorum_lost = self.quorum.is_lost(now.monotonic);
        let start_delay = self.quorum.start_delay(now.monotonic);
        if start_delay != Some(Millis(0)) {
            gate.all_starts_wait_for = Some(WAITS_FOR_QUORUM.into());
            // An ack may open the gate without any change of the replicated state.
            gate.wake = self.quorum.is_tracking().then(|| start_delay.unwrap_or(PROBE_INTERVAL));
            return Some(gate);
        }
        let startup_delay = (started_at + LEASE) - now.monotonic;
        if startup_delay != Millis(0) {
            let reason = "this node to learn which members are alive";
            gate.first_start_waits_for = Some(reason.into());
            gate.wake = Some(startup_delay);
            return Some(gate);
        }
        let mut blockers =
            other_members(store).filter_map(|node| self.replacement_blocker(store, node, now));
        if let Some((reason, wake)) = blockers.next() {
            gate.first_start_waits_for = Some(reason);
            gate.wake = wake;
        }
        Some(gate)
    }

    /// Whether this node is part of a quorum, and every node outside it has had the time to stop its singletons.
    pub(crate) fn is_minority_fenced(&self, store: &Store, now: Now) -> bool {
        store.cluster.started_at().is_some_and(|started_at| now.monotonic >= started_at + LEASE)
            && self.quorum.start_delay(now.monotonic) == Some(Millis(0))
            && other_members(store).all(|node| self.replacement_blocker(store, node, now).is_none())
    }

    /// Why another node may still run a singleton, if so, and the longest time for which it may.
    fn replacement_blocker(
        &self,
        store: &Store,
        node: NodeId,
        now: Now,
    ) -> Option<(Arc<str>, Option<Millis>)> {
        let membership = store.cluster.membership()?;
        let name = store.state.nodes().get(&node)?.name.clone();
        match membership.state(node) {
            Some(NodeState::Alive) => None,
            Some(NodeState::Dead) => {
                let since = membership.state_since(node)?.max(self.quorum.held_since()?);
                let remaining = (since + FAILOVER_DELAY) - now.monotonic;
                let reason = format!("the failover delay of the dead node {name} to pass");
                (remaining != Millis(0)).then(|| (reason.into(), Some(remaining)))
            }
            Some(
                NodeState::Unreachable
                | NodeState::Joining
                | NodeState::Left
                | NodeState::JoinFailed,
            )
            | None => Some((format!("{name} to respond, or to be declared dead").into(), None)),
        }
    }

    /// Stops the containers that this node may no longer run, as their lease is or was lost. They get only a short grace period,
    /// and no hooks run.
    pub(super) fn stop_without_lease(
        &mut self,
        store: &mut Store,
        containers: &[ContainerId],
        is_lost: bool,
        now: Now,
    ) {
        if !store.host.runtime.is_up() {
            return;
        }
        for &id in containers {
            let Some(local_container) = self.containers.get_mut(&id) else { continue };
            if is_lost && local_container.alive {
                local_container.lease_lost_at.get_or_insert(now.monotonic);
            }
            let Some(lost_at) = local_container.lease_lost_at else { continue };
            if !local_container.alive && local_container.operation.is_none() {
                local_container.lease_lost_at = None;
            } else if !local_container.alive {
                // It is being started. It is stopped once its process runs.
            } else if now.monotonic >= lost_at + STOP_GRACE {
                // If it survives the kill, it is killed again with the next round of pings.
                local_container.lease_lost_at = Some(lost_at + PROBE_INTERVAL);
                kill_singleton(store, id);
            } else if local_container.operation.is_none() {
                self.stop_singleton(store, id, now);
            }
        }
    }

    fn stop_singleton(&mut self, store: &mut Store, container: ContainerId, now: Now) {
        let Some(record) = store.state.container(container) else { return };
        let Some(runtime_id) = record.runtime_id.clone() else { return };
        let spec = store
            .projects
            .spec_of_template(&record.service, record.template_hash)
            .map(|service| &service.container);
        let grace = spec.and_then(|spec| spec.stop_grace).unwrap_or(STOP_GRACE).min(STOP_GRACE);
        // The container is marked as stopped by its node (`withdraw`), so that it starts again if it is still needed.
        // It counts as stopped on request, too: otherwise a job that exits with status 0 would count as completed.
        store.update_container_record(container, now, |record| {
            record.withdraw();
            record.stopped_on_request = true;
        });
        let hooks = vec![];
        let grace = Some(grace);
        let drain = None;
        let effect = Effect::Stop { container, runtime_id, hooks, grace, drain };
        self.start_operation(store, container, Operation::Stop, effect);
    }
}

/// This node's containers of a project's singletons.
fn singleton_containers<'a>(
    store: &'a Store,
    project: &'a ProjectName,
) -> impl Iterator<Item = ContainerId> + 'a {
    let containers = store
        .containers
        .of_project(project)
        .filter(|container| container.node == store.me && container.one_off.is_none());
    containers
        .filter(|container| store.projects.is_singleton(&container.service))
        .map(|container| container.id)
}

fn notify_quorum(store: &mut Store, state: &str) {
    store.pending_output.notify("node.quorum", EventSubject::Node, Some(state.to_owned()), None);
}

/// Kills a container, even if another operation is under way for it.
fn kill_singleton(store: &mut Store, container: ContainerId) {
    let Some(record) = store.state.container(container) else { return };
    let Some(runtime_id) = record.runtime_id.clone() else { return };
    let signal = "SIGKILL".to_owned();
    store.pending_output.push(Effect::Signal { container, runtime_id, signal });
}

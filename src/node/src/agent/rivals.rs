//! What the records say about a replica that must not run twice: which containers may still run it, and whether this side of a
//! partition may begin it.
//!
//! A container *holds* its replica while it runs, or while its node may start it without asking the others.

use std::sync::Arc;

use fizz_cluster::state::{ContainerRecord, ServiceRecord};
use fizz_model::{
    MonotonicTime, NodeId, ServiceKey, Slot, WallTime,
    spec::{ConcurrencyPolicy, ServiceSpec},
};
use fizz_reconcile::{has_final_result, runs_or_will_run};

use super::members::{Side, other_members};
use crate::{
    Now,
    overlap::{Overlap, is_bound_to_one_node},
    store::Store,
};

/// A replica of a service that must not run twice.
#[derive(Clone, Copy)]
pub(super) struct Replica<'a> {
    pub(super) store: &'a Store,
    pub(super) key: &'a ServiceKey,
    pub(super) service: &'a ServiceRecord,
    pub(super) spec: &'a ServiceSpec,
    pub(super) overlap: Overlap,
    pub(super) slot: Slot,
    /// The node that it is assigned to.
    pub(super) node: NodeId,
    pub(super) now: Now,
}

impl<'a> Replica<'a> {
    /// The containers of its service, without those of `fizz run`.
    fn service_containers(self) -> impl Iterator<Item = &'a ContainerRecord> {
        let containers = self.store.containers.of_service(self.key).map(Arc::as_ref);
        containers.filter(|container| container.one_off.is_none())
    }

    pub(super) fn containers(self) -> impl Iterator<Item = &'a ContainerRecord> {
        self.service_containers().filter(move |container| container.slot == self.slot)
    }

    fn is_current(self, container: &ContainerRecord) -> bool {
        self.overlap == Overlap::Schedule || container.matches_template(&self.service.template)
    }

    pub(super) fn is_held_by(self, container: &ContainerRecord) -> bool {
        let store = self.store;
        if store.projects.is_job_finished(container, &store.state) {
            return false;
        }
        if !has_final_result(container, self.spec.deploy.restart) {
            return true;
        }
        // Its node may have got a request to start it again, unless that node was dead by then.
        let dead_since = store.cluster.dead_since(container.node);
        container.matches_template(&self.service.template)
            && runs_or_will_run(container, self.service, self.spec)
            && !dead_since.is_some_and(|at| has_changed_since(store, self.key, at, self.now))
    }

    /// Whether its node has a container that runs, or that has nothing left to do.
    pub(super) fn is_settled(self) -> bool {
        self.containers().filter(|container| container.node == self.node).any(|container| {
            container.state.is_up() || (self.is_current(container) && !self.is_held_by(container))
        })
    }

    /// Whether it needs a new container that takes the place of no other.
    pub(super) fn begins_anew(self) -> bool {
        !self.containers().any(|it| it.node == self.node && self.is_current(it))
            && self.predecessor().is_none()
    }

    /// The container whose place a new one takes. It keeps the other side of a partition from beginning the replica, or has
    /// done its work already.
    pub(super) fn predecessor(self) -> Option<&'a ContainerRecord> {
        let candidates = self.containers().filter(|container| {
            if self.is_held_by(container) {
                container.has_run() && self.store.is_alive(container.node)
            } else {
                container.has_completed() && self.is_current(container)
            }
        });
        candidates.max_by_key(|container| container.created)
    }

    /// A container that may still run on a node that can't be asked. Those created before `replaced_before` were taken over.
    pub(super) fn silent_rival(
        self,
        replaced_before: Option<WallTime>,
    ) -> Option<&'a ContainerRecord> {
        let store = self.store;
        let started = self.containers().filter(|it| it.has_run() && !is_silent(store, it.node));
        let replaced_before = started.map(|it| it.created).max().max(replaced_before);
        let cron = self.spec.x_fizz.cron.as_ref();
        let replaces_runs = cron.is_some_and(|it| it.concurrency == ConcurrencyPolicy::Replace);

        let mut rivals = self.service_containers().filter(|container| {
            (container.slot == self.slot || (replaces_runs && container.slot < self.slot))
                && container.node != self.node
                && is_silent(store, container.node)
                && Some(container.created) >= replaced_before
        });
        rivals.find(|container| self.is_held_by(container)).or_else(|| self.earlier_migration())
    }

    /// For a migration: another one of an earlier version that ran on a node when that died.
    fn earlier_migration(self) -> Option<&'a ContainerRecord> {
        let store = self.store;
        if self.overlap != Overlap::Migration || self.is_settled() {
            return None;
        }
        let dead = other_members(store).filter(|node| !store.is_alive(*node));
        let mut containers = dead.flat_map(|node| store.state.containers_on(node));
        let found = containers.find(|container| {
            let service = store.state.services().get(&container.service);
            container.service.project == self.key.project
                && container.state.is_up()
                && store.projects.is_migration(&store.state, container)
                && (store.projects.is_retiring(&container.service)
                    || service.is_none_or(|it| !container.matches_template(&it.template)))
        });
        found.map(Arc::as_ref)
    }

    /// Whether the nodes that this one takes for dead can't begin the replica, too.
    pub(super) fn may_begin_here(self) -> bool {
        let store = self.store;
        let side = Side::of(store);
        if side == Side::Majority || is_bound_to_one_node(store, self.key) {
            return true;
        }
        if self.overlap != Overlap::Schedule {
            return self.nodes_that_died_since_its_change().next().is_none();
        }

        // Of two halves, the one with the previous run continues. Both know that run once it has started.
        let earlier = self.service_containers().filter(|container| container.slot < self.slot);
        let previous = earlier.max_by_key(|container| (container.slot, container.has_run()));
        side == Side::Half && previous.is_some_and(|it| it.has_run() && store.is_alive(it.node))
    }

    /// The dead nodes that may know the service as it is now, each with the time of its death.
    pub(super) fn nodes_that_died_since_its_change(
        self,
    ) -> impl Iterator<Item = (NodeId, MonotonicTime)> {
        let store = self.store;
        let deaths =
            other_members(store).filter_map(|node| Some((node, store.cluster.dead_since(node)?)));
        deaths.filter(move |(_, at)| !has_changed_since(store, self.key, *at, self.now))
    }
}

/// Whether a member can't tell what its containers do: it is dead, or its container runtime does not respond.
fn is_silent(store: &Store, node: NodeId) -> bool {
    store.state.is_admitted(node) && !(store.is_alive(node) && store.node_cache.has_runtime(node))
}

/// Whether a service's record was written after a moment on this node's clock.
pub(super) fn has_changed_since(
    store: &Store,
    key: &ServiceKey,
    moment: MonotonicTime,
    now: Now,
) -> bool {
    store.state.services().stamp(key).is_some_and(|stamp| is_after(stamp.wall, moment, now))
}

/// Whether a time of day is later than a moment on this node's clock.
pub(super) fn is_after(time: WallTime, moment: MonotonicTime, now: Now) -> bool {
    time + (now.monotonic - moment) > now.wall
}

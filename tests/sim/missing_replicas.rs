//! Checks that no wanted container is missing without a reason that the user can read.
//!
//! Each node answers for the replicas that it assigns to itself, and for those that it cannot place. `fizz status` asks
//! every node for what only that one knows.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{ClusterState, ContainerRecord, DesiredState};
use fizz_model::{ContainerId, NodeId, ServiceKey, Slot, spec::ServiceSpec};
use fizz_node::{Effect, Event, Node, NodeView, RuntimeStatus};
use fizz_reconcile as reconcile;
use fizz_testing::{MILLI, Micros, SECOND};

use crate::simulation::Simulation;

const CHECK_INTERVAL: Micros = 250 * MILLI;

/// How long a node may take to plan for a change, and so to find the reason.
const UNEXPLAINED_TIME_MAX: Micros = SECOND;

type Replica = (ServiceKey, Slot);

/// What is known about the missing replicas of one run of a node.
#[derive(Default)]
pub(crate) struct MissingReplicas {
    /// The containers that the runtime is creating or starting. A real daemon reports that as their activity.
    launching: BTreeSet<ContainerId>,
    /// Since when each replica has been missing without a reason.
    unexplained_since: BTreeMap<Replica, Micros>,
}

impl MissingReplicas {
    pub(crate) fn record_event(&mut self, event: &Event) {
        if let Event::OperationFinished(container, ..) = event {
            self.launching.remove(container);
        }
    }

    pub(crate) fn record_effects(&mut self, effects: &[Effect]) {
        for effect in effects {
            if let Effect::Launch(launch) | Effect::Start(launch) = effect {
                self.launching.insert(launch.container);
            }
        }
    }

    /// Looks at a node. Returns a replica that has been missing without a reason for too long.
    fn check(&mut self, node: &Node, wanted: Vec<Replica>, now: Micros) -> Option<String> {
        let before = std::mem::take(&mut self.unexplained_since);
        if wanted.is_empty() {
            return None;
        }
        let view = node.view();
        let reasons = node.missing_replicas();
        // `fizz status` says so in both cases.
        if view.runtime != RuntimeStatus::Up || view.cluster.as_ref().is_some_and(|it| !it.ready) {
            return None;
        }
        for replica in wanted {
            let (key, slot) = &replica;
            if view.stuck.contains_key(key) || reasons.contains_key(key) {
                continue;
            }
            let containers = containers_of(&view, &replica);
            if containers.iter().any(|container| self.explains(&view, container)) {
                continue;
            }
            let since = before.get(&replica).copied().unwrap_or(now);
            if now - since > UNEXPLAINED_TIME_MAX {
                return Some(format!(
                    "{key}-{slot} is missing without a reason; it has {containers:?}"
                ));
            }
            self.unexplained_since.insert(replica, since);
        }
        None
    }

    /// Whether a container runs, or `fizz ps` says why it does not.
    fn explains(&self, view: &NodeView, container: &ContainerRecord) -> bool {
        runs_or_has_result(&view.state, container)
            || is_finished_job(view, container)
            || self.launching.contains(&container.id)
            || view.activities.contains_key(&container.id)
            || view.unreachable_state(container.node).is_some()
    }
}

impl Simulation {
    /// Checks the nodes whose machines are not paused, if that is due.
    pub(crate) fn check_missing_replicas(&mut self) {
        let now = self.queue.now;
        if now < self.next_replica_check {
            return;
        }
        self.next_replica_check = now + CHECK_INTERVAL;
        for index in 0..self.machines.len() {
            let machine = &mut self.machines[index];
            let is_active = machine.is_member() && machine.paused_until <= now;
            let id = machine.id;
            let Some(run) = machine.run.as_mut() else { continue };
            let wanted = if is_active { replicas_not_running(&run.node, id) } else { vec![] };
            if let Some(violation) = run.missing_replicas.check(&run.node, wanted, now) {
                self.fail(format!("n{index}: {violation}"));
            }
        }
    }
}

/// The wanted replicas for which a node answers, and of which it runs no container.
fn replicas_not_running(node: &Node, me: NodeId) -> Vec<Replica> {
    let state = node.state();
    let running = state.containers().filter(|it| it.node == me && runs_or_has_result(state, it));
    let running: BTreeSet<(&ServiceKey, Slot)> = running.map(|it| (&it.service, it.slot)).collect();
    let mut replicas = vec![];
    for (key, service) in state.services().iter() {
        let Some(placements) = node.placements(&key.project) else { continue };
        if service.desired_state != DesiredState::Run {
            continue;
        }
        let assigned = placements.assignments(&key.service).iter().filter(|it| it.node == me);
        let unplaced = placements.unplaced(&key.service).iter();
        for slot in assigned.map(|it| it.slot).chain(unplaced.map(|it| it.slot)) {
            let is_stopped =
                state.replica_requests().get(key).is_some_and(|it| it.stopped.contains(&slot));
            let has_completed = service.completed_job_slots.contains(&slot);
            if !is_stopped && !has_completed && !running.contains(&(key, slot)) {
                replicas.push((key.clone(), slot));
            }
        }
    }
    replicas
}

/// Whether a container runs, or has completed or failed and nobody has asked for another run.
fn runs_or_has_result(state: &ClusterState, container: &ContainerRecord) -> bool {
    let service = state.services().get(&container.service);
    container.state.is_up() || service.is_some_and(|service| container.is_at_rest(service))
}

/// Whether a container is a run of a job that is not to be repeated.
fn is_finished_job(view: &NodeView, container: &ContainerRecord) -> bool {
    let service = view.state.services().get(&container.service);
    let known = service.zip(spec_of(view, &container.service));
    known.is_some_and(|(service, spec)| reconcile::is_finished(container, service, spec))
}

/// The containers of a replica on nodes that are not dead. The replicas of a global service all have the same slot.
fn containers_of<'a>(view: &'a NodeView, (key, slot): &Replica) -> Vec<&'a Arc<ContainerRecord>> {
    let is_global = spec_of(view, key).is_some_and(|spec| spec.deploy.mode.is_global());
    let containers = view.state.containers().filter(|container| {
        container.service == *key
            && container.slot == *slot
            && container.one_off.is_none()
            && !view.is_dead(container.node)
            && (!is_global || container.node == view.me)
    });
    containers.collect()
}

fn spec_of<'a>(view: &'a NodeView, key: &ServiceKey) -> Option<&'a Arc<ServiceSpec>> {
    view.projects.get(&key.project)?.services.get(&key.service)
}

//! Carries out the effects of nodes as `src/daemon/src/event_loop.rs` does: some datagrams are sent at once, everything else
//! waits until the writes before it are durable.

use fizz_cluster::{
    gossip::{Epoch, Key},
    state::{Change, SealedSecret, SecretPath, Write},
};
use fizz_model::{NodeId, NodeState};
use fizz_node::{Effect, Event, Request};
use fizz_testing::{MILLI, Micros};

use crate::{
    events::{DatagramKind, SimEvent},
    machine::DeferredOutput,
    runtime,
    simulation::Simulation,
    users::{self, Purpose},
};

/// The shortest time between two timer events, as in the daemon.
const TICK_INTERVAL: Micros = 2 * MILLI;

impl Simulation {
    /// Passes an event to a node, and carries out its effects. Returns whether the node sends any datagram.
    pub(crate) fn handle_node_event(&mut self, index: usize, event: Event) -> bool {
        let now = self.queue.now;
        let time = self.machines[index].now(now);
        let Some(run) = self.machines[index].run.as_mut() else { return false };
        let run_id = run.id;
        let is_deployment = matches!(event, Event::Requested(_, Request::Deploy(_)));
        run.missing_replicas.record_event(&event);
        let effects = run.node.handle(event, time);
        run.missing_replicas.record_effects(&effects);
        self.check_starts(index, &effects);
        let Some(run) = self.machines[index].run.as_mut() else { return false };
        let (mut deferred, mut immediate_sends, mut writes, mut has_sent) =
            (vec![], vec![], vec![], false);
        for effect in effects {
            has_sent |= matches!(effect, Effect::Send { .. });
            if let Effect::Persist(steps) = effect {
                run.commits.persist(&steps);
                writes.extend(steps.iter().flat_map(|step| step.new_writes().iter().cloned()));
                deferred.push(DeferredOutput::View(run.node.state().clone()));
            } else if matches!(effect, Effect::Send { once_durable: false, .. }) {
                immediate_sends.push(effect);
            } else {
                deferred.push(DeferredOutput::Effect(effect));
            }
        }
        self.record_request_writes(run_id, &deferred, &writes);
        if is_deployment {
            self.deployments.record(&writes);
        }
        if !writes.is_empty() {
            self.check_atomicity(index);
        }
        immediate_sends.into_iter().for_each(|send| self.apply_effect(index, send));
        for output in deferred {
            let Some(run) = self.machines[index].run.as_mut() else { return has_sent };
            if let Some(output) = run.commits.defer(output) {
                self.apply_output(index, output);
            }
        }
        self.start_commit(index);
        self.schedule_wake(index);
        has_sent
    }

    /// Records the write that resulted from each answered request.
    fn record_request_writes(&mut self, run_id: u64, outputs: &[DeferredOutput], writes: &[Write]) {
        for output in outputs {
            let DeferredOutput::Effect(Effect::Reply(id, Ok(_))) = output else { continue };
            let Some(pending) = self.pending_requests.get_mut(&(run_id, *id)) else { continue };
            if let Purpose::Write { key } = &pending.purpose {
                pending.write =
                    writes.iter().rev().find(|write| users::changes_key(write, key)).cloned();
            } else if let Purpose::Remove { node, .. } = pending.purpose {
                let key = format!("node {}", self.machines[node].id);
                pending.write =
                    writes.iter().find(|write| users::changes_key(write, &key)).cloned();
            }
        }
    }

    fn start_commit(&mut self, index: usize) {
        let Some(run) = self.machines[index].run.as_mut() else { return };
        if run.commits.start() {
            let (run_id, duration_max) = (run.id, self.machines[index].commit_max);
            let end = self.random_time_within(duration_max);
            self.queue.schedule(end, SimEvent::FinishCommit(index, run_id));
        }
    }

    fn schedule_wake(&mut self, index: usize) {
        let now = self.queue.now;
        let Some(run) = self.machines[index].run.as_mut() else { return };
        let Some(wake_at) = run.node.next_wake() else { return };
        let wake_at = (wake_at.0 * MILLI).max(now + TICK_INTERVAL);
        if wake_at != run.wake_at {
            run.wake_at = wake_at;
            let run_id = run.id;
            self.queue.schedule(wake_at, SimEvent::WakeNode(index, run_id));
        }
    }

    /// A commit is complete: stores its rows, and carries out the effects that waited for it.
    pub(crate) fn finish_commit(&mut self, index: usize, run_id: u64) {
        if !self.is_current_run(index, run_id) {
            return;
        }
        let Some(run) = self.machines[index].run.as_mut() else { return };
        let Some((groups, committed)) = run.commits.finish() else { return };
        let released = run.commits.release(groups);
        for group in committed {
            self.store(index, group.rows, &group.writes);
        }
        released.into_iter().for_each(|output| self.apply_output(index, output));
        if self.is_current_run(index, run_id) {
            self.handle_node_event(index, Event::Persisted(groups));
        }
    }

    /// Stores a group that has become durable.
    pub(crate) fn store(
        &mut self,
        index: usize,
        rows: Vec<fizz_cluster::state::Row>,
        writes: &[Write],
    ) {
        self.machines[index].disk.write_rows(rows);
        for write in writes {
            self.update_trace(write.dot.sequence);
            let recorded = self.history.record(write);
            self.expect_ok(recorded, index);
            self.note_departure(write);
            self.record_write(index, write);
        }
    }

    /// Marks a node as leaving when its removal is durable, even if the member that removed it crashed before it
    /// answered.
    fn note_departure(&mut self, write: &Write) {
        let Change::Node(id, Some(record)) = &write.change else { return };
        if record.state != NodeState::Left {
            return;
        }
        let node = self.machines.iter().find(|machine| machine.id == *id && machine.is_member());
        let node = node.filter(|machine| machine.disk.state().writer_id() == record.writer);
        if let Some(node) = node.map(|machine| machine.index) {
            self.remove_member(node, false);
        }
    }

    fn apply_output(&mut self, index: usize, output: DeferredOutput) {
        match output {
            DeferredOutput::View(view) => {
                if let Some(run) = self.machines[index].run.as_mut() {
                    run.view = view;
                }
            }
            DeferredOutput::Effect(effect) => self.apply_effect(index, effect),
        }
    }

    fn apply_effect(&mut self, index: usize, effect: Effect) {
        let Some(run_id) = self.machines[index].run.as_ref().map(|run| run.id) else { return };
        match effect {
            Effect::Persist(_) => {}
            Effect::Notify(api_event) => {
                // A node's view of another node, or of the quorum, has changed.
                if matches!(api_event.kind, "node.state" | "node.quorum")
                    && let Some(workload) = &mut self.workload
                {
                    workload.operation_counts.count_disruption();
                }
            }
            Effect::Reply(id, response) => self.handle_response(index, run_id, id, response),
            Effect::Send { to, datagram, .. } => {
                let to = self.machines.iter().position(|machine| machine.address == to);
                if let Some(to) = to {
                    self.send(index, to, datagram);
                }
            }
            Effect::Fetch(fetch) => self.fetch(index, run_id, fetch),
            Effect::Reconnect(attempt) => self.reconnect(index, run_id, attempt),
            Effect::RestartAbove(incarnation) => self.restart_above(index, incarnation),
            Effect::UnwrapKey(epoch, sealed) => self.unwrap_key(index, run_id, epoch, &sealed),
            Effect::WrapKey(epoch, node, _) => {
                self.counters.count("keys wrapped later");
                self.wrap_key(index, epoch, node, Purpose::Other);
            }
            Effect::RotateKey => {
                self.counters.count("rotations of a key that a removed node has");
                self.rotate_key(index);
            }
            Effect::FetchLockKey(lock) => self.fetch_lock_key(index, run_id, lock),
            Effect::SetSecretsKey(_) => {}
            Effect::ReattachOverlay { .. } => self.counters.count("containers reattached"),
            Effect::PrefetchImage(_) => self.counters.count("images prefetched"),
            Effect::LeftCluster => self.wipe_machine(index),
            effect @ (Effect::Launch(_)
            | Effect::Start(_)
            | Effect::ReconnectNetworks(_)
            | Effect::Stop { .. }
            | Effect::Signal { .. }
            | Effect::Remove { .. }
            | Effect::TearDown { .. }
            | Effect::Probe { .. }
            | Effect::ProbePrimary { .. }
            | Effect::Inspect(..)) => {
                if matches!(effect, Effect::Launch(_)) {
                    self.counters.count("containers created");
                }
                if self.group.is_some() && self.intercept_for_group(index, run_id, &effect) {
                    return;
                }
                if self.data_disks.is_some() {
                    return self.apply_with_data(index, run_id, effect);
                }
                if self.workload.is_some() {
                    return self.start_operation(index, run_id, effect);
                }
                let wall = self.machines[index].now(self.queue.now).wall;
                let event = runtime::apply(&mut self.machines[index].containers, effect, wall);
                let when = self.random_time_within(200 * MILLI);
                if let Some(event) = event {
                    self.queue.schedule(when, SimEvent::DeliverEvent(index, run_id, event));
                }
            }
        }
    }

    /// Sends a datagram through the network.
    pub(crate) fn send(&mut self, from: usize, to: usize, datagram: Vec<u8>) {
        self.counters.count("datagrams sent");
        let (random, counters) = (&mut self.random, &mut self.counters);
        for copy in self.network.transmit(from, to, datagram, random, counters) {
            let kind =
                if copy.is_corrupted { DatagramKind::Invalid } else { DatagramKind::Genuine };
            let event = SimEvent::DeliverDatagram { from, to, datagram: copy.datagram, kind };
            self.queue.schedule(self.queue.now + copy.delay, event);
        }
    }

    /// Has a member store a copy of a key of the cluster for a node.
    pub(crate) fn wrap_key(&mut self, index: usize, epoch: Epoch, node: NodeId, purpose: Purpose) {
        let key = self.machines[index].disk.keys.get(epoch).map(|key| key.to_vec());
        let sealed = SealedSecret { ciphertext: key.unwrap(), fingerprint: [0; 16] };
        let path = SecretPath::ClusterKey(epoch.0, node);
        self.send_request(index, Request::PutSecret(path, Some(sealed)), purpose);
    }

    /// Unwraps a key of the cluster for a node.
    pub(crate) fn unwrap_key(
        &mut self,
        index: usize,
        run_id: u64,
        epoch: Epoch,
        sealed: &SealedSecret,
    ) {
        let key: [u8; 32] = sealed.ciphertext.as_slice().try_into().unwrap();
        let key = Key::new(key);
        self.counters.count("keys unwrapped");
        self.machines[index].disk.keys.add(epoch, key.clone());
        let when = self.random_time_within(20 * MILLI);
        self.queue.schedule(
            when,
            SimEvent::DeliverEvent(index, run_id, Event::KeyUnwrapped(epoch, Some(key))),
        );
    }
}

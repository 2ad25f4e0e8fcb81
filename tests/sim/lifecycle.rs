//! How nodes start, stop, join and leave, and how requests to them are sent and answered.

use std::collections::BTreeMap;

use fizz_cluster::state::{WriterId, encode_write};
use fizz_node::{Event, Refusal, Request, RequestId, Response};
use fizz_testing::SECOND;

use crate::{
    events::SimEvent,
    machine::{Disk, Membership, NEWEST_ENCODING},
    simulation::Simulation,
    users::{PendingRequest, Purpose},
    write_history::AcknowledgedWrite,
};

impl Simulation {
    /// Sends a request to a node.
    pub(crate) fn send_request(&mut self, index: usize, request: Request, purpose: Purpose) {
        let Some(run) = self.machines[index].run.as_mut() else { return };
        run.request_count += 1;
        let (run_id, id) = (run.id, RequestId(run.request_count));
        self.log_message(|| format!("n{index} gets a request: {}", abbreviate(&request)));
        let new_key = if let Request::Rotate(rotation)
        | Request::RemoveNode { rotation: Some(rotation), .. } = &request
        {
            Some(rotation.epoch)
        } else {
            None
        };
        let pending = PendingRequest { purpose, write: None, new_key };
        self.pending_requests.insert((run_id, id), pending);
        self.queue.schedule(
            self.queue.now,
            SimEvent::DeliverEvent(index, run_id, Event::Requested(id, request)),
        );
    }

    /// Handles the response to a request, according to the request's purpose.
    pub(crate) fn handle_response(
        &mut self,
        index: usize,
        run_id: u64,
        id: RequestId,
        response: Result<Response, Refusal>,
    ) {
        let Some(pending) = self.pending_requests.remove(&(run_id, id)) else {
            return self.fail(format!("n{index}: a response to an unknown request"));
        };
        self.update_trace(id.0);
        let is_ok = response.is_ok();
        self.log_message(|| format!("n{index} responds: {:?}", response.as_ref().map(|_| ())));
        if let Some(epoch) = pending.new_key.filter(|_| !is_ok) {
            self.machines[index].disk.keys.forget(epoch);
        }
        match pending.purpose {
            Purpose::Pause(container) if is_ok => self.pause_member(index, container),
            Purpose::Write { key } => {
                let counter =
                    if is_ok { "user writes acknowledged" } else { "user writes refused" };
                self.counters.count(counter);
                if let Some(write) = pending.write {
                    let bytes = encode_write(&write).unwrap().len();
                    if fizz_cluster::gossip::PACKET_BYTES_MAX < bytes {
                        self.counters.count("writes too long for a packet");
                    }
                    self.history
                        .acknowledged_writes
                        .push(AcknowledgedWrite { dot: write.dot, key });
                }
            }
            Purpose::Readmit { client, run_id, stream, seen } => {
                if is_ok {
                    self.send_state(client, run_id, stream, index, &seen, true);
                } else {
                    self.break_stream(client, run_id, stream);
                }
            }
            Purpose::Reconnect { client, run_id, lockout } => {
                let lockout = if let Ok(Response::LockedOut(found)) = response {
                    Some(found)
                } else {
                    lockout
                };
                if let Some(lockout) = lockout.filter(|_| is_ok) {
                    self.end_lockout(client, run_id, index, lockout);
                }
            }
            Purpose::Admit { newcomer, writer } => {
                if is_ok {
                    self.send_initial_state(newcomer, writer, index);
                } else {
                    self.machines[newcomer].membership = Membership::Outside;
                    self.rejoin_upgraded(newcomer, index);
                }
            }
            Purpose::Remove { node, leaves } if is_ok => {
                if let Some(write) = pending.write.filter(|_| pending.new_key.is_some()) {
                    self.record_removal(node, &write);
                }
                self.remove_member(node, leaves);
            }
            Purpose::Remove { .. } | Purpose::Pause(_) | Purpose::Other => {}
        }
    }

    /// A joining node that cannot read the cluster's encoding version was rejected: upgrades it, and lets it join
    /// again.
    fn rejoin_upgraded(&mut self, newcomer: usize, introducer: usize) {
        let encoding_version =
            self.machines[introducer].run.as_ref().map(|run| run.node.state().encoding_version());
        if Some(self.machines[newcomer].encoding_max) < encoding_version {
            self.counters.count("joins rejected until an upgrade");
            self.machines[newcomer].encoding_max = NEWEST_ENCODING;
            self.join(newcomer, introducer);
        }
    }

    /// Upgrades all members that have the first release, one after another.
    pub(crate) fn upgrade_members(&mut self) {
        for index in 0..self.machines.len() {
            let machine = &self.machines[index];
            if machine.is_member() && machine.is_running() && machine.encoding_max < NEWEST_ENCODING
            {
                self.crash(index);
                self.upgrade(index);
                self.queue.schedule(self.queue.now + SECOND / 2, SimEvent::Boot(index));
                self.advance(SECOND);
            }
        }
    }

    fn upgrade(&mut self, index: usize) {
        if self.machines[index].encoding_max < NEWEST_ENCODING {
            self.log_message(|| format!("n{index} is upgraded"));
            self.counters.count("members upgraded");
            self.machines[index].encoding_max = NEWEST_ENCODING;
        }
    }

    /// A node crashes, possibly in the middle of a commit.
    pub(crate) fn crash(&mut self, index: usize) {
        let Some(mut run) = self.machines[index].run.take() else { return };
        self.log_message(|| format!("n{index} crashes"));
        self.counters.count("crashes");
        self.check_ended_run(&run.node.view());
        let groups = std::mem::take(&mut run.commits).into_uncommitted();
        let committed_count = self.random.below(groups.len() + 1);
        for (position, group) in groups.into_iter().enumerate() {
            if position < committed_count {
                self.store(index, group.rows, &group.writes);
            } else if position == committed_count {
                self.counters.count("crashes that lost writes");
            }
        }
        // Everything that was durable, and that others may have read, must be on the disk.
        let disk_state = self.machines[index].disk.state();
        if !disk_state.version_vector().covers(run.view.version_vector()) {
            self.fail(format!("n{index}: the disk lost durable writes"));
        }
        self.deployments.forget(&disk_state);
    }

    pub(crate) fn boot(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        if machine.is_running()
            || matches!(machine.membership, Membership::Outside | Membership::Joining)
        {
            return;
        }
        if std::mem::take(&mut machine.was_restored) {
            let other_states = self.machines.iter().filter(|machine| machine.is_member());
            let other_states = other_states.filter_map(|machine| machine.run.as_ref());
            let other_states: Vec<_> = other_states.map(|run| run.node.state().clone()).collect();
            let disk_state = self.machines[index].disk.state();
            self.history.forget_lost(|dot| {
                disk_state.has_seen(dot) || other_states.iter().any(|state| state.has_seen(dot))
            });
        }
        self.run_count += 1;
        // Every second restart is an upgrade.
        if self.machines[index].has_run() && self.run_count.is_multiple_of(2) {
            self.upgrade(index);
        }
        let machine = &mut self.machines[index];
        let (run_id, seed) = (self.run_count, self.random.next_u64());
        machine.boot(run_id, seed, self.queue.now);
        let containers = machine.containers.values().cloned().collect();
        self.log_message(|| format!("n{index} starts"));
        self.handle_node_event(index, Event::RuntimeFound("docker 1".into()));
        self.handle_node_event(index, Event::ContainersListed(containers, BTreeMap::new()));
    }

    /// Deletes the data of a machine that has left the cluster.
    pub(crate) fn wipe_machine(&mut self, index: usize) {
        let writer = WriterId(self.random.next_u64());
        let machine = &mut self.machines[index];
        if machine.membership != Membership::Leaving {
            return;
        }
        self.history.lossy_writers.insert(machine.disk.state().writer_id());
        self.history.lossy_writers.extend(machine.earlier_writers.drain(..));
        machine.run = None;
        machine.disk = Disk::new(writer, machine.disk.keys.clone());
        machine.backup = None;
        machine.containers.clear();
        machine.membership = Membership::Outside;
        self.keep_removed_keys(index);
        self.log_message(|| format!("n{index} has left"));
    }

    /// Marks a member as leaving, and schedules the end of its node. `leaves`: whether it leaves by itself.
    pub(crate) fn remove_member(&mut self, node: usize, leaves: bool) {
        self.has_removed_members = true;
        self.machines[node].membership = Membership::Leaving;
        self.history.lossy_writers.insert(self.machines[node].disk.state().writer_id());
        self.counters.count(if leaves { "leaves" } else { "removals of members" });
        if leaves {
            self.send_request(node, Request::Leave, Purpose::Other);
        }
        let when = self.random_time_within(10 * SECOND);
        self.queue.schedule(when, SimEvent::WipeMachine(node));
    }
}

/// The beginning of a request's debug output.
fn abbreviate(request: &Request) -> String {
    format!("{request:?}").chars().take(100).collect()
}

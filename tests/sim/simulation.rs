//! The simulated cluster: machines, the network between them, and the event queue, all driven by one seed.

use std::collections::{BTreeMap, VecDeque};

use fizz_cluster::gossip::Key;
use fizz_model::{NodeId, Random, mix};
use fizz_node::{Event, RequestId};
use fizz_testing::{MILLI, Micros, Queue};

use crate::{
    address_checks,
    counters::Counters,
    data_disks::DataDisks,
    deployment_checks::DeploymentChecks,
    events::{CapturedDatagram, DatagramKind, SimEvent, handling_machine},
    group_checks::GroupHistory,
    key_rotations::RemovedNode,
    machine::{Machine, Membership},
    network::Network,
    scenario::ActionPlan,
    users::PendingRequest,
    volume_disks::Volumes,
    workload::Workload,
    write_history::{self, WriteHistory},
};

/// How many timer events a node may need at one time until no more work is due: each may cause the next.
const TICKS_MAX: usize = 8;

pub(crate) struct Simulation {
    pub(crate) queue: Queue<SimEvent>,
    pub(crate) machines: Vec<Machine>,
    pub(crate) network: Network,
    pub(crate) random: Random,
    pub(crate) counters: Counters,
    pub(crate) history: WriteHistory,
    pub(crate) deployments: DeploymentChecks,
    pub(crate) captured_datagrams: VecDeque<CapturedDatagram>,
    pub(crate) pending_requests: BTreeMap<(u64, RequestId), PendingRequest>,
    /// The open streams, each with the node that serves it.
    pub(crate) open_streams: BTreeMap<u64, NodeId>,
    pub(crate) stream_count: u64,
    pub(crate) run_count: u64,
    /// The keys of all locks of the cluster's secrets, as people have them.
    pub(crate) lock_keys: Vec<Key>,
    /// The actions of the scenario, and when they end.
    pub(crate) actions: ActionPlan,
    /// Whether a member has left or was removed from the cluster.
    pub(crate) has_removed_members: bool,
    /// The members that were removed with a rotation of the key.
    pub(crate) removed_nodes: Vec<RemovedNode>,
    /// Whether all faults have ended.
    pub(crate) faults_ended: bool,
    /// The deployments, in a scenario that has any.
    pub(crate) workload: Option<Box<Workload>>,
    /// The data on the machines' disks, in a scenario that has any.
    pub(crate) volumes: Option<Box<Volumes>>,
    /// The volumes and paths, in the scenario in which they disappear.
    pub(crate) data_disks: Option<Box<DataDisks>>,
    /// The members, in the scenario with a group.
    pub(crate) group: Option<Box<GroupHistory>>,
    /// When missing replicas are checked next.
    pub(crate) next_replica_check: Micros,
    /// The first check that failed.
    pub(crate) failure: Option<String>,
    /// A hash of everything that happened.
    pub(crate) trace: u64,
    /// Whether to print a log.
    pub(crate) log: bool,
}

impl Simulation {
    pub(crate) fn new(machines: usize, seed: u64) -> Self {
        let mut random = Random::new(mix(seed ^ 0x5eed_0ff1_2200));
        // Every other seed has a mesh between the nodes.
        let address_plan = seed.is_multiple_of(2).then(address_checks::address_plan);
        let machines = (0..machines).map(|index| Machine::new(index, address_plan, &mut random));
        let machines: Vec<Machine> = machines.collect();
        Self {
            queue: Queue::starting_at(0),
            machines,
            network: Network::default(),
            random,
            counters: Counters::default(),
            history: WriteHistory::default(),
            deployments: DeploymentChecks::default(),
            captured_datagrams: VecDeque::new(),
            pending_requests: BTreeMap::new(),
            open_streams: BTreeMap::new(),
            stream_count: 0,
            run_count: 0,
            lock_keys: vec![],
            actions: ActionPlan::default(),
            has_removed_members: false,
            removed_nodes: vec![],
            faults_ended: false,
            workload: None,
            volumes: None,
            data_disks: None,
            group: None,
            next_replica_check: 0,
            failure: None,
            trace: 0,
            log: false,
        }
    }

    /// Ends the scenario, because a check has failed.
    pub(crate) fn fail(&mut self, message: String) {
        let millis = self.queue.now / MILLI;
        self.failure.get_or_insert_with(|| format!("at {millis} ms: {message}"));
    }

    /// Ends the scenario if a check of a machine has failed.
    pub(crate) fn expect_ok(&mut self, result: Result<(), String>, index: usize) {
        if let Err(message) = result {
            self.fail(format!("n{index}: {message}"));
        }
    }

    /// Prints a message with the virtual time, if there is a log.
    pub(crate) fn log_message(&self, message: impl FnOnce() -> String) {
        if self.log {
            use std::io::Write as _;
            let line = format!("{:>9} {}\n", self.queue.now / MILLI, message());
            std::io::stdout().write_all(line.as_bytes()).unwrap();
        }
    }

    /// Advances the virtual time, and handles all events until then.
    pub(crate) fn advance(&mut self, micros: Micros) {
        let until = self.queue.now + micros;
        while self.failure.is_none()
            && let Some(event) = self.queue.next(until)
        {
            self.dispatch(event);
            self.check_missing_replicas();
        }
    }

    /// A random time, at most this far in the future.
    pub(crate) fn random_time_within(&mut self, delay_max: Micros) -> Micros {
        self.queue.now + 1 + self.random.below(usize::try_from(delay_max).unwrap()) as Micros
    }

    /// Adds a number and the time to the trace.
    pub(crate) fn update_trace(&mut self, number: u64) {
        self.trace = mix(self.trace ^ number).wrapping_add(self.queue.now);
    }

    /// The end of a machine's pause, if it is paused.
    fn pause_end(&self, index: usize) -> Option<Micros> {
        let until = self.machines[index].paused_until;
        (self.queue.now < until).then_some(until)
    }

    /// Handles an event, or puts it off until the end of its machine's pause.
    fn dispatch(&mut self, event: SimEvent) {
        let Some(index) = handling_machine(&event) else { return self.handle_event(event) };
        match (self.pause_end(index), event) {
            (Some(until), event @ SimEvent::WakeNode(..)) => {
                if let Some(run) = &mut self.machines[index].run {
                    run.wake_at = until;
                }
                self.queue.schedule(until, event);
            }
            (Some(until), event) => {
                self.machines[index].backlog.push_back(event);
                self.queue.schedule(until, SimEvent::Resume(index));
            }
            (None, event) => {
                self.resume(index);
                self.handle_event(event);
            }
        }
    }

    /// Handles the events that arrived during a machine's pause, in the order of their arrival, so that streams stay in
    /// order.
    fn resume(&mut self, index: usize) {
        if self.pause_end(index).is_some() {
            return;
        }
        while let Some(event) = self.machines[index].backlog.pop_front() {
            self.handle_event(event);
        }
    }

    fn handle_event(&mut self, event: SimEvent) {
        match event {
            SimEvent::DeliverDatagram { from, to, datagram, kind } => {
                self.receive_datagram(from, to, datagram, kind)
            }
            SimEvent::WakeNode(index, run_id) => self.wake_node(index, run_id),
            SimEvent::FinishCommit(index, run_id) => self.finish_commit(index, run_id),
            SimEvent::DeliverEvent(index, run_id, event) => {
                if self.is_current_run(index, run_id) {
                    self.handle_node_event(index, event);
                }
            }
            SimEvent::DeliverStreamEvent { client, run_id, stream, server, event } => {
                self.receive_stream_event(client, run_id, stream, server, event);
            }
            SimEvent::ServeFetch { client, run_id, stream, server, fetch } => {
                self.serve_fetch(client, run_id, stream, server, &fetch);
            }
            SimEvent::ServeReconnect { client, run_id, server, attempt } => {
                self.serve_reconnect(client, run_id, server, *attempt);
            }
            SimEvent::StreamTimeout { client, run_id, stream } => {
                self.break_stream(client, run_id, stream)
            }
            SimEvent::RequestJoin { newcomer, introducer } => {
                self.handle_join_request(newcomer, introducer)
            }
            SimEvent::JoinTimeout(index, writer) => {
                let machine = &mut self.machines[index];
                if machine.membership == Membership::Joining && machine.disk.writer == writer {
                    machine.membership = Membership::Outside;
                }
            }
            SimEvent::FinishJoin(index, disk) => self.finish_join(index, *disk),
            SimEvent::Boot(index) => self.boot(index),
            SimEvent::WipeMachine(index) => self.wipe_machine(index),
            SimEvent::NextAction => self.run_next_action(),
            SimEvent::HealPartitions => self.heal_partitions(),
            SimEvent::CheckMembers => self.check_members(),
            SimEvent::Resume(index) => self.resume(index),
            SimEvent::FetchLockKey(index, run_id, lock) => self.fetch_lock_key(index, run_id, lock),
            SimEvent::FinishOperation(index, outages, operation) => {
                self.finish_operation(index, outages, operation)
            }
        }
    }

    /// Whether a run of a machine's node still lasts.
    pub(crate) fn is_current_run(&self, index: usize, run_id: u64) -> bool {
        self.machines[index].run.as_ref().is_some_and(|run| run.id == run_id)
    }

    fn wake_node(&mut self, index: usize, run_id: u64) {
        let now = self.queue.now;
        let Some(run) = self.machines[index].run.as_mut() else { return };
        if run.id == run_id && run.wake_at <= now {
            run.wake_at = Micros::MAX;
            self.handle_node_event(index, Event::Tick);
        }
    }

    fn receive_datagram(&mut self, from: usize, to: usize, datagram: Vec<u8>, kind: DatagramKind) {
        if kind != DatagramKind::Genuine {
            self.run_due_work(to);
        }
        let Some(run) = &self.machines[to].run else { return };
        let (run_id, digest_before) = (run.id, run.node.state().digest());
        self.update_trace(write_history::hash(&datagram));
        let is_replay = kind == DatagramKind::Replayed(Some(run_id));
        let is_captured = kind == DatagramKind::Genuine && self.random.below(50) == 0;
        let captured = is_captured.then(|| (datagram.clone(), self.rejected_datagrams(to)));
        let address = self.machines[from].address;
        let has_sent = self.handle_node_event(to, Event::Datagram(address, datagram));
        if let Some((datagram, rejected_before)) = captured {
            if self.captured_datagrams.len() == 64 {
                self.captured_datagrams.pop_front();
            }
            let accepted_by = (self.rejected_datagrams(to) == rejected_before).then_some(run_id);
            self.captured_datagrams.push_back(CapturedDatagram { from, to, accepted_by, datagram });
        }
        if kind == DatagramKind::Invalid || is_replay {
            let digest_after = self.machines[to].run.as_ref().map(|run| run.node.state().digest());
            if has_sent || digest_after != Some(digest_before) {
                self.fail(format!("n{to}: a datagram that is {kind:?} changed something"));
            }
        }
    }

    /// Lets a node do all work that is due, so that it is not taken for an effect of the next datagram. Writes of the
    /// node may cause more work.
    fn run_due_work(&mut self, index: usize) {
        for _ in 0..TICKS_MAX {
            self.handle_node_event(index, Event::Tick);
            let now = self.machines[index].now(self.queue.now).monotonic;
            let next = self.machines[index].run.as_ref().and_then(|run| run.node.next_wake());
            if next.is_none_or(|wake_at| now < wake_at) {
                break;
            }
        }
    }

    /// The number of datagrams that a node has rejected.
    fn rejected_datagrams(&self, index: usize) -> Option<u64> {
        let cluster = self.machines[index].run.as_ref()?.node.view().base.cluster?;
        Some(cluster.traffic.rejected.values().sum())
    }
}

//! The actions of a scenario: faults and requests of users, chosen by the seed.

use std::collections::BTreeMap;

use fizz_cluster::{
    gossip::{Epoch, Key, Keyring, PacketSealer},
    state::{ClusterState, SealedSecret},
};
use fizz_model::NodeId;
use fizz_node::{KeyRotation, Request};
use fizz_testing::{MILLI, Micros, SECOND};

use crate::{
    events::{DatagramKind, SimEvent},
    machine::{Disk, Membership},
    network::Network,
    simulation::Simulation,
    users::{self, Purpose},
};

/// An action of a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    UserRequest,
    Crash,
    Pause,
    Partition,
    OneWayPartition,
    NetworkQuality,
    SlowDisk,
    ClockSkew,
    Join,
    Leave,
    Remove,
    RotateKey,
    ChangeLock,
    TakeBackup,
    RestoreBackup,
    ForgeDatagram,
    ReplayDatagram,
    ClusterOutage,
    BreakStreams,
    PowerLoss,
    ChangeWorkload,
}

/// The faults of scenarios without deployments.
const MEMBERSHIP_FAULTS: &[Action] = &[
    Action::Crash,
    Action::Pause,
    Action::Partition,
    Action::OneWayPartition,
    Action::NetworkQuality,
    Action::SlowDisk,
    Action::ClockSkew,
    Action::Join,
    Action::Leave,
    Action::Remove,
    Action::RotateKey,
    Action::ChangeLock,
    Action::RestoreBackup,
    Action::ForgeDatagram,
    Action::ReplayDatagram,
    Action::ClusterOutage,
    Action::BreakStreams,
];

/// The faults of scenarios with deployments.
const WORKLOAD_FAULTS: &[Action] = &[
    Action::Crash,
    Action::Pause,
    Action::Partition,
    Action::OneWayPartition,
    Action::NetworkQuality,
    Action::SlowDisk,
    Action::Join,
    Action::Leave,
    Action::Remove,
    Action::ClusterOutage,
    Action::BreakStreams,
    Action::PowerLoss,
    Action::PowerLoss,
];

/// The faults that singletons are protected against, in any combination: daemons keep running, no member is removed on
/// one side of a partition, and runtimes stop containers in time (`docs/decisions/015-singleton.md`).
const SINGLETON_SAFE_FAULTS: &[Action] = &[
    Action::Partition,
    Action::OneWayPartition,
    Action::NetworkQuality,
    Action::BreakStreams,
    Action::PowerLoss,
    Action::PowerLoss,
];

/// The actions of one scenario.
#[derive(Clone, Debug, Default)]
pub(crate) struct ActionPlan {
    /// The possible actions, by their frequency.
    choices: Vec<Action>,
    /// The maximum time between two actions.
    interval_max: Micros,
    /// When the actions end.
    pub(crate) end: Micros,
    /// Until then there are no faults, so that a member that was restored from a backup can notice that.
    protected_until: Micros,
}

impl Simulation {
    /// Runs a whole scenario without deployments: a cluster forms, there are faults, and then it must converge.
    pub(crate) fn run_membership(&mut self) {
        let is_large = 10 < self.machines.len();
        let last_index = self.machines.len() - 1;
        let last_initial =
            if is_large { last_index } else { 1 + self.random.below(last_index.min(8)) };
        self.bootstrap();
        for newcomer in 1..=last_initial {
            self.advance(200 * MILLI);
            self.join(newcomer, 0);
        }
        self.advance(SECOND);
        // Most scenarios have only a few kinds of faults, so that each is also tested without the others.
        let fault_count = if self.random.below(4) == 0 { MEMBERSHIP_FAULTS.len() } else { 5 };
        let mut choices = vec![Action::UserRequest; 4];
        for _ in 0..fault_count {
            choices.push(MEMBERSHIP_FAULTS[self.random.below(MEMBERSHIP_FAULTS.len())]);
        }
        if choices.contains(&Action::RestoreBackup) {
            choices.push(Action::TakeBackup);
        }
        let interval_max = (200 + self.random.below(1_000) as Micros) * MILLI;
        let length = if is_large { 15 } else { 10 + self.random.below(40) as Micros };
        self.actions = ActionPlan {
            choices,
            interval_max,
            end: self.queue.now + length * SECOND,
            protected_until: 0,
        };
        self.log_message(|| format!("{} members, {:?}", last_initial + 1, self.actions));
        self.queue.schedule(self.queue.now, SimEvent::NextAction);
        self.queue.schedule(self.queue.now, SimEvent::CheckMembers);
        self.advance(length * SECOND);
        self.end_faults();
        if self.machines[0].id.0.is_multiple_of(2) {
            self.advance(2 * SECOND);
            self.upgrade_members();
        }
        self.await_convergence();
    }

    /// Injects faults for a while, during further requests of users.
    pub(crate) fn inject_faults(
        &mut self,
        length: Micros,
        singletons_protected: bool,
        seed: usize,
    ) {
        let faults = if singletons_protected { SINGLETON_SAFE_FAULTS } else { WORKLOAD_FAULTS };
        let fault_count = if self.random.below(4) == 0 { faults.len() } else { 3 };
        let mut choices = vec![Action::ChangeWorkload; 3];
        // One fault depends on the seed's number, so that a few dozen seeds cover all.
        choices.push(faults[seed % faults.len()]);
        for _ in 0..fault_count {
            choices.push(faults[self.random.below(faults.len())]);
        }
        let interval_max = (300 + self.random.below(3_000) as Micros) * MILLI;
        self.actions =
            ActionPlan { choices, interval_max, end: self.queue.now + length, protected_until: 0 };
        self.log_message(|| format!("{:?}", self.actions));
        self.queue.schedule(self.queue.now, SimEvent::NextAction);
        self.advance(length);
    }

    /// Creates the cluster with its first member.
    pub(crate) fn bootstrap(&mut self) {
        let key = Key::new(self.random_key());
        let machine = &mut self.machines[0];
        machine.membership = Membership::Member;
        machine.disk.keys = Keyring::new(Epoch(0), key);
        self.boot(0);
    }

    pub(crate) fn random_key(&mut self) -> [u8; 32] {
        let mut key = [0; 32];
        key.chunks_mut(8)
            .for_each(|chunk| chunk.copy_from_slice(&self.random.next_u64().to_be_bytes()));
        key
    }

    /// Runs a random action on a random member, and schedules the next one.
    pub(crate) fn run_next_action(&mut self) {
        if self.actions.end <= self.queue.now {
            return;
        }
        let next = self.random_time_within(self.actions.interval_max);
        self.queue.schedule(next, SimEvent::NextAction);
        let action = self.actions.choices[self.random.below(self.actions.choices.len())];
        let running = self.random_machine(|machine| machine.is_member() && machine.is_running());
        let Some(index) = running else { return };
        if self.queue.now < self.actions.protected_until
            && !matches!(action, Action::UserRequest | Action::ForgeDatagram | Action::Join)
        {
            return;
        }
        if let Some(workload) = &mut self.workload {
            workload.operation_counts.count_disruption();
        }
        match action {
            Action::UserRequest => {
                let (request, key) =
                    users::random_request(self.machines[index].id, &mut self.random);
                self.send_request(index, request, Purpose::Write { key });
            }
            Action::Crash => {
                self.crash(index);
                let when = self.random_time_within(15 * SECOND);
                self.queue.schedule(when, SimEvent::Boot(index));
            }
            Action::Pause => {
                self.counters.count("members paused");
                self.machines[index].paused_until = self.random_time_within(8 * SECOND);
            }
            Action::Partition => self.partition(),
            Action::OneWayPartition => self.partition_one_way(index),
            Action::NetworkQuality => self.change_network_quality(),
            Action::SlowDisk => {
                self.counters.count("disks slowed");
                let choices = [4 * MILLI, 100 * MILLI, SECOND, 6 * SECOND];
                self.machines[index].commit_max = choices[self.random.below(choices.len())];
            }
            Action::ClockSkew => self.skew_clock(index),
            Action::Join => {
                if let Some(newcomer) =
                    self.random_machine(|machine| machine.membership == Membership::Outside)
                {
                    self.join(newcomer, index);
                }
            }
            Action::Leave => self.remove_node(index, true),
            Action::Remove => self.remove_node(index, false),
            Action::RotateKey => self.rotate_key(index),
            Action::ChangeLock => self.change_lock(index),
            Action::TakeBackup => {
                self.machines[index].backup = Some(self.machines[index].disk.clone())
            }
            Action::RestoreBackup => self.restore_backup(),
            Action::ForgeDatagram => self.forge_datagram(index),
            Action::ReplayDatagram => self.replay_datagram(),
            Action::ClusterOutage => self.crash_all(),
            Action::PowerLoss => {
                self.cut_machine_power(index);
                let when = self.random_time_within(20 * SECOND);
                self.queue.schedule(when, SimEvent::Boot(index));
            }
            Action::ChangeWorkload => self.run_random_action(),
            Action::BreakStreams => {
                self.network.broken_streams = [0, 200, 700][self.random.below(3)]
            }
        }
    }

    /// The index of a random machine of those for which the condition holds.
    pub(crate) fn random_machine(
        &mut self,
        condition: impl Fn(&crate::machine::Machine) -> bool,
    ) -> Option<usize> {
        let matching = self.machines.iter().filter(|machine| condition(machine));
        let matching: Vec<usize> = matching.map(|machine| machine.index).collect();
        matching.get(self.random.below(matching.len())).copied()
    }

    /// Splits the network into two random sides.
    fn partition(&mut self) {
        self.counters.count("partitions");
        let sides: Vec<bool> = self.machines.iter().map(|_| self.random.below(2) == 0).collect();
        self.network.partitions.split(sides.len(), |index| sides[index]);
        self.schedule_heal();
    }

    /// Blocks the datagrams of a machine to random others.
    fn partition_one_way(&mut self, from: usize) {
        self.counters.count("one-way partitions");
        for to in 0..self.machines.len() {
            if self.random.below(2) == 0 {
                self.network.partitions.block(from, to);
            }
        }
        self.schedule_heal();
    }

    fn schedule_heal(&mut self) {
        let when = self.random_time_within(20 * SECOND);
        self.queue.schedule(when, SimEvent::HealPartitions);
    }

    pub(crate) fn heal_partitions(&mut self) {
        self.network.partitions.heal();
    }

    fn change_network_quality(&mut self) {
        let random = &mut self.random;
        let mut random_rate = |max: usize| if random.below(2) == 0 { random.below(max) } else { 0 };
        let (lost, duplicated, corrupted, delayed) =
            (random_rate(300), random_rate(200), random_rate(100), random_rate(200));
        let network = &mut self.network;
        (network.lost, network.duplicated) = (lost, duplicated);
        (network.corrupted, network.delayed) = (corrupted, delayed);
    }

    fn skew_clock(&mut self, index: usize) {
        self.counters.count("clocks skewed");
        let skew_max = [400, 3_000, 200_000][self.random.below(3)];
        let skew = self.random.below(2 * skew_max) as i64 - skew_max as i64;
        let drift = self.random.below(20_000) as i64 - 10_000;
        (self.machines[index].skew, self.machines[index].drift) = (skew, drift);
    }

    /// A member leaves, or is removed from the cluster by another.
    fn remove_node(&mut self, node: usize, leaves: bool) {
        let members = self.machines.iter().filter(|machine| machine.is_member()).count();
        let remover = self.random_machine(|machine| {
            machine.is_member() && machine.is_running() && machine.index != node
        });
        let Some(remover) = remover
            .filter(|remover| 2 < members && self.network.partitions.connects(node, *remover))
        else {
            return;
        };
        self.request_removal(remover, node, leaves);
    }

    /// Asks a member to remove another. The key is rotated, unless that one leaves by itself.
    pub(crate) fn request_removal(&mut self, remover: usize, node: usize, leaves: bool) {
        let id = self.machines[node].id;
        let rotation =
            if leaves { None } else { self.new_rotation(remover, Some(id)).map(Box::new) };
        let request = Request::RemoveNode { node: id, force: true, rotation };
        self.send_request(remover, request, Purpose::Remove { node, leaves });
    }

    pub(crate) fn rotate_key(&mut self, index: usize) {
        if let Some(rotation) = self.new_rotation(index, None) {
            self.send_request(index, Request::Rotate(Box::new(rotation)), Purpose::Other);
        }
    }

    /// A rotation to a new key, wrapped for all members except one that is removed.
    fn new_rotation(&mut self, index: usize, removed: Option<NodeId>) -> Option<KeyRotation> {
        let key = self.random_key();
        let machine = &mut self.machines[index];
        let run = machine.run.as_ref()?;
        let newest = run.node.view().base.cluster?.keys.newest();
        if machine.disk.keys.newest() != newest {
            return None;
        }
        let epoch = newest.next_with_root(&Key::new(key));
        let others = run.view.nodes().iter().map(|(id, _)| *id);
        let others = others
            .filter(|id| Some(*id) != removed && *id != machine.id && !run.view.has_left(*id));
        let sealed = SealedSecret { ciphertext: key.to_vec(), fingerprint: [0; 16] };
        let wrapped: BTreeMap<_, _> = others.map(|id| (id, sealed.clone())).collect();
        machine.disk.keys.add(epoch, Key::new(key));
        self.record_rotation(index, epoch);
        Some(KeyRotation { epoch, key: Key::new(key), wrapped })
    }

    /// Restores the backup of a random member's disk. The keys are files of their own, which stay.
    fn restore_backup(&mut self) {
        let Some(index) =
            self.random_machine(|machine| machine.is_member() && machine.backup.is_some())
        else {
            return;
        };
        // Not while a request to remove the member is pending: if the remover's disk is slow, no other member knows of the
        // removal yet.
        let removes_member =
            |purpose: &Purpose| matches!(purpose, Purpose::Remove { node, .. } if *node == index);
        if self.pending_requests.values().any(|pending| removes_member(&pending.purpose)) {
            return;
        }
        // All other current members must be members in the backup, too, with the same admission. Nodes that joined or
        // rejoined later are not, nor are those that were only admitted at that time.
        let Some(backup_state) = self.machines[index].backup.as_ref().map(Disk::state) else {
            return;
        };
        let others =
            self.machines.iter().filter(|machine| machine.is_member() && machine.index != index);
        let mut others = others.filter_map(|machine| Some((machine.id, machine.run.as_ref()?)));
        let admission = |state: &ClusterState, id| {
            let record =
                state.nodes().get(&id).filter(|node| node.is_member() && !state.has_left(id));
            record.map(|node| node.admission.clone())
        };
        if others.any(|(id, run)| {
            admission(&backup_state, id).is_none_or(|known| Some(known) != admission(&run.view, id))
        }) {
            return;
        }
        if self
            .machines
            .iter()
            .filter(|machine| machine.is_member() && machine.is_running())
            .count()
            < 2
        {
            return;
        }
        self.log_message(|| format!("n{index} restores its backup"));
        self.counters.count("data directories restored");
        self.crash(index);
        // The member must reach another before its wait times out (`docs/protocol/state.md`, "A data directory that was
        // restored").
        self.network = Network::default();
        self.actions.protected_until = self.queue.now + 12 * SECOND;
        for other in 0..self.machines.len() {
            self.machines[other].paused_until = 0;
            self.queue.schedule(self.queue.now, SimEvent::Resume(other));
            self.machines[other].commit_max = 4 * MILLI;
            if other != index {
                self.boot(other);
            }
        }
        self.history.lossy_writers.insert(self.machines[index].disk.state().writer_id());
        self.history.lossy_writers.extend(&self.machines[index].earlier_writers);
        let machine = &mut self.machines[index];
        if let Some(mut backup) = machine.backup.clone() {
            self.history.lossy_writers.insert(backup.state().writer_id());
            backup.keys = machine.disk.keys.clone();
            machine.disk = backup;
            machine.was_restored = true;
        }
        let when = self.queue.now + 5 * SECOND;
        self.queue.schedule(when, SimEvent::Boot(index));
    }

    /// Sends a forged datagram to a member.
    fn forge_datagram(&mut self, to: usize) {
        self.counters.count("datagrams forged");
        let from = self.random.below(self.machines.len());
        let (id, target) = (self.machines[from].id, self.machines[to].id);
        let keys = Keyring::new(self.machines[to].disk.keys.newest(), Key::new(self.random_key()));
        let packet = fizz_cluster::gossip::Packet::UseStream { number: 1 }.encode().unwrap();
        let incarnation = u32::MAX - self.random.below(1_000) as u32;
        let sealed = PacketSealer::new(id, incarnation).seal(target, &packet, &keys, keys.newest());
        let noise = self.random.below(1_300);
        let noise = (0..noise).map(|_| self.random.next_u64() as u8).collect();
        let datagram = if self.random.below(2) == 0 { noise } else { sealed.unwrap() };
        let event = SimEvent::DeliverDatagram { from, to, datagram, kind: DatagramKind::Invalid };
        self.queue.schedule(self.queue.now, event);
    }

    /// Sends a captured datagram again, possibly to another member.
    fn replay_datagram(&mut self) {
        let Some(captured) =
            self.captured_datagrams.get(self.random.below(self.captured_datagrams.len()))
        else {
            return;
        };
        let (from, datagram) = (captured.from, captured.datagram.clone());
        let (receiver, accepted_by) = (captured.to, captured.accepted_by);
        self.counters.count("datagrams replayed");
        let other = self.random.below(self.machines.len());
        let is_misdirected = self.random.below(3) == 0 && other != receiver;
        let (to, kind) = if is_misdirected {
            (other, DatagramKind::Invalid)
        } else {
            (receiver, DatagramKind::Replayed(accepted_by))
        };
        let event = SimEvent::DeliverDatagram { from, to, datagram, kind };
        self.queue.schedule(self.queue.now, event);
    }

    /// Crashes all nodes at once.
    fn crash_all(&mut self) {
        self.counters.count("outages of the whole cluster");
        for index in 0..self.machines.len() {
            self.crash(index);
            let when = self.random_time_within(SECOND);
            self.queue.schedule(when, SimEvent::Boot(index));
        }
    }
}

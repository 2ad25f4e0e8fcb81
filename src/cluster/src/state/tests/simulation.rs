//! A simulation of a few members with network faults and crashes, from one seed.
//!
//! A member sends only what is durable on its disk, and a crash loses everything else. Messages are lost, duplicated,
//! delayed and truncated, and partitions separate the members for a while. In the end all members must have the same
//! state. Every write that was ever durable must be visible, unless a write of a member that had seen it has superseded
//! it.

use super::*;

const MEMBERS: u64 = 4;
const STEPS: u64 = 1_500;
const SEEDS: u64 = 24;

/// A pseudorandom number generator: SplitMix64 (Steele, Lea, Flood, 2014).
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (bits ^ (bits >> 31)) % bound
    }

    /// Returns true with a probability of one in `count`.
    fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }
}

/// A member: its state in memory, its disk, and the acknowledged version vectors of the others.
struct Process {
    state: ClusterState,
    disk: Member,
    /// The updates that are not on the disk yet.
    pending: Vec<StateUpdate>,
    acknowledged: BTreeMap<WriterId, Arc<VersionVector>>,
}

#[derive(Clone)]
enum Message {
    /// New writes.
    Broadcast(Vec<Vec<u8>>),
    /// A request for a delta, with the version vector of the sender.
    DeltaRequest(Vec<u8>),
    /// A delta, and the version vector that completes it. Without a vector the delta is truncated.
    Delta(Vec<Vec<u8>>, Option<Vec<u8>>),
}

/// A message in the network.
struct Packet {
    /// The step in which it arrives.
    due: u64,
    from: usize,
    to: usize,
    message: Message,
}

/// The number of faults of each kind.
#[derive(Default)]
struct Faults {
    lost_messages: u64,
    duplicated_messages: u64,
    truncated_deltas: u64,
    partitions: u64,
    /// The writes that were lost in crashes.
    lost_writes: u64,
    /// The collections of tombstones. They are no fault, but must happen, too.
    collections: u64,
}

struct Simulation {
    random: Random,
    /// The number of the current step.
    now: u64,
    processes: Vec<Process>,
    packets: Vec<Packet>,
    /// The current partition: a bit for each member, which is its side.
    partition: Option<u64>,
    faults: Faults,
    /// The writes that are durable on their writers' disks, each with the writes that it supersedes.
    durable: BTreeMap<Dot, (Write, BTreeSet<Dot>)>,
    /// The writes that are not durable yet, each with the writes that it supersedes.
    not_durable: BTreeMap<Dot, (Write, BTreeSet<Dot>)>,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let others = |id| (1..=MEMBERS).filter(move |other| *other != id);
        let process = |id| Process {
            state: ClusterState::new(WriterId(id)),
            disk: Member::new(id),
            pending: vec![],
            acknowledged: others(id).map(|other| (WriterId(other), <_>::default())).collect(),
        };
        Self {
            random: Random(seed),
            now: 0,
            processes: (1..=MEMBERS).map(process).collect(),
            packets: vec![],
            partition: None,
            faults: Faults::default(),
            durable: BTreeMap::new(),
            not_durable: BTreeMap::new(),
        }
    }

    fn random_member(&mut self) -> usize {
        usize::try_from(self.random.below(MEMBERS)).unwrap()
    }

    fn step(&mut self) {
        self.now += 1;
        self.deliver();
        let index = self.random_member();
        match self.random.below(20) {
            0..=6 => self.write(index),
            7..=10 => self.persist(index),
            11..=14 => self.request_delta(index),
            15 => self.collect_tombstones(index),
            16 if self.random.one_in(3) => self.crash(index),
            17 if self.random.one_in(8) => self.start_partition(),
            18 if self.random.one_in(4) => self.partition = None,
            _ => {}
        }
    }

    fn write(&mut self, index: usize) {
        let key = u8::try_from(self.random.below(6)).unwrap();
        let key = match self.random.below(3) {
            0 => Key::Secret(key),
            1 => Key::Container(key),
            _ => Key::Address(key),
        };
        let value = (!self.random.one_in(3)).then_some(7);
        // The clocks differ by up to 1.5 s.
        let wall = WallTime(1_000 + self.now + 500 * index as u64);
        let process = &mut self.processes[index];
        let change = change(key, value);
        let record_key = change.key();
        let mut superseded = BTreeSet::new();
        for (dot, (write, others)) in self.durable.iter().chain(&self.not_durable) {
            let is_available =
                !self.not_durable.contains_key(dot) || dot.writer == process.state.writer_id();
            if is_available && write.change.key() == record_key && process.state.has_seen(*dot) {
                superseded.extend(others.iter().chain([dot]).copied());
            }
        }
        let update = process.state.write_change(change, wall);
        let write = update.new_writes()[0].clone();
        self.not_durable.insert(write.dot, (write, superseded));
        process.pending.push(update);
    }

    /// Writes the pending updates to the disk, and then broadcasts their writes.
    fn persist(&mut self, index: usize) {
        let process = &mut self.processes[index];
        let updates = std::mem::take(&mut process.pending);
        for row in updates.iter().flat_map(|update| encode_rows(update).unwrap()) {
            match row.value {
                Some(value) => process.disk.rows.insert(row.key, value),
                None => process.disk.rows.remove(&row.key),
            };
        }
        process.disk.state = process.state.clone();
        let me = process.state.writer_id();
        let writes: Vec<Write> =
            updates.iter().flat_map(|update| update.new_writes().to_vec()).collect();
        for write in writes.iter().filter(|write| write.dot.writer == me) {
            self.durable.insert(write.dot, self.not_durable.remove(&write.dot).unwrap());
        }
        let bytes: Vec<Vec<u8>> = writes.iter().map(|write| encode_write(write).unwrap()).collect();
        for to in (0..self.processes.len()).filter(|other| *other != index) {
            self.send(index, to, Message::Broadcast(bytes.clone()));
        }
    }

    fn crash(&mut self, index: usize) {
        let process = &mut self.processes[index];
        self.faults.lost_writes +=
            process.pending.iter().map(|update| update.new_writes().len() as u64).sum::<u64>();
        process.pending.clear();
        let me = process.state.writer_id();
        self.not_durable.retain(|dot, _| dot.writer != me);
        process.state = process.disk.restored_state();
        assert_eq!(process.state, process.disk.state, "the disk has another state");
        // Acknowledged vectors are only in memory.
        process.acknowledged.values_mut().for_each(|vector| *vector = Arc::default());
    }

    fn start_partition(&mut self) {
        self.faults.partitions += 1;
        self.partition = Some(self.random.below(1 << MEMBERS));
    }

    fn request_delta(&mut self, index: usize) {
        let to = self.random_member();
        let seen = encode_vector(self.processes[index].disk.state.version_vector()).unwrap();
        self.send(index, to, Message::DeltaRequest(seen));
    }

    fn collect_tombstones(&mut self, index: usize) {
        let process = &mut self.processes[index];
        let update = process.state.collect_tombstones(&process.acknowledged);
        if !update.is_empty() {
            self.faults.collections += 1;
            process.pending.push(update);
        }
    }

    fn send(&mut self, from: usize, to: usize, message: Message) {
        let is_separated =
            self.partition.is_some_and(|sides| (sides >> from) & 1 != (sides >> to) & 1);
        if from == to || is_separated || self.random.one_in(4) {
            self.faults.lost_messages += u64::from(from != to);
            return;
        }
        if self.random.one_in(6) {
            self.faults.duplicated_messages += 1;
            self.packets.push(Packet {
                due: self.now + self.random.below(60),
                from,
                to,
                message: message.clone(),
            });
        }
        self.packets.push(Packet { due: self.now + self.random.below(20), from, to, message });
    }

    fn deliver(&mut self) {
        let now = self.now;
        let is_due = |packet: &mut Packet| packet.due <= now;
        for Packet { from, to, message, .. } in
            self.packets.extract_if(.., is_due).collect::<Vec<_>>()
        {
            match message {
                Message::Broadcast(writes) => drop(self.apply(to, &writes)),
                Message::DeltaRequest(seen) => self.send_delta(to, from, &seen),
                Message::Delta(writes, vector) => {
                    let all_applied = self.apply(to, &writes);
                    if all_applied && let Some(vector) = vector {
                        let vector = decode_vector(&vector).unwrap();
                        let update = self.processes[to].state.join(&vector);
                        self.processes[to].pending.push(update);
                    }
                }
            }
        }
    }

    /// Applies writes. Returns whether none was deferred.
    fn apply(&mut self, index: usize, writes: &[Vec<u8>]) -> bool {
        let wall = WallTime(1_000 + self.now);
        let process = &mut self.processes[index];
        let mut all_applied = true;
        for write in writes {
            match process.state.apply_write(decode_write(write).unwrap(), wall) {
                ApplyOutcome::Applied(update) => process.pending.push(update),
                ApplyOutcome::AlreadySeen => {}
                ApplyOutcome::Dropped => all_applied = false,
            }
        }
        all_applied
    }

    /// Answers a request from the disk, and stores the version vector that it acknowledges.
    fn send_delta(&mut self, index: usize, requester: usize, seen: &[u8]) {
        let seen = decode_vector(seen).unwrap();
        let state = &self.processes[index].disk.state;
        assert!(state.can_send_delta(&seen), "a tombstone was collected too early");
        let mut writes: Vec<Vec<u8>> =
            state.writes_since(&seen).map(|write| encode_write(&write).unwrap()).collect();
        let mut vector = Some(encode_vector(state.version_vector()).unwrap());
        if self.random.one_in(5) {
            self.faults.truncated_deltas += 1;
            writes.truncate(writes.len() / 2);
            vector = None;
        }
        let id = self.processes[requester].state.writer_id();
        self.processes[index].acknowledged.insert(id, Arc::new(seen));
        self.send(index, requester, Message::Delta(writes, vector));
    }

    /// Ends all faults, and lets all members exchange everything.
    fn converge(&mut self) {
        self.packets.clear();
        for _ in 0..2 {
            for (index, peer) in pairs(self.processes.len()) {
                self.persist(index);
                self.persist(peer);
                self.packets.clear();
                let sender = self.processes[peer].disk.state.clone();
                let disk = &mut self.processes[index].disk;
                disk.pull(&sender, 1_000 + self.now);
                self.processes[index].state = self.processes[index].disk.state.clone();
            }
        }
    }

    fn check(&self) {
        let first = &self.processes[0].state;
        for process in &self.processes {
            assert!(!process.state.has_gaps());
            assert_eq!(process.state.version_vector(), first.version_vector());
            assert_eq!(process.state.digest(), first.digest());
            assert_eq!(process.state.content_hash(), first.content_hash());
        }
        let visible: BTreeSet<Dot> =
            visible_content(first).into_values().flat_map(|(_, values)| values).collect();
        for (dot, (write, _)) in &self.durable {
            let is_superseded =
                || self.durable.values().any(|(_, superseded)| superseded.contains(dot));
            assert!(first.version_vector().contains(*dot), "{dot:?} was lost");
            let is_accounted_for =
                write.change.is_removal() || visible.contains(dot) || is_superseded();
            assert!(is_accounted_for, "{dot:?} was lost");
        }
        let is_superseded =
            |dot: &&Dot| self.durable.values().any(|(_, superseded)| superseded.contains(dot));
        assert_eq!(visible.iter().filter(is_superseded).count(), 0, "a superseded value came back");
    }
}

#[test]
fn members_converge_and_no_durable_write_is_lost() {
    let mut fault_counts = [0; 6];
    for seed in 0..SEEDS {
        let mut simulation = Simulation::new(seed);
        for _ in 0..STEPS {
            simulation.step();
        }
        simulation.converge();
        simulation.check();
        let faults = simulation.faults;
        let counts = [
            faults.lost_messages,
            faults.duplicated_messages,
            faults.truncated_deltas,
            faults.partitions,
            faults.lost_writes,
            faults.collections,
        ];
        for (sum, count) in fault_counts.iter_mut().zip(counts) {
            *sum += count;
        }
    }
    let all_occurred = fault_counts.iter().all(|count| *count > SEEDS);
    assert!(all_occurred, "a fault did not occur: {fault_counts:?}");
}

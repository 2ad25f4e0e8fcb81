//! Tests of the replicated state, with random histories of a few members.
//!
//! A [`Member`] is a state and its disk. All messages between members are encoded and decoded. After every update the
//! state is restored from the disk, and both must be equal.

mod tombstones;
mod encodings;
mod dns_and_reboot_samples;
mod source_samples;
mod single_sign_on_samples;
mod backup_samples;
mod group_samples;
mod laws;
mod oracle;
mod encoding_versions;
mod records;
mod simulation;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_model::{
    ContainerId, ContainerState, NodeId, ObservedPort, ServiceKey, Slot, TemplateHash, WallTime,
};
use proptest::prelude::*;

use super::{
    ApplyOutcome, Change, ClusterState, ContainerRecord, Dot, IpAllocation, SealedSecret,
    SecretPath, StateUpdate, VersionVector, Write, WriterId, change::RecordKey, decode_inventory,
    decode_row, decode_vector, decode_write, encode_inventory, encode_rows, encode_vector,
    encode_write,
};

/// The number of keys in each collection that a history uses.
const KEYS: u8 = 2;

/// A quarter of the default number of cases, as each of them restores a disk after every update. `PROPTEST_CASES` sets
/// another number.
fn config() -> ProptestConfig {
    let default = ProptestConfig::default();
    ProptestConfig { cases: default.cases.div_ceil(4), ..default }
}

/// A key of one of three collections: a map, a set with values, and a set without values.
#[derive(Clone, Copy, Debug)]
enum Key {
    Secret(u8),
    Container(u8),
    Address(u8),
}

fn key() -> impl Strategy<Value = Key> {
    prop_oneof![
        2 => (0..KEYS).prop_map(Key::Secret),
        1 => (0..KEYS).prop_map(Key::Container),
        1 => (0..KEYS).prop_map(Key::Address),
    ]
}

/// The change that sets the value of a key, or removes it.
fn change(key: Key, value: Option<u8>) -> Change {
    match key {
        Key::Secret(key) => {
            let sealed = |byte| {
                Arc::new(SealedSecret { ciphertext: vec![byte; 3], fingerprint: [byte; 16] })
            };
            Change::Secret(path(key), value.map(sealed))
        }
        Key::Container(key) => {
            let id = ContainerId(u128::from(key));
            Change::Container(id, value.map(|number| Arc::new(container(id, number))))
        }
        Key::Address(key) => {
            let allocation = IpAllocation {
                address: [10, 100, 0, key].into(),
                container: ContainerId(u128::from(key)),
            };
            Change::IpAllocation(allocation, value.map(|_| Arc::new(())))
        }
    }
}

fn path(key: u8) -> SecretPath {
    SecretPath::Project("shop".parse().unwrap(), format!("key{key}"))
}

fn container(id: ContainerId, value: u8) -> ContainerRecord {
    let service = ServiceKey { project: "shop".parse().unwrap(), service: "web".parse().unwrap() };
    ContainerRecord {
        slot: Slot(u32::from(value)),
        name: "shop-web-1".parse().unwrap(),
        command: "sleep".to_owned(),
        state: ContainerState::Running,
        state_since: WallTime(u64::from(value)),
        reason: Some("because".into()),
        exit_code: Some(-1),
        restart_count: 1,
        ports: vec![ObservedPort {
            protocol: "tcp".to_owned(),
            target: 80,
            host_ip: String::new(),
            published: 8080,
            host_mode: true,
        }],
        addresses: BTreeMap::from([("net".to_owned(), "10.0.0.2".to_owned())]),
        ..ContainerRecord::pending(id, NodeId(7), service, TemplateHash(3), WallTime(2))
    }
}

/// A state and its disk.
#[derive(Clone, Debug)]
struct Member {
    state: ClusterState,
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Member {
    fn new(writer: u64) -> Self {
        Self { state: ClusterState::new(WriterId(writer)), rows: BTreeMap::new() }
    }

    /// The state after a restart.
    fn restored_state(&self) -> ClusterState {
        let mut state = ClusterState::new(self.state.writer_id());
        for (key, value) in &self.rows {
            decode_row(&mut state, key, value).unwrap();
        }
        state
    }

    fn persist(&mut self, update: &StateUpdate) {
        for row in encode_rows(update).unwrap() {
            match row.value {
                Some(value) => self.rows.insert(row.key, value),
                None => self.rows.remove(&row.key),
            };
        }
        assert_eq!(self.restored_state(), self.state, "the disk has another state");
    }

    fn write(&mut self, change: Change, now: u64) -> Write {
        let update = self.state.write_change(change, WallTime(now));
        self.persist(&update);
        update.new_writes()[0].clone()
    }

    fn apply(&mut self, write: &Write, now: u64) {
        let write = decode_write(&encode_write(write).unwrap()).unwrap();
        match self.state.apply_write(write, WallTime(now)) {
            ApplyOutcome::Applied(update) => self.persist(&update),
            ApplyOutcome::AlreadySeen => {}
            ApplyOutcome::Dropped => panic!("a few writes fill no cloud"),
        }
    }

    fn apply_delta(&mut self, sender: &ClusterState, now: u64) {
        let seen = decode_vector(&encode_vector(self.state.version_vector()).unwrap()).unwrap();
        let delta: Vec<Write> = sender.writes_since(&seen).collect();
        for write in &delta {
            self.apply(write, now);
        }
    }

    /// Gets everything that another member has seen.
    fn pull(&mut self, sender: &ClusterState, now: u64) {
        let is_delta_enough = sender.can_send_delta(self.state.version_vector());
        self.apply_delta(sender, now);
        let update = if is_delta_enough {
            self.state.join(sender.version_vector())
        } else {
            self.state.merge_full_state(&inventory(sender))
        };
        self.persist(&update);
    }

    /// Joins the cluster of another member. Returns the values that are written again.
    fn join_cluster(&mut self, sender: &ClusterState, now: u64) -> Vec<Write> {
        self.apply_delta(sender, now);
        let update = self.state.join_cluster(&inventory(sender), WallTime(now));
        self.persist(&update);
        update.new_writes().to_vec()
    }

    fn hash(&self) -> [u8; 32] {
        self.state.content_hash().unwrap()
    }
}

fn inventory(sender: &ClusterState) -> super::Inventory {
    decode_inventory(&encode_inventory(&sender.inventory()).unwrap()).unwrap()
}

/// The visible content of a state: for each record key with values whether a removal has won, and the dots of the
/// values.
fn visible_content(state: &ClusterState) -> BTreeMap<RecordKey, (bool, BTreeSet<Dot>)> {
    let mut content = BTreeMap::new();
    for record_key in state.context.live().values() {
        let writes = state.collections.live_writes(record_key);
        let values = writes.iter().filter(|write| !write.change.is_removal());
        let values: BTreeSet<Dot> = values.map(|value| value.dot).collect();
        let is_removed = state.collections.latest_write(record_key).unwrap().change.is_removal();
        if !values.is_empty() {
            let is_removed = record_key.collection().is_map() && is_removed;
            content.insert(record_key.clone(), (is_removed, values));
        }
    }
    content
}

/// An event in a history. Members are given by their index.
#[derive(Clone, Debug)]
enum Event {
    /// A member sets or removes the value of a key, at this time of its clock.
    Write(usize, Key, Option<u8>, u64),
    /// A member receives one of all writes so far.
    Receive(usize, prop::sample::Index),
    /// A member gets everything that another one has seen.
    Pull(usize, usize),
    /// A member learns the version vector of another one.
    Acknowledge(usize, usize),
    /// A member collects tombstones.
    CollectTombstones(usize),
    /// All members get everything, and learn the version vectors of all others.
    SyncAll,
}

fn events(members: usize, count_max: usize) -> impl Strategy<Value = Vec<Event>> {
    let member = move || 0..members;
    let value = prop::option::weighted(0.6, any::<u8>());
    let event = prop_oneof![
        6 => (member(), key(), value, 0..3_000u64).prop_map(|(a, b, c, d)| Event::Write(a, b, c, d)),
        4 => (member(), any::<prop::sample::Index>()).prop_map(|(a, b)| Event::Receive(a, b)),
        3 => (member(), member()).prop_map(|(a, b)| Event::Pull(a, b)),
        3 => (member(), member()).prop_map(|(a, b)| Event::Acknowledge(a, b)),
        4 => member().prop_map(Event::CollectTombstones),
        1 => Just(Event::SyncAll),
    ];
    prop::collection::vec(event, 0..count_max)
}

/// A history of several members. It records who has seen which writes, so that the states can be checked against it.
struct History {
    members: Vec<Member>,
    /// All writes, in the order of their creation.
    writes: Vec<Write>,
    /// For each member, the last known version vectors of the others.
    acknowledged: Vec<BTreeMap<WriterId, Arc<VersionVector>>>,
    /// For each write, all writes of its key that it supersedes, directly or not.
    superseded: BTreeMap<Dot, BTreeSet<Dot>>,
    /// For each member, the writes that it has seen, or a write that supersedes them.
    seen: Vec<BTreeSet<Dot>>,
    /// Whether members collect tombstones.
    collects_tombstones: bool,
    /// The number of members in the cluster. The last ones are outside of it.
    cluster_size: usize,
    /// Writes of members outside of the cluster that were superseded before they joined, so that nobody ever sends
    /// them.
    never_sent: BTreeSet<Dot>,
}

impl History {
    fn new(members: usize, collects_tombstones: bool) -> Self {
        let ids = || (1..).take(members);
        let others = |id| {
            ids().filter(move |other| *other != id).map(|other| (WriterId(other), <_>::default()))
        };
        Self {
            members: ids().map(Member::new).collect(),
            writes: vec![],
            acknowledged: ids().map(|id| others(id).collect()).collect(),
            superseded: BTreeMap::new(),
            seen: vec![BTreeSet::new(); members],
            collects_tombstones,
            cluster_size: members,
            never_sent: BTreeSet::new(),
        }
    }

    fn from_events(members: usize, events: &[Event]) -> Self {
        let mut history = Self::new(members, false);
        for event in events {
            history.handle(event);
        }
        history
    }

    fn handle(&mut self, event: &Event) {
        match event {
            Event::Write(index, key, value, now) => {
                self.write(*index, change(*key, *value), *now);
            }
            Event::Receive(index, write_index) if !self.writes.is_empty() => {
                let write = write_index.get(&self.writes).clone();
                self.members[*index].apply(&write, 1_000);
                self.seen[*index].insert(write.dot);
            }
            Event::Receive(..) => {}
            Event::Pull(index, peer) if index != peer => {
                let sender = self.members[*peer].state.clone();
                self.members[*index].pull(&sender, 1_000);
                let seen_by_peer = self.seen[*peer].clone();
                self.seen[*index].extend(seen_by_peer);
            }
            Event::Pull(..) => {}
            Event::Acknowledge(index, peer) if index != peer => {
                let state = &self.members[*peer].state;
                self.acknowledged[*index].insert(state.writer_id(), state.version_vector_shared());
            }
            Event::Acknowledge(..) => {}
            Event::CollectTombstones(index) if self.collects_tombstones => {
                let update =
                    self.members[*index].state.collect_tombstones(&self.acknowledged[*index]);
                self.members[*index].persist(&update);
            }
            Event::CollectTombstones(_) => {}
            Event::SyncAll => {
                self.pull_all();
                for (index, peer) in pairs(self.cluster_size) {
                    self.handle(&Event::Acknowledge(index, peer));
                }
            }
        }
    }

    fn write(&mut self, index: usize, change: Change, now: u64) {
        let write = self.members[index].write(change, now);
        self.record_write(index, write);
    }

    /// Records a new write. It supersedes the writes of its key that its writer has seen, and what those supersede.
    fn record_write(&mut self, index: usize, write: Write) {
        let record_key = write.change.key();
        let writes_of_key = self.writes.iter().filter(|write| write.change.key() == record_key);
        let seen: Vec<Dot> = writes_of_key
            .map(|write| write.dot)
            .filter(|dot| self.seen[index].contains(dot))
            .collect();
        let superseded = seen.iter().flat_map(|dot| self.superseded[dot].iter().chain([dot]));
        self.superseded.insert(write.dot, superseded.copied().collect());
        self.seen[index].insert(write.dot);
        self.writes.push(write);
    }

    /// All members of the cluster get everything.
    fn pull_all(&mut self) {
        for _ in 0..2 {
            for (index, peer) in pairs(self.cluster_size) {
                self.handle(&Event::Pull(index, peer));
            }
        }
    }

    /// The visible content that a member must have: the values that it has seen and that no other write that it has
    /// seen supersedes.
    fn expected_content(&self, index: usize) -> BTreeMap<RecordKey, (bool, BTreeSet<Dot>)> {
        let seen: Vec<&Write> =
            self.writes.iter().filter(|write| self.seen[index].contains(&write.dot)).collect();
        let mut live: BTreeMap<RecordKey, Vec<&Write>> = BTreeMap::new();
        for write in &seen {
            if !seen.iter().any(|other| self.superseded[&other.dot].contains(&write.dot)) {
                live.entry(write.change.key()).or_default().push(write);
            }
        }
        let mut content = BTreeMap::new();
        for (record_key, writes) in live {
            let winner = writes.iter().max_by_key(|write| (write.stamp, write.dot)).unwrap();
            let is_removed = record_key.collection().is_map() && winner.change.is_removal();
            let values = writes.iter().filter(|write| !write.change.is_removal());
            let values: BTreeSet<Dot> = values.map(|value| value.dot).collect();
            if !values.is_empty() {
                content.insert(record_key, (is_removed, values));
            }
        }
        content
    }
}

/// All ordered pairs of different members.
fn pairs(members: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..members).flat_map(move |a| (0..members).map(move |b| (a, b))).filter(|(a, b)| a != b)
}

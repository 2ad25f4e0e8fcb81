//! A machine: its disk, its containers, its clock, and the node that runs on it. As in `src/daemon/src/persistence/commits.rs`, there
//! is one commit to the disk at a time, and outputs wait until the writes before them are durable.

use std::{
    collections::{BTreeMap, VecDeque},
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use fizz_cluster::{
    gossip::Keyring,
    state::{
        self, ClusterState, EncodingVersion, NodeRecord, Row, StateUpdate, VersionVector, Write,
        WriterId,
    },
    swim::Config,
    topology::AddressLayout,
};
use fizz_model::{
    MonotonicTime, NodeId, NodeName, NodeState, Now, ObservedContainer, Random, RuntimeId, WallTime,
};
use fizz_node::{ClusterConfig, Effect, Node};
use fizz_testing::{MILLI, Micros, SECOND};

use crate::{events::SimEvent, missing_replicas::MissingReplicas};

/// The time at which all wall clocks start: a time in 2026, in milliseconds.
const WALL_CLOCK_START: u64 = 1_780_000_000_000;

/// The newest encoding version that this release reads. Other members may have the first release.
pub(crate) const NEWEST_ENCODING: EncodingVersion = EncodingVersion::NEWEST;

/// Whether a machine is a member of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Membership {
    /// It has never been a member, or has left and may join again.
    Outside,
    /// It is joining.
    Joining,
    /// It is a member.
    Member,
    /// It is leaving or has been removed from the cluster, and still runs.
    Leaving,
}

pub(crate) struct Machine {
    pub(crate) index: usize,
    pub(crate) id: NodeId,
    pub(crate) name: NodeName,
    pub(crate) address: SocketAddr,
    /// The mesh's address plan, if the cluster has a mesh.
    pub(crate) address_plan: Option<AddressLayout>,
    pub(crate) membership: Membership,
    pub(crate) disk: Disk,
    /// A backup of the disk.
    pub(crate) backup: Option<Disk>,
    /// Whether the disk was restored from the backup since the last run.
    pub(crate) was_restored: bool,
    pub(crate) run: Option<Run>,
    pub(crate) containers: BTreeMap<RuntimeId, ObservedContainer>,
    /// The number of power losses. Runtime operations that were in progress then never finish.
    pub(crate) outages: u64,
    /// That number at the last start of the node.
    outages_at_start: u64,
    pub(crate) cpus: u32,
    pub(crate) memory_bytes: u64,
    pub(crate) labels: BTreeMap<String, String>,
    /// How far the wall clock is ahead, in milliseconds.
    pub(crate) skew: i64,
    /// How much the skew grows each second, in microseconds.
    pub(crate) drift: i64,
    /// The maximum duration of a commit.
    pub(crate) commit_max: Micros,
    /// The end of a pause in which the node does nothing, as after SIGSTOP.
    pub(crate) paused_until: Micros,
    /// The events that arrived during the pause.
    pub(crate) backlog: VecDeque<SimEvent>,
    /// The newest encoding version that its release reads.
    pub(crate) encoding_max: EncodingVersion,
    /// The incarnation of the last run. Restoring a backup does not reset it, but restoring a snapshot does.
    pub(crate) incarnation: u32,
    /// The writer ids with which it has started.
    pub(crate) earlier_writers: Vec<WriterId>,
}

/// The durable data of a machine.
#[derive(Clone)]
pub(crate) struct Disk {
    pub(crate) rows: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(crate) writer: WriterId,
    pub(crate) keys: Keyring,
}

/// One run of a node's process.
pub(crate) struct Run {
    /// The id of the run. No two runs in a simulation have the same.
    pub(crate) id: u64,
    pub(crate) node: Node,
    pub(crate) commits: Commits,
    /// The durable state, which others may read.
    pub(crate) view: Arc<ClusterState>,
    /// The time of the next timer event.
    pub(crate) wake_at: Micros,
    pub(crate) request_count: u64,
    /// The version vector at the last check.
    pub(crate) checked_vector: VersionVector,
    pub(crate) missing_replicas: MissingReplicas,
}

/// Updates that are committed together, as rows, with their writes.
pub(crate) struct CommitGroup {
    pub(crate) rows: Vec<Row>,
    pub(crate) writes: Vec<Write>,
}

/// An output of the node that waits until the writes before it are durable.
pub(crate) enum DeferredOutput {
    View(Arc<ClusterState>),
    Effect(Effect),
}

/// The groups that are not durable yet, and the outputs that wait for them.
#[derive(Default)]
pub(crate) struct Commits {
    /// The groups of the next commit.
    groups: Vec<CommitGroup>,
    /// The number of groups submitted so far.
    submitted: u64,
    /// The commit in progress, with the number of groups that are durable after it.
    in_progress: Option<(u64, Vec<CommitGroup>)>,
    /// The waiting outputs, each with the number of groups that must be durable first.
    deferred: VecDeque<(u64, DeferredOutput)>,
}

impl Commits {
    pub(crate) fn persist(&mut self, updates: &[StateUpdate]) {
        self.submitted += 1;
        let rows = updates.iter().flat_map(|update| state::encode_rows(update).unwrap()).collect();
        let writes =
            updates.iter().flat_map(|update| update.new_writes().iter().cloned()).collect();
        self.groups.push(CommitGroup { rows, writes });
    }

    /// Whether all submitted groups are durable.
    pub(crate) fn is_idle(&self) -> bool {
        self.groups.is_empty() && self.in_progress.is_none()
    }

    /// Holds an output back until all submitted groups are durable. Returns it if they are.
    pub(crate) fn defer(&mut self, output: DeferredOutput) -> Option<DeferredOutput> {
        if self.is_idle() {
            return Some(output);
        }
        self.deferred.push_back((self.submitted, output));
        None
    }

    /// Starts a commit, if there is anything to commit and no other commit is in progress. Returns whether it did.
    pub(crate) fn start(&mut self) -> bool {
        if self.in_progress.is_some() || self.groups.is_empty() {
            return false;
        }
        self.in_progress = Some((self.submitted, std::mem::take(&mut self.groups)));
        true
    }

    /// Ends the commit in progress, and returns its groups.
    pub(crate) fn finish(&mut self) -> Option<(u64, Vec<CommitGroup>)> {
        self.in_progress.take()
    }

    /// The outputs that may be sent once this number of groups is durable.
    pub(crate) fn release(&mut self, groups: u64) -> Vec<DeferredOutput> {
        let count = self.deferred.partition_point(|(group, _)| *group <= groups);
        self.deferred.drain(..count).map(|(_, output)| output).collect()
    }

    /// All groups that are not durable.
    pub(crate) fn into_uncommitted(self) -> Vec<CommitGroup> {
        let under_way = self.in_progress.map(|(_, groups)| groups).unwrap_or_default();
        under_way.into_iter().chain(self.groups).collect()
    }
}

impl Disk {
    pub(crate) fn new(writer: WriterId, keys: Keyring) -> Self {
        Self { rows: BTreeMap::new(), writer, keys }
    }

    pub(crate) fn write_rows(&mut self, rows: Vec<Row>) {
        for row in rows {
            match row.value {
                Some(value) => drop(self.rows.insert(row.key, value)),
                None => drop(self.rows.remove(&row.key)),
            }
        }
    }

    pub(crate) fn state(&self) -> ClusterState {
        self.state_for_release(NEWEST_ENCODING)
    }

    /// The state as read by a release that knows encoding versions up to this one.
    fn state_for_release(&self, newest: EncodingVersion) -> ClusterState {
        let mut state = ClusterState::new(self.writer).with_encoding_version_max(newest);
        for (key, value) in &self.rows {
            state::decode_row(&mut state, key, value).unwrap();
        }
        state
    }
}

impl Machine {
    pub(crate) fn new(
        index: usize,
        address_plan: Option<AddressLayout>,
        random: &mut Random,
    ) -> Self {
        let [high, low] = u16::try_from(index).unwrap().to_be_bytes();
        let keys =
            Keyring::new(fizz_cluster::gossip::Epoch(0), fizz_cluster::gossip::Key::default());
        let id = random.next_u128();
        // The first member and two thirds of the others have the first release.
        let encoding_max = if index != 0 && id.is_multiple_of(3) {
            NEWEST_ENCODING
        } else {
            EncodingVersion::FIRST
        };
        Self {
            index,
            encoding_max,
            id: NodeId(id),
            name: format!("n{index}").parse().unwrap(),
            address: SocketAddr::new(Ipv4Addr::new(10, 0, high, low).into(), 7_946),
            address_plan,
            membership: Membership::Outside,
            disk: Disk::new(WriterId(random.next_u64()), keys),
            backup: None,
            was_restored: false,
            run: None,
            containers: BTreeMap::new(),
            outages: 0,
            outages_at_start: 0,
            cpus: 1,
            memory_bytes: 1,
            labels: BTreeMap::new(),
            skew: 0,
            drift: 0,
            commit_max: 4 * MILLI,
            paused_until: 0,
            backlog: VecDeque::new(),
            incarnation: 0,
            earlier_writers: vec![],
        }
    }

    pub(crate) fn now(&self, now: Micros) -> Now {
        let (millis, seconds) = (now / MILLI, i64::try_from(now / SECOND).unwrap());
        let offset = self.skew + self.drift * seconds / 1000;
        Now {
            monotonic: MonotonicTime(millis),
            wall: WallTime((WALL_CLOCK_START + millis).saturating_add_signed(offset)),
        }
    }

    /// Starts the node with the state on the disk.
    pub(crate) fn boot(&mut self, run_id: u64, seed: u64, now: Micros) {
        let time = self.now(now);
        let seconds = u32::try_from(time.wall.0 / 1000).unwrap();
        self.incarnation = seconds.max(self.incarnation + 1);
        let state = self.disk.state_for_release(self.encoding_max);
        self.earlier_writers.push(state.writer_id());
        let view = Arc::new(state.clone());
        let checked_vector = state.version_vector().clone();
        let node = Node::new(self.id, self.node_record(time), state, seed);
        let has_rebooted =
            std::mem::replace(&mut self.outages_at_start, self.outages) != self.outages;
        let node = if has_rebooted { node.after_reboot() } else { node };
        let (keys, config) = (self.disk.keys.clone(), Config::lan());
        let mesh = self.mesh_config();
        let node = node.with_cluster(
            ClusterConfig { keys, incarnation: self.incarnation, config, mesh },
            time,
        );
        self.paused_until = 0;
        self.run = Some(Run {
            id: run_id,
            node,
            commits: Commits::default(),
            view,
            wake_at: Micros::MAX,
            request_count: 0,
            checked_vector,
            missing_replicas: MissingReplicas::default(),
        });
    }

    fn node_record(&self, now: Now) -> NodeRecord {
        NodeRecord {
            address: Some(self.address),
            writer: self.disk.writer,
            version: self.version(),
            cpus: self.cpus,
            memory_bytes: self.memory_bytes,
            labels: self.labels.clone(),
            architecture: "x86_64".into(),
            kernel: "6".into(),
            ..NodeRecord::without_machine_facts(self.name.clone(), NodeState::Alive, now.wall)
        }
    }

    /// The release that the node announces to others.
    pub(crate) fn version(&self) -> String {
        self.encoding_max.advertised_version("0")
    }

    /// Whether the node has run before.
    pub(crate) fn has_run(&self) -> bool {
        self.incarnation != 0
    }

    pub(crate) fn is_running(&self) -> bool {
        self.run.is_some()
    }

    pub(crate) fn is_member(&self) -> bool {
        self.membership == Membership::Member
    }
}

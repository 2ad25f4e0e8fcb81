//! Whole members in a virtual network: real `Node` values, including encryption, with container runtimes that complete
//! every operation at once.
//!
//! The daemon around each node is modelled. *Disk*: one commit at a time, durable after a millisecond, with everything
//! that was written in the meantime. *Streams* (`stream`): three round trips to open, then messages of 64 KiB at 1
//! Gbit/s. A lost segment arrives 200 ms later, which is the minimum of Linux's retransmission timeout.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use fizz_cluster::{
    gossip::{Epoch, Key, Keyring},
    state::{
        Admission, Change, ClusterState, Digest, NodeRecord, SecretPath, StateUpdate, WriterId,
    },
    swim::Config,
    topology::AddressLayout,
};
use fizz_model::{NodeId, NodeState, ObservedContainer, PublicKey, Random, RuntimeId};
use fizz_node::{
    AdmitNodeRequest, ClusterConfig, Effect, Event, EventSubject, MeshConfig, Node, NodeView, Now,
    Request, RequestId,
};
use fizz_testing::{MILLI, Micros, Network, NetworkEvent, VirtualCluster};

use super::stream::{self, StreamMessage};
use crate::{goals::cpu_micros, runtime};

/// The wall clock at the start, in milliseconds.
const WALL_CLOCK_START: u64 = 1_790_000_000_000;

/// The duration of a commit.
const COMMIT_TIME: Micros = 1_000;

/// The duration of an operation of the container runtime.
const OPERATION_TIME: Micros = 50_000;

/// A packet of the virtual network.
#[derive(Debug)]
pub(crate) enum Delivery {
    /// A datagram.
    Datagram(Vec<u8>),
    /// A commit is complete.
    Committed,
    /// An event of a node's container runtime.
    RuntimeEvent(Box<Event>),
    /// A message of a stream.
    Stream(StreamMessage),
}

/// A node and the daemon around it.
struct Machine {
    node: Node,
    /// The last view. The daemon's readers hold it during the next step, which so must copy what it changes.
    view: Option<NodeView>,
    /// The number of groups of updates that were submitted to the disk.
    submitted: u64,
    /// The number of groups that will be durable after the commit in progress.
    committing: Option<u64>,
    /// The number of durable groups.
    durable: u64,
    /// The effects that wait, each with the number of groups that must be durable first.
    deferred: VecDeque<(u64, Effect)>,
    /// The other nodes that this one considers alive.
    alive: BTreeSet<NodeId>,
    containers: BTreeMap<RuntimeId, ObservedContainer>,
}

/// The duration of one step: a node handles an event, and its view is updated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StepTime {
    /// The processor time, in milliseconds.
    pub(crate) millis: f64,
    pub(crate) event: &'static str,
    /// The node that handled the event.
    pub(crate) node: usize,
}

/// The cluster.
pub(crate) struct Cluster {
    pub(crate) network: Network<Delivery>,
    pub(crate) random: Random,
    /// When each member applied the write of a secret.
    pub(crate) secrets: BTreeMap<(usize, String), Micros>,
    /// The number of ordered pairs of nodes of which the first considers the second alive.
    pub(crate) alive_pairs: usize,
    /// The number of streams that were opened.
    pub(crate) streams: u64,
    /// The state that each joining node has received so far.
    pub(crate) joining_states: BTreeMap<usize, Arc<ClusterState>>,
    /// The mesh's address plan, if the members have a mesh.
    pub(crate) address_plan: Option<AddressLayout>,
    /// The durations of steps, if they are measured.
    pub(crate) step_times: Option<Vec<StepTime>>,
    machines: Vec<Option<Machine>>,
    ids: Vec<NodeId>,
}

impl Cluster {
    /// A cluster of this number of nodes, none of which runs.
    pub(crate) fn empty(count: usize, seed: u64) -> Self {
        let mut random = Random::new(seed ^ 0x6669_7a7a);
        let ids = (0..count).map(|_| NodeId(random.next_u128())).collect();
        Self {
            network: Network::new(count, seed),
            random,
            secrets: BTreeMap::new(),
            alive_pairs: 0,
            streams: 0,
            joining_states: BTreeMap::new(),
            address_plan: None,
            step_times: None,
            machines: (0..count).map(|_| None).collect(),
            ids,
        }
    }

    /// A converged cluster of this number of members. `fill` adds to their state.
    pub(crate) fn formed(count: usize, seed: u64, fill: impl Fn(&mut ClusterState)) -> Self {
        let mut cluster = Self::empty(count, seed);
        let state = cluster.converged_state(fill);
        for node in 0..count {
            cluster.boot(node, state.clone());
        }
        // Measurements start at different times of the protocol period.
        cluster.advance(3_000_000 + seed * 53_123);
        assert_eq!(cluster.alive_pairs, count * (count - 1), "seed {seed}");
        cluster
    }

    /// A state with the records of all nodes, each written by its node. `fill` adds to it.
    pub(crate) fn converged_state(&self, fill: impl Fn(&mut ClusterState)) -> ClusterState {
        let mut state = ClusterState::new(writer_id(0));
        fill(&mut state);
        for (node, id) in self.ids.iter().enumerate() {
            let record = Some(Arc::new(self.node_record(node)));
            let mut node_state = ClusterState::new(writer_id(node));
            if node == 0 {
                drop(state.write_change(Change::Node(*id, record), self.now().wall));
                continue;
            }
            let step = node_state.write_change(Change::Node(*id, record), self.now().wall);
            for write in step.new_writes() {
                drop(state.apply_write(write.clone(), self.now().wall));
            }
        }
        state
    }

    /// Starts a member with the state on its disk.
    pub(crate) fn boot(&mut self, node: usize, mut state: ClusterState) {
        if state.writer_id() != writer_id(node) {
            drop(state.take_new_writer_id(writer_id(node)));
        }
        let (now, seed) = (self.now(), self.random.next_u64());
        let keys = Keyring::new(Epoch(1), Key::new([7; 32]));
        let mut key = [0; 32];
        key[..16].copy_from_slice(&self.ids[node].0.to_be_bytes());
        let (key, endpoints) = (PublicKey(key), vec![address(node)]);
        let mesh =
            self.address_plan.map(|plan| MeshConfig { plan, key, endpoints, degraded: false });
        let config =
            ClusterConfig { keys, incarnation: incarnation(now), config: Config::lan(), mesh };
        let member = Node::new(self.ids[node], self.node_record(node), state, seed)
            .with_cluster(config, now);
        // The members on the disk count as alive from the start.
        let members = member.view().base.cluster.map(|cluster| cluster.members).unwrap_or_default();
        let alive: BTreeSet<NodeId> = members.into_keys().collect();
        self.alive_pairs += alive.len();
        self.machines[node] = Some(Machine {
            node: member,
            view: None,
            submitted: 0,
            committing: None,
            durable: 0,
            deferred: VecDeque::new(),
            alive,
            containers: BTreeMap::new(),
        });
        self.handle(node, Event::Tick);
    }

    /// Sends a user's request to a member.
    pub(crate) fn send_request(&mut self, node: usize, request: Request) {
        self.handle(node, Event::Requested(RequestId(0), request));
    }

    /// A node joins through a member, its introducer.
    pub(crate) fn join(&mut self, node: usize, introducer: usize) {
        stream::request_join(self, node, introducer);
    }

    /// The introducer writes the joining node's record.
    pub(crate) fn admit(&mut self, node: usize, introducer: usize) {
        let record = self.node_record(node);
        let admission = Admission {
            admitted_by: self.ids[introducer],
            admitted_at: self.now().wall,
            token: None,
        };
        let request = AdmitNodeRequest {
            node: self.ids[node],
            name: record.name,
            version: record.version,
            writer: writer_id(node),
            age_recipient: record.age_recipient,
            address: address(node),
            admission,
        };
        self.send_request(introducer, Request::Admit(Box::new(request)));
    }

    /// The current state of a member.
    pub(crate) fn state(&self, node: usize) -> Option<Arc<ClusterState>> {
        Some(self.machines[node].as_ref()?.node.state().clone())
    }

    /// The digest of a member's version vector.
    pub(crate) fn digest(&self, node: usize) -> Option<Digest> {
        Some(self.state(node)?.digest())
    }

    pub(crate) fn handle(&mut self, node: usize, event: Event) {
        let now = self.now();
        let Some(machine) = self.machines[node].as_mut() else { return };
        let (name, start) = (event_name(&event), cpu_micros());
        let effects = machine.node.handle(event, now);
        let next_wake = machine.node.next_wake();
        if let Some(step_times) = &mut self.step_times {
            machine.view = Some(machine.node.view());
            step_times.push(StepTime {
                millis: (cpu_micros() - start) / 1_000.0,
                event: name,
                node,
            });
        }
        for effect in effects {
            self.apply_effect(node, effect);
        }
        self.start_commit(node);
        if let Some(wake_at) = next_wake {
            self.network.schedule_wake(node, (wake_at.0 * MILLI).max(self.network.now()));
        }
    }

    fn apply_effect(&mut self, node: usize, effect: Effect) {
        let Some(machine) = self.machines[node].as_mut() else { return };
        if let Effect::Persist(steps) = effect {
            machine.submitted += 1;
            self.record_secrets(node, &steps);
        } else if let Effect::Send { to, datagram, once_durable: false } = effect {
            self.send(node, to, datagram);
        } else if let Effect::Notify(api_event) = effect {
            if let EventSubject::Peer(id, _) = api_event.subject {
                let count_before = machine.alive.len();
                match api_event.state.as_deref() {
                    Some("alive") => drop(machine.alive.insert(id)),
                    Some(_) | None => drop(machine.alive.remove(&id)),
                }
                self.alive_pairs = self.alive_pairs + machine.alive.len() - count_before;
            }
        } else if machine.submitted != machine.durable {
            let group = machine.submitted;
            machine.deferred.push_back((group, effect));
        } else {
            self.apply_durable_effect(node, effect);
        }
    }

    /// Carries out an effect after the writes before it are durable.
    fn apply_durable_effect(&mut self, node: usize, effect: Effect) {
        if let Effect::Send { to, datagram, .. } = effect {
            self.send(node, to, datagram);
        } else if let Effect::Reply(_, response) = effect {
            drop(response.expect("all requests succeed"));
        } else if let Effect::Fetch(fetch) = effect {
            stream::fetch(self, node, fetch);
        } else if let Some(machine) = self.machines[node].as_mut() {
            let wall = self.network.clocks(WALL_CLOCK_START).wall;
            if let Some(event) = runtime::apply(&mut machine.containers, effect, wall) {
                self.network.set_timer(
                    node,
                    Delivery::RuntimeEvent(Box::new(event)),
                    OPERATION_TIME,
                );
            }
        }
    }

    fn record_secrets(&mut self, node: usize, steps: &[StateUpdate]) {
        for write in steps.iter().flat_map(StateUpdate::new_writes) {
            if let Change::Secret(SecretPath::Registry(name), Some(_)) = &write.change {
                self.secrets.entry((node, name.clone())).or_insert(self.network.now());
            }
        }
    }

    fn send(&mut self, node: usize, to: SocketAddr, datagram: Vec<u8>) {
        let bytes = datagram.len() as u64;
        self.network.send(node, index_of_address(to), Delivery::Datagram(datagram), bytes);
    }

    fn start_commit(&mut self, node: usize) {
        let Some(machine) = self.machines[node].as_mut() else { return };
        if machine.committing.is_none() && machine.submitted != machine.durable {
            machine.committing = Some(machine.submitted);
            self.network.set_timer(node, Delivery::Committed, COMMIT_TIME);
        }
    }

    fn finish_commit(&mut self, node: usize) {
        let Some(machine) = self.machines[node].as_mut() else { return };
        let Some(groups) = machine.committing.take() else { return };
        machine.durable = groups;
        let released = machine.deferred.partition_point(|(group, _)| *group <= groups);
        let released: Vec<Effect> =
            machine.deferred.drain(..released).map(|(_, effect)| effect).collect();
        released.into_iter().for_each(|effect| self.apply_durable_effect(node, effect));
        self.handle(node, Event::Persisted(groups));
    }

    pub(crate) fn now(&self) -> Now {
        self.network.clocks(WALL_CLOCK_START)
    }

    pub(crate) fn index_of(&self, id: NodeId) -> usize {
        self.ids.iter().position(|node| *node == id).unwrap()
    }

    pub(crate) fn id(&self, node: usize) -> NodeId {
        self.ids[node]
    }

    /// Whether a node runs and can be reached from another.
    pub(crate) fn reaches(&self, from: usize, to: usize) -> bool {
        self.machines[to].is_some() && self.network.partitions.connects(from, to)
    }

    fn node_record(&self, node: usize) -> NodeRecord {
        let name = format!("node-{node}").parse().unwrap();
        NodeRecord {
            address: Some(address(node)),
            writer: writer_id(node),
            incarnation: incarnation(self.now()),
            age_recipient: format!("age1{node:058}"),
            key_epoch: 1,
            version: "0.1.0".into(),
            cpus: 2,
            memory_bytes: 8 << 30,
            architecture: "x86_64".into(),
            kernel: "6.12.0-generic".into(),
            ..NodeRecord::without_machine_facts(name, NodeState::Alive, self.now().wall)
        }
    }
}

impl VirtualCluster for Cluster {
    type Packet = Delivery;

    fn network(&mut self) -> &mut Network<Delivery> {
        &mut self.network
    }

    fn dispatch(&mut self, event: NetworkEvent<Delivery>) {
        match event {
            NetworkEvent::Wake(node) => self.handle(node, Event::Tick),
            NetworkEvent::Packet { from, to, packet } => match packet {
                Delivery::Datagram(bytes) => self.handle(to, Event::Datagram(address(from), bytes)),
                Delivery::Committed => self.finish_commit(to),
                Delivery::RuntimeEvent(event) => self.handle(to, *event),
                Delivery::Stream(message) => stream::receive(self, from, to, message),
            },
        }
    }
}

fn event_name(event: &Event) -> &'static str {
    match event {
        Event::Requested(..) => "request",
        Event::Datagram(..) => "datagram",
        Event::WritesFetched(..) => "fetched writes",
        Event::OperationFinished(..) => "finished operation",
        Event::HealthChecked(..) | Event::PrimaryChecked(..) => "health check",
        Event::RuntimeRequested(..) => "request to the runtime",
        Event::Persisted(_) => "commit",
        Event::Tick => "tick",
        Event::ContainersListed(..) => "list of containers",
        Event::RuntimeFound(_)
        | Event::NodeInventory(_)
        | Event::RuntimeLost(_)
        | Event::ContainerObserved(..)
        | Event::OperationProgressed(..)
        | Event::ImageMismatchFound(_)
        | Event::TornDown(..)
        | Event::FetchEnded(..)
        | Event::KeyUnwrapped(..)
        | Event::SecretsLockKeyReceived(..)
        | Event::Underlay(_)
        | Event::ProbeMembers(_)
        | Event::DuplicateFound(..)
        | Event::Reconnected(..)
        | Event::ClockConfirmed(_)
        | Event::IngressHealth(..)
        | Event::DataReported(..)
        | Event::DiskFull(_)
        | Event::PreStopFailed(..)
        | Event::MemberLocated(..)
        | Event::ContainerCreated(..)
        | Event::OciHookLost(_)
        | Event::Ipv6SupportChanged(..) => "other",
    }
}

/// The incarnation of a node that starts now: the time in seconds.
fn incarnation(now: Now) -> u32 {
    u32::try_from(now.wall.0 / 1_000).unwrap()
}

/// The writer id of a node.
pub(crate) fn writer_id(node: usize) -> WriterId {
    WriterId(Random::new(0x7265_706c ^ node as u64).next_u64())
}

fn address(node: usize) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::from_bits(0x0a00_0000 + node as u32), 7_946))
}

fn index_of_address(address: SocketAddr) -> usize {
    match address {
        SocketAddr::V4(address) => (address.ip().to_bits() - 0x0a00_0000) as usize,
        SocketAddr::V6(_) => unreachable!("all are IPv4"),
    }
}

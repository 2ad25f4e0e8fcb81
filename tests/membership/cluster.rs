//! A cluster of real [`Swim`] values on a virtual network, with packets in their real encoding.

use std::collections::BTreeMap;

use fizz_cluster::{
    gossip::{
        AckPayload, BroadcastPayload, BroadcastRange, Clock, Packet, REDUNDANCY, SEAL_BYTES,
        broadcast_targets, fragment,
    },
    swim::{Config, Incarnation, Input, Message, MessageKind, Output, Swim},
};
use fizz_model::{NodeId, NodeState, Random};
use fizz_testing::{MILLI, Micros, Network, NetworkEvent, SECOND, VirtualCluster};

/// The time at which all wall clocks start: a time in 2026, in milliseconds.
const WALL_CLOCK_START: u64 = 1_780_000_000_000;

/// A running node.
pub(crate) struct Machine {
    pub(crate) id: NodeId,
    pub(crate) swim: Swim,
    random: Random,
    /// The end of a pause in which the node does nothing, as after SIGSTOP.
    paused_until: Micros,
    /// The packets that arrived during the pause, with their senders.
    backlog: Vec<(usize, Packet)>,
    /// How far the wall clock is ahead, in milliseconds.
    pub(crate) skew: i64,
}

/// A change of a node's state, as another node has detected it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change {
    pub(crate) time: Micros,
    pub(crate) observer: usize,
    pub(crate) subject: usize,
    pub(crate) state: NodeState,
}

pub(crate) struct Cluster {
    pub(crate) network: Network<Packet>,
    pub(crate) machines: Vec<Option<Machine>>,
    pub(crate) changes: Vec<Change>,
    ids: Vec<NodeId>,
    /// The position of each node.
    indices: BTreeMap<NodeId, usize>,
    config: Config,
    seed: u64,
    boots: u32,
    /// The incarnation of each node's last run.
    incarnations: Vec<Option<Incarnation>>,
    /// The payload of acks, so that packets have a realistic size.
    ack_payload: AckPayload,
}

impl Cluster {
    /// A cluster of this number of nodes that know each other and have just started.
    pub(crate) fn new(count: usize, seed: u64, config: Config) -> Self {
        let mut random = Random::new(seed);
        let ids: Vec<NodeId> = (0..count).map(|_| NodeId(random.next_u128())).collect();
        let indices = ids.iter().enumerate().map(|(index, id)| (*id, index)).collect();
        let mut cluster = Self {
            network: Network::new(count, seed),
            machines: (0..count).map(|_| None).collect(),
            changes: vec![],
            ids,
            indices,
            config,
            seed,
            boots: 0,
            incarnations: vec![None; count],
            ack_payload: AckPayload {
                digest: [7; 16],
                allows_tombstone_gc: true,
                clock: Clock([1, 2, 3]),
            },
        };
        (0..count).for_each(|node| cluster.boot(node));
        cluster.changes.clear();
        cluster
    }

    /// Starts a node, which knows the members from its disk.
    pub(crate) fn boot(&mut self, node: usize) {
        self.boots += 1;
        let seconds = WALL_CLOCK_START / 1000 + self.network.now() / SECOND;
        let incarnation = Incarnation(u32::try_from(seconds).unwrap());
        let seed = self.seed.wrapping_mul(31).wrapping_add(u64::from(self.boots));
        let (id, now) = (self.ids[node], self.network.clocks(WALL_CLOCK_START));
        let swim = Swim::new(id, incarnation, self.config.clone(), seed, now);
        self.machines[node] = Some(Machine {
            id,
            swim,
            random: Random::new(!seed),
            paused_until: 0,
            backlog: vec![],
            skew: 0,
        });
        self.incarnations[node] = Some(incarnation);
        // The replicated state has the members and their incarnations.
        for other in 0..self.ids.len() {
            if let Some(other_incarnation) = self.incarnations[other] {
                self.input(node, Input::MemberAdded(self.ids[other], other_incarnation));
                self.input(other, Input::MemberAdded(id, incarnation));
            }
        }
        // Another member sends the states of all members.
        let peer = self.running().find(|pair| pair.0 != node);
        let updates =
            peer.map(|(_, machine)| machine.swim.membership_updates()).unwrap_or_default();
        self.input(node, Input::Updates(updates));
    }

    /// Crashes a node.
    pub(crate) fn crash(&mut self, node: usize) {
        self.machines[node] = None;
    }

    /// Makes a node probe another at once, as if a connection between them had failed.
    pub(crate) fn probe_now(&mut self, prober: usize, target: usize) {
        let target = self.ids[target];
        self.input(prober, Input::ProbeNow(target));
    }

    /// A node leaves.
    pub(crate) fn leave(&mut self, node: usize) {
        self.input(node, Input::Leave);
    }

    /// Pauses a node. Packets to it wait until the end of the pause.
    pub(crate) fn pause(&mut self, node: usize, duration: Micros) {
        let until = self.network.now() + duration;
        self.machines[node].as_mut().unwrap().paused_until = until;
        self.network.schedule_wake(node, until);
    }

    /// Advances the virtual time until a condition holds. Returns the time, or `None` after `micros`.
    pub(crate) fn advance_until(
        &mut self,
        micros: Micros,
        condition: impl Fn(&Self) -> bool,
    ) -> Option<Micros> {
        let mut checked = (usize::MAX, 0);
        self.step_until(micros, |cluster| {
            // The condition is expensive, so it is checked only after a change, and once a millisecond at most.
            let (changes, now) = (cluster.changes.len(), cluster.network.now());
            if checked.0 == changes || now < checked.1 + MILLI {
                return false;
            }
            checked = (changes, now);
            condition(cluster)
        })
    }

    /// Whether every running node considers a node to be in this state.
    pub(crate) fn all_see(&self, subject: usize, state: NodeState) -> bool {
        let id = self.ids[subject];
        self.running().all(|(_, machine)| machine.id == id || machine.swim.state(id) == Some(state))
    }

    /// Whether every running node considers all running nodes alive.
    pub(crate) fn is_converged(&self) -> bool {
        self.running().all(|(_, observer)| {
            self.running().all(|(_, machine)| {
                machine.id == observer.id
                    || observer.swim.state(machine.id) == Some(NodeState::Alive)
            })
        })
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = (usize, &Machine)> {
        self.machines
            .iter()
            .enumerate()
            .filter_map(|(node, machine)| Some((node, machine.as_ref()?)))
    }

    /// The times after which each running node first considered a node to be in this state, sorted. `since`: the start.
    pub(crate) fn detection_times(
        &self,
        subject: usize,
        state: NodeState,
        since: Micros,
    ) -> Vec<Micros> {
        let mut first: BTreeMap<usize, Micros> = BTreeMap::new();
        for change in &self.changes {
            if change.subject == subject && change.state == state && since <= change.time {
                first.entry(change.observer).or_insert(change.time - since);
            }
        }
        let mut times: Vec<Micros> = first.into_values().collect();
        times.sort_unstable();
        times
    }

    fn wake(&mut self, node: usize) {
        let now = self.network.now();
        let Some(machine) = self.machines[node].as_mut() else { return };
        if now < machine.paused_until {
            let until = machine.paused_until;
            return self.network.schedule_wake(node, until);
        }
        let backlog = std::mem::take(&mut machine.backlog);
        self.input(node, Input::Tick);
        for (from, packet) in backlog {
            self.deliver(from, node, packet);
        }
    }

    fn deliver(&mut self, from: usize, to: usize, packet: Packet) {
        let now = self.network.now();
        let sender = self.ids[from];
        let Some(machine) = self.machines[to].as_mut() else { return };
        if now < machine.paused_until {
            return machine.backlog.push((from, packet));
        }
        match packet {
            Packet::Swim(message, _) => self.input(to, Input::Received(sender, message)),
            Packet::Broadcast(range, payload) => {
                self.forward_broadcast(to, range, &payload);
                self.input(to, Input::Updates(payload.updates));
            }
            Packet::Compare { .. }
            | Packet::CompareReply { .. }
            | Packet::Writes { .. }
            | Packet::Time { .. }
            | Packet::UseStream { .. } => unreachable!("these nodes have no replicated state"),
        }
    }

    fn input(&mut self, node: usize, input: Input) {
        let Some(machine) = self.machines[node].as_mut() else { return };
        let now = self.network.clocks(WALL_CLOCK_START.saturating_add_signed(machine.skew));
        let outputs = machine.swim.handle(input, now);
        let wake = machine.swim.next_wake();
        for output in outputs {
            match output {
                Output::Send(to, message) => self.send(node, self.indices[&to], message),
                Output::Broadcast(updates) => {
                    for payload in
                        fragment(BroadcastPayload { updates, ..BroadcastPayload::default() })
                    {
                        for _ in 0..REDUNDANCY {
                            let machine = self.machines[node].as_mut().unwrap();
                            let range = BroadcastRange::all(
                                machine.swim.living_members(),
                                &mut machine.random,
                            );
                            self.forward_broadcast(node, range, &payload);
                        }
                    }
                }
                Output::StateChanged(subject, state) => {
                    let (time, subject) = (self.network.now(), self.indices[&subject]);
                    self.changes.push(Change { time, observer: node, subject, state });
                }
            }
        }
        self.network.schedule_wake(node, wake.0 * MILLI);
    }

    fn send(&mut self, from: usize, to: usize, message: Message) {
        let is_ack = matches!(message.kind, MessageKind::Ack { .. });
        let packet = Packet::Swim(message, is_ack.then_some(self.ack_payload));
        let bytes = packet.encode().unwrap().len() + SEAL_BYTES;
        self.network.send(from, to, packet, bytes as u64);
    }

    fn forward_broadcast(
        &mut self,
        node: usize,
        range: BroadcastRange,
        payload: &BroadcastPayload,
    ) {
        let machine = self.machines[node].as_mut().unwrap();
        let targets = broadcast_targets(
            machine.swim.living_members(),
            machine.id,
            range,
            &mut machine.random,
        );
        for (to, range) in targets {
            let packet = Packet::Broadcast(range, payload.clone());
            let bytes = packet.encode().unwrap().len() + SEAL_BYTES;
            self.network.send(node, self.indices[&to], packet, bytes as u64);
        }
    }
}

impl VirtualCluster for Cluster {
    type Packet = Packet;

    fn network(&mut self) -> &mut Network<Packet> {
        &mut self.network
    }

    fn dispatch(&mut self, event: NetworkEvent<Packet>) {
        match event {
            NetworkEvent::Wake(node) => self.wake(node),
            NetworkEvent::Packet { from, to, packet } => self.deliver(from, to, packet),
        }
    }
}

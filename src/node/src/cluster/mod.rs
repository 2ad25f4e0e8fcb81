//! This node's membership in a cluster: the other members, the gossip with them, and the events that are deferred until
//! this node may write. After a start, a node writes to the replicated state only once it has compared that with the
//! other members.
//!
//! [`Gossip`] is the protocol; [`Channel`] encrypts and decrypts its packets.

mod channel;
mod clocks;
pub(super) mod keys;
pub(super) mod quorum;
pub(super) mod reconnect;
pub(super) mod takeover;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use fizz_cluster::{
    gossip::{Epoch, Gossip, Input, Keyring, Output, Packet},
    state::{Availability, ClusterState, Digest, VersionVector, WriterId},
    swim::{self, Incarnation, Swim},
    topology::AddressLayout,
};
use fizz_model::{Millis, MonotonicTime, NodeId, NodeState, Now, PublicKey, WallTime};

use super::{ClusterView, Effect, Event, Fetch, LastContact, MemberStatus, Refusal};
use channel::Channel;
use quorum::{FAILOVER_DELAY, GOSSIP_PROPAGATION_TIME};
use takeover::{Takeover, Verdict};

/// The maximum time that this node waits for the state of a member that was dead and is alive again.
const CATCH_UP_MAX: Millis = Millis::from_secs(15);

/// The number of deferred events from which on users' requests are refused.
const DEFERRED_EVENTS_MAX: usize = 1_024;

/// What a node needs to take part in a cluster.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// The cluster's keys.
    pub keys: Keyring,
    /// The SWIM incarnation number of this start. The daemon stores it on disk, as no two starts may have the same
    /// number.
    pub incarnation: u32,
    /// The configuration of the failure detector.
    pub config: swim::Config,
    /// The configuration of the WireGuard mesh between the nodes, if the node is to join it.
    pub mesh: Option<MeshConfig>,
}

/// What a node needs to take part in the mesh.
#[derive(Clone, Debug)]
pub struct MeshConfig {
    /// The address ranges of the mesh.
    pub plan: AddressLayout,
    /// The public key of the node's WireGuard device.
    pub key: PublicKey,
    /// The endpoints at which the device may be reached, the most likely first.
    pub endpoints: Vec<SocketAddr>,
    /// Whether WireGuard runs as a process, which is slower, because the kernel does not support it.
    pub degraded: bool,
}

/// A batch of updates that is not durable yet.
#[derive(Clone, Copy, Debug)]
struct PendingBatch {
    number: u64,
    /// The digest of the version vector after the batch.
    digest: Digest,
    /// Whether the state is safe for garbage collection.
    allows_tombstone_gc: bool,
}

/// The cluster that a node is a member of, if any. A node without a cluster may always write.
#[derive(Debug, Default)]
pub(super) struct Cluster(Option<Box<Member>>);

/// The state of this node as a member.
#[derive(Debug)]
struct Member {
    me: NodeId,
    gossip: Gossip,
    channel: Channel,
    /// The states of the other members, with the times of the last changes.
    member_states: BTreeMap<NodeId, (NodeState, WallTime)>,
    pending_batches: VecDeque<PendingBatch>,
    /// The events that wait until the node may write.
    deferred_events: Vec<Event>,
    /// The epochs of the cluster's key that the daemon is decrypting.
    keys_being_unwrapped: BTreeSet<Epoch>,
    /// When this node was started.
    started_at: MonotonicTime,
    /// When another member was last seen to have the same state as this node.
    last_in_sync: MonotonicTime,
    /// The members that were dead and are alive again, and until when this node waits for what they have written in the
    /// meantime.
    revived_members: BTreeMap<NodeId, MonotonicTime>,
    /// When a member was last removed that was neither dead nor drained.
    last_eviction: Option<MonotonicTime>,
}

impl Cluster {
    /// The cluster of a node that has just started with this state.
    pub(super) fn new(
        me: NodeId,
        config: ClusterConfig,
        state: &ClusterState,
        seed: u64,
        now: Now,
    ) -> Self {
        let incarnation = Incarnation(config.incarnation);
        let mut gossip = Gossip::new(me, incarnation, config.config, state, seed, now);
        gossip.set_durable_digest(state.digest(), state.allows_tombstone_gc());
        Self(Some(Box::new(Member {
            me,
            gossip,
            channel: Channel::new(me, config.incarnation, config.keys).with_random_count(seed),
            member_states: BTreeMap::new(),
            pending_batches: VecDeque::new(),
            deferred_events: vec![],
            keys_being_unwrapped: BTreeSet::new(),
            started_at: now.monotonic,
            last_in_sync: now.monotonic,
            revived_members: BTreeMap::new(),
            last_eviction: None,
        })))
    }

    /// Whether the node is in a cluster.
    pub(super) fn is_joined(&self) -> bool {
        self.0.is_some()
    }

    /// Whether the node is in a cluster and has compared its state with the other members'.
    pub(super) fn has_synced(&self) -> bool {
        self.0.as_ref().is_some_and(|member| member.gossip.has_synced())
    }

    /// Whether this node may write: it is in no cluster, or has compared its state with the other members'.
    pub(super) fn may_write(&self) -> bool {
        !self.is_joined() || self.has_synced()
    }

    /// When this node was started as a member.
    pub(super) fn started_at(&self) -> Option<MonotonicTime> {
        Some(self.0.as_ref()?.started_at)
    }

    /// When the next tick of the gossip protocol is due, unless another input comes before.
    pub(super) fn next_wake(&self) -> Option<MonotonicTime> {
        Some(self.0.as_ref()?.gossip.next_wake())
    }

    /// The failure detector, which knows which members are alive.
    pub(super) fn membership(&self) -> Option<&Swim> {
        Some(self.0.as_ref()?.gossip.membership())
    }

    /// The state of another member; `None` if it is unknown.
    pub(super) fn node_state(&self, id: NodeId) -> Option<NodeState> {
        self.membership()?.state(id)
    }

    /// Whether a member is alive or only unreachable, as far as this node knows.
    pub(super) fn is_alive(&self, id: NodeId) -> bool {
        matches!(self.node_state(id), Some(NodeState::Alive | NodeState::Unreachable))
    }

    /// Since when a member is dead, if it is.
    pub(super) fn dead_since(&self, id: NodeId) -> Option<MonotonicTime> {
        let membership = self.membership()?;
        membership.state_since(id).filter(|_| membership.state(id) == Some(NodeState::Dead))
    }

    /// When another member was last seen to have the same state as this node.
    pub(super) fn last_in_sync(&self) -> Option<MonotonicTime> {
        Some(self.0.as_ref()?.last_in_sync)
    }

    /// Until when a member that was removed while it was alive may still run containers, before it learns of its removal.
    pub(super) fn eviction_until(&self, now: MonotonicTime) -> Option<MonotonicTime> {
        let until = self.0.as_ref()?.last_eviction? + FAILOVER_DELAY;
        (now < until).then_some(until)
    }

    /// The index of this node in the *ring*: the list of members that are not dead, sorted by id.
    pub(super) fn ring_position(&self) -> Option<usize> {
        let member = self.0.as_ref()?;
        member.gossip.membership().living_members().iter().position(|id| *id == member.me)
    }

    /// Whether this node is the first in the ring, and so does the work that only one member must do.
    pub(super) fn has_lowest_live_id(&self) -> bool {
        self.ring_position() == Some(0)
    }
}

/// Packets from and to the other members.
impl Cluster {
    /// Decides about a datagram that would let another machine take the place of a member that is alive. `None` for
    /// all other datagrams.
    pub(super) fn check_takeover(
        &mut self,
        from: SocketAddr,
        datagram: &[u8],
        now: MonotonicTime,
    ) -> Option<(Takeover, Verdict)> {
        let Member { channel, gossip, .. } = &mut **self.0.as_mut()?;
        let takeover = channel.takeover(from, datagram)?;
        if gossip.membership().state(takeover.node) != Some(NodeState::Alive) {
            channel.takeovers.forget(takeover.node);
            return None;
        }
        let contact = channel.contacts.get(&takeover.node);
        let last_heard = contact.and_then(|contact| contact.last_datagram);
        Some((takeover, channel.takeovers.decide(takeover, last_heard, now)))
    }

    /// Records that the machine at an address has a copy of a node's data directory. Returns whether that is news.
    pub(super) fn note_duplicate(&mut self, node: NodeId, at: IpAddr, now: MonotonicTime) -> bool {
        self.0.as_mut().is_some_and(|member| member.channel.note_duplicate(node, at, now))
    }

    /// Decrypts a datagram.
    pub(super) fn open(
        &mut self,
        from: SocketAddr,
        datagram: &[u8],
        now: MonotonicTime,
    ) -> Option<(NodeId, Packet)> {
        self.0.as_mut()?.channel.open(from, datagram, now)
    }

    /// Passes an input to the gossip protocol, and returns its outputs.
    pub(super) fn handle(
        &mut self,
        input: Input,
        state: &mut Arc<ClusterState>,
        now: Now,
    ) -> Vec<Output> {
        let member = self.0.as_mut();
        member.map(|member| member.gossip.handle(input, state, now)).unwrap_or_default()
    }

    /// Sends the next packets for a member to this address.
    pub(super) fn set_endpoint(&mut self, node: NodeId, address: SocketAddr) {
        if let Some(member) = &mut self.0 {
            member.channel.set_endpoint(node, address);
        }
    }

    /// The effects that send a packet to a member.
    pub(super) fn send(
        &mut self,
        receiver: NodeId,
        packet: &Packet,
        once_durable: bool,
        state: &ClusterState,
    ) -> impl Iterator<Item = Effect> + use<> {
        let effects = self.0.as_mut().map(|member| {
            let first = member.address_of(receiver, state);
            let second = member.channel.unconfirmed_address(receiver).or_else(|| {
                let recorded = state.nodes().get(&receiver)?.address;
                recorded.filter(|_| {
                    !member.channel.endpoints.contains_key(&receiver) && recorded != first
                })
            });
            let addresses = [first, second];
            // Each is sealed separately. A member that got one datagram twice would report a replay.
            addresses.map(|address| {
                let to = address?;
                let datagram = member.channel.seal(receiver, packet)?;
                Some(Effect::Send { to, datagram, once_durable })
            })
        });
        effects.into_iter().flatten().flatten()
    }

    /// The effect that fetches the writes that this node lacks from a member. With `rejoin_as`, this node joins the
    /// cluster again, and its writes have that writer id.
    pub(super) fn fetch(
        &mut self,
        from: NodeId,
        rejoin_as: Option<WriterId>,
        state: &ClusterState,
    ) -> Option<Effect> {
        let member = self.0.as_mut()?;
        member.channel.traffic.fetches += 1;
        let address = member.address_of(from, state);
        Some(Effect::Fetch(Fetch {
            from,
            address,
            version_vector: state.version_vector().clone(),
            rejoin_as,
        }))
    }

    /// Adds a batch of updates that is about to be made durable. `state` includes it.
    pub(super) fn add_pending_batch(&mut self, batch: u64, state: &ClusterState) {
        if let Some(member) = &mut self.0 {
            member.pending_batches.push_back(PendingBatch {
                number: batch,
                digest: state.digest(),
                allows_tombstone_gc: state.allows_tombstone_gc(),
            });
        }
    }

    /// Notes that the write batches up to the sequence number `durable_seq` are durable.
    pub(super) fn mark_durable(&mut self, durable_seq: u64) {
        let Some(member) = &mut self.0 else { return };
        while let Some(batch) = member.pending_batches.front().copied()
            && batch.number <= durable_seq
        {
            member.pending_batches.pop_front();
            member.gossip.set_durable_digest(batch.digest, batch.allows_tombstone_gc);
        }
    }

    /// Defers an event until the node may write. From [`DEFERRED_EVENTS_MAX`] events on, users' requests are refused.
    /// The runtime's events are bounded by the number of containers on this node.
    pub(super) fn defer(&mut self, event: Event) -> Option<Effect> {
        let member = self.0.as_mut()?;
        if let Event::Requested(id, _) = event
            && member.deferred_events.len() >= DEFERRED_EVENTS_MAX
        {
            let reason = "this node must synchronize its state before it accepts changes, \
                          and too many requests are already waiting: try again";
            return Some(Effect::Reply(id, Err(Refusal::Conflict(reason.to_owned()))));
        }
        member.deferred_events.push(event);
        None
    }

    /// Takes the events that were deferred, once the node may write.
    pub(super) fn take_deferred_events(&mut self) -> Vec<Event> {
        let member = self.0.as_mut().filter(|member| member.gossip.has_synced());
        member.map(|member| std::mem::take(&mut member.deferred_events)).unwrap_or_default()
    }
}

/// The other members.
impl Cluster {
    /// Tells the gossip protocol which nodes' records have changed. Returns the nodes that are no longer members
    /// although they sent no message that they leave, and the protocol's outputs.
    pub(super) fn nodes_changed(
        &mut self,
        nodes: BTreeSet<NodeId>,
        state: &mut Arc<ClusterState>,
        now: Now,
    ) -> (Vec<NodeId>, Vec<Output>) {
        let Some(member) = &mut self.0 else { return (vec![], vec![]) };
        let me = member.me;
        let mut departed = vec![];
        for &id in nodes.iter().filter(|node| **node != me) {
            let record = state.nodes().get(&id);
            let admitted = state.joined_node(id);
            member.channel.update_peer(id, admitted.map(|node| &**node));
            if !record.is_some_and(|node| node.is_member())
                && let Some((state, _)) = member.member_states.remove(&id)
                && state != NodeState::Left
            {
                departed.push(id);
                let is_drained =
                    record.is_some_and(|it| it.settings.availability == Availability::Draining);
                if state == NodeState::Alive && !is_drained {
                    member.last_eviction = Some(now.monotonic);
                }
            }
        }
        (departed, member.gossip.handle(Input::MembersChanged(nodes), state, now))
    }

    /// Sets the states of the members that the replicated state had when this node started. They count as alive until a
    /// probe fails or another member reports something else.
    pub(super) fn restore_member_states(
        &mut self,
        member_states: BTreeMap<NodeId, (NodeState, WallTime)>,
    ) {
        if let Some(member) = &mut self.0 {
            member.member_states = member_states;
        }
    }

    /// Notes a member's new state.
    pub(super) fn set_member_state(&mut self, id: NodeId, state: NodeState, now: Now) {
        let Some(member) = &mut self.0 else { return };
        let previous = member.member_states.insert(id, (state, now.wall));
        match (previous.map(|(state, _)| state), state) {
            (Some(NodeState::Alive), NodeState::Unreachable) => {
                member.channel.traffic.suspicions += 1;
            }
            (Some(NodeState::Unreachable), NodeState::Alive) => {
                member.channel.traffic.refutations += 1;
            }
            (Some(NodeState::Dead), NodeState::Alive) => {
                member.revived_members.retain(|_, until| now.monotonic < *until);
                member.revived_members.insert(id, now.monotonic + CATCH_UP_MAX);
            }
            (Some(_) | None, _) => {}
        }
    }

    /// Notes that another member was seen to have the same state as this node.
    pub(super) fn note_in_sync(&mut self, now: MonotonicTime) {
        if let Some(member) = &mut self.0 {
            member.last_in_sync = now;
        }
    }

    /// Notes that this node has received a member's whole state. The other members of its side of a partition hardly
    /// have more, but this node may learn a little later that they are alive. So it waits for all of them only
    /// [`GOSSIP_PROPAGATION_TIME`] longer. Returns whether this shortens the wait.
    pub(super) fn note_caught_up_with(&mut self, id: NodeId, now: MonotonicTime) -> bool {
        let Some(member) = &mut self.0 else { return false };
        let settled_at = now + GOSSIP_PROPAGATION_TIME;
        if member.revived_members.get(&id).is_none_or(|until| *until <= settled_at) {
            return false;
        }
        for until in member.revived_members.values_mut() {
            *until = settled_at.min(*until);
        }
        true
    }

    /// Until when this node creates no containers, because dead members are alive again. After a partition, the
    /// services, containers and members of the other side become known in any order, and this node must not create
    /// containers that already run there.
    pub(super) fn partition_recovery_until(&self, now: MonotonicTime) -> Option<MonotonicTime> {
        let waits = self.0.as_ref()?.revived_members.values().copied();
        waits.filter(|until| now < *until).max()
    }

    /// Whether a member was dead and is alive again, and its state may not have arrived yet.
    pub(super) fn awaits_state_of(&self, id: NodeId, now: MonotonicTime) -> bool {
        let until = self.0.as_ref().and_then(|member| member.revived_members.get(&id));
        until.is_some_and(|until| now < *until)
    }

    /// The version vector that each other member has durably stored, as far as known. This includes members that have
    /// left.
    pub(super) fn acknowledged_by_others(
        &self,
        state: &ClusterState,
    ) -> BTreeMap<WriterId, Arc<VersionVector>> {
        let Some(member) = &self.0 else { return BTreeMap::new() };
        let other_members = state.nodes().iter();
        let other_members = other_members
            .filter(|(id, node)| **id != member.me && !node.is_placeholder_from_backup());
        let vectors = other_members.map(|(id, node)| {
            (node.writer, member.gossip.acknowledged_vector(*id).cloned().unwrap_or_default())
        });
        vectors.collect()
    }

    /// The members that have left, if all remaining members are known to have received that.
    pub(super) fn departures_known_to_all(&self, state: &ClusterState) -> Vec<NodeId> {
        let Some(member) = &self.0 else { return vec![] };
        let other_members = state.nodes().iter();
        let other_members = other_members
            .filter(|(id, node)| **id != member.me && !node.is_placeholder_from_backup());
        let other_members = other_members.map(|(id, _)| *id);
        let (departed, remaining): (Vec<NodeId>, Vec<NodeId>) =
            other_members.partition(|node| state.has_left(*node));
        let known_to_all = departed.into_iter().filter(|id| {
            let dots = state.leave_writes(*id);
            remaining.iter().all(|node| {
                let version_vector = member.gossip.acknowledged_vector(*node);
                dots.iter().any(|dot| version_vector.is_some_and(|vector| vector.contains(*dot)))
            })
        });
        known_to_all.collect()
    }

    /// The members that have lacked writes for long, each with a member that has them.
    pub(super) fn lagging_members(&self) -> BTreeMap<NodeId, NodeId> {
        self.0.iter().flat_map(|member| member.gossip.lagging_members()).collect()
    }

    /// A snapshot of the cluster for readers.
    pub(super) fn view(&self) -> Option<ClusterView> {
        let member = self.0.as_ref()?;
        let membership = member.gossip.membership();
        let members = member.member_states.iter().map(|(id, (state, since))| {
            let round_trip = membership.round_trip(*id);
            (*id, MemberStatus { state: *state, state_since: *since, round_trip })
        });
        let contacts = member.channel.contacts.iter().map(|(id, contact)| {
            let last_acked_ping = membership.last_acked_ping(*id);
            (*id, LastContact { last_acked_ping, ..contact.clone() })
        });
        let peers = member.channel.peers.iter();
        let epochs =
            peers.filter_map(|peer| Some((peer.id, member.channel.shared_epoch(peer.id)?)));
        Some(ClusterView {
            members: members.collect(),
            keys: member.channel.keys.clone(),
            ready: member.gossip.has_synced(),
            local_health_score: membership.local_health_score(),
            clock_error_ms: member.gossip.clock_error(),
            last_in_sync: member.last_in_sync,
            traffic: member.channel.traffic.clone(),
            endpoints: member.channel.endpoints.clone(),
            contacts: contacts.collect(),
            epochs: epochs.collect(),
        })
    }
}

impl Member {
    /// The source address of a member's last packet, or else the best one in its record.
    fn address_of(&self, id: NodeId, state: &ClusterState) -> Option<SocketAddr> {
        let endpoint = self.channel.endpoints.get(&id).copied();
        let own = state.nodes().get(&self.me).and_then(|node| node.address);
        endpoint.or_else(|| {
            let record = state.nodes().get(&id)?;
            own.and_then(|own| record.address_in_family_of(own.ip())).or(record.address)
        })
    }
}

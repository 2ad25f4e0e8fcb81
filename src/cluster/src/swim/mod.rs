//! Failure detection: SWIM with Lifeguard, as a state machine without I/O.
//!
//! SWIM (Das, Gupta, Motivala, 2002): probes, indirect probes before a member is suspected, suspicions that it can
//! refute, and membership updates piggybacked on probes. Lifeguard (Dadgar, Phillips, Currey, 2018): a member with a
//! bad local health score waits longer before it suspects others, and a suspected member is informed first.
//!
//! Differences from the papers. *Rotation*: probe targets are assigned so that each member is probed once a period (see
//! `members`). *Two tiers*: a member that several others suspect is *suspicious* (unreachable) within a second or two,
//! which only routes traffic away. If it does not refute that in time, it is *dead*, and its containers are moved.
//! *Watchers*: a few members, which all others can compute, keep probing an unreachable one. A member
//! declares it dead only after its own probes had no answer. Usually a watcher does so. The others probe it later, in case
//! the watchers' declaration was lost. *Recovery*: dead members keep their identity and are still probed now and then, so
//! that a partition of any length heals by itself.
//!
//! The list of members is replicated state, not decided here. This layer receives it and reports the state of each
//! member.

mod connectivity;
mod deadline_queue;
mod config;
mod suspicion;
mod suspicions;
mod members;
mod message;
mod dissemination;
mod probe;
mod probes;
mod schedule;
mod isolation;

pub use config::{Config, ConfigError};
pub use message::{Incarnation, MemberClaim, MembershipUpdate, Message, MessageKind};

use fizz_model::{Millis, MonotonicTime, NodeEvent, NodeId, NodeState, Now, Random};

use config::UPDATES_PER_MESSAGE_MAX;
use connectivity::Connectivity;
use deadline_queue::DeadlineQueue;
use dissemination::DisseminationQueue;
use members::{Member, Members, RttEstimate};
use probe::Probe;
use schedule::Schedule;
use suspicion::Suspicion;

/// An event for the failure detector.
#[derive(Clone, Debug)]
pub enum Input {
    /// The replicated state has this member, which started with this incarnation.
    MemberAdded(NodeId, Incarnation),
    /// This node is no longer a member.
    MemberRemoved(NodeId),
    /// A message from a member.
    Received(NodeId, Message),
    /// Membership updates from a broadcast.
    Updates(Vec<MembershipUpdate>),
    /// Probe these members now.
    ProbeMembers(Vec<NodeId>),
    /// Probe this member now, as it did not answer another request.
    ProbeNow(NodeId),
    /// This member leaves.
    Leave,
    /// Time has passed.
    Tick,
}

/// An action or notification of the failure detector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send this message to a member.
    Send(NodeId, Message),
    /// Broadcast these updates to all members.
    Broadcast(Vec<MembershipUpdate>),
    /// A member's state has changed.
    StateChanged(NodeId, NodeState),
}

/// The failure detector of one member.
#[derive(Clone, Debug)]
pub struct Swim {
    me: NodeId,
    config: Config,
    incarnation: Incarnation,
    members: Members,
    /// The round-trip time of the cluster, for members that have not answered yet.
    cluster_rtt: RttEstimate,
    /// Lifeguard's local health: 0 is healthy.
    local_health_score: u64,
    probes: DeadlineQueue<u16, Probe>,
    next_probe_number: u16,
    suspicions: DeadlineQueue<NodeId, Suspicion>,
    dissemination: DisseminationQueue,
    schedule: Schedule,
    random: Random,
    /// The updates to broadcast at the end of the current call of `handle`.
    pending_broadcast: Vec<MembershipUpdate>,
    outputs: Vec<Output>,
    has_left: bool,
    /// When the last message of any other member arrived.
    last_heard: MonotonicTime,
    connectivity: Connectivity,
}

impl Swim {
    /// A failure detector without other members. The incarnation, SWIM's version number of this member's state, must be
    /// higher than in all earlier runs: the Unix time of the start, in seconds.
    #[must_use]
    pub fn new(me: NodeId, incarnation: Incarnation, config: Config, seed: u64, now: Now) -> Self {
        Self {
            me,
            schedule: Schedule::new(me, &config, now),
            config,
            incarnation,
            members: Members::new(me),
            cluster_rtt: RttEstimate::default(),
            local_health_score: 0,
            probes: DeadlineQueue::default(),
            next_probe_number: 0,
            suspicions: DeadlineQueue::default(),
            dissemination: DisseminationQueue::default(),
            random: Random::new(seed),
            pending_broadcast: vec![],
            outputs: vec![],
            has_left: false,
            last_heard: now.monotonic,
            connectivity: Connectivity::Connected,
        }
    }

    /// Handles one input.
    pub fn handle(&mut self, input: Input, now: Now) -> Vec<Output> {
        if self.has_left {
            return vec![];
        }
        self.detect_suspension(now);
        match input {
            Input::MemberAdded(node, incarnation) => self.member_added(node, incarnation, now),
            Input::MemberRemoved(node) => self.member_removed(node),
            Input::Received(sender, message) => self.received(sender, message, now),
            Input::Updates(updates) => {
                self.note_message_received(now);
                self.apply_updates(updates, now);
            }
            Input::ProbeMembers(nodes) => {
                nodes.into_iter().for_each(|node| self.probe_unless_pending(node, now))
            }
            Input::ProbeNow(node) => self.probe_if_alive(node, now),
            Input::Leave => self.leave(),
            Input::Tick => {}
        }
        if !self.has_left {
            self.handle_due_probes(now);
            self.check_isolation(now);
            self.handle_due_suspicions(now);
        }
        self.schedule.expect_wake(self.next_wake());
        if !self.pending_broadcast.is_empty() {
            let updates = std::mem::take(&mut self.pending_broadcast);
            self.outputs.push(Output::Broadcast(updates));
        }
        std::mem::take(&mut self.outputs)
    }

    /// When the next [`Input::Tick`] is due, unless another input comes before.
    #[must_use]
    pub fn next_wake(&self) -> MonotonicTime {
        let due = [self.probes.next(), self.suspicions.next(), self.connectivity.due()]
            .into_iter()
            .flatten();
        due.fold(self.schedule.due(), MonotonicTime::min)
    }

    /// The alive and unreachable members, including this one, ordered by id.
    #[must_use]
    pub fn living_members(&self) -> &[NodeId] {
        self.members.living()
    }

    /// The state of another member.
    #[must_use]
    pub fn state(&self, node: NodeId) -> Option<NodeState> {
        self.members.get(node).map(|member| member.state)
    }

    /// When the last ping was sent that a member has acknowledged directly: at that time both could reach each other.
    #[must_use]
    pub fn last_acked_ping(&self, node: NodeId) -> Option<MonotonicTime> {
        self.members.get(node)?.last_ack
    }

    /// When another member entered its state.
    #[must_use]
    pub fn state_since(&self, node: NodeId) -> Option<MonotonicTime> {
        self.members.get(node).map(|member| member.state_since)
    }

    /// The state of every other member, and since when.
    pub fn states(&self) -> impl Iterator<Item = (NodeId, NodeState, MonotonicTime)> {
        self.members.iter().map(|(id, member)| (id, member.state, member.state_since))
    }

    /// The updates for a joining node: all members whose state differs from the replicated records.
    #[must_use]
    pub fn membership_updates(&self) -> Vec<MembershipUpdate> {
        let mut updates = vec![];
        for (id, member) in self.members.iter() {
            let claim = match member.state {
                NodeState::Unreachable => {
                    MemberClaim::Suspected { accuser: self.me, confirmations: 0 }
                }
                NodeState::Dead => MemberClaim::Dead,
                NodeState::Left => MemberClaim::Left,
                NodeState::Alive if member.start_incarnation < member.incarnation => {
                    MemberClaim::Alive
                }
                NodeState::Alive | NodeState::Joining | NodeState::JoinFailed => continue,
            };
            updates.push(MembershipUpdate { member: id, incarnation: member.incarnation, claim });
        }
        updates
    }

    /// The round-trip time to a member; `None` before its first ack.
    #[must_use]
    pub fn round_trip(&self, node: NodeId) -> Option<Millis> {
        self.members.get(node)?.rtt.millis().map(Millis)
    }

    /// The local health score of this member (Lifeguard): 0 is healthy, 8 the worst.
    #[must_use]
    pub fn local_health_score(&self) -> u64 {
        self.local_health_score
    }

    /// The current incarnation of this member.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    fn member_added(&mut self, node: NodeId, incarnation: Incarnation, now: Now) {
        if node == self.me {
            return;
        }
        if let Some(member) = self.members.get_mut(node) {
            member.start_incarnation = member.start_incarnation.max(incarnation);
            // A record without a newer incarnation is no sign of life, as another member may have written it.
            if member.incarnation < incarnation {
                self.member_alive(node, incarnation, now);
            }
            return;
        }
        let member = Member {
            start_incarnation: incarnation,
            incarnation,
            state: NodeState::Alive,
            state_since: now.monotonic,
            rtt: RttEstimate::default(),
            last_ack: None,
        };
        self.members.insert(node, member);
        self.outputs.push(Output::StateChanged(node, NodeState::Alive));
    }

    fn member_removed(&mut self, node: NodeId) {
        self.members.remove(node);
        self.suspicions.remove(node);
        let probes = self.probes.iter().filter(|(_, probe)| probe.target == node);
        let probe_numbers: Vec<u16> = probes.map(|(number, _)| number).collect();
        for number in probe_numbers {
            self.probes.remove(number);
        }
        self.dissemination.remove(node);
    }

    fn received(&mut self, sender: NodeId, message: Message, now: Now) {
        if self.members.get(sender).is_none() {
            return;
        }
        self.note_message_received(now);
        self.apply_updates(message.updates, now);
        self.handle_message(sender, message.kind, now);
    }

    fn apply_updates(&mut self, updates: Vec<MembershipUpdate>, now: Now) {
        for update in updates {
            if self.apply_update(update, now) {
                self.dissemination.add(update, self.config.repeats);
            }
        }
    }

    fn leave(&mut self) {
        self.has_left = true;
        self.outputs.push(Output::Broadcast(vec![MembershipUpdate {
            member: self.me,
            incarnation: self.incarnation,
            claim: MemberClaim::Left,
        }]));
    }

    /// A timeout scaled by the local health score: the worse the score, the longer.
    fn scaled_by_health(&self, timeout: Millis) -> Millis {
        Millis(timeout.0 * (1 + self.local_health_score))
    }

    /// Broadcasts an update that originates from this member.
    fn broadcast_update(&mut self, update: MembershipUpdate) {
        self.pending_broadcast.push(update);
        self.dissemination.add(update, self.config.repeats);
    }

    fn send(&mut self, receiver: NodeId, kind: MessageKind) {
        let updates = match kind {
            MessageKind::Ping { .. } | MessageKind::Ack { .. } => {
                self.dissemination.take_next(UPDATES_PER_MESSAGE_MAX)
            }
            MessageKind::PingReq { .. }
            | MessageKind::IndirectAck { .. }
            | MessageKind::Nack { .. } => vec![],
        };
        self.outputs.push(Output::Send(receiver, Message { kind, updates }));
    }

    /// Changes a member's state, and reports it.
    fn set_state(&mut self, node: NodeId, state: NodeState, now: Now) {
        let Some(member) = self.members.get_mut(node) else { return };
        let Some(new_state) = next_state(member.state, state) else { return };
        member.state = new_state;
        member.state_since = now.monotonic;
        self.members.update_ring(node);
        self.outputs.push(Output::StateChanged(node, new_state));
    }
}

/// The state that a member reaches by the transitions of its lifecycle; some changes take two transitions, as the
/// update between them may have been lost. A dead member that comes back joins again. `None`: the state does not
/// change.
fn next_state(from: NodeState, to: NodeState) -> Option<NodeState> {
    use NodeEvent as E;
    let rejoin = match from {
        NodeState::Dead | NodeState::Left | NodeState::JoinFailed => Some(E::Joined),
        NodeState::Joining | NodeState::Alive | NodeState::Unreachable => None,
    };
    let start = if rejoin.is_some() { NodeState::Joining } else { from };
    let steps: &[E] = match (from, to) {
        _ if from == to => return None,
        (NodeState::Unreachable, NodeState::Left) => &[E::Refuted, E::Left],
        (NodeState::Unreachable, NodeState::Alive) => &[E::Refuted],
        (NodeState::Unreachable, _) => &[E::Confirmed],
        (_, NodeState::Unreachable) => &[E::Suspected],
        (_, NodeState::Dead) => &[E::Suspected, E::Confirmed],
        (_, NodeState::Left) => &[E::Left],
        (_, NodeState::Alive | NodeState::Joining | NodeState::JoinFailed) => &[],
    };
    let mut events = rejoin.into_iter().chain(steps.iter().copied());
    events.try_fold(start, |state, event| state.next(event).ok())
}

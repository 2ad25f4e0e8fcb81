//! SWIM's probes of other members: their schedule, acks and timeouts.
//!
//! A member that misses a probe is *suspected*, but still `Alive`. It becomes `Unreachable` when enough members suspect
//! it or the suspicion times out, and `Dead` if it then stays silent.

use fizz_model::{Millis, MonotonicTime, NodeId, NodeState, Now};

use super::{
    Swim,
    config::LOCAL_HEALTH_SCORE_MAX,
    message::{Incarnation, MemberClaim, MembershipUpdate, MessageKind},
    probe::{Probe, Purpose},
};

/// The maximum number of probes that wait for an ack; further ones are not sent.
const PROBES_MAX: usize = 16_384;

/// The minimum local health score after this process was suspended. The score is Lifeguard's: the higher it is, the
/// more this member doubts its own health, and the longer its timeouts are.
const HEALTH_SCORE_AFTER_SUSPENSION: u64 = 2;

/// Recovery after a partition: the number of dead members to probe at once after one of them came back, and the
/// interval until the next ones.
const RECOVERY_PROBES_MAX: usize = 64;
const RECOVERY_INTERVAL: Millis = Millis(10);

/// While there are dead members, the cluster sends them at least this many probes in each `dead_interval`. Each living
/// member sends at least one.
const DEAD_PROBES_PER_INTERVAL: u64 = 20;

impl Swim {
    /// Handles all probes that are due.
    pub(super) fn handle_due_probes(&mut self, now: Now) {
        for probe_number in self.probes.due(now.monotonic) {
            self.probe_timed_out(probe_number, now);
        }
        if self.schedule.next_probe <= now.monotonic {
            let period_number =
                self.schedule.schedule_probe(&self.config, self.local_health_score, now);
            if let Some(target) = self.members.target(period_number) {
                self.probe(target, Purpose::Regular { indirect_probes: 0 }, now);
            }
        }
        if self.schedule.next_dead_probe <= now.monotonic {
            self.schedule.next_dead_probe = now.monotonic + self.config.dead_interval;
            if self.probe_dead_member(now) {
                self.probe_dead_members_soon(now);
            }
        }
        if self.schedule.recovery_due <= now.monotonic && !self.schedule.recovery_queue.is_empty() {
            self.schedule.recovery_due = now.monotonic + RECOVERY_INTERVAL;
            let remaining = self.schedule.recovery_queue.len().saturating_sub(RECOVERY_PROBES_MAX);
            for node in self.schedule.recovery_queue.split_off(remaining) {
                if self.state(node) == Some(NodeState::Dead) {
                    self.probe_unreachable(node, now);
                }
            }
        }
    }

    /// Detects that this process was suspended. Timeouts from that time do not count against the others.
    pub(super) fn detect_suspension(&mut self, now: Now) {
        let suspended_for = now.monotonic - self.schedule.expected_wake;
        if suspended_for.0 <= self.config.period.0 / 2 {
            return;
        }
        self.local_health_score = self.local_health_score.max(HEALTH_SCORE_AFTER_SUSPENSION);
        self.probes.clear();
        self.suspicions.change_all(|suspicion| suspicion.postpone(suspended_for));
        // A member that gets no message for long considers itself isolated. A suspension must not count for that.
        self.restart_isolation_timeout(now);
        self.schedule.schedule_probe(&self.config, 0, now);
    }

    /// Probes an alive member at once, unless a regular probe of it is pending. It is called when the member did not
    /// answer some other request. Only a failed probe can make it suspected.
    pub(super) fn probe_if_alive(&mut self, target: NodeId, now: Now) {
        let state = self.members.get(target).map(|member| member.state);
        let is_regular_probe = |probe: &Probe| {
            probe.target == target && matches!(probe.purpose, Purpose::Regular { .. })
        };
        if state == Some(NodeState::Alive)
            && !self.probes.iter().any(|(_, probe)| is_regular_probe(probe))
        {
            self.probe(target, Purpose::Regular { indirect_probes: 0 }, now);
        }
    }

    /// Probes an unreachable or dead member.
    pub(super) fn probe_unreachable(&mut self, target: NodeId, now: Now) {
        self.probe(target, Purpose::Retry, now);
    }

    /// Probes a dead member, and the other dead ones if it answers.
    pub(super) fn probe_for_recovery(&mut self, target: NodeId, now: Now) {
        self.probe(target, Purpose::Recovery, now);
    }

    /// A dead member came back by itself, so a partition may have ended: probes all other dead members.
    pub(super) fn start_partition_recovery(&mut self) {
        let dead = self.members.iter().filter(|(_, member)| member.state == NodeState::Dead);
        let mut dead: Vec<NodeId> = dead.map(|(id, _)| id).collect();
        // Shuffled, so that not all members probe in the same order.
        for last in (1..dead.len()).rev() {
            dead.swap(last, self.random.below(last + 1));
        }
        self.schedule.recovery_queue = dead;
    }

    /// Schedules the next probe of a dead member. The interval grows with the number of living members, up to
    /// `dead_interval`, so that a member that comes back is found equally soon in small and large clusters.
    pub(super) fn probe_dead_members_soon(&mut self, now: Now) {
        let living = self.members.living().len() as u64;
        let interval = self.config.dead_interval.0 * living / DEAD_PROBES_PER_INTERVAL;
        self.schedule.next_dead_probe =
            self.schedule.next_dead_probe.min(now.monotonic + Millis(interval));
    }

    /// Probes a random dead member. Returns whether one has died within `probe_dead_for`.
    ///
    /// The others are probed, too, or the sides of a long partition would never find each other. They get about one
    /// probe in each `dead_interval`, so that they do not delay the search for those that are likely to return.
    fn probe_dead_member(&mut self, now: Now) -> bool {
        let is_recent = |since: MonotonicTime| now.monotonic - since <= self.config.probe_dead_for;
        let (recent, long_dead): (Vec<_>, Vec<_>) = self
            .members
            .iter()
            .filter(|(_, member)| member.state == NodeState::Dead)
            .partition(|(_, member)| is_recent(member.state_since));
        let has_recent = !recent.is_empty();
        let is_turn_of_long_dead = !long_dead.is_empty()
            && (!has_recent || self.random.below(DEAD_PROBES_PER_INTERVAL as usize) == 0);
        let dead = if is_turn_of_long_dead { long_dead } else { recent };
        if let Some(&(node, _)) = dead.get(self.random.below(dead.len())) {
            self.probe_for_recovery(node, now);
        }
        has_recent
    }

    fn probe(&mut self, target: NodeId, purpose: Purpose, now: Now) {
        if self.probes.len() >= PROBES_MAX {
            return;
        }
        while self.probes.contains(self.next_probe_number) {
            self.next_probe_number = self.next_probe_number.wrapping_add(1);
        }
        let probe_number = self.next_probe_number;
        self.next_probe_number = self.next_probe_number.wrapping_add(1);
        let due = now.monotonic + self.probe_timeout(target);
        let probe = Probe { target, due, purpose, sent: now.monotonic, tries: 1, nacks: 0 };
        self.probes.insert(probe_number, probe);
        self.ping(target, probe_number);
    }

    fn ping(&mut self, target: NodeId, probe_number: u16) {
        let suspected_incarnation =
            self.members.get(target).and_then(|member| match member.state {
                NodeState::Unreachable | NodeState::Dead | NodeState::Left => {
                    Some(member.incarnation)
                }
                NodeState::Alive if self.suspicions.contains(target) => Some(member.incarnation),
                NodeState::Alive | NodeState::Joining | NodeState::JoinFailed => None,
            });
        let incarnation = self.incarnation;
        self.send(target, MessageKind::Ping { probe_number, incarnation, suspected_incarnation });
    }

    /// How long to wait for a member's ack. The settings `answer_min` and `answer_max` bound this time.
    fn probe_timeout(&self, target: NodeId) -> Millis {
        let estimate = self.members.get(target).and_then(|member| member.rtt.timeout());
        let timeout = estimate.or(self.cluster_rtt.timeout()).unwrap_or(self.config.answer_max.0);
        self.scaled_by_health(Millis(
            timeout.clamp(self.config.answer_min.0, self.config.answer_max.0),
        ))
    }

    /// Handles a probe without an ack in time.
    fn probe_timed_out(&mut self, probe_number: u16, now: Now) {
        let Some(probe) = self.probes.get(probe_number) else { return };
        let target = probe.target;
        let purpose = probe.purpose;
        let tries = probe.tries;
        let timeout = self.probe_timeout(target);
        match (purpose, tries) {
            (Purpose::Retry | Purpose::Recovery, _) => drop(self.probes.remove(probe_number)),
            (Purpose::IndirectProbe { .. }, 1) => {
                self.resend_ping(probe_number, purpose, now.monotonic + timeout)
            }
            (Purpose::IndirectProbe { requester, probe_number: requested_number }, _) => {
                self.probes.remove(probe_number);
                self.send(requester, MessageKind::Nack { probe_number: requested_number });
            }
            (Purpose::Regular { .. }, 1) => {
                let intermediaries = self.members.random_members(
                    self.config.indirect_probes,
                    target,
                    &mut self.random,
                );
                let purpose = Purpose::Regular { indirect_probes: intermediaries.len() };
                // The intermediaries probe the target for this member. They ping twice, and their messages take time,
                // too.
                let due = now.monotonic + Millis(timeout.0 * 3);
                self.resend_ping(probe_number, purpose, due);
                for intermediary in intermediaries {
                    self.send(intermediary, MessageKind::PingReq { probe_number, target });
                }
            }
            (Purpose::Regular { indirect_probes }, _) => {
                self.probe_failed(probe_number, indirect_probes, now)
            }
        }
    }

    fn resend_ping(&mut self, probe_number: u16, purpose: Purpose, due: MonotonicTime) {
        let target = self.probes.change(probe_number, |probe| {
            probe.purpose = purpose;
            probe.due = due;
            probe.tries += 1;
            probe.target
        });
        if let Some(target) = target {
            self.ping(target, probe_number);
        }
    }

    fn probe_failed(&mut self, probe_number: u16, indirect_probes: usize, now: Now) {
        let Some(probe) = self.probes.remove(probe_number) else { return };
        // Without any nack from the intermediaries, the problem is probably this member's own connection (Lifeguard).
        if indirect_probes > 0 && probe.nacks == 0 {
            self.local_health_score = (self.local_health_score + 1).min(LOCAL_HEALTH_SCORE_MAX);
        }
        if self.last_heard < probe.sent {
            self.note_unanswered_probe();
        }
        let Some(member) = self.members.get(probe.target) else { return };
        let was_unreachable = member.state == NodeState::Unreachable;
        let update = MembershipUpdate {
            member: probe.target,
            incarnation: member.incarnation,
            claim: MemberClaim::Suspected { accuser: self.me, confirmations: probe.nacks },
        };
        // A further suspicion of a member that is already unreachable is not broadcast.
        if self.apply_update(update, now) && !was_unreachable {
            self.broadcast_update(update);
        }
    }

    /// Handles a message of a member.
    pub(super) fn handle_message(&mut self, sender: NodeId, kind: MessageKind, now: Now) {
        match kind {
            MessageKind::Ping { probe_number, incarnation, suspected_incarnation } => {
                if let Some(suspected_incarnation) = suspected_incarnation {
                    self.refute(suspected_incarnation);
                }
                let local_incarnation = self.incarnation;
                self.send(
                    sender,
                    MessageKind::Ack { probe_number, incarnation: local_incarnation },
                );
                self.ping_received(sender, incarnation, now);
            }
            MessageKind::Ack { probe_number, incarnation } => {
                self.handle_ack(sender, probe_number, incarnation, now)
            }
            MessageKind::PingReq { probe_number, target } => {
                if target != self.me && self.members.get(target).is_some() {
                    self.probe(
                        target,
                        Purpose::IndirectProbe { requester: sender, probe_number },
                        now,
                    );
                }
            }
            MessageKind::IndirectAck { probe_number, incarnation } => {
                if let Some(probe) = self.probes.get(probe_number)
                    && matches!(probe.purpose, Purpose::Regular { .. })
                {
                    let target = probe.target;
                    self.probes.remove(probe_number);
                    self.local_health_score = self.local_health_score.saturating_sub(1);
                    self.member_alive(target, incarnation, now);
                }
            }
            MessageKind::Nack { probe_number } => {
                self.probes.change(probe_number, |probe| {
                    if let Purpose::Regular { indirect_probes } = probe.purpose {
                        probe.nacks = probe.nacks.saturating_add(1);
                        // No intermediary could reach the target, so the probe fails at once.
                        if usize::from(probe.nacks) == indirect_probes {
                            probe.due = now.monotonic;
                        }
                    }
                });
            }
        }
    }

    fn handle_ack(
        &mut self,
        sender: NodeId,
        probe_number: u16,
        incarnation: Incarnation,
        now: Now,
    ) {
        if self.probes.get(probe_number).is_none_or(|probe| probe.target != sender) {
            return;
        }
        let Some(probe) = self.probes.remove(probe_number) else { return };
        // An ack after a resent ping is not used for the round-trip time, as it may belong to either (Karn's
        // algorithm).
        if probe.tries == 1
            && let Some(member) = self.members.get_mut(sender)
        {
            let millis = (now.monotonic - probe.sent).0;
            member.rtt.add_sample(millis);
            self.cluster_rtt.add_sample(millis);
        }
        if let Some(member) = self.members.get_mut(sender) {
            member.last_ack = member.last_ack.max(Some(probe.sent));
        }
        self.local_health_score = self.local_health_score.saturating_sub(1);
        if let Purpose::IndirectProbe { requester, probe_number } = probe.purpose {
            self.send(requester, MessageKind::IndirectAck { probe_number, incarnation });
        }
        self.member_alive(sender, incarnation, now);
        // Other members may have reported it as alive before its ack. Then `member_alive` has not started the recovery.
        if probe.purpose == Purpose::Recovery && self.schedule.recovery_queue.is_empty() {
            self.start_partition_recovery();
        }
    }
}

//! SWIM's suspicions: members that did not answer a probe, until they refute it or are declared dead.
//!
//! A member refutes a suspicion by raising its *incarnation*, the version number of its state. An *accuser* is a member
//! that suspects it. Its *watchers* keep probing it: its accuser, and the members after it in the *ring*, the list of
//! members sorted by id.

use fizz_model::{Millis, MonotonicTime, NodeId, NodeState, Now};

use super::{
    Swim,
    config::LOCAL_HEALTH_SCORE_MAX,
    message::{Incarnation, MemberClaim, MembershipUpdate},
    suspicion::Suspicion,
};

/// Members that are not watchers wait this many times `dead_after` before they probe the suspected member, too.
const OTHERS_WAIT_FACTOR: u64 = 2;

/// The time between the timeouts of two watchers, so that usually only the first declares the member dead.
const WATCHER_STAGGER: Millis = Millis(150);

/// The maximum number of accusers to keep.
const ACCUSERS_MAX: usize = 16;

impl Swim {
    /// Applies a membership update. Returns whether it was new.
    pub(super) fn apply_update(&mut self, update: MembershipUpdate, now: Now) -> bool {
        if update.member == self.me {
            match update.claim {
                MemberClaim::Alive => {}
                MemberClaim::Suspected { .. } | MemberClaim::Dead | MemberClaim::Left => {
                    self.refute(update.incarnation)
                }
            }
            return false;
        }
        let Some(member) = self.members.get(update.member) else { return false };
        let known_incarnation = member.incarnation;
        let incarnation = update.incarnation;
        let is_gone = matches!(member.state, NodeState::Dead | NodeState::Left);
        let is_stale =
            incarnation < known_incarnation || (is_gone && incarnation == known_incarnation);
        match update.claim {
            MemberClaim::Alive => self.apply_alive(update.member, incarnation, now),
            MemberClaim::Suspected { .. } | MemberClaim::Dead | MemberClaim::Left if is_stale => {
                false
            }
            MemberClaim::Suspected { accuser, confirmations } => {
                self.raise_incarnation(update.member, incarnation);
                self.suspect_member(update.member, accuser, usize::from(confirmations), now)
            }
            MemberClaim::Dead => self.member_gone(update.member, incarnation, NodeState::Dead, now),
            MemberClaim::Left => self.member_gone(update.member, incarnation, NodeState::Left, now),
        }
    }

    /// Handles a sign of life of a member with this incarnation.
    pub(super) fn member_alive(&mut self, node: NodeId, incarnation: Incarnation, now: Now) {
        let previous = self.state(node);
        if self.apply_alive(node, incarnation, now) {
            let update = MembershipUpdate { member: node, incarnation, claim: MemberClaim::Alive };
            match previous {
                // The first member that hears from a dead one broadcasts that, and probes the other dead ones.
                Some(NodeState::Dead | NodeState::Left) => {
                    self.broadcast_update(update);
                    self.start_partition_recovery();
                }
                // It has broadcast the refutation itself. This repeats it, in case it was lost.
                Some(NodeState::Unreachable) => self.dissemination.add(update, self.config.repeats),
                Some(NodeState::Alive | NodeState::Joining | NodeState::JoinFailed) | None => {}
            }
            return;
        }
        match previous {
            // It is alive and does not know yet that it was declared dead.
            Some(NodeState::Dead | NodeState::Left) if !self.has_pending_probe(node) => {
                self.probe_for_recovery(node, now);
            }
            Some(NodeState::Dead | NodeState::Left) => {}
            Some(NodeState::Unreachable) => self.extend_dead_deadline(node, now),
            Some(NodeState::Alive) => drop(self.suspicions.remove(node)),
            Some(NodeState::Joining | NodeState::JoinFailed) | None => {}
        }
    }

    /// Handles a member's ping as a sign of life, unless the member is unreachable and has not refuted that. Such a
    /// member may receive nothing, and must be declared dead although it keeps sending.
    pub(super) fn ping_received(&mut self, node: NodeId, incarnation: Incarnation, now: Now) {
        let is_unrefuted = self.members.get(node).is_some_and(|member| {
            member.state == NodeState::Unreachable && incarnation <= member.incarnation
        });
        if !is_unrefuted {
            self.member_alive(node, incarnation, now);
        }
    }

    /// Refutes a claim about this member by a higher incarnation, unless the present one is higher already.
    pub(super) fn refute(&mut self, claimed: Incarnation) {
        if claimed < self.incarnation {
            return;
        }
        self.incarnation = Incarnation(claimed.0.saturating_add(1));
        self.local_health_score = (self.local_health_score + 1).min(LOCAL_HEALTH_SCORE_MAX);
        self.broadcast_update(MembershipUpdate {
            member: self.me,
            incarnation: self.incarnation,
            claim: MemberClaim::Alive,
        });
    }

    /// Handles the suspicions that are due.
    pub(super) fn handle_due_suspicions(&mut self, now: Now) {
        for node in self.suspicions.due(now.monotonic) {
            self.handle_due_suspicion(node, now);
        }
    }

    fn handle_due_suspicion(&mut self, node: NodeId, now: Now) {
        let interval = self.config.watch_interval;
        let is_due =
            |deadline: Option<MonotonicTime>| deadline.is_some_and(|time| time <= now.monotonic);
        let due = self.suspicions.change(node, |suspicion| {
            let should_probe = is_due(suspicion.next_probe);
            if should_probe {
                suspicion.next_probe = Some(now.monotonic + interval);
            }
            (is_due(suspicion.unreachable_at), is_due(suspicion.dead_at), should_probe)
        });
        let Some((is_unreachable, is_dead, should_probe)) = due else { return };
        if should_probe {
            self.probe_unreachable(node, now);
        }
        if is_unreachable {
            self.mark_unreachable(node, now);
        }
        if is_dead
            && let Some(incarnation) = self.members.get(node).map(|member| member.incarnation)
        {
            self.member_gone(node, incarnation, NodeState::Dead, now);
            self.broadcast_update(MembershipUpdate {
                member: node,
                incarnation,
                claim: MemberClaim::Dead,
            });
        }
    }

    /// Handles a suspicion of a member. Returns whether it was new.
    fn suspect_member(
        &mut self,
        node: NodeId,
        accuser: NodeId,
        confirmations: usize,
        now: Now,
    ) -> bool {
        let others = self.members.living().len().saturating_sub(2);
        let accusers_needed = self.config.accusers.min(others.max(2));
        let timeout = self.scaled_by_health(self.config.suspicion_timeout);
        let was_suspected = self.suspicions.contains(node);
        if !was_suspected {
            let next_probe = self.is_watcher(node, accuser).then_some(now.monotonic);
            self.suspicions.insert(node, Suspicion::new(now.monotonic + timeout, next_probe));
        }
        let counts = self.suspicions.change(node, |suspicion| {
            let previous_count = suspicion.accuser_count();
            if suspicion.accusers.len() < ACCUSERS_MAX {
                suspicion.accusers.insert(accuser);
            }
            suspicion.confirmations = suspicion.confirmations.max(confirmations);
            (previous_count, suspicion.accuser_count(), suspicion.unreachable_at.is_some())
        });
        let Some((previous_count, accuser_count, is_reachable)) = counts else { return false };
        if accusers_needed <= accuser_count && is_reachable {
            self.mark_unreachable(node, now);
        }
        !was_suspected || previous_count < accuser_count
    }

    /// Whether this member is a watcher of a suspected one: its accuser, or one of the next members in the ring.
    fn is_watcher(&self, node: NodeId, accuser: NodeId) -> bool {
        accuser == self.me || self.watcher_rank(node).is_some()
    }

    /// This member's index among the watchers of another one, if it is one of the next in the ring.
    fn watcher_rank(&self, node: NodeId) -> Option<usize> {
        self.members.next_in_ring(node, self.config.watchers).position(|id| id == self.me)
    }

    /// Marks a suspected member as unreachable, and sets the deadline until which it can refute that.
    pub(super) fn mark_unreachable(&mut self, node: NodeId, now: Now) {
        let rank = self.watcher_rank(node);
        let timeout = self.scaled_by_health(self.config.dead_after);
        let updated = self.suspicions.change(node, |suspicion| {
            suspicion.unreachable_at = None;
            let start = match (rank, suspicion.next_probe) {
                (Some(rank), _) => now.monotonic + Millis(WATCHER_STAGGER.0 * rank as u64),
                (None, Some(_)) => now.monotonic,
                // This deadline matters only if the watchers' result or the member's refutation was lost.
                (None, None) => now.monotonic + Millis(timeout.0 * OTHERS_WAIT_FACTOR),
            };
            suspicion.next_probe = suspicion.next_probe.or(Some(start));
            suspicion.dead_at = Some(start + timeout);
        });
        if updated.is_none() {
            return;
        }
        self.set_state(node, NodeState::Unreachable, now);
    }

    /// Postpones declaring an unreachable member dead, because it has just answered.
    fn extend_dead_deadline(&mut self, node: NodeId, now: Now) {
        let timeout = self.scaled_by_health(self.config.dead_after);
        self.suspicions.change(node, |suspicion| {
            if let Some(dead_at) = &mut suspicion.dead_at {
                *dead_at = now.monotonic + timeout;
            }
        });
    }

    pub(super) fn probe_unless_pending(&mut self, node: NodeId, now: Now) {
        if !self.has_pending_probe(node) {
            self.probe_unreachable(node, now);
        }
    }

    fn has_pending_probe(&self, node: NodeId) -> bool {
        self.probes.iter().any(|(_, probe)| probe.target == node)
    }

    /// Marks a member as dead or left. Always returns true, because the caller has excluded known updates.
    fn member_gone(
        &mut self,
        node: NodeId,
        incarnation: Incarnation,
        state: NodeState,
        now: Now,
    ) -> bool {
        self.suspicions.remove(node);
        self.raise_incarnation(node, incarnation);
        self.set_state(node, state, now);
        self.probe_dead_members_soon(now);
        true
    }

    /// Marks a member as alive if the incarnation is new. Returns whether it was.
    fn apply_alive(&mut self, node: NodeId, incarnation: Incarnation, now: Now) -> bool {
        let known = self.members.get(node).map(|member| member.incarnation);
        if known.is_none_or(|known| incarnation <= known) {
            return false;
        }
        self.raise_incarnation(node, incarnation);
        self.suspicions.remove(node);
        self.set_state(node, NodeState::Alive, now);
        true
    }

    fn raise_incarnation(&mut self, node: NodeId, incarnation: Incarnation) {
        if let Some(member) = self.members.get_mut(node) {
            member.incarnation = member.incarnation.max(incarnation);
        }
    }
}

//! One node's part in one floating address, as a sans-I/O state machine. Probes, announcements and the defence of an
//! address follow RFC 5227, with shorter times.

use std::collections::BTreeSet;

use fizz_cluster::state::{AddressFrame, ClaimProblem, ClaimRecord, ClaimStage, HardwareAddress};
use fizz_model::{Millis, MonotonicTime, NodeId};
use fizz_scheduler::Turn;

use super::choice::Floating;

/// The interval at which the caller looks at the kernel's addresses, and renews the floating one.
pub const KEEPER_RENEWAL: Millis = Millis(1_000);

/// How long the kernel keeps an address after a renewal, and after the daemon has stopped on purpose.
pub const KEEPER_LIFETIME: Millis = Millis(5_000);
/// See [`KEEPER_LIFETIME`].
pub const KEEPER_RESTART_LIFETIME: Millis = Millis(30_000);

/// A node takes an address after this many probes in a row had no answer.
const PROBES: u8 = 4;
const PROBE_INTERVAL: Millis = Millis(100);

/// How long each candidate has to take a vacant address before the next one tries, too.
const TURN_TIME: Millis = Millis(1_000);

/// The time from an answer to the next probe, if it came from a member, and from another machine.
const MEMBER_RETRY: Millis = Millis(200);
const STRANGER_RETRY: Millis = Millis(2_000);

/// The interval of a holder's probes for a second holder, and that interval once one has answered.
const WATCH_INTERVAL: Millis = Millis(400);
const CONFLICT_INTERVAL: Millis = Millis(50);

/// The unit of the time for which a holder waits for a second one to yield. See [`Keeper::patience`].
const PATIENCE_STEP: Millis = Millis(150);

/// A conflict is over after this time without an answer.
const CONFLICT_END: Millis = Millis(1_000);

/// How long it counts that a node was in a minority, that another machine has answered, and how long a holder waits
/// before it yields to a newer claim.
const SETTLING_TIME: Millis = Millis(3_000);

/// The delays after the first announcements. The last one repeats.
const ANNOUNCEMENT_DELAYS: [Millis; 4] =
    [Millis(200), Millis(1_500), Millis(4_000), Millis(30_000)];

/// The shortest time between announcements that the frames of other machines cause.
const DEFENCE_INTERVAL: Millis = Millis(1_000);

/// In a handover: how long the stage `Closing` lasts if the firewall does not defer new connections, how long open ones
/// have to finish once it does, and how long new ones are still deferred after the release. TCP repeats its first
/// packet after 1 s and 3 s (RFC 6298), so the successor must be ready within 3 s.
const CLOSING_TIME_MAX: Millis = Millis(5_000);
const CLOSING_TIME: Millis = Millis(2_000);
const RELEASED_TIME: Millis = Millis(2_000);

// Two holders on one link end within a second, even if only the most patient one can act.
const _: () = assert!(WATCH_INTERVAL.0 + 3 * PATIENCE_STEP.0 + CONFLICT_INTERVAL.0 < 1_000);

/// A frame that has arrived, and its sender.
pub type Heard = (AddressFrame, HardwareAddress);

/// What a node finds on its machine.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    /// The addresses of its interfaces. The first is that of the interface for the address.
    pub hardware: Vec<HardwareAddress>,
    /// Whether the kernel has the address.
    pub has_address: bool,
    /// Whether the firewall defers new connections to it.
    pub is_deferring: bool,
    /// The frames that have arrived since the last step.
    pub heard: Vec<Heard>,
    /// The term and the result of a run of the job that has ended since the last step.
    pub job: Option<(u64, Result<(), String>)>,
}

/// Decides when this node takes a floating address, and when it gives it up.
///
/// The caller calls [`Self::step`] when a frame arrives, when the view changes, and at [`Self::next_step`]. After each
/// step it adds or removes the address as [`Self::wants_address`] says, sends the frames, and publishes [`Self::claim`].
#[derive(Clone, Debug)]
pub struct Keeper {
    claim: ClaimRecord,
    last_step: MonotonicTime,
    /// From when the turns count, while no living node holds the address.
    vacant_from: Option<MonotonicTime>,
    unanswered_probes: u8,
    has_given_way: bool,
    next_probe: MonotonicTime,
    announcements: usize,
    last_announcement: MonotonicTime,
    next_announcement: MonotonicTime,
    /// The first and the last answer of another member while this one holds the address.
    conflict: Option<(MonotonicTime, MonotonicTime)>,
    last_stranger: MonotonicTime,
    last_minority: Option<MonotonicTime>,
    /// Whether it has taken the address while it was cut off, and has been so since.
    has_taken_cut_off: bool,
    /// Since when a living node has a newer claim to hold the address.
    superseded_since: Option<MonotonicTime>,
    /// When the current stage of a handover ends.
    stage_end: MonotonicTime,
    /// The other nodes that claimed to hold the address at the last step.
    rivals: BTreeSet<NodeId>,
}

impl Keeper {
    /// Continues the work of an earlier daemon: the node is still the holder if the kernel has the address. All nodes
    /// have a routed address, so for that the node's claim decides.
    #[must_use]
    pub fn new(floating: &Floating<'_>, has_address: bool, now: MonotonicTime) -> Self {
        let earlier = floating.claim(floating.me).cloned().unwrap_or_default();
        let holds = if floating.record.is_routed { earlier.stage.holds() } else { has_address };
        let term = if holds && !earlier.stage.holds() { next_term(floating) } else { earlier.term };
        let stage = if holds { ClaimStage::Holding } else { ClaimStage::Standby };
        Self {
            claim: ClaimRecord { stage, term, problem: None, ..earlier },
            last_step: now,
            vacant_from: None,
            unanswered_probes: 0,
            has_given_way: false,
            next_probe: now,
            announcements: 0,
            last_announcement: now,
            next_announcement: now + WATCH_INTERVAL,
            conflict: None,
            last_stranger: now,
            last_minority: None,
            has_taken_cut_off: false,
            superseded_since: None,
            stage_end: now,
            rivals: BTreeSet::new(),
        }
    }

    /// What the node tells the others.
    #[must_use]
    pub fn claim(&self) -> &ClaimRecord {
        &self.claim
    }

    /// Whether the kernel should have the address.
    #[must_use]
    pub fn wants_address(&self, floating: &Floating<'_>) -> bool {
        floating.record.is_routed || self.claim.stage.holds()
    }

    /// When the next step is due, unless something happens earlier.
    #[must_use]
    pub fn next_step(&self) -> MonotonicTime {
        let soon = self.last_step + CONFLICT_INTERVAL;
        match (self.claim.stage, self.vacant_from) {
            (ClaimStage::Standby, None) => self.last_step + KEEPER_RENEWAL,
            (ClaimStage::Holding, _) => self.next_probe.min(self.next_announcement),
            (ClaimStage::Standby | ClaimStage::Closing | ClaimStage::Released, _) => soon,
        }
    }

    /// Decides what to do now, and returns the frames to send.
    pub fn step(
        &mut self,
        floating: &Floating<'_>,
        mut found: Surroundings,
        now: MonotonicTime,
    ) -> Vec<AddressFrame> {
        // Probes from before a pause of the daemon prove nothing.
        if now > self.last_step + KEEPER_RENEWAL {
            self.unanswered_probes = 0;
        }
        self.last_step = now;
        if 2 * floating.reachable_members <= floating.members {
            self.last_minority = Some(now);
        }
        self.has_taken_cut_off &= floating.is_cut_off();
        self.claim.hardware.clone_from(&found.hardware);
        // A machine with two interfaces on one network hears itself.
        found.heard.retain(|(_, sender)| !found.hardware.contains(sender));
        match self.claim.stage {
            ClaimStage::Standby => {}
            ClaimStage::Holding | ClaimStage::Closing => self.hold(floating, &found, now),
            ClaimStage::Released if floating.holder().is_some_and(|it| it != floating.me) => {
                self.give_up();
            }
            ClaimStage::Released if self.stage_end <= now => self.give_up(),
            ClaimStage::Released => {}
        }
        let mut frames = vec![];
        if self.claim.stage == ClaimStage::Standby {
            frames.extend(self.stand_by(floating, &found.heard, now));
        }
        if self.claim.stage.holds() {
            frames.extend(self.frames_of_holder(now));
        }
        if floating.record.is_routed { vec![] } else { frames }
    }

    /// Probes a vacant address in this node's turn, and takes it if nobody answers.
    fn stand_by(
        &mut self,
        floating: &Floating<'_>,
        heard: &[Heard],
        now: MonotonicTime,
    ) -> Option<AddressFrame> {
        let is_vacant = floating.living_holders().all(|it| it.node == floating.me);
        let place = floating.candidates().iter().position(|node| *node == floating.me);
        let place = match place {
            Some(place) if is_vacant && floating.may_move() => place,
            _ => {
                self.give_up();
                return None;
            }
        };
        let own = self.claim.hardware.first().copied();
        let mut vacant_from = self.vacant_from.unwrap_or(now);
        for &(frame, sender) in heard {
            let is_member = floating.claim_of_sender(sender).is_some();
            match frame {
                AddressFrame::Announcement => {
                    vacant_from = now + if is_member { MEMBER_RETRY } else { STRANGER_RETRY };
                    self.has_given_way = false;
                    self.claim.problem = (!is_member).then_some(ClaimProblem::InUse(sender));
                }
                // Of two machines that probe at once, the one with the higher address goes first. That counts only
                // once, as a holder that no longer receives anything keeps probing.
                AddressFrame::Probe if !self.has_given_way && own < Some(sender) => {
                    self.has_given_way = true;
                    self.unanswered_probes = 0;
                    self.next_probe = now + Millis(u64::from(PROBES) * PROBE_INTERVAL.0);
                }
                AddressFrame::Probe => {}
            }
        }
        self.vacant_from = Some(vacant_from);
        if now < vacant_from + Turn(place).delay(TURN_TIME) {
            self.unanswered_probes = 0;
            return None;
        }
        if now < self.next_probe {
            return None;
        }
        self.next_probe = now + PROBE_INTERVAL;
        if self.unanswered_probes < PROBES {
            self.unanswered_probes += 1;
            return Some(AddressFrame::Probe);
        }
        self.give_up();
        self.has_taken_cut_off = floating.is_cut_off();
        self.claim.stage = ClaimStage::Holding;
        self.claim.term = next_term(floating).max(self.claim.term.saturating_add(1));
        self.reannounce(now);
        None
    }

    /// Returns to the start of [`ClaimStage::Standby`].
    fn give_up(&mut self) {
        self.claim.stage = ClaimStage::Standby;
        self.claim.problem = None;
        self.vacant_from = None;
        self.unanswered_probes = 0;
        self.has_given_way = false;
        self.conflict = None;
        self.superseded_since = None;
        self.rivals.clear();
    }

    fn hold(&mut self, floating: &Floating<'_>, found: &Surroundings, now: MonotonicTime) {
        // An address that has expired may have another holder by now, so it is probed like any other.
        let has_expired = !found.has_address && !floating.record.is_routed;
        if has_expired
            || self.loses_conflict(floating, &found.heard, now)
            || self.is_superseded(floating, now)
        {
            return self.give_up();
        }
        if self.is_awaited(floating, &found.heard) {
            self.give_up();
            self.vacant_from = Some(now + SETTLING_TIME);
            return;
        }
        if let Some((_, result)) = found.job.clone().filter(|(term, _)| *term == self.claim.term) {
            self.claim.job_term = if result.is_ok() { self.claim.term } else { 0 };
            self.claim.problem = result.err().map(ClaimProblem::JobFailed);
        }
        // The view may not have this node's own claim yet, and then the order of the candidates is outdated.
        if floating.holder() != Some(floating.me) {
            return;
        }
        if floating.candidates().first().is_none_or(|first| *first == floating.me) {
            self.claim.stage = ClaimStage::Holding;
            self.outlast_rivals(floating);
        } else if floating.record.is_routed {
            self.give_up();
        } else {
            self.hand_over(found.is_deferring, now);
        }
    }

    /// Whether this node is cut off, and a node that it takes for dead asks for the address. That one is probably with
    /// the majority, where the data is. If it is not, the address must not move back and forth.
    fn is_awaited(&self, floating: &Floating<'_>, heard: &[Heard]) -> bool {
        floating.is_cut_off()
            && !self.has_taken_cut_off
            && heard.iter().any(|(frame, sender)| {
                let mut dead = floating.claimants.iter().filter(|it| it.is_dead);
                *frame == AddressFrame::Probe && dead.any(|it| it.claim.hardware.contains(sender))
            })
    }

    /// Defers new connections, lets the open ones finish, and then releases the address.
    fn hand_over(&mut self, is_deferring: bool, now: MonotonicTime) {
        if self.claim.stage == ClaimStage::Holding {
            self.claim.stage = ClaimStage::Closing;
            self.stage_end = now + CLOSING_TIME_MAX;
        }
        if is_deferring {
            self.stage_end = self.stage_end.min(now + CLOSING_TIME);
        }
        if self.stage_end <= now {
            self.give_up();
            self.claim.stage = ClaimStage::Released;
            self.stage_end = now + RELEASED_TIME;
        }
    }

    /// Starts a new term after another node has held the address meanwhile, as its job may have been the last to run.
    fn outlast_rivals(&mut self, floating: &Floating<'_>) {
        let others = || floating.claimants.iter().filter(|it| it.node != floating.me);
        let rivals = others().filter(|it| it.claim.stage.holds()).map(|it| it.node).collect();
        let has_rival_ended = floating.record.is_routed && !self.rivals.is_subset(&rivals);
        if has_rival_ended
            || others().any(|it| !it.claim.stage.holds() && self.claim.term <= it.claim.term)
        {
            self.claim.term = next_term(floating).max(self.claim.term.saturating_add(1));
        }
        self.rivals = rivals;
    }

    /// Whether a living node has taken the address after this one. On a local network, the two get some time to settle
    /// that by their frames.
    fn is_superseded(&mut self, floating: &Floating<'_>, now: MonotonicTime) -> bool {
        let own = (self.claim.term, floating.me);
        let mut others = floating.living_holders().filter(|it| it.node != floating.me);
        if !others.any(|it| own < (it.claim.term, it.node)) {
            self.superseded_since = None;
            return false;
        }
        let since = *self.superseded_since.get_or_insert(now);
        floating.record.is_routed || now - since >= SETTLING_TIME
    }

    /// Defends the address. Returns whether another member has answered for too long.
    fn loses_conflict(
        &mut self,
        floating: &Floating<'_>,
        heard: &[Heard],
        now: MonotonicTime,
    ) -> bool {
        self.conflict = self.conflict.filter(|(_, last)| now - *last < CONFLICT_END);
        if now - self.last_stranger >= SETTLING_TIME {
            self.claim.problem.take_if(|problem| matches!(problem, ClaimProblem::InUse(_)));
        }
        for &(frame, sender) in heard {
            let rival = floating.claim_of_sender(sender);
            let (AddressFrame::Announcement, Some(rival)) = (frame, rival) else {
                if frame == AddressFrame::Announcement {
                    self.claim.problem = Some(ClaimProblem::InUse(sender));
                    self.last_stranger = now;
                }
                // A probe may be the last frame of a second holder, whose clients must now come here.
                let defence = (now + PROBE_INTERVAL).max(self.last_announcement + DEFENCE_INTERVAL);
                self.next_announcement = self.next_announcement.min(defence);
                continue;
            };
            let since = self.conflict.map_or(now, |(since, _)| since);
            if now - since >= self.patience(rival, now) {
                return true;
            }
            // The first announcement tells the rival of the conflict. The others follow its last answer.
            self.reannounce(if since == now { now } else { now + PROBE_INTERVAL });
            self.next_probe = self.next_probe.min(now + CONFLICT_INTERVAL);
            self.conflict = Some((since, now));
        }
        false
    }

    /// How long this node lets another holder answer before it yields. The node that was with the majority waits
    /// longer, and then the one that has taken over from the other. Every node yields in the end, as the other one's
    /// daemon may hang.
    fn patience(&self, rival: &ClaimRecord, now: MonotonicTime) -> Millis {
        let was_in_majority = self.last_minority.is_none_or(|time| now - time >= SETTLING_TIME);
        let has_taken_over = rival.stage.holds() && rival.term < self.claim.term;
        Millis(PATIENCE_STEP.0 * (2 * u64::from(was_in_majority) + u64::from(has_taken_over)))
    }

    fn reannounce(&mut self, first: MonotonicTime) {
        self.announcements = 0;
        self.next_announcement = first;
    }

    fn frames_of_holder(&mut self, now: MonotonicTime) -> Vec<AddressFrame> {
        let mut frames = vec![];
        if self.next_announcement <= now {
            let index = self.announcements.min(ANNOUNCEMENT_DELAYS.len() - 1);
            self.announcements = index + 1;
            self.last_announcement = now;
            self.next_announcement = now + ANNOUNCEMENT_DELAYS[index];
            frames.push(AddressFrame::Announcement);
        }
        if self.next_probe <= now {
            self.next_probe =
                now + if self.conflict.is_some() { CONFLICT_INTERVAL } else { WATCH_INTERVAL };
            frames.push(AddressFrame::Probe);
        }
        frames
    }
}

fn next_term(floating: &Floating<'_>) -> u64 {
    floating.last_term().saturating_add(1)
}

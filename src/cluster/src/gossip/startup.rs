//! The startup of a member. Before it writes to the replicated state, it compares its state with other members. If its
//! data directory was restored from a backup, it joins the cluster again.

use fizz_model::{Millis, NodeId, Now};

use super::{
    Gossip, Output,
    startup_phase::{STARTUP_INTERVAL, StartupPhase},
};
use crate::state::ClusterState;

/// The number of members to compare with at the start, or all if there are fewer: a single one may have missed what
/// this member wrote after the backup.
const STARTUP_PEERS: usize = 8;

/// How long a starting member waits for others to compare with, before it continues without them.
const STARTUP_MAX: Millis = Millis(3_000);

/// The number of writers from which a member keeps its writer id without proof of a restore. Each id stays in every version
/// vector, and a daemon may restart thousands of times while a member is down.
const WRITERS_MAX: usize = 1_024;

impl Gossip {
    /// Starts exchanges until the member is ready. It becomes ready without them if no other member answers in time.
    pub(super) fn advance_startup(&mut self, state: &ClusterState, now: Now) {
        if self.has_synced() || self.has_left {
            return;
        }
        let is_rejoining = self.startup_phase == StartupPhase::Rejoining;
        let is_alone = self.swim.living_members().len() < 2;
        let has_timed_out =
            self.started_at + STARTUP_MAX <= now.monotonic && !self.fetches.is_active();
        let needs_exchange =
            |node: &&NodeId| **node != self.me && (is_rejoining || !self.has_compared_with(node));
        let mut peers: Vec<NodeId> =
            self.swim.living_members().iter().filter(needs_exchange).copied().collect();
        let compared = self.synced_with.intersection(&self.reported_last_write).count();
        let has_compared = peers.is_empty() || compared >= STARTUP_PEERS;
        // A member that joins again may not write until it is admitted, however long that takes.
        if !is_rejoining && (is_alone || has_timed_out || has_compared) {
            return self.end_comparison(state);
        }
        if self.last_exchange_at.is_some_and(|time| now.monotonic < time + STARTUP_INTERVAL) {
            return;
        }
        self.last_exchange_at = Some(now.monotonic);
        let peer_count = peers.len().min(if is_rejoining { 1 } else { STARTUP_PEERS });
        for _ in 0..peer_count {
            let peer = peers.swap_remove(self.random.below(peers.len()));
            if !is_rejoining {
                self.start_exchange(peer, state, now);
            } else if !self.fetches.is_active() && self.fetches.start_rejoin(peer, now.monotonic) {
                self.outputs.push(Output::Rejoin(peer));
            }
        }
    }

    /// Lets this member write. If a member that has not answered may have more of its writes, it takes a new writer id.
    fn end_comparison(&mut self, state: &ClusterState) {
        let has_reported = |id: NodeId| id == self.me || self.reported_last_write.contains(&id);
        let is_verified = self.last_own_write == 0
            || self.reported_last_write.len() >= STARTUP_PEERS
            || state.members().all(|(id, _)| has_reported(id));
        if is_verified {
            self.state_at_start = None;
        } else if state.version_vector().iter().count() < WRITERS_MAX {
            self.outputs.push(Output::RestorePossible);
        }
        self.become_ready();
    }

    /// Whether this member has applied everything that another member has, and knows the last of its own writes there.
    fn has_compared_with(&self, peer: &NodeId) -> bool {
        self.synced_with.contains(peer) && self.reported_last_write.contains(peer)
    }

    /// Checks the last of this member's writes that another member has. If it is newer than the last one on disk, the
    /// data directory was restored from a backup.
    pub(super) fn detect_own_lost_writes(&mut self, last_write: u64) {
        if last_write > self.last_own_write {
            self.note_restored();
        }
    }

    /// Makes a member that has not written since its start join again, as its data directory was restored from a backup.
    pub(super) fn note_restored(&mut self) {
        if self.startup_phase != StartupPhase::Comparing {
            return;
        }
        self.startup_phase = StartupPhase::Rejoining;
        self.last_exchange_at = None;
        self.outputs.push(Output::RestoredFromBackup);
    }

    pub(super) fn become_ready(&mut self) {
        if !self.has_synced() {
            self.startup_phase = StartupPhase::Ready;
            self.outputs.push(Output::InitialSyncDone);
        }
    }
}

//! Isolation: this member receives no messages at all, so that all others are unreachable for it. They are marked so at
//! once, because probing them one by one would take minutes in a large cluster.

use fizz_model::{Millis, NodeId, NodeState, Now};

use super::{Swim, connectivity::Connectivity, suspicion::Suspicion};

/// This member is isolated after this many times `suspicion_timeout` without any message. If a quarter of all packets
/// is lost, that happens by chance only once in hours.
const ISOLATION_TIMEOUT_FACTOR: u64 = 2;

impl Swim {
    /// Handles a failed probe, if no message has arrived since it was sent.
    pub(super) fn note_unanswered_probe(&mut self) {
        if self.connectivity == Connectivity::Connected {
            self.connectivity = Connectivity::IsolatedFrom(
                self.last_heard
                    + Millis(self.config.suspicion_timeout.0 * ISOLATION_TIMEOUT_FACTOR),
            );
        }
    }

    /// Restarts the isolation timeout after this process was suspended and could not receive messages.
    pub(super) fn restart_isolation_timeout(&mut self, now: Now) {
        self.last_heard = now.monotonic;
        if self.connectivity != Connectivity::Isolated {
            self.connectivity = Connectivity::Connected;
        }
    }

    /// Marks all living members as unreachable once the timeout is over. This is not gossiped: no member could receive
    /// it, and the fault may be this node's own.
    pub(super) fn check_isolation(&mut self, now: Now) {
        if self.connectivity.due().is_none_or(|deadline| now.monotonic < deadline) {
            return;
        }
        self.connectivity = Connectivity::Isolated;
        let is_alive = |node: &NodeId| self.state(*node) == Some(NodeState::Alive);
        let alive: Vec<NodeId> = self.members.living().iter().copied().filter(is_alive).collect();
        for node in alive {
            if !self.suspicions.contains(node) {
                self.suspicions.insert(node, Suspicion::due_to_isolation(now.monotonic));
            }
            self.mark_unreachable(node, now);
        }
    }

    /// A message has arrived: members that were unreachable only because of this member's isolation are alive again.
    pub(super) fn note_message_received(&mut self, now: Now) {
        let previous = std::mem::replace(&mut self.connectivity, Connectivity::Connected);
        self.last_heard = now.monotonic;
        if previous != Connectivity::Isolated {
            return;
        }
        let isolated = self
            .suspicions
            .iter()
            .filter(|(_, suspicion)| suspicion.is_due_to_isolation)
            .map(|(node, _)| node);
        for node in isolated.collect::<Vec<NodeId>>() {
            self.suspicions.remove(node);
            self.set_state(node, NodeState::Alive, now);
        }
    }
}

//! Reconnects a member whose datagrams the others reject: it has none of their keys, or its incarnation is older than one
//! that they have seen. Both happen when a data directory is restored from a backup.
//!
//! The member can't tell that from a partition. So it regularly offers its own key as proof to members that do not
//! answer, over a stream. One that has reason to reject its datagrams sends its whole state, with a copy of the
//! cluster's key in it. `docs/protocol/keys.md`, "Reconnecting", has the argument for why nobody else gains by this.

use std::{collections::BTreeSet, sync::Arc};

use fizz_model::{NodeId, NodeState, Now};

use super::{Fetched, Gossip, Output, WholeState};
use crate::{state::ClusterState, swim};

/// The largest number of members that one attempt tries.
const MEMBERS_TRIED_MAX: usize = 8;

impl Gossip {
    /// Asks for streams to members that do not answer, if an attempt is due.
    pub(super) fn reconnect_if_due(&mut self, now: Now) {
        let has_synced = self.has_synced();
        if !self.reconnect_schedule.take_attempt(has_synced, now.monotonic) {
            return;
        }
        let is_cut_off = self.reconnect_schedule.is_cut_off(now.monotonic);
        // Several members may be locked out together. They take turns, so that a dead member costs a large cluster no
        // more than a small one.
        let living = self.swim.living_members().len();
        if !is_cut_off && (self.writers.len() < living || self.random.below(living) != 0) {
            return;
        }
        let silent =
            self.swim.states().filter(|(_, state, _)| is_cut_off || *state == NodeState::Dead);
        let mut silent: Vec<NodeId> = silent.map(|(id, ..)| id).collect();
        for _ in 0..silent.len().min(MEMBERS_TRIED_MAX) {
            let member = silent.swap_remove(self.random.below(silent.len()));
            self.outputs.push(Output::Reconnect(member));
        }
    }

    /// Merges the state of a member that has let this one reconnect.
    pub(super) fn handle_reconnection(
        &mut self,
        peer: NodeId,
        WholeState { writes, inventory }: WholeState,
        state: &mut Arc<ClusterState>,
        now: Now,
    ) {
        // A member that is starting gets the time to compare its state under the new key.
        self.started_at = now.monotonic;
        self.merge_fetched(peer, writes, Fetched::Full(inventory), false, state, now);
        // They only seemed dead. This member would replace all of their containers before they have heard it again.
        let dead = self.swim.states().filter(|(_, state, _)| *state == NodeState::Dead);
        let dead: BTreeSet<NodeId> = dead.map(|(id, ..)| id).collect();
        for id in &dead {
            self.handle_swim(swim::Input::MemberRemoved(*id), now);
        }
        self.members_changed(&dead, state, now);
    }
}

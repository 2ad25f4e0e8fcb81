//! Applies the writes of other members to the replicated state. Most are applied one by one, but the writes of one
//! deployment of a project are held back and applied together (see [`super::hold_back`]).
//!
//! Writes arrive by broadcast, by an exchange in packets, or by a fetch over a stream.

use std::sync::Arc;

use fizz_model::{NodeId, Now};

use super::{Fetched, Gossip, Output, hold_back::is_held_back};
use crate::state::{ClusterState, SetBack, StateUpdate, UnreadableWrites, VersionVector, Write};

/// The outcome of a received write.
pub(super) enum DeliveryOutcome {
    /// The state has it.
    Applied,
    /// It waits in the hold-back queue.
    HeldBack(Write),
    /// The state could not apply it yet. It comes again with the next exchange.
    Dropped,
}

impl Gossip {
    /// Applies a write, or holds it back.
    pub(super) fn receive_write(
        &mut self,
        write: Write,
        state: &mut Arc<ClusterState>,
        now: Now,
    ) -> DeliveryOutcome {
        if state.has_seen(write.dot) {
            return DeliveryOutcome::Applied;
        }
        let writer_id = state.writer_id();
        let last_own_write = if write.dot.writer == writer_id {
            write.dot.sequence
        } else {
            write.past.last_sequence(writer_id)
        };
        self.detect_own_lost_writes(last_own_write);
        if is_held_back(&write.change) {
            self.last_change_at = now.monotonic;
            self.hold_back.hold(write.clone(), now.monotonic);
            return DeliveryOutcome::HeldBack(write);
        }
        if self.apply_all(vec![write], state, now) {
            DeliveryOutcome::Applied
        } else {
            DeliveryOutcome::Dropped
        }
    }

    /// Applies writes to the state, in one update. Returns whether none was deferred.
    fn apply_all(&mut self, writes: Vec<Write>, state: &mut Arc<ClusterState>, now: Now) -> bool {
        if writes.is_empty() {
            return true;
        }
        let (update, has_applied_all) = Arc::make_mut(state).apply_writes(writes, now.wall);
        self.state_updated(update, now);
        has_applied_all
    }

    /// Delivers the held-back writes that are ready.
    pub(super) fn deliver_ready_writes(&mut self, state: &mut Arc<ClusterState>, now: Now) {
        loop {
            let writes = self.hold_back.take_ready(state, now.monotonic);
            if writes.is_empty() {
                return;
            }
            self.apply_all(writes, state, now);
        }
    }

    /// Delivers the held-back writes that an exchange or a fetch brought. `peer_vector`: the peer's version
    /// vector. Returns whether all were delivered; otherwise `peer_vector` must not be merged.
    pub(super) fn deliver_held_back_writes(
        &mut self,
        writes: Vec<Write>,
        peer_vector: &VersionVector,
        state: &mut Arc<ClusterState>,
        now: Now,
    ) -> bool {
        let (complete, partial) = self.hold_back.split(writes, peer_vector, state, now.monotonic);
        self.apply_all(complete, state, now) && partial.is_empty()
    }

    /// Merges the version vector of a peer after all of its writes were received. Entries that depend on writes in an
    /// encoding too new for this member are left out.
    pub(super) fn merge_version_vector(
        &mut self,
        peer: NodeId,
        peer_vector: &VersionVector,
        unreadable_writes: &UnreadableWrites,
        state: &mut Arc<ClusterState>,
        now: Now,
    ) {
        if unreadable_writes.is_empty() {
            self.note_caught_up(peer);
        }
        self.merge_vector(&unreadable_writes.joinable_part(peer_vector), state, now);
    }

    fn merge_vector(
        &mut self,
        peer_vector: &VersionVector,
        state: &mut Arc<ClusterState>,
        now: Now,
    ) {
        if !state.version_vector().covers(peer_vector) {
            let update = Arc::make_mut(state).join(peer_vector);
            self.state_updated(update, now);
            self.deliver_ready_writes(state, now);
        }
    }

    /// Reports an update of the state that came from other members.
    fn state_updated(&mut self, update: StateUpdate, now: Now) {
        if !update.is_empty() {
            self.last_change_at = now.monotonic;
            self.outputs.push(Output::StateChanged(update));
        }
    }

    /// Starts to fetch what this member lacks from a peer, unless such a fetch is in progress.
    pub(super) fn start_fetch(&mut self, peer: NodeId, now: Now) {
        if self.fetches.start(peer, now.monotonic) {
            self.outputs.push(Output::Fetch(peer));
        }
    }

    /// Handles the end of a fetch. `fetched` is `None` if it failed.
    pub(super) fn handle_fetch_end(
        &mut self,
        peer: NodeId,
        fetched: Option<Fetched>,
        state: &mut Arc<ClusterState>,
        now: Now,
    ) {
        let Some(fetch) = self.fetches.end(peer) else { return };
        if let Some(fetched) = fetched {
            self.merge_fetched(peer, fetch.writes, fetched, fetch.is_rejoin, state, now);
        }
        if fetch.needs_refetch {
            self.start_fetch(peer, now);
        }
    }

    /// Applies all that a peer has sent over a stream, unless the peer was set back: it may then have written to records
    /// that were removed, and must catch up first.
    pub(super) fn merge_fetched(
        &mut self,
        peer: NodeId,
        writes: Vec<Write>,
        fetched: Fetched,
        is_rejoin: bool,
        state: &mut Arc<ClusterState>,
        now: Now,
    ) {
        // The peer may have kept the stream open across its removal.
        if state.has_left(peer) {
            return;
        }
        let peer_vector = Arc::new(fetched.version_vector().clone());
        let set_back = match &fetched {
            Fetched::Full(inventory) if inventory.is_ahead_of_restored(state) => {
                let at_start = Arc::clone(self.state_at_start.as_ref().unwrap_or(state));
                Some(SetBack::new(self.me, at_start, inventory, &writes))
            }
            Fetched::Full(_) | Fetched::Delta(_) | Fetched::Partial(..) => None,
        };
        if set_back.is_some() {
            self.note_restored();
        } else if !state.can_send_delta(&peer_vector) {
            return self.note_peer_vector(peer, peer_vector, false, state, now);
        }
        self.detect_own_lost_writes(peer_vector.last_sequence(state.writer_id()));
        if !self.deliver_fetched_writes(writes, &peer_vector, state, now) {
            return;
        }
        match (fetched, set_back) {
            (Fetched::Delta(_), _) => {
                let none = UnreadableWrites::default();
                self.merge_version_vector(peer, &peer_vector, &none, state, now);
            }
            (Fetched::Partial(_, unreadable), _) => {
                self.merge_version_vector(peer, &peer_vector, &unreadable, state, now);
            }
            // Catching up takes writes, which must wait until this member is admitted again.
            (Fetched::Full(_), Some(_)) if !is_rejoin && !self.has_synced() => return,
            (Fetched::Full(inventory), set_back) => {
                let own = Arc::make_mut(state);
                let update = match set_back {
                    Some(set_back) => own.catch_up(&inventory, &set_back, now.wall),
                    None if is_rejoin => own.join_cluster(&inventory, now.wall),
                    None => own.merge_full_state(&inventory),
                };
                let writes = update.new_writes().to_vec();
                self.note_caught_up(peer);
                self.state_updated(update, now);
                if is_rejoin {
                    self.become_ready();
                }
                self.broadcast_writes(&writes, state.encoding_version());
            }
        }
        self.note_peer_vector(peer, peer_vector, false, state, now);
    }

    /// Applies the writes of a fetch. Returns whether the state has all of them now.
    fn deliver_fetched_writes(
        &mut self,
        writes: Vec<Write>,
        peer_vector: &VersionVector,
        state: &mut Arc<ClusterState>,
        now: Now,
    ) -> bool {
        let mut held_back_writes = vec![];
        let mut is_complete = true;
        for write in writes {
            match self.receive_write(write, state, now) {
                DeliveryOutcome::Applied => {}
                DeliveryOutcome::HeldBack(write) => held_back_writes.push(write),
                DeliveryOutcome::Dropped => is_complete = false,
            }
        }
        self.deliver_ready_writes(state, now);
        is_complete && self.deliver_held_back_writes(held_back_writes, peer_vector, state, now)
    }
}

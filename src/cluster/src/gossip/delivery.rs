//! Applies the writes of other members to the replicated state. Most are applied one by one, but the writes of one
//! deployment of a project are held back and applied together (see [`super::hold_back`]).
//!
//! Writes arrive by broadcast, by an exchange in packets, or by a fetch over a stream.

use std::sync::Arc;

use fizz_model::{NodeId, Now};

use super::{Fetched, Gossip, Output, hold_back::is_held_back};
use crate::state::{ClusterState, StateUpdate, UnreadableWrites, VersionVector, Write};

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

    pub(super) fn handle_fetched_writes(
        &mut self,
        peer: NodeId,
        writes: Vec<Write>,
        state: &mut Arc<ClusterState>,
        now: Now,
    ) {
        for write in writes {
            match self.receive_write(write, state, now) {
                DeliveryOutcome::Applied => {}
                DeliveryOutcome::HeldBack(write) => self.fetches.keep_write(peer, write),
                DeliveryOutcome::Dropped => self.fetches.mark_incomplete(peer),
            }
        }
        self.deliver_ready_writes(state, now);
    }

    /// Handles the end of a fetch. `fetched` is `None` if it failed.
    pub(super) fn handle_fetch_end(
        &mut self,
        peer: NodeId,
        fetched: Option<Fetched>,
        state: &mut Arc<ClusterState>,
        now: Now,
    ) {
        let Some(mut fetch) = self.fetches.end(peer) else { return };
        let held_back_writes = std::mem::take(&mut fetch.held_back_writes);
        let complete = match fetched {
            Some(fetched) if !fetch.is_incomplete => {
                // The inventory of a full state has the peer's version vector, and the dots of all its live writes.
                let peer_vector = match &fetched {
                    Fetched::Delta(peer_vector) | Fetched::Partial(peer_vector, _) => peer_vector,
                    Fetched::Full(inventory) => inventory.version_vector(),
                };
                let is_delivered =
                    self.deliver_held_back_writes(held_back_writes, peer_vector, state, now);
                is_delivered.then_some(fetched)
            }
            _ => None,
        };
        match complete {
            Some(Fetched::Delta(peer_vector)) => {
                self.merge_version_vector(
                    peer,
                    &peer_vector,
                    &UnreadableWrites::default(),
                    state,
                    now,
                );
                self.note_peer_vector(peer, Arc::new(peer_vector), false, state);
            }
            Some(Fetched::Partial(peer_vector, unreadable_writes)) => {
                self.merge_version_vector(peer, &peer_vector, &unreadable_writes, state, now);
                self.note_peer_vector(peer, Arc::new(peer_vector), false, state);
            }
            Some(Fetched::Full(inventory)) if fetch.is_rejoin => {
                self.note_caught_up(peer);
                let update = Arc::make_mut(state).join_cluster(&inventory, now.wall);
                let writes = update.new_writes().to_vec();
                self.state_updated(update, now);
                self.become_ready();
                self.broadcast_writes(&writes, state.encoding_version());
            }
            Some(Fetched::Full(inventory)) => {
                self.note_caught_up(peer);
                let update = Arc::make_mut(state).merge_full_state(&inventory);
                self.state_updated(update, now);
                let peer_vector = Arc::new(inventory.version_vector().clone());
                self.note_peer_vector(peer, peer_vector, false, state);
            }
            None => {}
        }
        if fetch.needs_refetch {
            self.start_fetch(peer, now);
        }
    }
}

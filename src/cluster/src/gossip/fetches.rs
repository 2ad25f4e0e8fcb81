//! Tracks fetches, and the announcements that wait for them.
//!
//! A *fetch* downloads the missing writes from another member over a stream. An *announcement* is a broadcast with only
//! a dot, for a write that is too large for a packet. A member forwards it once it has fetched the write.

use std::collections::BTreeMap;

use fizz_model::{Millis, MonotonicTime, NodeId};

use super::broadcast_range::BroadcastRange;
use crate::state::{Dot, Write};

/// How long an announcement waits for its write. After that, anti-entropy must find the write.
const ANNOUNCEMENT_AGE_MAX: Millis = Millis(10_000);

/// The maximum number of waiting announcements.
const ANNOUNCEMENTS_MAX: usize = 1_024;

/// The fetches in progress.
#[derive(Clone, Debug, Default)]
pub(super) struct Fetches {
    active: BTreeMap<NodeId, Fetch>,
    announcements: BTreeMap<Dot, Announcement>,
}

/// A fetch from one member.
#[derive(Clone, Debug)]
pub(super) struct Fetch {
    started_at: MonotonicTime,
    /// Whether this member joins the cluster again by this fetch.
    pub(super) is_rejoin: bool,
    /// Whether to fetch again, because of an announcement that arrived after the start.
    pub(super) needs_refetch: bool,
    /// The received writes. They are applied at the end, as only that shows whether their sender was set back.
    pub(super) writes: Vec<Write>,
}

/// An announcement for a write that this member does not have yet.
#[derive(Clone, Debug)]
struct Announcement {
    received_at: MonotonicTime,
    /// The ranges of node ids to forward the announcement in.
    ranges: Vec<BroadcastRange>,
}

impl Fetches {
    /// Starts a fetch from a member, unless one is in progress. That one is repeated after its end, as it may miss
    /// newer writes. Returns whether a fetch was started.
    pub(super) fn start(&mut self, peer: NodeId, now: MonotonicTime) -> bool {
        if let Some(fetch) = self.active.get_mut(&peer) {
            fetch.needs_refetch |= fetch.started_at < now;
            return false;
        }
        let fetch =
            Fetch { started_at: now, is_rejoin: false, needs_refetch: false, writes: vec![] };
        self.active.insert(peer, fetch);
        true
    }

    /// Starts the fetch with which this member joins the cluster again, unless a fetch is in progress. Returns whether
    /// it was started.
    pub(super) fn start_rejoin(&mut self, peer: NodeId, now: MonotonicTime) -> bool {
        let has_started = self.start(peer, now);
        if has_started && let Some(fetch) = self.active.get_mut(&peer) {
            fetch.is_rejoin = true;
        }
        has_started
    }

    /// Whether any fetch is in progress.
    pub(super) fn is_active(&self) -> bool {
        !self.active.is_empty()
    }

    /// Keeps writes until the end of a fetch.
    pub(super) fn keep_writes(&mut self, peer: NodeId, mut writes: Vec<Write>) {
        if let Some(fetch) = self.active.get_mut(&peer) {
            fetch.writes.append(&mut writes);
        }
    }

    /// Ends a fetch.
    pub(super) fn end(&mut self, peer: NodeId) -> Option<Fetch> {
        self.active.remove(&peer)
    }

    /// Adds an announcement, to be forwarded within a range once its write has arrived.
    pub(super) fn add_announcement(&mut self, dot: Dot, range: BroadcastRange, now: MonotonicTime) {
        self.announcements
            .retain(|_, announcement| now < announcement.received_at + ANNOUNCEMENT_AGE_MAX);
        if self.announcements.len() >= ANNOUNCEMENTS_MAX {
            return;
        }
        let announcement = self
            .announcements
            .entry(dot)
            .or_insert(Announcement { received_at: now, ranges: vec![] });
        announcement.ranges.push(range);
    }

    /// Removes and returns the announcements whose writes have arrived.
    pub(super) fn take_arrived(
        &mut self,
        has_arrived: impl Fn(Dot) -> bool,
    ) -> Vec<(Dot, Vec<BroadcastRange>)> {
        let arrived: Vec<Dot> =
            self.announcements.keys().copied().filter(|dot| has_arrived(*dot)).collect();
        let mut taken = vec![];
        for dot in arrived {
            if let Some(announcement) = self.announcements.remove(&dot) {
                taken.push((dot, announcement.ranges));
            }
        }
        taken
    }
}

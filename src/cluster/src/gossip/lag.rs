//! Finds members that answer probes, but do not get the writes of others: their disk hangs, or their streams do not work.

use std::{collections::BTreeMap, sync::Arc};

use fizz_model::{Millis, MonotonicTime, NodeId};

use crate::state::{ClusterState, Digest, VersionVector};

/// How long a member may lack a write of another.
pub const LAG_MAX: Millis = Millis::from_secs(60);

/// Who has lacked whose writes, and since when.
#[derive(Debug, Default)]
pub(super) struct Lags {
    /// The peers whose state differs from this member's.
    peers: BTreeMap<NodeId, PeerLag>,
    /// A peer that has writes which this member lacks.
    own: Option<(NodeId, Lag)>,
}

#[derive(Debug)]
struct PeerLag {
    lag: Lag,
    /// The peer's digest when the lag began.
    digest: Digest,
}

#[derive(Debug)]
struct Lag {
    since: MonotonicTime,
    /// The writes that the other side had then.
    missing: Arc<VersionVector>,
    /// Whether some were seen to be missing after [`LAG_MAX`].
    is_overdue: bool,
}

impl Lag {
    fn new(missing: Arc<VersionVector>, now: MonotonicTime) -> Self {
        Self { since: now, missing, is_overdue: false }
    }

    fn note_still_missing(&mut self, now: MonotonicTime) {
        self.is_overdue = now - self.since >= LAG_MAX;
    }
}

impl Lags {
    /// Records the digest in a peer's ack.
    pub(super) fn record_digest(
        &mut self,
        peer: NodeId,
        digest: Digest,
        state: &ClusterState,
        now: MonotonicTime,
    ) {
        self.check_own(state, now);
        if digest == state.digest() {
            self.peers.remove(&peer);
            return;
        }
        let new = || PeerLag { lag: Lag::new(state.version_vector_shared(), now), digest };
        let known = self.peers.entry(peer).or_insert_with(new);
        // A peer whose disk hangs ends no exchange, so its unchanged digest is the only evidence.
        if known.digest == digest {
            known.lag.note_still_missing(now);
        }
    }

    /// Records a peer's version vector.
    pub(super) fn record_vector(
        &mut self,
        peer: NodeId,
        vector: &Arc<VersionVector>,
        state: &ClusterState,
        now: MonotonicTime,
    ) {
        if let Some(known) = self.peers.get_mut(&peer) {
            if vector.covers(&known.lag.missing) {
                self.peers.remove(&peer);
            } else {
                known.lag.note_still_missing(now);
            }
        }
        // The writes of a peer that was set back are not accepted.
        if self.own.is_none()
            && state.can_send_delta(vector)
            && !state.version_vector().covers(vector)
        {
            self.own = Some((peer, Lag::new(Arc::clone(vector), now)));
        }
    }

    fn check_own(&mut self, state: &ClusterState, now: MonotonicTime) {
        self.own.take_if(|(_, lag)| state.version_vector().covers(&lag.missing));
        if let Some((_, lag)) = &mut self.own {
            lag.note_still_missing(now);
        }
    }

    /// Forgets a peer that does not answer, or has restarted.
    pub(super) fn forget(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
        self.own.take_if(|(ahead, _)| *ahead == peer);
    }

    /// Each member that has lacked writes for [`LAG_MAX`], with a member that has them.
    pub(super) fn overdue(&self, me: NodeId) -> impl Iterator<Item = (NodeId, NodeId)> {
        let peers = self.peers.iter().filter(|(_, known)| known.lag.is_overdue);
        let own = self.own.iter().filter(|(_, lag)| lag.is_overdue);
        peers.map(move |(peer, _)| (*peer, me)).chain(own.map(move |(ahead, _)| (me, *ahead)))
    }
}

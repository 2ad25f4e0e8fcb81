//! What a node has found out about other members.

use fizz_doctor::{FactResult, Peer, UnexaminedPeer};

/// The results of examining members.
pub(super) struct PeerFacts {
    pub(super) examined: FactResult<Vec<Peer>>,
    pub(super) unexamined: Vec<UnexaminedPeer>,
}

impl PeerFacts {
    pub(super) fn unknown(why: impl Into<String>) -> Self {
        Self { examined: Err(why.into()), unexamined: vec![] }
    }
}

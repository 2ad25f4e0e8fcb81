//! What the two sides of an attempt to reconnect tell each other.

use std::{collections::BTreeSet, net::SocketAddr};

use fizz_cluster::{
    gossip::{DatagramNumber, Epoch},
    state::VersionVector,
};
use fizz_model::NodeId;

/// An attempt to reconnect through a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reconnect {
    /// The member.
    pub through: NodeId,
    /// The address at which it was last known.
    pub address: SocketAddr,
    /// What this node tells it.
    pub standing: Standing,
}

/// What a member that reconnects tells about itself. The default is that of a member that has nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The writes that it has.
    pub version_vector: VersionVector,
    /// Its newest key.
    pub epoch: Epoch,
    /// The number of its last datagram.
    pub last_datagram: DatagramNumber,
}

/// What a member needs to be heard again, besides the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lockout {
    /// The keys of which the state has no copy for the member yet.
    pub missing_keys: BTreeSet<Epoch>,
    /// The highest number among the member's datagrams that this node has accepted.
    pub last_datagram: DatagramNumber,
}

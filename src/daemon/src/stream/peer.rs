//! The node at the other end of an encrypted TCP stream.

use fizz_model::NodeId;

/// The node at the other end, which has proved its identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The node.
    pub id: NodeId,
    /// The node's Fizz version, with the newest encoding version (format of the replicated records) that it reads.
    pub version: String,
}

//! The messages of the SWIM protocol, by which members detect each other's failures.

use fizz_model::NodeId;

/// A member's SWIM incarnation: the Unix time of its start in seconds, plus one for each time that it has refuted a
/// suspicion. A claim about a higher incarnation overrides all claims about lower ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Incarnation(pub u32);

/// A SWIM message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The kind of the message, with its fields.
    pub kind: MessageKind,
    /// The piggybacked membership updates.
    pub updates: Vec<MembershipUpdate>,
}

/// The kind of a message. The sender of a ping or ping-req chooses a probe number, which the answer repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageKind {
    /// Checks whether the receiver is alive.
    Ping {
        /// The probe number.
        probe_number: u16,
        /// The sender's incarnation.
        incarnation: Incarnation,
        /// The receiver's incarnation that the sender considers suspected, dead or left; `None` if it considers the
        /// receiver alive. Lifeguard's buddy system: a suspected member is informed first.
        suspected_incarnation: Option<Incarnation>,
    },
    /// The answer to a ping.
    Ack {
        /// The probe number of the ping that this answers.
        probe_number: u16,
        /// The sender's incarnation.
        incarnation: Incarnation,
    },
    /// Asks the receiver to ping a member that does not answer the sender.
    PingReq {
        /// The probe number.
        probe_number: u16,
        /// The member to ping.
        target: NodeId,
    },
    /// The indirect ack: the member answered the receiver of a `PingReq`.
    IndirectAck {
        /// The probe number of the ping-req that this answers.
        probe_number: u16,
        /// The target's incarnation.
        incarnation: Incarnation,
    },
    /// The member did not answer the receiver of a `PingReq` either. Lifeguard's nack: it shows the sender of the
    /// `PingReq` that its own connection works.
    Nack {
        /// The probe number of the ping-req that this answers.
        probe_number: u16,
    },
}

/// An update about a member's state, which is gossiped to all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MembershipUpdate {
    /// The member that the update is about.
    pub member: NodeId,
    /// The member's incarnation to which the claim applies.
    pub incarnation: Incarnation,
    /// The claimed state.
    pub claim: MemberClaim,
}

/// The claimed state of a member. Within one incarnation a later variant overrides an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberClaim {
    /// The member is alive.
    Alive,
    /// The member does not answer.
    Suspected {
        /// The member that suspects it.
        accuser: NodeId,
        /// The number of other members that did not reach it either.
        confirmations: u8,
    },
    /// The member is dead.
    Dead,
    /// The member has announced that it leaves the cluster.
    Left,
}

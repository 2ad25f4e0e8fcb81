//! The records with which the nodes of a group agree on the one member that is taken away next.
//! `docs/decisions/036-members-leave-in-turns.md` has the reasons.

use std::{collections::BTreeMap, fmt};

use fizz_model::{ContainerId, GroupName, NodeId, ProjectName, ServiceName, Slot};
use serde::{Deserialize, Serialize};

use crate::state::{codec_error::CodecError, lists::List};

/// A member of a group: a replica of one of its services.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MemberId {
    /// The replica's service.
    pub service: ServiceName,
    /// The replica's number.
    pub slot: Slot,
}

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.service, self.slot)
    }
}

/// Why a member is taken away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disruption {
    /// It gets another template.
    Update,
    /// A user has asked for its restart.
    Restart,
    /// It is stopped or removed.
    Stop,
    /// It gets another container from the same template: on another node, or because it is unhealthy.
    Replace,
    /// It is paused while its data is copied.
    Pause,
}

/// A group, and one of the nodes that run its members.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TurnKey {
    /// The group's project.
    pub project: ProjectName,
    /// The group's name.
    pub group: GroupName,
    /// The only node that writes the record.
    pub node: NodeId,
}

/// What a node wants to do to the members of a group, and what it has seen of the other nodes' tickets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TurnRecord {
    /// The highest ticket number that the node has seen. Its later tickets have higher ones.
    pub seen: u64,
    /// Its place in the queue, while it waits for its turn or has it.
    pub ticket: Option<Ticket>,
    /// Its containers that wait to be stopped or paused.
    pub waiting: BTreeMap<ContainerId, Disruption>,
}

/// A node's place in the queue of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticket {
    /// The lowest number has the turn. Of equal numbers, that of the lowest node id has it.
    pub number: u64,
    /// The member that the node takes away in its turn.
    pub member: MemberId,
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct TurnEncoding {
    seen: u64,
    ticket: Option<(u64, MemberEncoding)>,
    waiting: List<(u128, u8)>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct MemberEncoding(String, u32);

impl From<&TurnRecord> for TurnEncoding {
    fn from(turn: &TurnRecord) -> Self {
        Self {
            seen: turn.seen,
            ticket: turn.ticket.as_ref().map(|ticket| (ticket.number, (&ticket.member).into())),
            waiting: List(turn.waiting.iter().map(|(id, cause)| (id.0, cause.encode())).collect()),
        }
    }
}

impl TurnEncoding {
    pub(in crate::state) fn into_record(self) -> Result<TurnRecord, CodecError> {
        let ticket = match self.ticket {
            Some((number, member)) => Some(Ticket { number, member: member.into_id()? }),
            None => None,
        };
        let waiting = self.waiting.0.into_iter();
        let waiting = waiting.map(|(id, cause)| Ok((ContainerId(id), Disruption::decode(cause)?)));
        Ok(TurnRecord {
            seen: self.seen,
            ticket,
            waiting: waiting.collect::<Result<_, CodecError>>()?,
        })
    }
}

impl From<&MemberId> for MemberEncoding {
    fn from(member: &MemberId) -> Self {
        Self(member.service.to_string(), member.slot.0)
    }
}

impl MemberEncoding {
    pub(super) fn into_id(self) -> Result<MemberId, CodecError> {
        Ok(MemberId { service: self.0.parse()?, slot: Slot(self.1) })
    }
}

impl Disruption {
    pub(super) fn encode(self) -> u8 {
        match self {
            Self::Update => 0,
            Self::Restart => 1,
            Self::Stop => 2,
            Self::Replace => 3,
            Self::Pause => 4,
        }
    }

    pub(super) fn decode(number: u8) -> Result<Self, CodecError> {
        match number {
            0 => Ok(Self::Update),
            1 => Ok(Self::Restart),
            2 => Ok(Self::Stop),
            3 => Ok(Self::Replace),
            4 => Ok(Self::Pause),
            other => Err(CodecError::Damaged(format!("disruption {other}"))),
        }
    }
}

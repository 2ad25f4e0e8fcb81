//! The events of the simulation, and the machine that handles each of them.

use fizz_cluster::state::WriterId;
use fizz_model::SecretsLockId;
use fizz_node::{Event, Fetch, Reconnect};

use crate::{machine::Disk, slow_runtime::RuntimeOperation};

/// An event of the simulation. Machines are named by their index, and runs of a node by their id.
pub(crate) enum SimEvent {
    /// A datagram arrives.
    DeliverDatagram { from: usize, to: usize, datagram: Vec<u8>, kind: DatagramKind },
    /// The timer of a node expires.
    WakeNode(usize, u64),
    /// A commit to a machine's disk is complete.
    FinishCommit(usize, u64),
    /// A node gets an event, such as the result of an operation.
    DeliverEvent(usize, u64, Event),
    /// The client of a stream gets the next event from it.
    DeliverStreamEvent {
        client: usize,
        run_id: u64,
        stream: u64,
        server: (usize, u64),
        event: Event,
    },
    /// A member gets a request for its state.
    ServeFetch { client: usize, run_id: u64, stream: u64, server: usize, fetch: Box<Fetch> },
    /// A member gets the request of one that tries to reconnect.
    ServeReconnect { client: usize, run_id: u64, server: usize, attempt: Box<Reconnect> },
    /// A stream has been idle for too long.
    StreamTimeout { client: usize, run_id: u64, stream: u64 },
    /// An introducer gets a request to join.
    RequestJoin { newcomer: usize, introducer: usize },
    /// A joining node gives up waiting, if it still has this writer id.
    JoinTimeout(usize, WriterId),
    /// The whole state is on the disk of a joining node.
    FinishJoin(usize, Box<Disk>),
    /// A machine starts its node.
    Boot(usize),
    /// A machine that has left the cluster deletes its data.
    WipeMachine(usize),
    /// The scenario's next action.
    NextAction,
    /// All partitions end.
    HealPartitions,
    /// The invariants of all members are checked.
    CheckMembers,
    /// A node asks the other members for the key of a lock of the cluster's secrets.
    FetchLockKey(usize, u64, SecretsLockId),
    /// A paused machine resumes, unless it has been paused again.
    Resume(usize),
    /// A machine's container runtime has finished an operation. The number is that of the machine's outages when the
    /// operation was started.
    FinishOperation(usize, u64, RuntimeOperation),
}

/// The origin of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DatagramKind {
    /// A member has sent it like this.
    Genuine,
    /// It is corrupted, forged, or sent to the wrong member.
    Invalid,
    /// It is sent again. If its receiver accepted it before, this is the run in which it did. A datagram that did not
    /// open, because its sender was unknown then, counts as new once it opens.
    Replayed(Option<u64>),
}

/// A recorded datagram that may be replayed.
pub(crate) struct CapturedDatagram {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) accepted_by: Option<u64>,
    pub(crate) datagram: Vec<u8>,
}

/// The machine whose node must run to handle an event. `None` if the event needs no running node.
pub(crate) fn handling_machine(event: &SimEvent) -> Option<usize> {
    match event {
        SimEvent::DeliverDatagram { to, .. } => Some(*to),
        SimEvent::WakeNode(index, _) | SimEvent::FinishCommit(index, _) | SimEvent::DeliverEvent(index, ..) | SimEvent::FetchLockKey(index, ..) => Some(*index),
        SimEvent::DeliverStreamEvent { client, .. } | SimEvent::StreamTimeout { client, .. } => Some(*client),
        SimEvent::ServeFetch { server, .. } | SimEvent::ServeReconnect { server, .. } => Some(*server),
        SimEvent::RequestJoin { introducer, .. } => Some(*introducer),
        SimEvent::JoinTimeout(..)
        | SimEvent::FinishJoin(..)
        | SimEvent::Boot(_)
        | SimEvent::WipeMachine(_)
        | SimEvent::NextAction
        | SimEvent::HealPartitions
        | SimEvent::CheckMembers
        | SimEvent::Resume(_)
        // Containers keep running while their node is paused.
        | SimEvent::FinishOperation(..) => None,
    }
}

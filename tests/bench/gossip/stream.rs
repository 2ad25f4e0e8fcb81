//! Streams between members: a member that lacks many writes requests them, and receives them in chunks. The messages
//! are those of the daemon. The overhead is an estimate: 680 bytes per connection (three TCP packets of 60 bytes, and
//! about 500 for the Noise handshake), and 60 bytes per message for headers, frames and authentication tags.

use std::sync::Arc;

use fizz_cluster::{
    gossip::Fetched,
    state::{
        ClusterState, VersionVector, decode_write, encode_inventory, encode_vector, encode_write,
    },
};
use fizz_node::{Event, Fetch};
use fizz_testing::Micros;

use super::cluster::{Cluster, Delivery, writer_id};

/// The size of a chunk of writes.
const CHUNK_BYTES: usize = 64 << 10;

/// The overhead of a connection, and of each message.
const CONNECTION_BYTES: u64 = 680;
const MESSAGE_BYTES: u64 = 60;

/// The one-way trips until a stream is open: SYN and SYN-ACK, handshake messages 1 and 2, message 3 and the proofs.
const OPENING_TRIPS: usize = 6;

/// The approximate sizes of a request to join, and of the response that precedes the state.
const JOIN_REQUEST_BYTES: u64 = 200;
const JOIN_RESPONSE_BYTES: u64 = 300;

/// The time until the introducer's record of the joining node is durable, including a commit in progress.
const ADMISSION_TIME: Micros = 2_000;

/// The time until a state is durable. Only then may others read it.
const COMMIT_TIME: Micros = 1_000;

/// The time until a connection to an unreachable node fails.
const CONNECT_TIMEOUT: Micros = 5_000_000;

/// A message of a stream, or a timer that belongs to one.
#[derive(Debug)]
pub(crate) enum StreamMessage {
    /// A node requests to join.
    JoinRequest,
    /// A member requests the writes that this version vector lacks.
    FetchRequest(VersionVector),
    /// A timer: the introducer sends its state to the node that it admitted.
    SendState { to: usize, seen: VersionVector, joins: bool },
    /// A chunk of encoded writes.
    Writes { writes: Vec<Vec<u8>>, joins: bool },
    /// The end of the writes.
    End { result: Box<Fetched>, joins: bool },
    /// A timer: the joining node's state is durable, and the node starts.
    Start(Box<ClusterState>),
    /// A timer: the connection to this node failed.
    Failed(usize),
}

/// A joining node opens a stream to its introducer.
pub(crate) fn request_join(cluster: &mut Cluster, node: usize, introducer: usize) {
    let delay = open_stream(cluster) + cluster.network.stream_latency();
    let bytes = JOIN_REQUEST_BYTES + MESSAGE_BYTES;
    let request = Delivery::Stream(StreamMessage::JoinRequest);
    cluster.network.send_stream(node, introducer, request, bytes, delay);
}

/// A member opens a stream to another, to fetch the writes that it lacks.
pub(crate) fn fetch(cluster: &mut Cluster, node: usize, fetch: Fetch) {
    assert!(fetch.rejoin_as.is_none(), "no member rejoins in this bench");
    let source = cluster.index_of(fetch.from);
    if !cluster.reaches(node, source) {
        return cluster.network.set_timer(
            node,
            Delivery::Stream(StreamMessage::Failed(source)),
            CONNECT_TIMEOUT,
        );
    }
    let delay = open_stream(cluster) + cluster.network.stream_latency();
    let bytes = encode_vector(&fetch.version_vector).unwrap().len() as u64 + MESSAGE_BYTES;
    let request = Delivery::Stream(StreamMessage::FetchRequest(fetch.version_vector));
    cluster.network.send_stream(node, source, request, bytes, delay);
}

/// Counts a new stream. Returns the time until it is open.
fn open_stream(cluster: &mut Cluster) -> Micros {
    cluster.streams += 1;
    cluster.network.bytes += CONNECTION_BYTES;
    (0..OPENING_TRIPS).map(|_| cluster.network.stream_latency()).sum()
}

/// A node handles a message or a timer of a stream.
pub(crate) fn receive(cluster: &mut Cluster, from: usize, node: usize, message: StreamMessage) {
    let sender = cluster.id(from);
    match message {
        StreamMessage::JoinRequest => {
            cluster.admit(from, node);
            let seen = VersionVector::default();
            let timer = StreamMessage::SendState { to: from, seen, joins: true };
            cluster.network.set_timer(node, Delivery::Stream(timer), ADMISSION_TIME);
        }
        StreamMessage::FetchRequest(seen) => send_state(cluster, node, from, &seen, false),
        StreamMessage::SendState { to, seen, joins } => send_state(cluster, node, to, &seen, joins),
        StreamMessage::Writes { writes, joins } => {
            let writes = writes.iter().map(|write| decode_write(write).unwrap());
            if joins {
                let wall = cluster.now().wall;
                let state = cluster.joining_states.entry(node).or_insert_with(|| empty_state(node));
                writes.for_each(|write| drop(Arc::make_mut(state).apply_write(write, wall)));
            } else {
                let writes = writes.collect();
                cluster.handle(node, Event::WritesFetched(sender, writes));
            }
        }
        StreamMessage::End { result, joins: false } => {
            cluster.handle(node, Event::FetchEnded(sender, Some(*result)));
        }
        StreamMessage::End { result, joins: true } => {
            let Fetched::Full(inventory) = *result else {
                unreachable!("a joining node receives the full state")
            };
            let mut state =
                cluster.joining_states.remove(&node).unwrap_or_else(|| empty_state(node));
            drop(Arc::make_mut(&mut state).join_cluster(&inventory, cluster.now().wall));
            let state = Box::new(Arc::unwrap_or_clone(state));
            cluster.network.set_timer(
                node,
                Delivery::Stream(StreamMessage::Start(state)),
                COMMIT_TIME,
            );
        }
        StreamMessage::Start(state) => cluster.boot(node, *state),
        StreamMessage::Failed(source) => {
            let source = cluster.id(source);
            cluster.handle(node, Event::FetchEnded(source, None));
        }
    }
}

fn empty_state(node: usize) -> Arc<ClusterState> {
    Arc::new(ClusterState::new(writer_id(node)))
}

/// Sends the writes of a member's state that the receiver's version vector lacks.
fn send_state(cluster: &mut Cluster, from: usize, to: usize, seen: &VersionVector, joins: bool) {
    let Some(state) = cluster.state(from) else { return };
    let is_full = joins || !state.can_send_delta(seen);
    let mut delay = COMMIT_TIME + cluster.network.stream_latency();
    if joins {
        cluster.network.bytes += JOIN_RESPONSE_BYTES + MESSAGE_BYTES;
    }
    let (mut writes, mut bytes) = (vec![], 0);
    for write in state.writes_since(seen) {
        let write = encode_write(&write).unwrap();
        bytes += write.len() + 3;
        writes.push(write);
        if CHUNK_BYTES <= bytes {
            let chunk = StreamMessage::Writes { writes: std::mem::take(&mut writes), joins };
            delay = send(cluster, (from, to), chunk, bytes, delay);
            bytes = 0;
        }
    }
    if !writes.is_empty() {
        delay = send(cluster, (from, to), StreamMessage::Writes { writes, joins }, bytes, delay);
    }
    let (result, bytes) = if is_full {
        let inventory = state.inventory();
        let bytes = encode_inventory(&inventory).unwrap().len();
        (Fetched::Full(inventory), bytes)
    } else {
        let seen = state.version_vector().clone();
        let bytes = encode_vector(&seen).unwrap().len();
        (Fetched::Delta(seen), bytes)
    };
    send(cluster, (from, to), StreamMessage::End { result: Box::new(result), joins }, bytes, delay);
}

/// Sends a message that follows another one of the same stream. Takes the delay after which the previous message
/// arrives, and returns the delay after which this one does.
fn send(
    cluster: &mut Cluster,
    (from, to): (usize, usize),
    message: StreamMessage,
    bytes: usize,
    previous_delay: Micros,
) -> Micros {
    let bytes = bytes as u64 + MESSAGE_BYTES;
    // 1 Gbit/s.
    let delay = previous_delay + bytes * 8 / 1_000 + cluster.network.retransmission_delay();
    cluster.network.send_stream(from, to, Delivery::Stream(message), bytes, delay);
    delay
}

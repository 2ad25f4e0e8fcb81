//! Sends the replicated state over a TCP stream, for members that lack more writes than fit into UDP datagrams.
//!
//! The sender streams one durable snapshot of the state, so the version vector at its end covers exactly the writes
//! before it. The receiver applies the batches one by one, and a slow receiver slows the sender down.

use std::time::Duration;

use fizz_cluster::{
    gossip::{Fetched, SyncRequest, SyncResponse, SyncStep},
    state::{
        ClusterState, INVENTORY_BYTES_MAX, UnreadableWrites, VECTOR_BYTES_MAX, VersionVector,
        WRITE_BYTES_MAX, encode_write_in,
    },
};
use fizz_model::NodeId;
use fizz_node::{Event, Fetch, Request};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::timeout;

use super::peers::Peers;
use crate::stream::{Peer, Purpose, SecureStream, read_message, write_message};

/// A batch is sent once it has this size.
const BATCH_BYTES: usize = 64 << 10;

/// The longest message.
const MESSAGE_BYTES_MAX: usize = WRITE_BYTES_MAX + BATCH_BYTES;
const _: () = assert!(INVENTORY_BYTES_MAX + VECTOR_BYTES_MAX < MESSAGE_BYTES_MAX);

/// How long a stream may be idle while a message is sent or received.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// Fetches the writes that a member has and this node lacks.
pub(super) async fn fetch(peers: &Peers, fetch: Fetch) -> Result<Fetched, String> {
    let mut stream =
        peers.admin.open_stream_with_fallback(fetch.from, fetch.address, Purpose::Sync).await?;
    let sync_request = SyncRequest::new(&fetch.version_vector, fetch.rejoin_as)
        .map_err(|error| error.to_string())?;
    send(&mut stream, &sync_request).await?;
    let mut skipped_writes = UnreadableWrites::default();
    loop {
        match receive_step(&mut stream).await? {
            SyncStep::Writes(writes, unreadable_writes) => {
                skipped_writes.append(unreadable_writes);
                peers.node.send(Event::WritesFetched(fetch.from, writes)).await;
            }
            SyncStep::Ended(fetched) => {
                let why = "it has records that this version can't read; upgrade fizz";
                return fetched.without_writes(skipped_writes).ok_or_else(|| why.to_owned());
            }
            SyncStep::Refused(why) => return Err(why),
        }
    }
}

/// Receives the next batch of writes, or the end.
pub(super) async fn receive_step(stream: &mut SecureStream) -> Result<SyncStep, String> {
    receive::<SyncResponse>(stream).await?.decode().map_err(|error| error.to_string())
}

/// Serves a member that fetches writes.
pub(super) async fn serve(
    peers: &Peers,
    mut stream: SecureStream,
    peer: &Peer,
) -> Result<(), String> {
    let sync_request: SyncRequest = receive(&mut stream).await?;
    if peers.admin.has_uncommitted_view() {
        let why = "this node's disk is not writable, so it has no durable state to send";
        return send(&mut stream, &SyncResponse::Refused(why.to_owned())).await;
    }
    let seen = sync_request.version_vector().map_err(|error| error.to_string())?;
    if let Some(writer) = sync_request.rejoin_as() {
        let readmission = Request::Readmit(peer.id, writer);
        if let Err(refusal) = peers.node.request(readmission).await {
            return send(&mut stream, &SyncResponse::Refused(refusal.to_string())).await;
        }
    }
    let state = peers.admin.state();
    let is_full = sync_request.rejoin_as().is_some() || !state.can_send_delta(&seen);
    // A member that was set back finds out from the whole state what was removed.
    let seen = if is_full { VersionVector::default() } else { seen };
    send_state(&mut stream, peer.id, &state, &seen, is_full).await
}

/// Sends a member all writes of a state that its version vector `seen` does not cover. `is_full` ends the exchange with
/// an inventory (the ids of all live writes) instead of only a version vector.
pub(super) async fn send_state(
    stream: &mut SecureStream,
    peer: NodeId,
    state: &ClusterState,
    seen: &VersionVector,
    is_full: bool,
) -> Result<(), String> {
    let mut batch = vec![];
    let mut bytes = 0;
    let encoding_version = state.encoding_version_for(peer);
    for write in state.writes_since(seen) {
        let write = encode_write_in(&write, encoding_version).map_err(|error| error.to_string())?;
        bytes += write.len();
        batch.push(write);
        if bytes >= BATCH_BYTES {
            send_batch(stream, std::mem::take(&mut batch)).await?;
            bytes = 0;
        }
    }
    if !batch.is_empty() {
        send_batch(stream, batch).await?;
    }
    let end = if is_full {
        SyncResponse::full(&state.inventory())
    } else {
        SyncResponse::delta(state.version_vector())
    };
    send(stream, &end.map_err(|error| error.to_string())?).await
}

async fn send_batch(stream: &mut SecureStream, batch: Vec<Vec<u8>>) -> Result<(), String> {
    let response = SyncResponse::batch(&batch).map_err(|error| error.to_string())?;
    send(stream, &response).await
}

pub(super) async fn send(
    stream: &mut SecureStream,
    message: &(impl Serialize + Sync),
) -> Result<(), String> {
    match timeout(IDLE_TIMEOUT, write_message(stream, message, MESSAGE_BYTES_MAX)).await {
        Ok(sent) => sent.map_err(|error| error.to_string()),
        Err(_) => Err("the peer stopped receiving".to_owned()),
    }
}

pub(super) async fn receive<M: DeserializeOwned>(stream: &mut SecureStream) -> Result<M, String> {
    match timeout(IDLE_TIMEOUT, read_message(stream, MESSAGE_BYTES_MAX)).await {
        Ok(message) => message.map_err(|error| error.to_string()),
        Err(_) => Err("the peer stopped sending".to_owned()),
    }
}

//! The stream on which a member reconnects when the others reject its datagrams, and the side of the member that it asks.
//!
//! The member proves its identity with its own key. It trusts the other end if that is a member that it knows, or has the
//! secret of a token that a person has given it. It gets the whole state, in which the cluster's keys are encrypted for it.
//!
//! A node that was removed tries the same, as nobody answers it. It is told so, and leaves the cluster.

use std::time::Duration;

use fizz_cluster::{
    gossip::{DatagramNumber, Epoch, Fetched, SyncStep, WholeState},
    state::{ClusterState, EncodingVersion, VersionVector, decode_vector, encode_vector},
};
use fizz_model::NodeId;
use fizz_node::{Event, Reconnect, Request, Response, Standing};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tracing::{info, warn};

use super::{
    ClusterAdmin,
    join::JoinCredential,
    sync::{self, receive, send},
};
use crate::stream::{self, Credential, Peer, Preamble, Purpose, SecureStream};

/// How long the whole state may take to arrive.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(300);

/// How long a node may take to store the state and the key that it has received.
const STORE_TIMEOUT: Duration = Duration::from_secs(30);

const REMOVED: &str =
    "this node was removed from the cluster; run `fizz leave --force`, and join again";

/// A member's [`Standing`].
#[derive(Serialize, Deserialize)]
struct ReconnectRequest {
    version_vector: Vec<u8>,
    epoch: u32,
    last_datagram: DatagramNumber,
}

#[derive(Serialize, Deserialize)]
enum ReconnectResponse {
    /// Nothing keeps the member out.
    NotLockedOut,
    Refused(String),
    /// The whole state follows, with a copy of the key of this epoch.
    Accepted {
        epoch: u32,
        last_datagram: DatagramNumber,
    },
    /// The state with this version vector does not have the node as a member.
    NoMember {
        version_vector: Vec<u8>,
    },
}

/// What a member has answered.
enum Answer {
    NotLockedOut,
    Offer(Box<Offer>),
    NoMember(VersionVector),
}

/// Tries to reconnect through a member that this node knows.
pub(super) async fn by_own_key(admin: &ClusterAdmin, attempt: Reconnect) -> Result<(), String> {
    let Reconnect { through, address, standing } = attempt;
    let credential = Credential::Member { cluster: admin.cluster_hash(), epoch: standing.epoch };
    let preamble = Preamble { purpose: Purpose::Reconnect, credential };
    let (address, key) = (address.to_string(), admin.reconnect_key());
    let connected =
        stream::connect(&address, preamble, &key, admin.identity(), Some(through)).await;
    let (stream, _) = connected.map_err(|error| error.to_string())?;
    let answer = request_state(stream, &standing).await?;
    // A stream that stays open can outlast the removal of its other end.
    if !admin.is_admitted(through) {
        return Ok(());
    }
    match answer {
        Answer::Offer(offer) => offer.accept(admin, through).await,
        Answer::NoMember(vector)
            if has_seen_admission(&admin.state(), admin.identity().id(), &vector) =>
        {
            warn!(node = %through, "this node was removed from the cluster, so it leaves it and stops its containers");
            admin.node().request(Request::Leave).await.map_err(|refusal| refusal.to_string())?;
        }
        Answer::NoMember(_) | Answer::NotLockedOut => {}
    }
    Ok(())
}

/// Whether a member with this version vector has heard that this node joined. Otherwise it may only be behind.
fn has_seen_admission(state: &ClusterState, me: NodeId, vector: &VersionVector) -> bool {
    if vector.last_sequence(state.writer_id()) > 0 {
        return true;
    }
    // A node that starts without an answer takes a new writer id, which no member has seen.
    let admission = state.nodes().get(&me).and_then(|node| node.admission.as_ref());
    let admitter = admission.and_then(|admission| state.nodes().get(&admission.admitted_by));
    admitter.is_none_or(|node| {
        vector.last_sequence(node.writer) >= state.version_vector().last_sequence(node.writer)
    })
}

/// Reconnects through the member at an address, which this node need not know. Returns once the state and the key are on
/// disk.
pub(super) async fn by_token(
    admin: &ClusterAdmin,
    address: &str,
    token: &JoinCredential,
) -> Result<(), String> {
    let (credential, key) = token.for_stream();
    let preamble = Preamble { purpose: Purpose::Reconnect, credential };
    let connected = stream::connect(address, preamble, &key, admin.identity(), None).await;
    let (stream, peer) = connected.map_err(|error| error.to_string())?;
    let offer = match request_state(stream, &Standing::default()).await? {
        Answer::Offer(offer) => Some(offer),
        Answer::NotLockedOut => None,
        Answer::NoMember(_) => return Err(REMOVED.to_owned()),
    };
    let epoch = offer.as_ref().map(|offer| offer.epoch);
    if let Some(offer) = offer {
        offer.accept(admin, peer.id).await;
    }
    let is_stored =
        || admin.is_admitted(peer.id) && epoch.is_none_or(|it| admin.keys().contains(it));
    let stored = async {
        let mut views = admin.node().views.clone();
        while !is_stored() && views.changed().await.is_ok() {}
    };
    timeout(STORE_TIMEOUT, stored).await.map_err(|_| {
        "this node has received the cluster's state, but has not stored it; run `fizz doctor`"
            .to_owned()
    })
}

/// What a member has sent to one that is locked out.
struct Offer {
    /// The epoch of its newest key.
    epoch: Epoch,
    last_datagram: DatagramNumber,
    whole_state: WholeState,
}

impl Offer {
    async fn accept(self, admin: &ClusterAdmin, from: NodeId) {
        info!(node = %from, "received the cluster's state and key, after the other nodes had rejected this one");
        let event = Event::Reconnected(from, Box::new(self.whole_state), self.last_datagram);
        admin.node().send(event).await;
    }
}

/// Asks the other member for its state.
async fn request_state(mut stream: SecureStream, standing: &Standing) -> Result<Answer, String> {
    let request = ReconnectRequest {
        version_vector: encode_vector(&standing.version_vector)
            .map_err(|error| error.to_string())?,
        epoch: standing.epoch.0,
        last_datagram: standing.last_datagram,
    };
    send(&mut stream, &request).await?;
    let (epoch, last_datagram) = match receive(&mut stream).await? {
        ReconnectResponse::NotLockedOut => return Ok(Answer::NotLockedOut),
        ReconnectResponse::NoMember { version_vector } => {
            let vector = decode_vector(&version_vector).map_err(|error| error.to_string())?;
            return Ok(Answer::NoMember(vector));
        }
        ReconnectResponse::Refused(why) => return Err(why),
        ReconnectResponse::Accepted { epoch, last_datagram } => (Epoch(epoch), last_datagram),
    };
    let whole_state = timeout(TRANSFER_TIMEOUT, receive_whole_state(&mut stream)).await;
    let whole_state =
        whole_state.map_err(|_| "the cluster state took too long to arrive; try again")??;
    Ok(Answer::Offer(Box::new(Offer { epoch, last_datagram, whole_state })))
}

async fn receive_whole_state(stream: &mut SecureStream) -> Result<WholeState, String> {
    let mut writes = vec![];
    loop {
        match sync::receive_step(stream).await? {
            SyncStep::Writes(mut batch, newer) if newer.is_empty() => writes.append(&mut batch),
            SyncStep::Writes(..) => {
                return Err(
                    "the cluster has records that this version can't read; upgrade fizz".to_owned()
                );
            }
            SyncStep::Ended(Fetched::Full(inventory)) => {
                return Ok(WholeState { writes, inventory });
            }
            SyncStep::Ended(Fetched::Delta(_) | Fetched::Partial(..)) => {
                return Err("the cluster state arrived incomplete; try again".to_owned());
            }
            SyncStep::Refused(why) => return Err(why),
        }
    }
}

/// Answers a node that tries to reconnect.
pub(super) async fn serve(
    admin: &ClusterAdmin,
    mut stream: SecureStream,
    peer: &Peer,
    preamble: &Preamble,
) -> Result<(), String> {
    let request: ReconnectRequest = receive(&mut stream).await?;
    let response = match EncodingVersion::check_floor(&admin.view().name_of(peer.id), &peer.version)
    {
        Ok(()) => prepare(admin, peer.id, preamble, &request).await,
        Err(too_old) => Err(too_old.to_string()),
    };
    let response = response.unwrap_or_else(ReconnectResponse::Refused);
    send(&mut stream, &response).await?;
    if !matches!(response, ReconnectResponse::Accepted { .. }) {
        return Ok(());
    }
    // This snapshot includes the copies of the keys, as their requests were answered.
    sync::send_state(&mut stream, peer.id, &admin.state(), &VersionVector::default(), true).await
}

/// Decides about a node's request, and stores copies of the keys that it needs.
async fn prepare(
    admin: &ClusterAdmin,
    peer: NodeId,
    preamble: &Preamble,
    request: &ReconnectRequest,
) -> Result<ReconnectResponse, String> {
    if let Credential::Token(fields) = &preamble.credential {
        if fields.is_expired(admin.clock().now().wall) {
            return Err("the token has expired; get a new one with `fizz token create`".to_owned());
        }
        admin.check_token(fields)?;
    }
    let view = admin.view();
    let Some(record) = view.state.joined_node(peer) else {
        if !preamble.reconnects_by_own_key() {
            return Err(REMOVED.to_owned());
        }
        let vector = encode_vector(view.state.version_vector());
        let version_vector = vector.map_err(|error| error.to_string())?;
        return Ok(ReconnectResponse::NoMember { version_vector });
    };
    if view.alive_peers().contains(&peer) {
        return Err(format!("node `{}` is already in the cluster, and is connected", record.name));
    }
    if !view.may_reconnect(peer) || admin.has_uncommitted_view() {
        return Err(
            "that node can't send its state now; try again, or use another member".to_owned()
        );
    }
    let standing = Standing {
        version_vector: decode_vector(&request.version_vector)
            .map_err(|error| error.to_string())?,
        epoch: Epoch(request.epoch),
        last_datagram: request.last_datagram,
    };
    let response = admin.node().request(Request::ExamineLockout(peer, Box::new(standing))).await;
    let Response::LockedOut(lockout) = response.map_err(|refusal| refusal.to_string())? else {
        return Ok(ReconnectResponse::NotLockedOut);
    };
    let epoch = admin.keys().newest().0;
    for missing in lockout.missing_keys {
        admin.wrap_key(missing, peer, &record.age_recipient).await?;
    }
    info!(node = %record.name, "sending the state and the key to a member that was locked out");
    Ok(ReconnectResponse::Accepted { epoch, last_datagram: lockout.last_datagram })
}

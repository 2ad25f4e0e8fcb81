//! The stream on which a member reconnects when the others reject its datagrams, and the side of the member that it asks.
//!
//! The member proves its identity with its own key. It trusts the other end if that is a member that it knows, or has the
//! secret of a token that a person has given it. It gets the whole state, in which the cluster's keys are encrypted for it.

use std::time::Duration;

use fizz_cluster::{
    gossip::{DatagramNumber, Epoch, Fetched, SyncStep, WholeState},
    state::{EncodingVersion, VersionVector, decode_vector, encode_vector},
};
use fizz_model::NodeId;
use fizz_node::{Event, Reconnect, Request, Response, Standing};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tracing::info;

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
    // A stream that stays open can outlast the removal of its other end.
    if let Some(offer) = request_state(stream, &standing).await?
        && admin.is_admitted(through)
    {
        offer.accept(admin, through).await;
    }
    Ok(())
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
    let offer = request_state(stream, &Standing::default()).await?;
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

/// Asks the other member for its state. `None` if this node is not locked out.
async fn request_state(
    mut stream: SecureStream,
    standing: &Standing,
) -> Result<Option<Offer>, String> {
    let request = ReconnectRequest {
        version_vector: encode_vector(&standing.version_vector)
            .map_err(|error| error.to_string())?,
        epoch: standing.epoch.0,
        last_datagram: standing.last_datagram,
    };
    send(&mut stream, &request).await?;
    let (epoch, last_datagram) = match receive(&mut stream).await? {
        ReconnectResponse::NotLockedOut => return Ok(None),
        ReconnectResponse::Refused(why) => return Err(why),
        ReconnectResponse::Accepted { epoch, last_datagram } => (Epoch(epoch), last_datagram),
    };
    let whole_state = timeout(TRANSFER_TIMEOUT, receive_whole_state(&mut stream)).await;
    let whole_state =
        whole_state.map_err(|_| "the cluster state took too long to arrive; try again")??;
    Ok(Some(Offer { epoch, last_datagram, whole_state }))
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
        return Err(
            "this node was removed from the cluster; run `fizz leave --force`, and join again"
                .to_owned(),
        );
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

//! Joins a cluster: the side of the joining node, and the side of its *introducer*, the member that it contacts.
//!
//! The joining node introduces itself to a member. That member admits it by a write to the replicated state, so that
//! all members know it, and only then sends it the cluster's keys and the whole state. The joining node stores all of
//! that in one step, and restarts as a member.

use std::net::SocketAddr;

use fizz_cluster::{
    gossip::{ClusterSecret, Fetched, JoinRequest, JoinResponse, Key, SyncStep, Token, Welcome},
    state::{Admission, ClusterState, EncodingVersion, StateUpdate, WriterId},
};
use fizz_io::random;
use fizz_model::{ClusterId, CredentialTextError, NodeName, WallTime};
use fizz_node::{AdmitNodeRequest, Request};

use super::{ClusterAdmin, peers::Peers, sync};
use crate::{
    store::{Credentials, Store},
    stream::{self, Credential, DialError, DialProblem, Peer, Preamble, Purpose, SecureStream},
};

/// The largest difference between the clocks of the joining node and its introducer. Smaller differences are reported
/// by the members' own checks.
const CLOCK_DIFFERENCE_MS_MAX: u64 = 10_000;

/// The secret that a joining node knows.
pub(super) enum JoinCredential {
    /// A token.
    Token(Token),
    /// The cluster's secret.
    Secret(ClusterSecret),
}

impl JoinCredential {
    /// Reads a token, or the cluster's secret.
    pub(super) fn parse(text: &str) -> Result<Self, CredentialTextError> {
        if text.trim_start().to_ascii_lowercase().starts_with("fizz-secret-") {
            text.parse().map(Self::Secret)
        } else {
            text.parse().map(Self::Token)
        }
    }

    /// What a stream's preamble says about it, and the stream's pre-shared key.
    pub(super) fn for_stream(&self) -> (Credential, Key) {
        match self {
            Self::Token(token) => (Credential::Token(*token.fields()), token.psk()),
            Self::Secret(secret) => {
                let cluster = secret.cluster_hash();
                (Credential::Secret { cluster, epoch: secret.epoch }, secret.psk())
            }
        }
    }
}

/// Admits a joining node, and sends it the keys and the state. `preamble` is the stream's unencrypted header, which
/// names the token or secret that the node has.
pub(super) async fn introduce(
    peers: &Peers,
    mut stream: SecureStream,
    peer: &Peer,
    preamble: &Preamble,
) -> Result<(), String> {
    let join_request: JoinRequest = sync::receive(&mut stream).await?;
    let peer_address = stream.peer_address().map_err(|error| error.to_string())?;
    let address = if join_request.address.ip().is_unspecified() {
        SocketAddr::new(peer_address.ip(), join_request.address.port())
    } else {
        join_request.address
    };
    let admitted = async {
        EncodingVersion::check_floor(&join_request.name, &peer.version)
            .map_err(|error| error.to_string())?;
        if address.is_ipv4() == peer_address.is_ipv4() {
            check_address_family(&peers.admin, address)?;
        }
        admit(peers, peer, preamble, &join_request, address).await
    };
    if let Err(why) = admitted.await {
        return sync::send(&mut stream, &JoinResponse::Refused(why)).await;
    }
    let admin = &peers.admin;
    let credentials = admin.credentials().ok_or("this node is not in a cluster")?;
    let id = credentials.id.0;
    let name = credentials.name.clone();
    let secrets_key_file = admin.stored_vault().map_err(|error| error.to_string())?;
    let welcome = Welcome::new(id, name, &admin.keys(), &secrets_key_file);
    sync::send(&mut stream, &JoinResponse::Welcome(welcome)).await?;
    // This snapshot includes the write that admitted the node, as that request was answered.
    let state = admin.state();
    sync::send_state(&mut stream, peer.id, &state, &Default::default(), true).await?;
    // The node confirms that it has stored everything.
    sync::receive::<()>(&mut stream).await
}

async fn admit(
    peers: &Peers,
    peer: &Peer,
    preamble: &Preamble,
    join_request: &JoinRequest,
    address: SocketAddr,
) -> Result<(), String> {
    let admin = &peers.admin;
    let now = admin.clock().now().wall;
    let token = match preamble.credential {
        Credential::Token(fields) => {
            let clock_difference = now.0.abs_diff(join_request.clock);
            if fields.is_expired(now) {
                let skew = if clock_difference > CLOCK_DIFFERENCE_MS_MAX {
                    describe_clock_difference(clock_difference)
                } else {
                    String::new()
                };
                return Err(format!(
                    "the token has expired; get a new one with `fizz token create`{skew}"
                ));
            }
            admin.check_token(&fields)?;
            Some((fields.id, fields.uses))
        }
        Credential::Secret { .. } => None,
        Credential::Member { .. } => return Err("the node is already a member".to_owned()),
    };
    let clock_difference = now.0.abs_diff(join_request.clock);
    if clock_difference > CLOCK_DIFFERENCE_MS_MAX {
        return Err(format!(
            "the clocks are out of sync{}",
            describe_clock_difference(clock_difference)
        ));
    }
    let name: NodeName = join_request.name.parse().map_err(|error| format!("{error}"))?;
    let admission = Admission { admitted_by: admin.identity().id(), admitted_at: now, token };
    let request = AdmitNodeRequest {
        node: peer.id,
        name,
        version: peer.version.clone(),
        writer: WriterId(join_request.writer),
        age_recipient: join_request.age_recipient.clone(),
        address,
        admission,
    };
    match peers.node.request(Request::Admit(Box::new(request))).await {
        Ok(_) => Ok(()),
        Err(refusal) => Err(refusal.to_string()),
    }
}

fn describe_clock_difference(clock_difference: u64) -> String {
    let seconds = clock_difference / 1000;
    format!(
        "; this node's clock and the cluster's are {seconds} s apart; synchronize them (`timedatectl`, chrony)"
    )
}

/// Joins a cluster through the member at this address, and returns the cluster's name. The keys and the state are
/// stored on disk then, and are used after the node restarts.
pub(super) async fn join(
    admin: &ClusterAdmin,
    address: &str,
    join_credential: JoinCredential,
) -> Result<String, String> {
    let (credential, psk) = join_credential.for_stream();
    let preamble = Preamble { purpose: Purpose::Join, credential };
    let identity = admin.identity();
    let connected = stream::connect(address, preamble, &psk, identity, None).await;
    let (mut stream, introducer) = connected.map_err(|error| describe_dial_error(&error))?;
    EncodingVersion::check_floor(address, &introducer.version)
        .map_err(|error| error.to_string())?;
    let writer = WriterId(random::number());
    let join_request = JoinRequest {
        name: admin.config().node.name.to_string(),
        writer: writer.0,
        age_recipient: admin.recipient(),
        address: admin.config().cluster.advertise.unwrap_or(admin.config().cluster.listen),
        clock: admin.clock().now().wall.0,
    };
    sync::send(&mut stream, &join_request).await?;
    let welcome = match sync::receive(&mut stream).await? {
        JoinResponse::Refused(why) => return Err(why),
        JoinResponse::Welcome(welcome) => welcome,
    };
    let keys = welcome.keys().ok_or("the cluster sent no keys")?;
    let name = welcome.name.clone();
    if admin.config().cluster.name.as_deref().is_some_and(|configured| configured != name) {
        return Err(format!(
            "the cluster is named `{name}`, which does not match `cluster.name`; remove that key from this node's \
             configuration"
        ));
    }
    let updates = receive_state(&mut stream, writer, admin.clock().now().wall).await?;
    let id = ClusterId(welcome.cluster);
    let secrets_key_file = welcome.vault();
    let credentials = Credentials { id, name: name.clone(), keys };
    let data_dir = admin.config().data_dir.clone();
    let created = crate::tasks::blocking(move || {
        Store::create_joined(&data_dir, &credentials, &secrets_key_file, writer, &updates)
    })
    .await;
    created.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    // The introducer may have closed the stream already.
    let _ = sync::send(&mut stream, &()).await;
    Ok(name)
}

fn describe_dial_error(error: &DialError) -> String {
    let is_ipv6 = error.address.parse::<SocketAddr>().is_ok_and(|address| address.is_ipv6());
    if is_ipv6 && matches!(error.why, DialProblem::Refused) {
        return format!(
            "{error}. A node with an IPv4 address accepts IPv6 only with `cluster.listen: \"[::]:7780\"` in its configuration"
        );
    }
    error.to_string()
}

/// Refuses a node whose address is of an IP version in which it would find no address of some member.
fn check_address_family(admin: &ClusterAdmin, newcomer: SocketAddr) -> Result<(), String> {
    let state = admin.state();
    let mut members = state.members().filter_map(|(_, node)| Some((node, node.address?)));
    match members.find(|(node, _)| node.address_in_family_of(newcomer.ip()).is_none()) {
        Some((node, address)) => Err(format!(
            "this node would be reached at {newcomer}, and node `{}` only at {address}, so the two have no IP version in \
             common; set `cluster.advertise` on one of them to an address of the other's version",
            node.name
        )),
        None => Ok(()),
    }
}

/// Receives the cluster's state, as updates of an empty state.
async fn receive_state(
    stream: &mut SecureStream,
    writer: WriterId,
    now: WallTime,
) -> Result<Vec<StateUpdate>, String> {
    let mut state = ClusterState::new(writer);
    let mut updates = vec![];
    let mut has_dropped_writes = false;
    let fetched = loop {
        let writes = match sync::receive_step(stream).await? {
            SyncStep::Writes(writes, newer) if newer.is_empty() => writes,
            SyncStep::Writes(..) => {
                let why = "the cluster has records that this version can't read; upgrade fizz";
                return Err(why.to_owned());
            }
            SyncStep::Ended(fetched) => break fetched,
            SyncStep::Refused(why) => return Err(why),
        };
        let (update, has_applied_all) = state.apply_writes(writes, now);
        updates.push(update);
        has_dropped_writes |= !has_applied_all;
    };
    match fetched {
        Fetched::Full(inventory) if !has_dropped_writes => {
            updates.push(state.join_cluster(&inventory, now));
            Ok(updates)
        }
        Fetched::Full(_) | Fetched::Delta(_) | Fetched::Partial(..) => {
            Err("the cluster state arrived incomplete; try again".to_owned())
        }
    }
}

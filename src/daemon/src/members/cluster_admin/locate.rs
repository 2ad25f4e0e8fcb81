//! `fizz join` on a member: finds another member at its new address.
//!
//! A member that moves is found by its own packets, as long as it knows the address of one other. When all move at once,
//! a person has to name one. The other member gets only ordinary streams and probes, so it may run any release.

use std::{net::SocketAddr, time::Duration};

use fizz_cluster::gossip::Epoch;
use fizz_model::{MonotonicTime, NodeId, NodeState};
use fizz_node::{Event, Refusal};
use fizz_wire as wire;
use tokio::time::{sleep, timeout};

use super::ClusterAdmin;
use crate::stream::{self, Credential, DialProblem, Peer, Preamble, Purpose, SecureStream};

/// How long a member that counts as alive may take to answer at its known address.
const KNOWN_ADDRESS_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a member may take to answer at its new address.
const NEW_ADDRESS_TIMEOUT: Duration = Duration::from_secs(10);

/// The interval of probes. The node publishes no new view for a mere ack, so the result is polled, too.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

impl ClusterAdmin {
    pub(super) async fn locate_member(&self, address: &str) -> Result<wire::Located, Refusal> {
        self.require_cluster()?;
        let (node, found_at) = self.identify(address).await.map_err(Refusal::Conflict)?;
        let name = self.view().name_of(node);
        // A member that answers keeps its address, so that a clone of its machine can't be put in its place.
        let probe = self.probe_until_answered(node, || Event::ProbeMembers(vec![node]));
        let was_connected = self.alive_peers().contains(&node)
            && timeout(KNOWN_ADDRESS_TIMEOUT, probe).await.is_ok();
        if !was_connected {
            let probe = self.probe_until_answered(node, || Event::MemberLocated(node, found_at));
            timeout(NEW_ADDRESS_TIMEOUT, probe).await.map_err(|_| {
                Refusal::Conflict(format!(
                    "node `{name}` responds at {found_at} over TCP, but not over UDP; allow UDP port {} between the two \
                     nodes",
                    found_at.port()
                ))
            })?;
            tracing::info!(node = %name, address = %found_at, "found a member at a new address");
        }
        Ok(wire::Located { node: name, was_connected })
    }

    /// The member at an address, and that address without a host name. Each must know the other as a member.
    async fn identify(&self, address: &str) -> Result<(NodeId, SocketAddr), String> {
        let (stream, Peer { id, .. }) = self.connect_with_any_key(address).await?;
        if id == self.identity.id() {
            return Err(format!("{address} is this node; specify the address of another member"));
        }
        if !self.is_admitted(id) {
            return Err(format!(
                "this node does not know the node at {address} as a member; specify the address of one that `fizz \
                 nodes` lists, or add `--token` with a token from that node"
            ));
        }
        let found_at = stream.peer_address().map_err(|error| error.to_string())?;
        // A node serves its API only to members.
        let request = fizz_api::request_member(Box::new(stream), "GET", "/v1/version");
        match timeout(NEW_ADDRESS_TIMEOUT, request).await {
            Ok(Ok(())) => Ok((id, found_at)),
            Ok(Err(_)) | Err(_) => Err(format!(
                "node `{}` does not accept this node as a member; if this node was removed, run `fizz leave --force`, \
                 and join with a new token",
                self.view().name_of(id)
            )),
        }
    }

    /// Opens a stream with the newest key that the node at an address has. It may have missed a rotation.
    async fn connect_with_any_key(&self, address: &str) -> Result<(SecureStream, Peer), String> {
        let keys = self.keys();
        let epochs: Vec<Epoch> = keys.iter().map(|(epoch, _)| epoch).collect();
        for epoch in epochs.into_iter().rev() {
            let Some(psk) = keys.stream_key(epoch) else { continue };
            let credential = Credential::Member { cluster: self.cluster_hash(), epoch };
            let preamble = Preamble { purpose: Purpose::Api, credential };
            match stream::connect(address, preamble, &psk, &self.identity, None).await {
                Err(error) if matches!(error.why, DialProblem::UnknownEpoch(_)) => {}
                Err(error) if matches!(error.why, DialProblem::OtherCluster) => {
                    return Err(format!(
                        "the node at {address} is not in this node's cluster; check the address, or run `fizz leave` \
                         before you join another cluster"
                    ));
                }
                result => return result.map_err(|error| error.to_string()),
            }
        }
        Err(format!(
            "the node at {address} has none of this node's cluster keys; run `fizz token create` there, and repeat this \
             command with `--token`"
        ))
    }

    /// Sends the event that probes a member until that has answered a new probe, and counts as alive.
    async fn probe_until_answered(&self, node: NodeId, probe: impl Fn() -> Event) {
        let started = self.clock.now().monotonic;
        while !self.has_answered_since(node, started) {
            // This fails only if the node has stopped.
            self.node.send(probe()).await;
            sleep(PROBE_INTERVAL).await;
        }
    }

    /// Whether a member counts as alive, and has answered a probe of this time or a later one.
    fn has_answered_since(&self, node: NodeId, since: MonotonicTime) -> bool {
        let view = self.view();
        let Some(cluster) = &view.cluster else { return false };
        let is_alive = cluster.members.get(&node).is_some_and(|it| it.state == NodeState::Alive);
        let last_acked_ping = cluster.contacts.get(&node).and_then(|it| it.last_acked_ping);
        is_alive && last_acked_ping.is_some_and(|time| time >= since)
    }
}

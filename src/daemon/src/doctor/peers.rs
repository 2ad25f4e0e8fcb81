//! The checks of `fizz doctor` for the other members: each gets a request by UDP datagram and by TCP stream, and
//! answers with its observations of this node.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use fizz_api as api;
use fizz_cluster::topology::is_behind_nat;
use fizz_doctor::{MeshPath, Peer, PeerReport, UnexaminedPeer};
use fizz_model::{Millis, MonotonicTime, NodeId, NodeState};
use fizz_network::echo;
use fizz_node::{ClusterView, Event, LastContact};
use fizz_wire as wire;
use futures_util::{StreamExt, stream};
use tokio::time::{sleep, timeout};

use super::{DaemonChecks, machine, peer_facts::PeerFacts};
use crate::{
    config::Config,
    stall,
    stream::{DialProblem, Purpose},
};

/// The largest number of members that are checked at the same time.
const CONCURRENT_CHECKS_MAX: usize = 32;

/// How long to wait for the answer to a datagram before another is sent.
const DATAGRAM_TIMEOUT: Duration = Duration::from_millis(1_000);

/// How long to wait for a view (a snapshot of this node's state) that reflects the received datagrams. Views are
/// refreshed each second.
const VIEW_DELAY: Duration = Duration::from_millis(1_500);

/// How recent a datagram must be to count. This covers a whole check of a member by the times above.
const DATAGRAM_AGE_MAX: Millis = Millis(3_500);

/// How long a member may take to answer by stream. It waits for datagrams before it answers.
const REPORT_TIMEOUT: Duration = Duration::from_secs(8);

/// How long a datagram from another address with a member's identity counts.
const REPLAY_AGE_MAX: Millis = Millis(60_000);

/// Why a member gave no report.
enum NoReport {
    /// It accepted no TCP connection.
    NotConnected(String),
    /// It accepted one, so the network is not at fault.
    Connected(String),
}

impl DaemonChecks {
    pub(super) fn clock_error_ms(&self) -> Option<i64> {
        self.admin.view().cluster.as_ref()?.clock_error_ms
    }

    /// The names of nodes, with the addresses of their copies that were seen recently.
    pub(super) fn refused_copies(&self) -> Vec<(String, IpAddr)> {
        let view = self.admin.view();
        let now = self.clock.now().monotonic;
        let mut copies = vec![];
        for (node, contact) in view.cluster.iter().flat_map(|cluster| &cluster.contacts) {
            let recent = contact.duplicates.iter().filter(|(_, at)| now - **at <= REPLAY_AGE_MAX);
            copies.extend(recent.map(|(address, _)| (view.name_of(*node), *address)));
        }
        copies
    }

    /// Checks all other members.
    pub(super) async fn peer_facts(&self) -> PeerFacts {
        let view = self.admin.view();
        if view.cluster.is_none() {
            return PeerFacts::unknown("this node is not in a cluster");
        }
        let state = &view.state;
        let member_ids = state.nodes().iter().map(|(id, _)| *id);
        let peer_ids = member_ids.filter(|id| *id != self.me && !state.has_left(*id));
        let peer_ids: Vec<NodeId> = peer_ids.collect();
        self.examine_peers(peer_ids).await
    }

    /// Checks these members.
    pub(super) async fn examine_peers(&self, peer_ids: Vec<NodeId>) -> PeerFacts {
        let results: Vec<_> = stream::iter(peer_ids)
            .map(async |id| (id, self.examine_peer(id).await))
            .buffer_unordered(CONCURRENT_CHECKS_MAX)
            .collect()
            .await;
        if self.admin.disk_stall().is_some() {
            return PeerFacts::unknown(
                "other nodes can't be checked while this node's disk does not respond",
            );
        }
        let (mut peers, mut unexamined) = (vec![], vec![]);
        for (id, result) in results {
            match result {
                Ok(peer) => peers.push((id, peer)),
                Err(why) => {
                    unexamined.push(UnexaminedPeer { name: self.admin.view().name_of(id), why })
                }
            }
        }
        self.add_handshake_ages(&mut peers).await;
        peers.sort_by(|(_, a), (_, b)| a.name.cmp(&b.name));
        unexamined.sort_by(|a, b| a.name.cmp(&b.name));
        PeerFacts { examined: Ok(peers.into_iter().map(|(_, peer)| peer).collect()), unexamined }
    }

    /// Adds the time since the last WireGuard handshake with each peer.
    async fn add_handshake_ages(&self, peers: &mut [(NodeId, Peer)]) {
        let Some(mesh_controller) = &self.mesh else { return };
        let statuses = mesh_controller.peers().await.unwrap_or_default();
        let state = self.admin.view().state.clone();
        let now = self.clock.now().wall.0;
        for (id, peer) in peers {
            let mesh = state.nodes().get(id).and_then(|node| node.mesh.as_ref());
            let status =
                statuses.iter().find(|status| Some(status.key) == mesh.map(|mesh| mesh.key));
            let handshake = status.and_then(|status| status.handshake);
            if let Some(path) = &mut peer.path {
                path.handshake_age = handshake.map(|time| Millis(now.saturating_sub(time.0)));
            }
        }
    }

    /// Fails if the member accepts a connection, but gives no report.
    async fn examine_peer(&self, id: NodeId) -> Result<Peer, String> {
        self.probe_by_datagram(id).await;
        let address = self.address_of(id);
        let (result, path, ()) = tokio::join!(
            self.request_report(id, address),
            self.mesh_path(id),
            sleep(DATAGRAM_TIMEOUT)
        );
        let result = match result {
            Ok(report) => Ok(report),
            Err(NoReport::NotConnected(why)) => Err(why),
            Err(NoReport::Connected(why)) => return Err(why),
        };
        let answers_udp = self.answers_udp(id).await;
        let view = self.admin.view();
        let contact = contact_of(view.cluster.as_ref(), id);
        let now = self.clock.now().monotonic;
        let status = view.cluster.as_ref().and_then(|cluster| cluster.members.get(&id));
        let name = view.state.nodes().get(&id).map(|node| node.name.to_string());
        let run_id = result.as_ref().ok().map(|(run_id, _)| run_id.clone());
        Ok(Peer {
            name: name.unwrap_or_else(|| id.to_string()),
            address,
            state: status.map_or(NodeState::Joining, |status| status.state),
            answers_udp,
            udp_arrives_here: is_recent(contact.last_datagram, now),
            report: result.map(|(_, report)| report),
            path,
            duplicates: self.find_duplicates(id, run_id, &contact, now).await,
        })
    }

    /// Whether a member has just answered a ping of the failure detector, or answers one now.
    pub(super) async fn answers_udp(&self, id: NodeId) -> bool {
        let view = self.admin.view();
        // Two nodes behind NATs need no direct path: other members probe for them, and act as peer relays.
        if is_behind_nat(&view.state, self.me) && is_behind_nat(&view.state, id) {
            return view.unreachable_state(id).is_none();
        }
        self.has_contact(id, |contact| contact.last_acked_ping).await
    }

    /// Whether a time of the contact with a member is recent, if necessary after a probe.
    async fn has_contact(
        &self,
        id: NodeId,
        time_of: fn(LastContact) -> Option<MonotonicTime>,
    ) -> bool {
        let is_in_view = || {
            let contact = contact_of(self.admin.view().cluster.as_ref(), id);
            is_recent(time_of(contact), self.clock.now().monotonic)
        };
        if is_in_view() {
            return true;
        }
        self.probe_by_datagram(id).await;
        sleep(VIEW_DELAY).await;
        is_in_view()
    }

    /// Whether datagrams with a member's identity have recently come from another address.
    pub(super) fn may_have_duplicate(&self, id: NodeId) -> bool {
        let contact = contact_of(self.admin.view().cluster.as_ref(), id);
        let now = self.clock.now().monotonic;
        contact.replay_sources.values().any(|last_heard| now - *last_heard <= REPLAY_AGE_MAX)
    }

    /// Makes this node's state machine probe a member by datagram. If its queue is full, the probe is skipped, and the
    /// next call repeats it.
    async fn probe_by_datagram(&self, id: NodeId) {
        drop(timeout(DATAGRAM_TIMEOUT, self.events.send(Event::ProbeMembers(vec![id]))).await);
    }

    pub(super) fn address_of(&self, id: NodeId) -> Option<SocketAddr> {
        let view = self.admin.view();
        let address = view.cluster.as_ref().and_then(|cluster| cluster.endpoints.get(&id).copied());
        let address = address.or_else(|| view.state.nodes().get(&id)?.address);
        self.admin.addresses_of(id, address).first().copied()
    }

    /// A member's answer by stream, and the id of its daemon's run.
    async fn request_report(
        &self,
        id: NodeId,
        address: Option<SocketAddr>,
    ) -> Result<(String, PeerReport), NoReport> {
        let result = timeout(REPORT_TIMEOUT, self.request_peer_check(id, address)).await;
        let (peer_check, sent, received) = result.unwrap_or_else(|_| {
            Err(NoReport::Connected(format!("no response within {} s", REPORT_TIMEOUT.as_secs())))
        })?;
        // The clock's offset and the round-trip time as in NTP (RFC 5905, section 8).
        let request_offset = to_i64(peer_check.asked_ms) - sent;
        let response_offset = to_i64(peer_check.answers_ms) - received;
        let processing_ms = peer_check.answers_ms.saturating_sub(peer_check.asked_ms);
        let round_trip_ms =
            u64::try_from(received - sent).unwrap_or(0).saturating_sub(processing_ms);
        let report = PeerReport {
            udp_arrives_there: peer_check
                .heard_ms
                .is_some_and(|age_ms| Millis(age_ms) <= DATAGRAM_AGE_MAX),
            machine_id_hash: peer_check.machine,
            overlay: peer_check
                .overlay
                .parse()
                .map_err(|_| NoReport::Connected("its response is invalid".to_owned()))?,
            node_prefix: peer_check.node_prefix,
            ahead_ms: i64::midpoint(request_offset, response_offset),
            round_trip: Millis(round_trip_ms),
        };
        Ok((peer_check.run, report))
    }

    /// A member's observations of this node, and when this node sent the request and received the answer.
    async fn request_peer_check(
        &self,
        id: NodeId,
        address: Option<SocketAddr>,
    ) -> Result<(wire::PeerCheck, i64, i64), NoReport> {
        let address =
            address.ok_or_else(|| NoReport::NotConnected("its address is unknown".to_owned()))?;
        let stream = self.admin.dial_member(id, address, Purpose::Api).await.map_err(|error| {
            let has_no_connection = matches!(
                error.why,
                DialProblem::Refused
                    | DialProblem::ConnectTimeout
                    | DialProblem::NoRoute(_)
                    | DialProblem::System(_)
            );
            let no_report =
                if has_no_connection { NoReport::NotConnected } else { NoReport::Connected };
            no_report(error.to_string())
        })?;
        let sent = to_i64(self.clock.now().wall.0);
        let path = format!("/v1/nodes/{id}/sight?of={}", self.me);
        let peer_check =
            api::get_from_member(Box::new(stream), &path).await.map_err(NoReport::Connected)?;
        Ok((peer_check, sent, to_i64(self.clock.now().wall.0)))
    }

    /// The path to a member through the WireGuard mesh. `None` unless both are in it.
    pub(super) async fn mesh_path(&self, id: NodeId) -> Option<MeshPath> {
        let mesh_controller = self.mesh.as_ref()?;
        let record = self.admin.view().state.nodes().get(&id).cloned()?;
        let peer_mesh = record.mesh.as_ref()?;
        let (own_address, _) = mesh_controller.address_and_mtu(self.me);
        let (peer_address, device_mtu) = mesh_controller.address_and_mtu(id);
        let measured_mtu = echo::path_mtu(own_address, peer_address, device_mtu).await;
        if measured_mtu.as_ref().is_ok_and(|it| it.is_some_and(|bytes| bytes < device_mtu)) {
            mesh_controller.measure_path_again(id);
        }
        if let Err(error) = &measured_mtu {
            tracing::debug!(node = %id, %error, "can't send a ping through the mesh");
        }
        Some(MeshPath {
            port: peer_mesh.endpoints.first().map_or(0, SocketAddr::port),
            device_mtu,
            handshake_age: None,
            measured_mtu: measured_mtu.ok().flatten(),
        })
    }

    /// The other addresses at which a different daemon has the member's key, as after a data directory was copied.
    async fn find_duplicates(
        &self,
        id: NodeId,
        run_id: Option<String>,
        contact: &LastContact,
        now: MonotonicTime,
    ) -> Vec<SocketAddr> {
        let Some(run_id) = run_id else { return vec![] };
        let mut duplicates = vec![];
        for (address, last_heard) in &contact.replay_sources {
            if now - *last_heard > REPLAY_AGE_MAX {
                continue;
            }
            let result = timeout(REPORT_TIMEOUT, self.request_peer_check(id, Some(*address))).await;
            if let Ok(Ok((peer_check, ..))) = result
                && peer_check.run != run_id
            {
                duplicates.push(*address);
            }
        }
        duplicates
    }

    /// This node's observations of a member.
    pub(super) async fn check_peer(
        &self,
        config: &Config,
        peer: NodeId,
    ) -> Result<wire::PeerCheck, String> {
        let asked_ms = self.clock.now().wall.0;
        self.probe_by_datagram(peer).await;
        sleep(DATAGRAM_TIMEOUT).await;
        self.has_contact(peer, |contact| contact.last_datagram).await;
        if let Some(stall) = self.admin.disk_stall() {
            return Err(stall::describe(stall));
        }
        let view = self.admin.view();
        let cluster = view.cluster.as_ref().ok_or("this node is not in a cluster")?;
        let now = self.clock.now();
        let last_heard = contact_of(Some(cluster), peer).last_datagram;
        Ok(wire::PeerCheck {
            run: self.run_id.clone(),
            machine: machine::machine_id_hash().ok().flatten(),
            overlay: config.network.overlay.to_string(),
            node_prefix: config.network.node_prefix,
            heard_ms: last_heard.map(|time| (now.monotonic - time).0),
            asked_ms,
            answers_ms: now.wall.0,
        })
    }
}

fn contact_of(cluster: Option<&ClusterView>, id: NodeId) -> LastContact {
    cluster.and_then(|cluster| cluster.contacts.get(&id)).cloned().unwrap_or_default()
}

fn is_recent(time: Option<MonotonicTime>, now: MonotonicTime) -> bool {
    time.is_some_and(|time| now - time <= DATAGRAM_AGE_MAX)
}

fn to_i64(millis: u64) -> i64 {
    i64::try_from(millis).unwrap_or(i64::MAX)
}

//! WireGuard endpoints: this node's own, the choice among a peer's, and the report for the other members.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use fizz_cluster::topology::{AddressLayout, Mesh, Peer};
use fizz_model::{NodeId, PublicKey, WallTime};
use fizz_network::{echo, host, wireguard::PeerStatus};
use tokio::time::Instant;
use tracing::{debug, info};

use super::device::MeshDevice;

/// The largest number of endpoints that a node advertises.
const OWN_ENDPOINTS_MAX: usize = 8;

/// How long an endpoint is tried before the next: WireGuard sends the first packet of a handshake every five seconds
/// (the WireGuard paper, section 6.4).
const ENDPOINT_TIMEOUT: Duration = Duration::from_secs(6);

/// How long the first handshake with a peer may take. If both nodes are behind a NAT, the peer counts as unreachable at
/// once.
const FIRST_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(8);

/// How long a new peer is checked frequently.
const NEW_PEER_PERIOD: Duration = Duration::from_secs(60);

/// How long a peer may be silent before it counts as unreachable, and when it is sent an echo request. Its keepalives
/// are 25 s apart (`KEEPALIVE_SECONDS`), but not every device counts them as received bytes.
const SILENCE_MAX: Duration = Duration::from_secs(35);
const ECHO_REQUEST_AFTER: Duration = Duration::from_secs(20);

/// How long a peer may take to answer after others have seen it at a new endpoint.
const MOVED_PEER_TIMEOUT: Duration = Duration::from_secs(3);

/// The endpoints of this node's device: the advertised address first, then the machine's own addresses.
pub(super) fn own_endpoints(
    advertised: Option<IpAddr>,
    port: u16,
    plan: &AddressLayout,
) -> Vec<SocketAddr> {
    let mut addresses: Vec<IpAddr> = advertised.into_iter().collect();
    for address in host::external_addresses().filter(|address| !plan.contains(*address)) {
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    addresses
        .into_iter()
        .take(OWN_ENDPOINTS_MAX)
        .map(|address| SocketAddr::new(address, port))
        .collect()
}

/// What this node reports about its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PeerReport {
    /// The endpoints of the peers that this node sees at an endpoint that they do not advertise.
    pub(super) observed_endpoints: BTreeMap<NodeId, SocketAddr>,
    /// The peers that are alive and that this node cannot reach.
    pub(super) peers_without_direct_path: BTreeSet<NodeId>,
}

/// The connection state of each peer.
#[derive(Debug, Default)]
pub(super) struct PeerStates(BTreeMap<PublicKey, PeerState>);

/// The connection state of a peer.
#[derive(Debug)]
struct PeerState {
    /// When it became a peer, or members could reach it again.
    tracked_since: Instant,
    /// Whether no member can reach it now.
    is_unreachable: bool,
    /// When new traffic from it was last noticed.
    last_heard: Option<Instant>,
    /// When others saw it at a new endpoint, if this node has received no traffic from it since then.
    moved_at: Option<Instant>,
    received_bytes: u64,
    handshake: Option<WallTime>,
    /// Its endpoints at the last check.
    endpoints: Vec<SocketAddr>,
    /// The index of the current endpoint in `endpoints`, and when it was set.
    endpoint_index: usize,
    endpoint_since: Instant,
}

impl PeerStates {
    /// Reads the device's status of the peers, and sets the next endpoint for each that does not answer. Returns the
    /// new report, or `None` if the device gives no status. `last_report` is the previous report. Its entries for peers
    /// that no member can reach are kept.
    pub(super) async fn update(
        &mut self,
        device: &MeshDevice,
        plan: &AddressLayout,
        me: NodeId,
        mesh: &Mesh,
        last_report: &PeerReport,
        unreachable: &BTreeSet<NodeId>,
    ) -> Option<PeerReport> {
        let statuses = device.peers().await.ok()?;
        self.0.retain(|key, _| mesh.peers.contains_key(key));
        let mut report = PeerReport::default();
        for status in statuses {
            let Some(peer) = mesh.peers.get(&status.key) else { continue };
            let now = Instant::now();
            let had_no_path = last_report.peers_without_direct_path.contains(&peer.node);
            let state = self
                .0
                .entry(status.key)
                .or_insert_with(|| PeerState::new(peer, &status, had_no_path, now));
            state.note_traffic(&status, now);
            let is_live = state.is_live(now);
            if let Some(endpoint) = state.next_endpoint(peer, &status, is_live, now) {
                set_endpoint(device, mesh, peer, endpoint).await;
            }
            if is_live && peer.relay.is_none() && state.needs_echo_request(now) {
                let from = plan.node_address(me);
                let to = plan.node_address(peer.node);
                send_echo_request(from, to, peer.node).await;
            }
            let observed_endpoint = status
                .endpoint
                .filter(|endpoint| is_live && !peer.announced_endpoints.contains(endpoint));
            report
                .observed_endpoints
                .extend(observed_endpoint.map(|endpoint| (peer.node, endpoint)));
            state.is_unreachable = unreachable.contains(&peer.node);
            let has_no_path = if state.is_unreachable {
                // Once it is reachable again, it has as much time as a new peer.
                state.tracked_since = now;
                if !is_live {
                    state.last_heard = None;
                }
                had_no_path
            } else {
                !is_live && (had_no_path || state.has_timed_out(mesh, peer, now))
            };
            if has_no_path {
                report.peers_without_direct_path.insert(peer.node);
            }
            if has_no_path != had_no_path {
                info!(node = %peer.node, directly = !has_no_path, "the mesh path to a node has changed");
            }
        }
        Some(report)
    }

    /// Whether no peer needs frequent checks: each has sent traffic, is unreachable for all members, or has been silent
    /// for long.
    pub(super) fn are_settled(&self) -> bool {
        let is_new = |state: &PeerState| state.tracked_since.elapsed() < NEW_PEER_PERIOD;
        let is_settled = |state: &PeerState| {
            state.is_unreachable || state.last_heard.is_some() || !is_new(state)
        };
        self.0.values().all(|state| is_settled(state) && state.moved_at.is_none())
    }
}

async fn set_endpoint(device: &MeshDevice, mesh: &Mesh, peer: &Peer, endpoint: SocketAddr) {
    debug!(node = %peer.node, %endpoint, "trying another endpoint");
    if let Err(error) = device.set_endpoint(mesh, peer.key, endpoint).await {
        debug!(node = %peer.node, %error, "can't set the endpoint");
    }
}

async fn send_echo_request(from: Ipv6Addr, to: Ipv6Addr, node: NodeId) {
    if let Err(error) = echo::send_echo_request(from, to).await {
        debug!(%node, %error, "can't ping the node");
    }
}

impl PeerState {
    /// The state of a new peer. One that completed a handshake before this daemon started counts as having sent
    /// traffic, unless the last report says that there is no path to it (`had_no_path`).
    fn new(peer: &Peer, status: &PeerStatus, had_no_path: bool, now: Instant) -> Self {
        Self {
            tracked_since: now,
            is_unreachable: false,
            last_heard: (status.handshake.is_some() && !had_no_path).then_some(now),
            moved_at: None,
            received_bytes: status.received_bytes,
            handshake: status.handshake,
            endpoints: peer.endpoints.clone(),
            endpoint_index: 0,
            endpoint_since: now,
        }
    }

    /// Updates the time of the last traffic, if the device has received anything since the last check.
    fn note_traffic(&mut self, status: &PeerStatus, now: Instant) {
        if (status.received_bytes, status.handshake) != (self.received_bytes, self.handshake) {
            self.last_heard = Some(now);
            self.moved_at = None;
            self.received_bytes = status.received_bytes;
            self.handshake = status.handshake;
        }
    }

    fn is_live(&self, now: Instant) -> bool {
        self.last_heard.is_some_and(|time| now - time <= SILENCE_MAX)
            && self.moved_at.is_none_or(|time| now - time <= MOVED_PEER_TIMEOUT)
    }

    fn needs_echo_request(&self, now: Instant) -> bool {
        self.moved_at.is_some()
            || self.last_heard.is_some_and(|time| now - time >= ECHO_REQUEST_AFTER)
    }

    /// Whether a peer that is not live has had enough time to answer.
    fn has_timed_out(&self, mesh: &Mesh, peer: &Peer, now: Instant) -> bool {
        let are_both_behind_nat = mesh.behind_nat && peer.behind_nat;
        self.last_heard.is_some()
            || are_both_behind_nat
            || now - self.tracked_since >= FIRST_HANDSHAKE_TIMEOUT
    }

    /// The endpoint to set on the device now, if another than its current one should be tried.
    fn next_endpoint(
        &mut self,
        peer: &Peer,
        status: &PeerStatus,
        is_live: bool,
        now: Instant,
    ) -> Option<SocketAddr> {
        let has_changed = self.endpoints != peer.endpoints;
        let previous = std::mem::replace(&mut self.endpoints, peer.endpoints.clone());
        // The current endpoint is outdated only if the peer advertised it and no longer does. One that the device has
        // learned from packets stays.
        let is_outdated = |endpoint: SocketAddr| {
            previous.contains(&endpoint) && !peer.endpoints.contains(&endpoint)
        };
        if has_changed && peer.behind_nat {
            // The peer may be unreachable even at its current endpoint, as its router may accept only answers.
            self.moved_at = self.moved_at.or(Some(now));
        }
        if has_changed && (!is_live || status.endpoint.is_some_and(is_outdated)) {
            self.endpoint_index = 0;
        } else if !is_live && now - self.endpoint_since >= ENDPOINT_TIMEOUT {
            self.endpoint_index =
                (self.endpoint_index + 1).checked_rem(peer.endpoints.len()).unwrap_or(0);
        } else {
            return None;
        }
        self.endpoint_since = now;
        let endpoint = peer.endpoints.get(self.endpoint_index).copied();
        endpoint.filter(|endpoint| status.endpoint != Some(*endpoint))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn socket_address(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    fn peer(endpoints: &[&str]) -> Peer {
        Peer {
            node: NodeId(2),
            key: PublicKey([2; 32]),
            endpoints: endpoints.iter().map(|endpoint| socket_address(endpoint)).collect(),
            announced_endpoints: vec![],
            behind_nat: false,
            allowed_ips: BTreeSet::new(),
            relay: None,
        }
    }

    fn status_at(endpoint: &str) -> PeerStatus {
        PeerStatus { endpoint: Some(socket_address(endpoint)), ..PeerStatus::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn endpoints_are_tried_in_turn_until_one_answers() {
        let start = Instant::now();
        let peer = peer(&["192.0.2.1:1", "192.0.2.2:2"]);
        let first_status = status_at("192.0.2.1:1");
        let second_status = status_at("192.0.2.2:2");
        let mut state = PeerState::new(&peer, &first_status, false, start);
        assert_eq!(state.next_endpoint(&peer, &first_status, false, start), None);
        let later = start + ENDPOINT_TIMEOUT;
        assert_eq!(state.next_endpoint(&peer, &first_status, false, later), second_status.endpoint);
        let later = later + ENDPOINT_TIMEOUT;
        assert_eq!(state.next_endpoint(&peer, &second_status, true, later), None, "it answers");
        assert_eq!(state.next_endpoint(&peer, &second_status, false, later), first_status.endpoint);
    }

    #[tokio::test(start_paused = true)]
    async fn newly_published_endpoints_are_tried_at_once_unless_the_peer_is_connected() {
        let now = Instant::now();
        let old_peer = peer(&["192.0.2.1:1"]);
        let new_peer = peer(&["192.0.2.9:1"]);
        let next_endpoint = |current: &str, is_live: bool| {
            let status = status_at(current);
            PeerState::new(&old_peer, &status, false, now)
                .next_endpoint(&new_peer, &status, is_live, now)
        };
        let new_endpoint = Some(socket_address("192.0.2.9:1"));
        assert_eq!(next_endpoint("192.0.2.1:1", true), new_endpoint, "the old one is outdated");
        assert_eq!(next_endpoint("203.0.113.1:7", true), None, "the device has learned it");
        assert_eq!(next_endpoint("203.0.113.1:7", false), new_endpoint);
        assert_eq!(next_endpoint("192.0.2.9:1", true), None, "it is set already");
    }

    #[tokio::test(start_paused = true)]
    async fn two_peers_behind_nats_do_not_wait_for_each_other() {
        let start = Instant::now();
        let mut peer = peer(&["192.0.2.1:1"]);
        let mut mesh = Mesh::default();
        let state = PeerState::new(&peer, &status_at("192.0.2.1:1"), false, start);
        assert!(!state.has_timed_out(&mesh, &peer, start));
        assert!(state.has_timed_out(&mesh, &peer, start + FIRST_HANDSHAKE_TIMEOUT));
        peer.behind_nat = true;
        mesh.behind_nat = true;
        assert!(state.has_timed_out(&mesh, &peer, start));
    }

    #[tokio::test(start_paused = true)]
    async fn an_endpoint_observed_by_others_has_a_short_timeout() {
        let start = Instant::now();
        let old_peer = peer(&["192.0.2.1:1"]);
        let mut new_peer = peer(&["192.0.2.1:1", "192.0.2.9:1"]);
        new_peer.behind_nat = true;
        let status = PeerStatus { handshake: Some(WallTime(1)), ..status_at("192.0.2.1:1") };
        let mut state = PeerState::new(&old_peer, &status, false, start);
        assert!(state.is_live(start) && !state.needs_echo_request(start));
        assert_eq!(state.next_endpoint(&new_peer, &status, true, start), None);
        assert!(state.needs_echo_request(start) && state.is_live(start));
        let later = start + MOVED_PEER_TIMEOUT + Duration::from_millis(1);
        assert!(!state.is_live(later));
        state.note_traffic(&PeerStatus { received_bytes: 1, ..status }, later);
        assert!(state.is_live(later) && !state.needs_echo_request(later), "it has answered");
    }
}

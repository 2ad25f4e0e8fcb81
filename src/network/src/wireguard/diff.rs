//! Computes the changes that bring a WireGuard device to its desired configuration.
//!
//! WireGuard's routing is a table from prefixes to peers (the WireGuard paper, section 2): a prefix that is given to a
//! second peer is removed from the first without an error. So all removals come before the additions, and no prefix is
//! ever assigned to two peers. Only differences are sent, as replacing all peers would end their sessions.
//!
//! The desired peers come from `mesh`.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

use fizz_model::PublicKey;
use ipnet::IpNet;

use super::{
    device::{DesiredDevice, PeerStatus},
    key::SecretKey,
};

/// The most peers in one change: all peers are in one netlink attribute, whose length has 16 bits.
pub(super) const PEERS_MAX: usize = 128;

/// The most allowed IPs in one change: at most 40 bytes each, which leaves 25 kB for the peers themselves.
pub(super) const ALLOWED_IPS_MAX: usize = 1_000;

/// The current status of a device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DeviceStatus {
    /// The device's public key; `None` if it has no key yet.
    pub(super) key: Option<PublicKey>,
    /// The UDP port on which it listens.
    pub(super) port: u16,
    /// The firewall mark of the packets that it sends; 0 if there is none.
    pub(super) fwmark: u32,
    /// Its peers.
    pub(super) peers: BTreeMap<PublicKey, PeerStatus>,
}

/// The changes of one message to a device.
#[derive(Clone, Debug, Default)]
pub(super) struct Change {
    /// The private key.
    pub(super) secret: Option<SecretKey>,
    /// The UDP port on which it listens.
    pub(super) port: Option<u16>,
    /// The firewall mark of the packets that it sends; 0 removes it.
    pub(super) fwmark: Option<u32>,
    /// The changes of peers, in order. A peer may occur twice.
    pub(super) peers: Vec<(PublicKey, PeerChange)>,
}

/// The change of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PeerChange {
    /// Remove the peer.
    Remove,
    /// Add or update the peer. Other settings stay.
    Set(PeerUpdate),
}

/// The settings of a peer to change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PeerUpdate {
    /// Whether the peer is not added if it does not exist.
    pub(super) update_only: bool,
    /// The endpoint to which packets are sent.
    pub(super) endpoint: Option<SocketAddr>,
    /// The interval of persistent keepalives in seconds; 0 disables them.
    pub(super) keepalive: Option<u16>,
    /// Whether all allowed IPs of the peer are removed first.
    pub(super) replace_allowed_ips: bool,
    /// The allowed IPs to add.
    pub(super) allowed_ips: BTreeSet<IpNet>,
}

/// The changes from the current to the desired configuration, in the order in which they must be applied.
pub(super) fn device_changes(current: &DeviceStatus, desired: &DesiredDevice<'_>) -> Vec<Change> {
    let mut peers = vec![];
    for key in current.peers.keys().filter(|public| !desired.mesh.peers.contains_key(public)) {
        peers.push((*key, PeerChange::Remove));
    }
    let no_status = PeerStatus::default();
    let mut additions = vec![];
    for (key, peer) in &desired.mesh.peers {
        let allowed_ips: BTreeSet<IpNet> = peer.allowed_ips.iter().map(IpNet::trunc).collect();
        let status = current.peers.get(key);
        let current_ips = &status.unwrap_or(&no_status).allowed_ips;
        let kept_ips: BTreeSet<IpNet> = current_ips.intersection(&allowed_ips).copied().collect();
        if kept_ips != *current_ips {
            let removal = PeerUpdate {
                replace_allowed_ips: true,
                allowed_ips: kept_ips,
                ..PeerUpdate::default()
            };
            peers.push((*key, PeerChange::Set(removal)));
        }
        let addition = PeerUpdate {
            // The endpoint of the device is the source of the peer's last packet, and so more recent than the configured one.
            endpoint: if status.is_some_and(|peer| peer.endpoint.is_some()) {
                None
            } else {
                peer.endpoints.first().copied()
            },
            keepalive: Some(desired.keepalive_seconds)
                .filter(|seconds| status.is_none_or(|status| status.keepalive_seconds != *seconds)),
            allowed_ips: allowed_ips.difference(current_ips).copied().collect(),
            ..PeerUpdate::default()
        };
        if status.is_none() || addition != PeerUpdate::default() {
            additions.push((*key, PeerChange::Set(addition)));
        }
    }
    peers.extend(additions);
    let secret = Some(desired.secret).filter(|secret| current.key != Some(secret.public()));
    let device = Change {
        secret: secret.cloned(),
        port: Some(desired.port).filter(|port| current.port != *port),
        fwmark: (current.fwmark != 0).then_some(0),
        peers: vec![],
    };
    split_into_batches(device, peers)
}

/// Sets another endpoint for a peer, and has a packet sent there at once: disabling and enabling keepalives sends one
/// (`persistent_keepalive` in the kernel's `drivers/net/wireguard/netlink.c`).
pub(super) fn switch_endpoint(
    key: PublicKey,
    endpoint: SocketAddr,
    keepalive_seconds: u16,
) -> Change {
    let mut peers =
        vec![peer_change(key, Some(endpoint), 0), peer_change(key, None, keepalive_seconds.max(1))];
    if keepalive_seconds == 0 {
        peers.push(peer_change(key, None, 0));
    }
    Change { peers, ..Change::default() }
}

/// Changes the keepalive interval of an existing peer, and its endpoint if one is given.
fn peer_change(
    key: PublicKey,
    endpoint: Option<SocketAddr>,
    keepalive_seconds: u16,
) -> (PublicKey, PeerChange) {
    let update = PeerUpdate {
        update_only: true,
        endpoint,
        keepalive: Some(keepalive_seconds),
        ..<_>::default()
    };
    (key, PeerChange::Set(update))
}

/// Splits the changes of peers into messages within the size limits.
fn split_into_batches(device: Change, peers: Vec<(PublicKey, PeerChange)>) -> Vec<Change> {
    let mut batches = vec![device];
    let mut remaining_ips = ALLOWED_IPS_MAX;
    for (key, change) in peers.into_iter().flat_map(split_peer) {
        let ip_count = match &change {
            PeerChange::Remove => 0,
            PeerChange::Set(update) => update.allowed_ips.len(),
        };
        if batches.last().is_none_or(|last| last.peers.len() == PEERS_MAX)
            || remaining_ips < ip_count
        {
            batches.push(Change::default());
            remaining_ips = ALLOWED_IPS_MAX;
        }
        remaining_ips -= ip_count;
        if let Some(last) = batches.last_mut() {
            last.peers.push((key, change));
        }
    }
    batches.retain(|change| !change.is_empty());
    batches
}

/// Splits the change of a peer with more allowed IPs than fit into one message.
fn split_peer((key, change): (PublicKey, PeerChange)) -> Vec<(PublicKey, PeerChange)> {
    match change {
        PeerChange::Set(update) if update.allowed_ips.len() > ALLOWED_IPS_MAX => {
            let allowed_ips: Vec<IpNet> = update.allowed_ips.iter().copied().collect();
            let mut changes = Vec::new();
            for (index, allowed_ips) in allowed_ips.chunks(ALLOWED_IPS_MAX).enumerate() {
                let allowed_ips = allowed_ips.iter().copied().collect();
                let update = match index {
                    0 => PeerUpdate { allowed_ips, ..update.clone() },
                    _ => PeerUpdate { update_only: true, allowed_ips, ..PeerUpdate::default() },
                };
                changes.push((key, PeerChange::Set(update)));
            }
            changes
        }
        PeerChange::Set(_) | PeerChange::Remove => vec![(key, change)],
    }
}

impl Change {
    /// Whether the device itself is changed, and not only its peers.
    pub(super) fn changes_device(&self) -> bool {
        self.secret.is_some() || self.port.is_some() || self.fwmark.is_some()
    }

    fn is_empty(&self) -> bool {
        !self.changes_device() && self.peers.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use fizz_cluster::topology::{Mesh, Peer};
    use fizz_model::NodeId;
    use proptest::prelude::*;

    use super::*;

    const KEEPALIVE: u16 = 25;

    fn key(id: u8) -> PublicKey {
        PublicKey([id; 32])
    }

    fn net(number: u32) -> IpNet {
        format!("10.100.{}.0/24", number % 256).parse().unwrap()
    }

    fn endpoint(id: u8) -> SocketAddr {
        SocketAddr::from(([192, 0, 2, id], 51820))
    }

    fn peer(id: u8, allowed_ips: BTreeSet<IpNet>) -> Peer {
        Peer {
            node: NodeId(id.into()),
            key: key(id),
            endpoints: vec![endpoint(id)],
            announced_endpoints: vec![endpoint(id)],
            behind_nat: false,
            allowed_ips,
            relay: None,
        }
    }

    fn mesh(peers: impl IntoIterator<Item = Peer>) -> Mesh {
        Mesh { peers: peers.into_iter().map(|peer| (peer.key, peer)).collect(), ..Mesh::default() }
    }

    fn changes(current: &DeviceStatus, mesh: &Mesh) -> Vec<Change> {
        let secret = SecretKey::new(&[9; 32]);
        device_changes(current, &DesiredDevice { mesh, ..desired_device(&secret, mesh) })
    }

    fn desired_device<'a>(secret: &'a SecretKey, mesh: &'a Mesh) -> DesiredDevice<'a> {
        DesiredDevice {
            name: "fizz1",
            secret,
            port: 7,
            mtu: 1420,
            mesh,
            keepalive_seconds: KEEPALIVE,
        }
    }

    /// Applies a change like a device, and panics if two peers would have the same prefix.
    fn apply(status: &mut DeviceStatus, change: &Change) {
        assert!(change.peers.len() <= PEERS_MAX);
        status.key = change.secret.as_ref().map(SecretKey::public).or(status.key);
        status.port = change.port.unwrap_or(status.port);
        status.fwmark = change.fwmark.unwrap_or(status.fwmark);
        let mut ip_count = 0;
        for (key, change) in &change.peers {
            match change {
                PeerChange::Remove => drop(status.peers.remove(key).unwrap()),
                PeerChange::Set(update) => {
                    assert!(!update.update_only || status.peers.contains_key(key));
                    let peer = status.peers.entry(*key).or_default();
                    peer.key = *key;
                    if update.replace_allowed_ips {
                        peer.allowed_ips.clear();
                    }
                    peer.allowed_ips.extend(&update.allowed_ips);
                    peer.endpoint = update.endpoint.or(peer.endpoint);
                    peer.keepalive_seconds = update.keepalive.unwrap_or(peer.keepalive_seconds);
                    ip_count += update.allowed_ips.len();
                }
            }
            let mut prefixes = BTreeSet::new();
            assert!(
                status
                    .peers
                    .values()
                    .flat_map(|peer| &peer.allowed_ips)
                    .all(|network| prefixes.insert(*network))
            );
        }
        assert!(ip_count <= ALLOWED_IPS_MAX);
    }

    fn device(prefix_owners: &[(u32, u8)], silent: u8) -> DeviceStatus {
        let mut status = DeviceStatus { port: 3, fwmark: 5, ..DeviceStatus::default() };
        for (number, id) in prefix_owners {
            let peer = status.peers.entry(key(*id)).or_default();
            peer.key = key(*id);
            peer.allowed_ips.insert(net(*number));
            peer.endpoint = (*id != silent).then(|| endpoint(100 + id));
        }
        status
    }

    proptest! {
        #[test]
        fn any_device_converges_and_a_prefix_never_has_two_peers(
            old_owners in proptest::collection::btree_map(0_u32..30, 1_u8..9, 0..30),
            new_owners in proptest::collection::btree_map(0_u32..30, 1_u8..9, 0..30),
            silent in 1_u8..9,
        ) {
            let mut status = device(&old_owners.into_iter().collect::<Vec<_>>(), silent);
            let old_status = status.clone();
            let mut allowed_ips: BTreeMap<u8, BTreeSet<IpNet>> = BTreeMap::new();
            for (number, id) in new_owners {
                allowed_ips.entry(id).or_default().insert(net(number));
            }
            let mesh = mesh(allowed_ips.into_iter().map(|(id, networks)| peer(id, networks)));
            for change in changes(&status, &mesh) {
                apply(&mut status, &change);
            }
            prop_assert_eq!(status.key, Some(SecretKey::new(&[9; 32]).public()));
            prop_assert_eq!((status.port, status.fwmark), (7, 0));
            prop_assert!(status.peers.keys().eq(mesh.peers.keys()));
            for (key, peer) in &mesh.peers {
                let peer_status = &status.peers[key];
                prop_assert_eq!(&peer_status.allowed_ips, &peer.allowed_ips);
                prop_assert_eq!(peer_status.keepalive_seconds, KEEPALIVE);
                let old_endpoint = old_status.peers.get(key).and_then(|peer| peer.endpoint);
                prop_assert_eq!(peer_status.endpoint, old_endpoint.or(peer.endpoints.first().copied()));
            }
            prop_assert!(changes(&status, &mesh).is_empty(), "applying it again changes nothing");
        }
    }

    #[test]
    fn many_peers_and_addresses_are_split_into_messages() {
        let small_peers = (1..=255).map(|id| peer(id, [net(id.into())].into()));
        let networks = (0..3_000_u32)
            .map(|number| IpNet::from(std::net::IpAddr::from((number + (11 << 24)).to_be_bytes())));
        let large_peer = Peer { key: PublicKey([0; 32]), ..peer(0, networks.collect()) };
        let mesh = mesh(small_peers.chain([large_peer]));
        let mut status = DeviceStatus::default();
        let batches = changes(&status, &mesh);
        assert_eq!(batches.len(), 5);
        batches.iter().for_each(|change| apply(&mut status, change));
        assert!(
            mesh.peers.iter().all(|(key, peer)| status.peers[key].allowed_ips == peer.allowed_ips)
        );
        assert!(changes(&status, &mesh).is_empty());
    }

    #[test]
    fn a_changed_endpoint_is_set_and_contacted_at_once() {
        let mut status = device(&[(1, 1)], 1);
        for (seconds, expected) in [(25, vec![0, 25]), (0, vec![0, 1, 0])] {
            let change = switch_endpoint(key(1), endpoint(7), seconds);
            let keepalives = change.peers.iter().map(|(_, change)| match change {
                PeerChange::Set(set) => set.keepalive.unwrap(),
                PeerChange::Remove => panic!("it stays"),
            });
            assert_eq!(keepalives.collect::<Vec<_>>(), expected);
            apply(&mut status, &change);
            let peer = &status.peers[&key(1)];
            assert_eq!((peer.endpoint, peer.keepalive_seconds), (Some(endpoint(7)), seconds));
        }
    }
}

//! WireGuard devices of the kernel, configured over generic netlink (`include/uapi/linux/wireguard.h` describes the
//! messages).

use std::{collections::BTreeMap, io};

use fizz_model::{PublicKey, WallTime};
use ipnet::IpNet;
use netlink_packet_wireguard::{
    WireguardAddressFamily, WireguardAllowedIp, WireguardAllowedIpAttr, WireguardAttribute,
    WireguardCmd, WireguardMessage, WireguardPeer, WireguardPeerAttribute, WireguardPeerFlags,
};
use rtnetlink::{Error, Handle, LinkWireguard};

use super::{
    device::PeerStatus,
    diff::{Change, DeviceStatus, PeerChange, PeerUpdate},
    genetlink::send_requests,
};
use crate::{
    Namespace, NetworkError,
    error::LinkError,
    links::{self, LinkKind},
    netlink::RequestKind,
};

/// The name of the device that is made to test whether the kernel supports WireGuard.
const PROBE_DEVICE: &str = "fizz-wg-probe";

/// Checks whether the kernel supports WireGuard devices.
pub(super) async fn probe(host: &Namespace) -> Result<(), NetworkError> {
    let operation = "create a WireGuard device";
    let created =
        host.with_netlink(operation, async |handle| ensure(handle, PROBE_DEVICE).await).await;
    let removed = remove(host, PROBE_DEVICE).await;
    check_supported(operation, created).and(removed)
}

/// Creates a device if it does not exist. Returns whether it was created.
pub(super) async fn create_device(host: &Namespace, name: &str) -> Result<bool, NetworkError> {
    let operation = format!("create the WireGuard device {name}");
    let created = host.with_netlink(&operation, async |handle| ensure(handle, name).await).await;
    check_supported(&operation, created)
}

async fn ensure(handle: &Handle, name: &str) -> Result<bool, LinkError> {
    if links::find_fizz_link(handle, name, LinkKind::Wireguard).await?.is_some() {
        return Ok(false);
    }
    match handle.link().add(LinkWireguard::new(name).build()).execute().await {
        Ok(()) => Ok(true),
        Err(Error::NetlinkError(error)) if error.raw_code() == -nix::libc::EEXIST => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Turns the kernel's error for an unknown kind of link into [`NetworkError::Unsupported`] (`rtnl_newlink` in
/// `net/core/rtnetlink.c`). The kernel gives it if WireGuard's module is missing.
fn check_supported<T>(operation: &str, result: Result<T, NetworkError>) -> Result<T, NetworkError> {
    match result {
        Err(NetworkError::Refused { error, .. })
            if error.raw_os_error() == Some(nix::libc::EOPNOTSUPP) =>
        {
            Err(NetworkError::Unsupported {
                operation: operation.to_owned(),
                feature: "WireGuard devices",
            })
        }
        result => result,
    }
}

/// Reads the status of a device and its peers.
pub(super) async fn read_status(host: &Namespace, name: &str) -> io::Result<DeviceStatus> {
    let attributes = vec![WireguardAttribute::IfName(name.to_owned())];
    let message = WireguardMessage { cmd: WireguardCmd::GetDevice, attributes };
    Ok(status_from_messages(send_requests(host, RequestKind::Dump, vec![message]).await?))
}

/// Changes the device.
pub(super) async fn apply(host: &Namespace, name: &str, changes: &[Change]) -> io::Result<()> {
    let messages = changes.iter().map(|change| message(name, change)).collect();
    send_requests(host, RequestKind::Acknowledged, messages).await.map(drop)
}

/// Removes the device.
pub(super) async fn remove(host: &Namespace, name: &str) -> Result<(), NetworkError> {
    let operation = format!("remove the WireGuard device {name}");
    host.with_netlink(&operation, async |handle| {
        links::remove(handle, name, LinkKind::Wireguard).await
    })
    .await
}

/// The status of a device from the messages of a dump. A peer with many allowed IPs may be split over several messages.
fn status_from_messages(messages: Vec<WireguardMessage>) -> DeviceStatus {
    let mut status = DeviceStatus::default();
    for attribute in messages.into_iter().flat_map(|message| message.attributes) {
        if let WireguardAttribute::PublicKey(key) = attribute {
            status.key = Some(PublicKey(key));
        } else if let WireguardAttribute::ListenPort(port) = attribute {
            status.port = port;
        } else if let WireguardAttribute::Fwmark(fwmark) = attribute {
            status.fwmark = fwmark;
        } else if let WireguardAttribute::Peers(peers) = attribute {
            peers.into_iter().for_each(|peer| merge_peer(&mut status.peers, peer));
        }
    }
    status
}

fn merge_peer(peers: &mut BTreeMap<PublicKey, PeerStatus>, message: WireguardPeer) {
    let key = message.iter().find_map(|attribute| {
        let WireguardPeerAttribute::PublicKey(key) = attribute else { return None };
        Some(PublicKey(*key))
    });
    let Some(key) = key else { return };
    let peer = peers.entry(key).or_default();
    peer.key = key;
    for attribute in message.0 {
        if let WireguardPeerAttribute::Endpoint(endpoint) = attribute {
            peer.endpoint = Some(endpoint);
        } else if let WireguardPeerAttribute::PersistentKeepalive(seconds) = attribute {
            peer.keepalive_seconds = seconds;
        } else if let WireguardPeerAttribute::RxBytes(bytes) = attribute {
            peer.received_bytes = bytes;
        } else if let WireguardPeerAttribute::TxBytes(bytes) = attribute {
            peer.sent_bytes = bytes;
        } else if let WireguardPeerAttribute::AllowedIps(allowed_ips) = attribute {
            peer.allowed_ips.extend(allowed_ips.iter().filter_map(network));
        } else if let WireguardPeerAttribute::LastHandshake(time) = attribute {
            // 0: there was no handshake yet.
            let millis =
                time.seconds.saturating_mul(1_000).saturating_add(time.nano_seconds / 1_000_000);
            peer.handshake = u64::try_from(millis).ok().filter(|millis| *millis != 0).map(WallTime);
        }
    }
}

fn network(allowed_ip: &WireguardAllowedIp) -> Option<IpNet> {
    let mut address = None;
    let mut prefix_len = None;
    for attribute in &allowed_ip.0 {
        if let WireguardAllowedIpAttr::IpAddr(value) = attribute {
            address = Some(*value);
        } else if let WireguardAllowedIpAttr::Cidr(value) = attribute {
            prefix_len = Some(*value);
        }
    }
    IpNet::new(address?, prefix_len?).ok()
}

fn message(name: &str, change: &Change) -> WireguardMessage {
    let Change { secret, port, fwmark, peers } = change;
    let mut attributes = vec![WireguardAttribute::IfName(name.to_owned())];
    attributes.extend(secret.iter().map(|secret| WireguardAttribute::PrivateKey(*secret.bytes())));
    attributes.extend(port.map(WireguardAttribute::ListenPort));
    attributes.extend(fwmark.map(WireguardAttribute::Fwmark));
    if !peers.is_empty() {
        let peers = peers.iter().map(|(key, change)| WireguardPeer(peer_attributes(*key, change)));
        attributes.push(WireguardAttribute::Peers(peers.collect()));
    }
    WireguardMessage { cmd: WireguardCmd::SetDevice, attributes }
}

fn peer_attributes(key: PublicKey, change: &PeerChange) -> Vec<WireguardPeerAttribute> {
    let mut attributes = vec![WireguardPeerAttribute::PublicKey(key.0)];
    let PeerUpdate { update_only, endpoint, keepalive, replace_allowed_ips, allowed_ips } =
        match change {
            PeerChange::Remove => {
                attributes.push(WireguardPeerAttribute::Flags(WireguardPeerFlags::RemoveMe));
                return attributes;
            }
            PeerChange::Set(update) => update,
        };
    let mut flags = WireguardPeerFlags::empty();
    flags.set(WireguardPeerFlags::UpdateOnly, *update_only);
    flags.set(WireguardPeerFlags::ReplaceAllowedIps, *replace_allowed_ips);
    if !flags.is_empty() {
        attributes.push(WireguardPeerAttribute::Flags(flags));
    }
    attributes.extend(endpoint.map(WireguardPeerAttribute::Endpoint));
    attributes.extend(keepalive.map(WireguardPeerAttribute::PersistentKeepalive));
    if !allowed_ips.is_empty() {
        let allowed_ips = allowed_ips.iter().map(allowed_ip).collect();
        attributes.push(WireguardPeerAttribute::AllowedIps(allowed_ips));
    }
    attributes
}

fn allowed_ip(net: &IpNet) -> WireguardAllowedIp {
    let family = match net {
        IpNet::V4(_) => WireguardAddressFamily::Ipv4,
        IpNet::V6(_) => WireguardAddressFamily::Ipv6,
    };
    WireguardAllowedIp(vec![
        WireguardAllowedIpAttr::Family(family),
        WireguardAllowedIpAttr::IpAddr(net.addr()),
        WireguardAllowedIpAttr::Cidr(net.prefix_len()),
    ])
}

#[cfg(test)]
mod tests {
    use netlink_packet_wireguard::WireguardTimeSpec;
    use rtnetlink::packet_core::Emitable as _;

    use super::*;
    use crate::wireguard::{
        SecretKey,
        diff::{ALLOWED_IPS_MAX, PEERS_MAX},
    };

    #[test]
    fn a_change_of_any_size_fits_into_a_message() {
        let v6 = |bits: u128| IpNet::from(std::net::IpAddr::from(bits.to_be_bytes()));
        let update = |count: u128| PeerUpdate {
            update_only: true,
            endpoint: Some("[fd00::1]:51820".parse().unwrap()),
            keepalive: Some(25),
            replace_allowed_ips: true,
            allowed_ips: (0..count).map(v6).collect(),
        };
        let peers = (0..PEERS_MAX).map(|number| {
            let count = if number == 0 { ALLOWED_IPS_MAX as u128 } else { 0 };
            (PublicKey([u8::try_from(number).unwrap(); 32]), PeerChange::Set(update(count)))
        });
        let secret = Some(SecretKey::new(&[1; 32]));
        let change = Change { secret, port: Some(1), fwmark: Some(0), peers: peers.collect() };
        let message = message("fizz1", &change);
        let mut bytes = vec![0; message.buffer_len()];
        message.emit(&mut bytes);
        assert!(bytes.len() < usize::from(u16::MAX), "{}", bytes.len());
    }

    #[test]
    fn a_peer_split_over_messages_is_merged() {
        let dump_message = |attributes: Vec<WireguardPeerAttribute>| WireguardMessage {
            cmd: WireguardCmd::GetDevice,
            attributes: vec![WireguardAttribute::Peers(vec![WireguardPeer(attributes)])],
        };
        let key = WireguardPeerAttribute::PublicKey([7; 32]);
        let allowed_ips = |text: &str| {
            WireguardPeerAttribute::AllowedIps(vec![allowed_ip(&text.parse().unwrap())])
        };
        let handshake = WireguardTimeSpec { seconds: 3, nano_seconds: 4_000_000 };
        let first = vec![
            key.clone(),
            WireguardPeerAttribute::RxBytes(5),
            WireguardPeerAttribute::LastHandshake(handshake),
            allowed_ips("10.100.4.0/24"),
        ];
        let status = status_from_messages(vec![
            dump_message(first),
            dump_message(vec![key, allowed_ips("fd00::/120")]),
        ]);
        let peer = &status.peers[&PublicKey([7; 32])];
        assert_eq!((peer.received_bytes, peer.handshake), (5, Some(WallTime(3_004))));
        assert_eq!(peer.allowed_ips.len(), 2);
    }
}

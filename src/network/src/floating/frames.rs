//! The Ethernet frames that probe and announce an address: ARP (RFC 826, RFC 5227) for IPv4, and Neighbor Discovery
//! (RFC 4861, RFC 4862) for IPv6.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use fizz_cluster::state::{AddressFrame, HardwareAddress};

pub(super) const ETHERTYPE_ARP: u16 = 0x0806;
pub(super) const ETHERTYPE_IPV6: u16 = 0x86dd;

/// The start of an ARP packet for IPv4 over Ethernet: both types, and both lengths of addresses.
const ARP_HEAD: [u8; 6] = [0, 1, 8, 0, 6, 4];
const ARP_REQUEST: [u8; 2] = [0, 1];

const ICMPV6: u8 = 58;
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
const OVERRIDE_FLAG: u8 = 0x20;
/// The type and the length of the option with the target's hardware address.
const TARGET_OPTION: [u8; 2] = [2, 1];
/// Proves that no router has forwarded a packet.
const HOP_LIMIT: u8 = 255;
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);

/// The offsets of addresses in a frame.
pub(super) const ARP_SENDER: usize = 28;
pub(super) const ARP_TARGET: usize = 38;
pub(super) const DISCOVERY_TARGET: usize = 62;

/// The shortest Ethernet frame, without its checksum.
const FRAME_BYTES_MIN: usize = 60;

pub(super) fn encode(kind: AddressFrame, address: IpAddr, sender: HardwareAddress) -> Vec<u8> {
    let mut frame = match address {
        IpAddr::V4(address) => arp(kind, address, sender.0),
        IpAddr::V6(address) => discovery(kind, address, sender.0),
    };
    frame.resize(frame.len().max(FRAME_BYTES_MIN), 0);
    frame
}

fn arp(kind: AddressFrame, address: Ipv4Addr, sender: [u8; 6]) -> Vec<u8> {
    let source = if kind == AddressFrame::Probe { Ipv4Addr::UNSPECIFIED } else { address };
    let ethernet = [&[0xff; 6][..], &sender, &ETHERTYPE_ARP.to_be_bytes()].concat();
    [&ethernet[..], &ARP_HEAD, &ARP_REQUEST, &sender, &source.octets(), &[0; 6], &address.octets()]
        .concat()
}

fn discovery(kind: AddressFrame, address: Ipv6Addr, sender: [u8; 6]) -> Vec<u8> {
    let target = address.octets();
    let (source, group, mut message) = match kind {
        AddressFrame::Probe => {
            let message = [&[SOLICITATION, 0, 0, 0, 0, 0, 0, 0][..], &target].concat();
            ([0; 16], solicited_node(address).octets(), message)
        }
        AddressFrame::Announcement => {
            let head = [ADVERTISEMENT, 0, 0, 0, OVERRIDE_FLAG, 0, 0, 0];
            (target, ALL_NODES.octets(), [&head[..], &target, &TARGET_OPTION, &sender].concat())
        }
    };
    let length = (message.len() as u16).to_be_bytes();
    let checksum = checksum(&[&source[..], &group, &length, &[0, ICMPV6], &message].concat());
    message[2..4].copy_from_slice(&checksum.to_be_bytes());
    let ethernet = [&[0x33; 2][..], &group[12..], &sender, &ETHERTYPE_IPV6.to_be_bytes()].concat();
    [&ethernet[..], &[0x60, 0, 0, 0], &length, &[ICMPV6, HOP_LIMIT], &source, &group, &message]
        .concat()
}

/// The multicast group that gets the probes for an address (RFC 4291, 2.7.1).
pub(super) fn solicited_node(address: Ipv6Addr) -> Ipv6Addr {
    let prefix = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00, 0);
    Ipv6Addr::from_bits(prefix.to_bits() | (address.to_bits() & 0xff_ffff))
}

/// The Internet checksum (RFC 1071) of an even number of bytes.
fn checksum(bytes: &[u8]) -> u16 {
    let words = bytes.as_chunks::<2>().0.iter().map(|pair| u16::from_be_bytes(*pair));
    !words.fold(0_u16, |sum, word| {
        let (sum, carry) = sum.overflowing_add(word);
        sum + u16::from(carry)
    })
}

/// What a frame says about an address, and who has sent it. `None` for all other frames, such as those of clients that
/// look the address up.
pub(super) fn decode(frame: &[u8], address: IpAddr) -> Option<(AddressFrame, HardwareAddress)> {
    let has = |offset: usize, bytes: &[u8]| frame.get(offset..offset + bytes.len()) == Some(bytes);
    let (kind, sender) = match address {
        IpAddr::V4(address) if has(12, &ETHERTYPE_ARP.to_be_bytes()) && has(14, &ARP_HEAD) => {
            let is_probe = has(20, &ARP_REQUEST) && has(ARP_SENDER, &[0; 4]);
            if has(ARP_SENDER, &address.octets()) {
                (AddressFrame::Announcement, 22)
            } else if is_probe && has(ARP_TARGET, &address.octets()) {
                (AddressFrame::Probe, 22)
            } else {
                return None;
            }
        }
        IpAddr::V6(address)
            if has(12, &ETHERTYPE_IPV6.to_be_bytes())
                && has(20, &[ICMPV6, HOP_LIMIT])
                && has(DISCOVERY_TARGET, &address.octets()) =>
        {
            if has(54, &[ADVERTISEMENT]) {
                (AddressFrame::Announcement, 6)
            } else if has(54, &[SOLICITATION]) && has(22, &[0; 16]) {
                (AddressFrame::Probe, 6)
            } else {
                return None;
            }
        }
        IpAddr::V4(_) | IpAddr::V6(_) => return None,
    };
    Some((kind, HardwareAddress(frame.get(sender..sender + 6)?.try_into().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SENDER: HardwareAddress = HardwareAddress([2, 0, 0, 0, 0, 7]);

    #[test]
    fn a_frame_is_recognised_only_whole_and_for_its_address() {
        for (address, other, bytes_min) in
            [("192.0.2.50", "192.0.2.51", 32), ("2001:db8::50", "2001:db9::50", 78)]
        {
            let address: IpAddr = address.parse().unwrap();
            for kind in [AddressFrame::Probe, AddressFrame::Announcement] {
                let frame = encode(kind, address, SENDER);
                assert_eq!(decode(&frame, address), Some((kind, SENDER)));
                assert_eq!(decode(&frame, other.parse().unwrap()), None);
                assert!((0..bytes_min).all(|end| decode(&frame[..end], address).is_none()));
            }
        }
    }

    #[test]
    fn a_client_that_looks_the_address_up_is_no_probe() {
        for (address, source_end) in [("192.0.2.50", ARP_SENDER + 3), ("2001:db8::50", 37)] {
            let address: IpAddr = address.parse().unwrap();
            let mut frame = encode(AddressFrame::Probe, address, SENDER);
            frame[source_end] = 9;
            assert_eq!(decode(&frame, address), None);
        }
    }

    #[test]
    fn checksums_and_groups_are_those_of_the_standards() {
        assert_eq!(checksum(&[0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7]), !0xddf2);
        let group = solicited_node("4037::1:800:200e:8c6c".parse().unwrap());
        assert_eq!(group.to_string(), "ff02::1:ff0e:8c6c");
    }
}

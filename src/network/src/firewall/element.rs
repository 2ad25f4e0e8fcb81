//! The elements of the sets and maps that change with containers, as text for nft(8) and as attributes for the kernel.

use std::{fmt, net::IpAddr};

use netlink_packet_netfilter::nftables::{
    DataAttribute, SetElementAttribute, Verdict, VerdictAttribute,
};
use nix::libc::IFNAMSIZ;

/// An element. Its variant corresponds to the type of its set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Element {
    /// `ADDRESS`
    Address(IpAddr),
    /// `ADDRESS . ADDRESS`
    Pair(IpAddr, IpAddr),
    /// `ADDRESS : ADDRESS`
    Translation(IpAddr, IpAddr),
    /// `ifname . ADDRESS`
    OnLink(String, IpAddr),
    /// `ADDRESS : verdict`, with a jump to this chain.
    Jump(IpAddr, String),
}

impl Element {
    /// The attribute that identifies it in its set.
    pub(super) fn key(&self) -> SetElementAttribute {
        let bytes = match self {
            Self::Address(address) | Self::Jump(address, _) | Self::Translation(address, _) => {
                octets(*address)
            }
            Self::Pair(first, second) => [octets(*first), octets(*second)].concat(),
            Self::OnLink(link, address) => {
                let mut name = link.clone().into_bytes();
                name.resize(IFNAMSIZ, 0);
                [name, octets(*address)].concat()
            }
        };
        SetElementAttribute::Key(DataAttribute::Value(bytes))
    }

    /// The attribute with its value, if it is an element of a map.
    pub(super) fn value(&self) -> Option<SetElementAttribute> {
        let data = match self {
            Self::Address(_) | Self::Pair(..) | Self::OnLink(..) => return None,
            Self::Translation(_, to) => DataAttribute::Value(octets(*to)),
            Self::Jump(_, chain) => DataAttribute::Verdict(vec![
                VerdictAttribute::Code(Verdict::Jump),
                VerdictAttribute::Chain(chain.clone()),
            ]),
        };
        Some(SetElementAttribute::Data(data))
    }
}

impl fmt::Display for Element {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => write!(f, "{address}"),
            Self::Pair(first, second) => write!(f, "{first} . {second}"),
            Self::Translation(from, to) => write!(f, "{from} : {to}"),
            Self::OnLink(link, address) => write!(f, "\"{link}\" . {address}"),
            Self::Jump(address, chain) => write!(f, "{address} : jump {chain}"),
        }
    }
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(v4) => v4.octets().to_vec(),
        IpAddr::V6(v6) => v6.octets().to_vec(),
    }
}

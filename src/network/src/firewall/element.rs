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
    /// `ADDRESS . ADDRESS`, with the same address twice.
    Pair(IpAddr),
    /// `ifname . ADDRESS`
    OnLink(String, IpAddr),
    /// `ADDRESS : verdict`, with a jump to this chain.
    Jump(IpAddr, String),
}

impl Element {
    /// The attribute that identifies it in its set.
    pub(super) fn key(&self) -> SetElementAttribute {
        let bytes = match self {
            Self::Address(address) | Self::Jump(address, _) => octets(*address),
            Self::Pair(address) => octets(*address).repeat(2),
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
        let Self::Jump(_, chain) = self else { return None };
        let jump =
            vec![VerdictAttribute::Code(Verdict::Jump), VerdictAttribute::Chain(chain.clone())];
        Some(SetElementAttribute::Data(DataAttribute::Verdict(jump)))
    }
}

impl fmt::Display for Element {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => write!(f, "{address}"),
            Self::Pair(address) => write!(f, "{address} . {address}"),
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

//! The messages of the link protocol. The order and the types of all fields and variants never change: another version
//! of the protocol has another [`VERSION`].

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{
    LinkId, ServiceKey,
    federation::{ADDRESSES_MAX, PORTS_MAX, Roster, SERVICES_MAX, ServiceHealth},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::Endorsement;

/// The version of the protocol, as its name in TLS (RFC 7301).
pub const VERSION: &str = "fizz-link/1";

/// The maximum number of nodes in a roster, which the receiving cluster stores on all of its nodes.
const ROSTER_NODES_MAX: usize = 2048;

/// The maximum length of the messages that only an authenticated peer can send.
const LONG_BYTES_MAX: usize = 128 * 1024;

/// A message. It is sent as its length in four bytes of big-endian order, and its encoding in postcard.
pub trait Frame: Serialize + DeserializeOwned {
    /// The maximum length of its encoding.
    const BYTES_MAX: usize = 1024;

    /// Whether it is within the protocol's limits.
    fn is_valid(&self) -> bool {
        true
    }

    /// Its length and its encoding.
    fn encode(&self) -> Vec<u8> {
        // Encoding into memory fails for no type of this protocol.
        let payload = postcard::to_stdvec(self).unwrap_or_default();
        [&u32::try_from(payload.len()).unwrap_or(u32::MAX).to_be_bytes()[..], &payload].concat()
    }

    /// The message with this encoding, if that is a valid one.
    #[must_use]
    fn decode(payload: &[u8]) -> Option<Self> {
        let (message, rest) = postcard::take_from_bytes::<Self>(payload).ok()?;
        (rest.is_empty() && payload.len() <= Self::BYTES_MAX && message.is_valid())
            .then_some(message)
    }
}

/// The number of a session on one gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SessionId(pub u64);

/// One of the two clusters of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Side {
    /// It accepts the connections.
    Host,
    /// It dials them.
    Guest,
}

/// The guest's first message on a connection. The answer is a [`Welcome`] or a [`Refusal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The link.
    pub link: LinkId,
    /// For whom the guest's TLS key speaks.
    pub endorsement: Endorsement,
    /// What follows.
    pub purpose: Purpose,
}

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// To accept an invitation. The guest sends its [`Roster`], and the host answers with its own or a [`Refusal`].
    Pair,
    /// For [`Message`]s in both directions.
    Session,
    /// To wait until this side sends an [`Open`], or the session ends.
    Spare(SessionId, Side),
}

/// The host's answer to a [`Hello`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    /// For whom the host's TLS key speaks.
    pub endorsement: Endorsement,
    /// The host's number for the session, if this begins one.
    pub session: Option<SessionId>,
}

/// Why a gateway refuses. It has no text, so that a neighbour's words never reach a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The link does not exist, or the signer may not speak on it. Strangers can't tell these apart.
    #[error("the other cluster does not know this link or this node")]
    Unknown,
    /// The invitation has expired.
    #[error("the invitation has expired")]
    Expired,
    /// The invitation has been accepted.
    #[error("this or another cluster has already used the invitation")]
    Used,
    /// A limit is reached, or the gateway's daemon does not answer.
    #[error("the other cluster's gateway is too busy")]
    Busy,
    /// The session of a spare connection has ended.
    #[error("the session has ended")]
    SessionEnded,
    /// The port is not exported to this neighbour, or the service does not exist.
    #[error("the port is not exported")]
    NotExported,
    /// No replica accepts the connection.
    #[error("no replica accepts connections")]
    Unavailable,
}

/// A message of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Asks for a `Pong` with the same number.
    Ping(u64),
    /// Answers a `Ping`.
    Pong(u64),
    /// Replaces the sender's catalogue.
    Catalogue(Catalogue),
    /// Replaces the sender's roster.
    Roster(Roster),
}

/// What a gateway offers to one neighbour.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Catalogue {
    /// Whether other gateways are to be preferred, as this one will stop or may be out of date.
    pub is_retiring: bool,
    /// The services that are exported to the neighbour.
    pub services: BTreeMap<ServiceKey, Offer>,
}

/// An exported service, as a neighbour knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// Its exported ports.
    pub ports: BTreeSet<u16>,
    /// Its health.
    pub health: ServiceHealth,
}

/// Asks for a connection to an exported port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Open {
    /// The service.
    pub service: ServiceKey,
    /// The port.
    pub port: u16,
}

/// The answer to an [`Open`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Opened {
    /// All further bytes are those of a replica.
    Connected,
    /// Another answer follows.
    Waiting,
    /// The connection ends.
    Refused(Refusal),
}

impl Frame for Hello {}
impl Frame for Open {}
impl Frame for Opened {}
impl Frame for Welcome {}

impl<T: Frame> Frame for Result<T, Refusal> {
    const BYTES_MAX: usize = T::BYTES_MAX;

    fn is_valid(&self) -> bool {
        self.as_ref().map_or(true, T::is_valid)
    }
}

impl Frame for Roster {
    const BYTES_MAX: usize = LONG_BYTES_MAX;

    fn is_valid(&self) -> bool {
        (1..=ROSTER_NODES_MAX).contains(&self.nodes.len()) && self.addresses.len() <= ADDRESSES_MAX
    }
}

impl Frame for Message {
    const BYTES_MAX: usize = LONG_BYTES_MAX;

    fn is_valid(&self) -> bool {
        match self {
            Self::Ping(_) | Self::Pong(_) => true,
            Self::Roster(roster) => roster.is_valid(),
            Self::Catalogue(Catalogue { services, .. }) => {
                services.len() <= SERVICES_MAX
                    && services.values().all(|offer| offer.ports.len() <= PORTS_MAX)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use fizz_model::NodeId;
    use proptest::prelude::*;

    use super::*;

    fn catalogue(services: usize, ports: u16) -> Message {
        let service = |index: usize| {
            let name = format!("{index:0>128}");
            let offer =
                Offer { ports: (60_000..60_000 + ports).collect(), health: ServiceHealth::Down };
            (ServiceKey { project: name.parse().unwrap(), service: name.parse().unwrap() }, offer)
        };
        Message::Catalogue(Catalogue {
            is_retiring: false,
            services: (0..services).map(service).collect(),
        })
    }

    fn is_accepted(message: &Message) -> bool {
        Message::decode(&message.encode()[4..]).as_ref() == Some(message)
    }

    #[test]
    fn the_largest_valid_messages_are_accepted_and_larger_ones_are_not() {
        assert!(is_accepted(&catalogue(256, 64)));
        assert!(!is_accepted(&catalogue(257, 1)) && !is_accepted(&catalogue(1, 65)));
        let roster = |nodes: u128| {
            let nodes = (0..nodes).map(|index| NodeId(u128::MAX - index)).collect();
            Message::Roster(Roster { nodes, ..Roster::default() })
        };
        assert!(is_accepted(&roster(2048)));
        assert!(!is_accepted(&roster(2049)) && !is_accepted(&roster(0)));
    }

    #[test]
    fn the_encoding_does_not_change() {
        let service = ServiceKey { project: "p".parse().unwrap(), service: "s".parse().unwrap() };
        let offer = Offer { ports: [80].into(), health: ServiceHealth::Updating };
        let catalogue =
            Catalogue { is_retiring: true, services: [(service.clone(), offer)].into() };
        assert_eq!(
            Message::Catalogue(catalogue).encode(),
            b"\0\0\0\x0a\x02\x01\x01\x01p\x01s\x01\x50\x01"
        );
        let nodes = [NodeId(3)].into();
        let addresses = [[192, 0, 2, 1].into()].into();
        let roster = Message::Roster(Roster { epoch: 1, changed_ms: 2, nodes, addresses });
        assert_eq!(roster.encode()[4..], [3, 1, 2, 1, 3, 1, 0, 192, 0, 2, 1]);
        assert_eq!(Open { service, port: 80 }.encode()[4..], *b"\x01p\x01s\x50");
        assert_eq!(Opened::Refused(Refusal::Unavailable).encode()[4..], [2, 6]);
        let endorsement = crate::PrivateKey([1; 32]).endorse(LinkId(9), &[2; 32]);
        let purpose = Purpose::Spare(SessionId(5), Side::Guest);
        let hello = Hello { link: LinkId(9), endorsement, purpose }.encode();
        assert_eq!((hello[4], &hello[101..]), (9, &[2, 5, 1][..]));
    }

    proptest! {
        #[test]
        fn a_damaged_catalogue_is_refused_or_within_the_limits(damage: Vec<(u16, u8)>) {
            let mut payload = catalogue(3, 4).encode().split_off(4);
            let length = payload.len();
            for (position, byte) in damage.into_iter().take(3) {
                payload[usize::from(position) % length] = byte;
            }
            prop_assert!(Message::decode(&payload).is_none_or(|message| is_accepted(&message)));
        }
    }
}

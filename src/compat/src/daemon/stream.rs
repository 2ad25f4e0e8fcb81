//! The items of `fizz::daemon::stream` that name the purpose of a stream.

use std::fmt;

use fizz_cluster::gossip::Key;
use fizz_daemon::{
    identity::Identity,
    stream::{
        self as inner, AcceptError, Credential, DialError, Peer, PreambleError, Refusal,
        SecureStream,
    },
};
use fizz_model::NodeId;
use tokio::net::TcpStream;

use crate::conversion::{Released, released_enum};

released_enum! {
    /// What a stream is for.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Purpose from inner {
        Join,
        Sync,
        Api,
        WithdrawEndpoint,
        Binary,
        LockKey,
        ConfirmOrder,
        Volume,
        Images,
        Presence,
        CreationLock,
    }
}

impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.into_inner().fmt(f)
    }
}

/// The unencrypted first bytes of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Preamble {
    pub purpose: Purpose,
    pub credential: Credential,
}

impl Released for Preamble {
    type Inner = inner::Preamble;

    fn into_inner(self) -> inner::Preamble {
        inner::Preamble { purpose: self.purpose.into_inner(), credential: self.credential }
    }

    fn from_inner(inner: inner::Preamble) -> Option<Self> {
        Some(Self { purpose: Purpose::from_inner(inner.purpose)?, credential: inner.credential })
    }
}

impl Preamble {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.into_inner().encode()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, PreambleError> {
        let preamble = inner::Preamble::decode(bytes)?;
        Self::from_inner(preamble).ok_or(PreambleError::Purpose(preamble.purpose.number()))
    }
}

/// Opens a stream to an address.
pub async fn connect(
    address: &str,
    preamble: Preamble,
    psk: &Key,
    identity: &Identity,
    expected: Option<NodeId>,
) -> Result<(SecureStream, Peer), DialError> {
    inner::connect(address, preamble.into_inner(), psk, identity, expected).await
}

/// Accepts a stream that another node opens, if `lookup` gives the key for its credential.
pub async fn accept(
    tcp: TcpStream,
    identity: &Identity,
    lookup: impl Fn(&Preamble) -> Result<Key, Refusal> + Send,
) -> Result<(SecureStream, Peer, Preamble), AcceptError> {
    let lookup = move |preamble: &inner::Preamble| {
        lookup(&Preamble::from_inner(*preamble).ok_or(Refusal::OtherVersion)?)
    };
    let accepted = inner::accept(tcp, identity, lookup, |_, _| true).await?;
    accepted
        .and_then(|(stream, peer, preamble)| Some((stream, peer, Preamble::from_inner(preamble)?)))
        .ok_or(AcceptError::Refused(Refusal::OtherVersion))
}

//! Encrypted TCP streams between nodes: for joining, for large exchanges of state, and for the API of another node.
//!
//! The handshake is Noise `XXpsk0` (revision 34), which only works if both sides know a secret. Then each side proves
//! its identity with its ed25519 key (RFC 8032). A client that does not know the secret gets at most one byte, the
//! reason of a refusal. `docs/protocol/transport.md`, "Streams", has the bytes and the arguments.
//!
//! This module does not count streams. A listener must limit its concurrent calls of [`accept`] to [`HANDSHAKES_MAX`],
//! and turn other connections away.

mod error;
mod handshake;
mod idle;
mod message;
mod peer;
mod preamble;
mod proof;
mod reuse;
mod secure;
mod socket;
#[cfg(test)]
mod tests;

use std::time::Duration;

use tokio::net::TcpStream;

pub use error::{AcceptError, DialError, DialProblem};
pub(crate) use idle::IdlePool;
pub use message::{MessageError, read_message, write_message};
pub use peer::Peer;
pub use preamble::{Credential, Preamble, PreambleError, Purpose, Refusal, WIRE_VERSION};
pub(crate) use reuse::{ReusedStreams, WAITING_STREAMS_MAX};
pub use secure::{FRAME_BYTES_MAX, SecureStream};
pub(crate) use socket::{listen, listen_freebind};

use fizz_cluster::gossip::Key;
use fizz_model::NodeId;

use super::identity::Identity;

/// How many handshakes a listener may have under way. Callers of [`accept`] must keep this limit. Each handshake takes
/// little memory and one socket, for [`HANDSHAKE_TIMEOUT`] at most.
pub const HANDSHAKES_MAX: usize = 64;

/// How long a handshake may take. Between distant continents it takes about a second.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The connection timeout for one address: time for three SYNs.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// How many addresses of a host name are tried.
const ADDRESSES_MAX: usize = 8;

/// Opens a stream to an address (`HOST:PORT`). `preamble` is the stream's unencrypted header, and `psk` the pre-shared
/// key for the credential that it names. `expected` is the node that must answer there, if that is known.
pub async fn connect(
    address: &str,
    preamble: Preamble,
    psk: &Key,
    identity: &Identity,
    expected: Option<NodeId>,
) -> Result<(SecureStream, Peer), DialError> {
    connect_within(HANDSHAKE_TIMEOUT, address, preamble, psk, identity, expected).await
}

/// Accepts a stream that another node opens, if `lookup` gives the key for its credential. `lookup` should not refuse a
/// token because it has expired, or was used or revoked: that is better reported inside the stream, where only the
/// token's holder can read it.
///
/// `is_welcome` decides whether a node that has proved its identity may learn this one's. If not, the result is `None`.
pub async fn accept(
    tcp: TcpStream,
    identity: &Identity,
    lookup: impl Fn(&Preamble) -> Result<Key, Refusal> + Send,
    is_welcome: impl Fn(&Preamble, NodeId) -> bool + Send,
) -> Result<Option<(SecureStream, Peer, Preamble)>, AcceptError> {
    accept_within(HANDSHAKE_TIMEOUT, tcp, identity, lookup, is_welcome).await
}

/// Rejects a connection because too many handshakes are under way. Does not wait: if the refusal cannot be sent at
/// once, the connection is closed without it.
pub fn reject_as_busy(tcp: TcpStream) {
    if let Err(error) = tcp.try_write(&[Refusal::Busy.code()]) {
        tracing::debug!(%error, "could not tell a peer that this node is busy");
    }
    drop(tcp);
}

async fn connect_within(
    limit: Duration,
    address: &str,
    preamble: Preamble,
    psk: &Key,
    identity: &Identity,
    expected: Option<NodeId>,
) -> Result<(SecureStream, Peer), DialError> {
    let stream = async {
        let tcp = dial(address).await?;
        let initiate = handshake::initiate(tcp, preamble, psk, identity, expected);
        tokio::time::timeout(limit, initiate).await.map_err(|_| DialProblem::HandshakeTimeout)?
    };
    stream.await.map_err(|why| DialError { address: address.to_owned(), why })
}

async fn accept_within(
    limit: Duration,
    tcp: TcpStream,
    identity: &Identity,
    lookup: impl Fn(&Preamble) -> Result<Key, Refusal> + Send,
    is_welcome: impl Fn(&Preamble, NodeId) -> bool + Send,
) -> Result<Option<(SecureStream, Peer, Preamble)>, AcceptError> {
    let respond = handshake::respond(tcp, identity, lookup, is_welcome);
    tokio::time::timeout(limit, respond).await.map_err(|_| AcceptError::HandshakeTimeout)?
}

/// Connects to the first address of a name that answers. The error is that of the last one.
async fn dial(address: &str) -> Result<TcpStream, DialProblem> {
    let addresses = tokio::time::timeout(CONNECT_TIMEOUT, tokio::net::lookup_host(address)).await;
    let addresses = addresses
        .map_err(|_| DialProblem::UnresolvedName("the DNS lookup timed out".to_owned()))?;
    let mut problem = DialProblem::UnresolvedName("it has no address".to_owned());
    for address in
        addresses.map_err(|error| DialProblem::from_lookup_error(&error))?.take(ADDRESSES_MAX)
    {
        match tokio::time::timeout(CONNECT_TIMEOUT, socket::connect(address)).await {
            Ok(Ok(tcp)) => return Ok(tcp),
            Ok(Err(error)) => problem = DialProblem::from_connect_error(error),
            Err(_) => problem = DialProblem::ConnectTimeout,
        }
    }
    Err(problem)
}

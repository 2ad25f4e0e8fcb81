//! Why an encrypted TCP stream between two nodes could not be opened. The initiator gets advice for its user, the
//! responder a line for its log.

use std::io;

use fizz_cluster::gossip::Epoch;
use fizz_model::NodeId;

use super::preamble::{PreambleError, Refusal, WIRE_VERSION};

/// The first byte of the responder's answer if it accepts the stream. Any other byte is a refusal, or of another
/// protocol.
pub(super) const ACCEPTED: u8 = 0xf1;

/// The error of opening a stream to an address.
#[derive(Debug, thiserror::Error)]
#[error("can't open a stream to {address}: {why}")]
pub struct DialError {
    /// The address.
    pub address: String,
    /// Why, and what to do.
    pub why: DialProblem,
}

/// The reasons why a stream to another node could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum DialProblem {
    /// The text is not an address.
    #[error("{0}: write it as HOST:PORT or [IPv6]:PORT")]
    InvalidAddress(String),
    /// The host name does not resolve.
    #[error("its name does not resolve ({0}): check its spelling, or use an IP address")]
    UnresolvedName(String),
    /// The connection was refused: nothing listens on the port.
    #[error("nothing listens there: check address and port, and that `fizz daemon` runs there")]
    Refused,
    /// The connection timed out.
    #[error(
        "no answer: check the address, that the machine runs, and that no firewall is in between"
    )]
    ConnectTimeout,
    /// There is no route to the address.
    #[error("there is no route to it ({0}): check the address and this machine's network")]
    NoRoute(io::Error),
    /// Another error of the operating system.
    #[error("the system would not connect: {0}")]
    System(io::Error),
    /// Another program listens there.
    #[error("what answers there is not a fizz: check the port")]
    NotFizz,
    /// The node speaks another version of the protocol.
    #[error(
        "the fizz there speaks another version of this protocol than {WIRE_VERSION}, which is spoken \
         here: bring both to one version of fizz"
    )]
    OtherVersion,
    /// The node belongs to another cluster.
    #[error(
        "the node there is of another cluster: check the address, or get a token of that cluster"
    )]
    OtherCluster,
    /// The node does not have the cluster's key of this epoch (generation).
    #[error(
        "the node there does not know key {0} of the cluster, as keys were changed: to join, get a new token \
         from `fizz token create`"
    )]
    UnknownEpoch(Epoch),
    /// The node has too many handshakes under way.
    #[error("too many nodes connect there at once: try again in a few seconds")]
    Busy,
    /// The node refused with a code that this version does not know.
    #[error(
        "the node there refused for a reason that only a newer fizz knows ({0}): upgrade fizz here"
    )]
    Unknown(u8),
    /// The node closed the connection at the first message, as it does if the secret is wrong.
    #[error(
        "it hung up on the first message: the token or secret is not that cluster's, or what listens there \
         is not a fizz; check the address, and get a new token from `fizz token create`"
    )]
    WrongSecret,
    /// The responder did not prove its identity: it does not know the secret, or its messages were changed on the way.
    #[error(
        "what answers there does not know the cluster's secret, or the connection is tampered with: check \
         the address and what is in between"
    )]
    InvalidProof,
    /// The handshake took too long.
    #[error(
        "the handshake was not over in time: see whether that node is overloaded, and try again"
    )]
    HandshakeTimeout,
    /// The connection broke.
    #[error(
        "the connection broke during the handshake ({0}): try again, and see the log of that node"
    )]
    ConnectionLost(io::Error),
    /// Another node than the expected one answers at the address.
    #[error(
        "the node there is {found} and not {expected}: its address has changed; see `fizz node ls` for \
         where it is"
    )]
    OtherNode {
        /// The node that should be there.
        expected: NodeId,
        /// The node that is there.
        found: NodeId,
    },
    /// The handshake's cryptography failed.
    #[error("the handshake could not be computed ({0}): report this as a bug")]
    Noise(snow::Error),
}

/// Why a stream that another node opened was not accepted.
#[derive(Debug, thiserror::Error)]
pub enum AcceptError {
    /// The preamble (the stream's unencrypted header) is not valid, or is of an unknown version.
    #[error(transparent)]
    Preamble(#[from] PreambleError),
    /// The initiator was refused, and was told the reason.
    #[error("a stream was refused: {0}")]
    Refused(Refusal),
    /// The initiator does not know the secret.
    #[error("a stream whose first message does not open: its secret is wrong, or it is forged")]
    Forged,
    /// The initiator knows the secret, but did not prove its identity.
    #[error("a stream of a node that does not prove who it is")]
    InvalidProof,
    /// The handshake took too long.
    #[error("a stream whose handshake was not over in time")]
    HandshakeTimeout,
    /// The connection broke.
    #[error("a stream whose connection broke during the handshake: {0}")]
    ConnectionLost(#[from] io::Error),
    /// The handshake's cryptography failed.
    #[error("the handshake could not be computed ({0}): report this as a bug")]
    Noise(snow::Error),
}

impl DialProblem {
    /// The reason for a failed lookup of an address.
    pub(super) fn from_lookup_error(error: &io::Error) -> Self {
        if error.kind() == io::ErrorKind::InvalidInput {
            Self::InvalidAddress(error.to_string())
        } else {
            Self::UnresolvedName(error.to_string())
        }
    }

    /// The reason for a failed connection.
    pub(super) fn from_connect_error(error: io::Error) -> Self {
        use io::ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable, TimedOut};
        let kind = error.kind();
        if kind == ConnectionRefused {
            Self::Refused
        } else if kind == TimedOut {
            Self::ConnectTimeout
        } else if [HostUnreachable, NetworkUnreachable].contains(&kind) {
            Self::NoRoute(error)
        } else {
            Self::System(error)
        }
    }

    /// The reason for an answer that does not begin with [`ACCEPTED`].
    pub(super) fn from_refusal(code: u8, epoch: Epoch) -> Self {
        match Refusal::from_code(code) {
            Some(Refusal::OtherVersion) => Self::OtherVersion,
            Some(Refusal::OtherCluster) => Self::OtherCluster,
            Some(Refusal::UnknownEpoch) => Self::UnknownEpoch(epoch),
            Some(Refusal::Busy) => Self::Busy,
            // These codes are reserved for future reasons.
            None if (Refusal::CODE_MIN..ACCEPTED).contains(&code) => Self::Unknown(code),
            None => Self::NotFizz,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use io::ErrorKind;

    #[test]
    fn every_connection_error_has_a_hint() {
        let connect = |kind: ErrorKind| DialProblem::from_connect_error(kind.into()).to_string();
        assert!(connect(ErrorKind::ConnectionRefused).contains("that `fizz daemon` runs there"));
        assert!(connect(ErrorKind::TimedOut).contains("no firewall"));
        assert!(connect(ErrorKind::HostUnreachable).contains("no route"));
        assert!(connect(ErrorKind::NetworkUnreachable).contains("no route"));
        assert!(connect(ErrorKind::PermissionDenied).contains("permission denied"));
        let lookup = |kind: ErrorKind| DialProblem::from_lookup_error(&kind.into()).to_string();
        assert!(lookup(ErrorKind::InvalidInput).contains("HOST:PORT"));
        assert!(lookup(ErrorKind::Other).contains("does not resolve"));
    }

    #[test]
    fn a_server_that_sends_first_is_not_fizz_and_unknown_codes_are_accepted() {
        // SSH, HTTP, SMTP, an alert of TLS, MySQL.
        for first in *b"SH2\x15\x4a" {
            assert!(matches!(DialProblem::from_refusal(first, Epoch(0)), DialProblem::NotFizz));
        }
        assert!(matches!(DialProblem::from_refusal(0xe9, Epoch(0)), DialProblem::Unknown(0xe9)));
    }
}

//! Requests about the HTTP proxy's certificates.

use fizz_cluster::state::{CertificateId, CertificateInfo, OrderError, SealedSecret};
use fizz_model::{HostName, NodeId, WallTime};

/// A request about the HTTP proxy's certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateRequest {
    /// Store a user's certificate or authority, with its encrypted chain and key.
    Add(CertificateId, CertificateInfo, SealedSecret),
    /// Remove a certificate with its key. One that the cluster has obtained itself is ordered again if an HTTP route
    /// needs it.
    Remove(CertificateId),
    /// Order a host's certificate now, even if it is not due or its last order has failed.
    Renew(HostName),
    /// Store the ACME account.
    SetAccount {
        /// The account with its key.
        sealed: SealedSecret,
        /// Whether it may be with another authority than before, whose certificates replace the current ones.
        is_new_authority: bool,
    },
    /// Remove the ACME account. Certificates stay until they expire.
    RemoveAccount,
    /// Take the lease on the order of a host's certificate, so that no other node orders it.
    Claim(HostName),
    /// Let all nodes answer the TLS-ALPN-01 challenge of this node's order with this digest.
    PresentChallenge(HostName, [u8; 32]),
    /// Leave this node's order to another node, as the user's job that publishes the record of the DNS-01 challenge can
    /// run only there.
    HandOver(HostName, NodeId),
    /// Store the certificate that this node has obtained.
    Issued(HostName, CertificateInfo, SealedSecret),
    /// Record that this node's order has failed.
    Failed(HostName, OrderError),
    /// Renew a host's certificate at the time that its authority suggests (RFC 9773).
    Reschedule {
        /// The host.
        host: HostName,
        /// The end of the validity of the certificate that the suggestion is for.
        not_after: WallTime,
        /// The suggested time.
        renew_at: WallTime,
    },
}

impl CertificateRequest {
    /// Whether it comes from a user.
    pub(crate) fn is_user_change(&self) -> bool {
        match self {
            Self::Add(..)
            | Self::Remove(_)
            | Self::Renew(_)
            | Self::SetAccount { .. }
            | Self::RemoveAccount => true,
            Self::Claim(_)
            | Self::PresentChallenge(..)
            | Self::HandOver(..)
            | Self::Issued(..)
            | Self::Failed(..)
            | Self::Reschedule { .. } => false,
        }
    }
}

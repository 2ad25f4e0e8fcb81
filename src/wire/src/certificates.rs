//! The certificates of the HTTP proxy, and the ACME account.

use fizz_model as model;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{secret_value::SecretValue, text_enum::text_enum};

text_enum! {
    /// Where a certificate comes from.
    pub enum CertificateKind {
        /// The cluster obtains and renews it.
        Managed = "managed",
        /// A user added it.
        Own = "own",
        /// It is a CA that a user added to sign the managed certificates of a domain.
        Authority = "authority",
    }
}

impl From<model::CertificateKind> for CertificateKind {
    fn from(kind: model::CertificateKind) -> Self {
        match kind {
            model::CertificateKind::Managed => Self::Managed,
            model::CertificateKind::UserProvided => Self::Own,
            model::CertificateKind::Authority => Self::Authority,
        }
    }
}

/// The error is the text of an unknown kind.
impl<'a> TryFrom<&'a CertificateKind> for model::CertificateKind {
    type Error = &'a str;

    fn try_from(kind: &'a CertificateKind) -> Result<Self, &'a str> {
        match kind {
            CertificateKind::Managed => Ok(Self::Managed),
            CertificateKind::Own => Ok(Self::UserProvided),
            CertificateKind::Authority => Ok(Self::Authority),
            CertificateKind::Other(text) => Err(text),
        }
    }
}

text_enum! {
    /// The state of a certificate.
    pub enum CertificateState {
        /// It is valid, and not due for renewal.
        Valid = "valid",
        /// It is due, and a node is ordering it or is about to.
        Ordering = "ordering",
        /// Its last order failed. The previous certificate may still be valid.
        Failed = "failed",
        /// It is due for renewal, and the cluster cannot renew it.
        Expiring = "expiring",
        /// It has expired, and the cluster cannot renew it.
        Expired = "expired",
        /// There is none, and the cluster cannot order one.
        Missing = "missing",
    }
}

text_enum! {
    /// Why an order failed.
    pub enum OrderProblem {
        /// The name has no address.
        NoAddress = "no-address",
        /// The CA could not connect to the name's address.
        PortClosed = "port-closed",
        /// Another server responds at the name's address.
        WrongServer = "wrong-server",
        /// The account has reached a rate limit of the CA.
        RateLimited = "rate-limited",
        /// The CA does not issue certificates for this name.
        NameRefused = "name-refused",
        /// The job for DNS records failed, or the CA did not find its record.
        DnsRecord = "dns-record",
        /// The CA was unreachable.
        AuthorityUnreachable = "authority-unreachable",
        /// Anything else.
        Unknown = "unknown",
    }
}

/// A certificate that the cluster has or needs. Its private key is never included.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Certificate {
    /// Its name: its first host, or the domain of a CA.
    pub name: String,
    /// Where it comes from.
    pub kind: CertificateKind,
    /// Its state.
    pub state: CertificateState,
    /// The hosts that it covers.
    pub hosts: Vec<String>,
    /// The services whose routes use it, as `PROJECT/SERVICE`.
    pub services: Vec<String>,
    /// The CA that signed it.
    pub issuer: Option<String>,
    /// The start of its validity.
    pub not_before_ms: Option<u64>,
    /// The end of its validity.
    pub not_after_ms: Option<u64>,
    /// When the cluster orders it next: for its renewal, or after a failure.
    pub next_order_ms: Option<u64>,
    /// The name of the node that is currently ordering it.
    pub ordered_by: Option<String>,
    /// Why its last order failed.
    pub problem: Option<OrderProblem>,
    /// The CA's own description of the failure.
    pub detail: Option<String>,
    /// The problem and how to fix it, as human-readable text; absent if there is no problem.
    pub advice: Option<String>,
}

/// A certificate or CA provided by a user.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddCertificate {
    /// The certificate, followed by the intermediate ones, and its private key, in PEM.
    #[schema(value_type = String)]
    pub pem: SecretValue,
    /// For a CA: the domain whose hosts it signs certificates for.
    #[serde(default)]
    pub authority_for: Option<String>,
}

/// The cluster's ACME account with a certificate authority (CA).
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AcmeAccount {
    /// The email address at which the CA contacts the user.
    pub email: String,
    /// The URL of the CA's ACME directory.
    pub directory: String,
}

/// A request for an ACME account. By sending it, the user agrees to the CA's terms of service.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetAcmeAccount {
    /// The email address at which the CA contacts the user.
    pub email: String,
    /// The URL of the CA's ACME directory; by default the current account's, or else Let's Encrypt's.
    #[serde(default)]
    pub directory: Option<String>,
    /// The root certificates that verify the CA's server, in PEM; by default the nodes' own.
    #[serde(default)]
    pub roots: Option<String>,
    /// The id of the user's existing account with the CA (external account binding).
    #[serde(default)]
    pub external_id: Option<String>,
    /// The key of that account, in base64url.
    #[serde(default)]
    #[schema(value_type = Option<String>)]
    pub external_key: Option<SecretValue>,
}

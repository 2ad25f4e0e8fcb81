//! The kinds of the HTTP proxy's certificates.

/// Where a certificate comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CertificateKind {
    /// A user has added it. It is named after the first host that it is for.
    UserProvided,
    /// The cluster obtains and renews it. It is named after its one host.
    Managed,
    /// A user has added it, to sign the managed certificates of a domain. It is named after that domain.
    Authority,
}

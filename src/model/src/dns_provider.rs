//! The kinds of services that host DNS zones.

use std::{fmt, str::FromStr};

use crate::InvalidName;

/// How Fizz changes the records of a zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DnsProviderKind {
    /// Dynamic updates with a TSIG key, as BIND, Knot and PowerDNS accept them.
    Rfc2136,
    /// The API of Cloudflare.
    Cloudflare,
    /// The API of Hetzner Cloud.
    Hetzner,
    /// The API of Amazon Route 53.
    Route53,
}

impl DnsProviderKind {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Rfc2136, Self::Cloudflare, Self::Hetzner, Self::Route53];

    /// Its name on the command line, in the API and in the state.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Rfc2136 => "rfc2136",
            Self::Cloudflare => "cloudflare",
            Self::Hetzner => "hetzner",
            Self::Route53 => "route53",
        }
    }
}

impl FromStr for DnsProviderKind {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == text).ok_or_else(|| InvalidName {
            text: text.to_owned(),
            expected: "a type of DNS provider",
            rule: "use rfc2136, cloudflare, hetzner or route53",
        })
    }
}

impl fmt::Display for DnsProviderKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

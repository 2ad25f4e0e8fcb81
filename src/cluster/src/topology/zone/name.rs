//! DNS names (RFC 1035, 3.1), which are compared case-insensitively (RFC 4343).

use std::{fmt::Write, net::IpAddr};

use ipnet::IpNet;

/// The domain of the cluster's names. `internal` is reserved for private use (ICANN, 2024).
pub const DOMAIN: &str = "fizz.internal";

/// The longest label, and the longest name as text (RFC 1035, 2.3.4).
const LABEL_BYTES_MAX: usize = 63;
const NAME_BYTES_MAX: usize = 253;

/// The number of hexadecimal digits in the short id of a container.
const SHORT_ID_DIGITS: usize = 12;

/// The number in a name that has the form of a container's short id.
pub(super) fn parse_short_id(name: &str) -> Option<u64> {
    u64::from_str_radix(name, 16).ok().filter(|_| name.len() == SHORT_ID_DIGITS)
}

/// A name in lower case, without the final dot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DnsName(String);

impl DnsName {
    /// From the labels of a message. Characters that the cluster's names never contain are escaped (RFC 1035, 5.1), so that a
    /// label with a dot differs from two labels.
    pub fn from_labels<'a>(labels: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let mut text = String::with_capacity(64);
        for label in labels {
            if !text.is_empty() {
                text.push('.');
            }
            for byte in label {
                if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_') {
                    text.push(byte.to_ascii_lowercase().into());
                } else {
                    // Writing to a string cannot fail.
                    let _ = write!(text, "\\{byte:03}");
                }
            }
        }
        Self(text)
    }

    /// From text, in any case and with or without the final dot.
    #[must_use]
    pub fn from_text(text: &str) -> Self {
        Self(text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase())
    }

    /// The reverse name of an address (RFC 1035, 3.5; RFC 3596, 2.5).
    #[must_use]
    pub fn from_address(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V4(address) => {
                let [a, b, c, d] = address.octets();
                Self(format!("{d}.{c}.{b}.{a}.in-addr.arpa"))
            }
            IpAddr::V6(address) => {
                let digits = format!("{:032x}", u128::from(address));
                let digits = digits.chars().rev().map(|c| format!("{c}."));
                Self(digits.chain(["ip6.arpa".to_owned()]).collect())
            }
        }
    }

    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The name without a domain at its end. `None` for the domain itself and for names outside of it.
    #[must_use]
    pub fn strip_domain(&self, domain: &Self) -> Option<&str> {
        self.0.strip_suffix(domain.as_str())?.strip_suffix('.')
    }

    /// The name without [`DOMAIN`] at its end, which is empty for the domain itself. `None` for names outside of it.
    #[must_use]
    pub fn strip_cluster_domain(&self) -> Option<&str> {
        let prefix = self.0.strip_suffix(DOMAIN)?;
        if prefix.is_empty() { Some(prefix) } else { prefix.strip_suffix('.') }
    }
}

/// What a reverse name stands for (RFC 1035, 3.5; RFC 3596, 2.5).
#[derive(Clone, Copy)]
pub(super) struct ReverseName {
    /// The prefix, which is a single address for a complete name.
    pub(super) net: IpNet,
    /// Whether the name has invalid labels below the prefix.
    pub(super) has_invalid_labels: bool,
}

pub(super) fn parse_reverse_name(name: &str) -> Option<ReverseName> {
    let (text, radix, digits_max, labels_max, bits_per_label) =
        if let Some(text) = name.strip_suffix(".in-addr.arpa") {
            (text, 10, 3, 4, 8)
        } else {
            (name.strip_suffix(".ip6.arpa")?, 16, 1, 32, 4)
        };
    let mut value = 0_u128;
    let mut labels = 0_u8;
    let mut has_invalid_labels = false;
    for label in text.rsplit('.') {
        let has_leading_zero = radix == 10 && label.starts_with('0') && label != "0";
        let is_hexadecimal = label.bytes().all(|byte| byte.is_ascii_hexdigit());
        let is_valid =
            labels < labels_max && is_hexadecimal && !has_leading_zero && label.len() <= digits_max;
        let digit_value = u128::from_str_radix(label, radix)
            .ok()
            .filter(|number| is_valid && *number < 1 << bits_per_label);
        let Some(digit_value) = digit_value else {
            has_invalid_labels = true;
            break;
        };
        value = value << bits_per_label | digit_value;
        labels += 1;
    }
    let missing_bits = u32::from((labels_max - labels) * bits_per_label);
    let shifted = value.checked_shl(missing_bits).unwrap_or(0);
    let address = if radix == 10 {
        IpAddr::V4(u32::try_from(shifted).ok()?.into())
    } else {
        IpAddr::V6(shifted.into())
    };
    let net = IpNet::new(address, labels * bits_per_label).ok()?;
    Some(ReverseName { net, has_invalid_labels })
}

/// Whether a name in [`DOMAIN`], given without the domain, is short enough for DNS. Names in a Compose file can be longer.
pub(super) fn fits_into_dns(prefix: &str) -> bool {
    prefix.len() + 1 + DOMAIN.len() <= NAME_BYTES_MAX
        && prefix.split('.').all(|label| !label.is_empty() && label.len() <= LABEL_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_compared_case_insensitively_and_other_bytes_exactly() {
        let name =
            |labels: &[&str]| DnsName::from_labels(labels.iter().map(|label| label.as_bytes()));
        assert_eq!(name(&["Web", "SHOP"]), DnsName::from_text("web.shop."));
        assert_eq!(name(&["web.shop"]).as_str(), "web\\046shop");
        assert_eq!(name(&[]).as_str(), "");
    }

    #[test]
    fn a_domain_match_respects_label_boundaries() {
        let strip_domain =
            |text: &str| DnsName::from_text(text).strip_cluster_domain().map(str::to_owned);
        assert_eq!(strip_domain("Web.Shop.Fizz.Internal."), Some("web.shop".to_owned()));
        assert_eq!(strip_domain("fizz.internal"), Some(String::new()));
        assert_eq!(strip_domain("soda-fizz.internal"), None);
        assert_eq!(strip_domain("internal"), None);
    }

    #[test]
    fn a_reverse_name_gives_an_address_or_a_prefix() {
        let net = |name: &str| {
            parse_reverse_name(name).map(|it| (it.net.to_string(), it.has_invalid_labels))
        };
        let full_name = format!("1{}.d.f.ip6.arpa", ".0".repeat(29));
        for (name, range, has_invalid_labels) in [
            ("7.4.100.10.in-addr.arpa", "10.100.4.7/32", false),
            ("100.10.in-addr.arpa", "10.100.0.0/16", false),
            ("1.1.d.f.ip6.arpa", "fd11::/16", false),
            (&full_name, "fd00::1/128", false),
            ("256.10.in-addr.arpa", "10.0.0.0/8", true),
            ("01.10.in-addr.arpa", "10.0.0.0/8", true),
            ("0.1.2.3.4.in-addr.arpa", "4.3.2.1/32", true),
            ("+1.in-addr.arpa", "0.0.0.0/0", true),
            ("_udp.10.ip6.arpa", "::/0", true),
            (".in-addr.arpa", "0.0.0.0/0", true),
        ] {
            assert_eq!(net(name), Some((range.to_owned(), has_invalid_labels)), "{name}");
        }
        assert_eq!((net("in-addr.arpa"), net("example.com")), (None, None));
    }

    #[test]
    fn a_name_that_is_too_long_is_reported() {
        assert!(fits_into_dns("1.web.shop") && fits_into_dns(&"a".repeat(63)));
        assert!(!fits_into_dns(&"a".repeat(64)) && !fits_into_dns("a..b") && !fits_into_dns(".a"));
        assert!(!fits_into_dns(&[&*"a".repeat(63); 4].join(".")));
    }
}

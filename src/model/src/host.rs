//! Host names of HTTP routes and certificates (RFC 1123, section 2.1; wildcards as in RFC 9525, section 6.3).

use std::{borrow::Borrow, fmt, str::FromStr, sync::Arc};

use super::InvalidName;

/// The limits of a domain name and of its labels (RFC 1035, section 2.3.4).
const NAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

/// Domains that no public certificate authority issues certificates for (RFC 6761, RFC 6762, RFC 8375).
const PRIVATE_DOMAINS: [&str; 6] =
    ["home.arpa", "internal", "invalid", "local", "localhost", "test"];

/// A host name in lower case, without a final dot. With `*.` in front, it stands for all names with one more label.
///
/// ```
/// use fizz_model::HostName;
/// let wildcard: HostName = "*.Example.com".parse().unwrap();
/// assert!(wildcard.covers("shop.example.com"));
/// assert!(!wildcard.covers("example.com") && !wildcard.covers("a.shop.example.com"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostName(Arc<str>);

impl HostName {
    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// For a wildcard: the domain after `*.`.
    #[must_use]
    pub fn wildcard_domain(&self) -> Option<&str> {
        self.0.strip_prefix("*.")
    }

    /// Whether it is this name, which is in lower case, or a wildcard that stands for it.
    #[must_use]
    pub fn covers(&self, name: &str) -> bool {
        let parent = name.split_once('.').map(|(_, parent)| parent);
        *self.0 == *name || self.wildcard_domain().is_some_and(|domain| Some(domain) == parent)
    }

    /// Whether it is this domain, or a name at any depth below it.
    #[must_use]
    pub fn is_within(&self, domain: &str) -> bool {
        self.0.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    }

    /// Whether it can be a name of the public DNS: it is no address, no single label, and in no reserved domain.
    #[must_use]
    pub fn is_public(&self) -> bool {
        let name = self.wildcard_domain().unwrap_or(&self.0);
        let top_level = name.rsplit_once('.').map(|(_, top_level)| top_level);
        top_level.is_some_and(|label| !label.bytes().all(|byte| byte.is_ascii_digit()))
            && !PRIVATE_DOMAINS.iter().any(|domain| self.is_within(domain))
    }
}

impl FromStr for HostName {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
        let rule = if !name.is_ascii() {
            "write an international name in its ASCII form, which begins with `xn--`"
        } else if name.contains([':', '/']) {
            "write the name alone, without a scheme, a port or a path"
        } else if name.len() > NAME_BYTES_MAX
            || !name.strip_prefix("*.").unwrap_or(&name).split('.').all(is_label)
        {
            "use dot-separated labels of 1 to 63 letters, digits and `-`, with a leading `*.` for a wildcard"
        } else {
            return Ok(Self(name.into()));
        };
        Err(InvalidName { text: text.to_owned(), expected: "a host name", rule })
    }
}

fn is_label(label: &str) -> bool {
    (1..=LABEL_BYTES_MAX).contains(&label.len())
        && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

impl Borrow<str> for HostName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(text: &str) -> HostName {
        text.parse().unwrap()
    }

    #[test]
    fn a_name_is_stored_in_lower_case_without_its_final_dot() {
        assert_eq!(host("Shop.Example.COM.").as_str(), "shop.example.com");
    }

    #[test]
    fn an_invalid_name_is_refused_with_its_rule() {
        for (text, rule) in [
            ("https://shop.example.com", "without a scheme"),
            ("shop.example.com:443", "a port"),
            ("bücher.example", "xn--"),
            ("", "labels"),
            ("a..b", "labels"),
            ("*", "labels"),
            ("a.*.example.com", "labels"),
            (&"a".repeat(64), "labels"),
            (&["a"; 128].join("."), "labels"),
        ] {
            let error = text.parse::<HostName>().unwrap_err();
            assert!(error.rule.contains(rule), "{error}");
        }
    }

    #[test]
    fn a_domain_contains_only_whole_labels() {
        assert!(host("a.b.example.com").is_within("example.com"));
        assert!(host("example.com").is_within("example.com"));
        assert!(!host("badexample.com").is_within("example.com"));
    }

    #[test]
    fn addresses_single_labels_and_reserved_domains_are_not_public() {
        assert!(host("shop.example.com").is_public() && host("*.example.com").is_public());
        for text in ["192.0.2.1", "nas", "app.localhost", "*.home.arpa", "shop.test", "*.com"] {
            assert!(!host(text).is_public(), "{text}");
        }
    }
}

//! The people and the groups that an identity provider names.

use std::{fmt, str::FromStr};

use super::id::InvalidName;

/// The longest address that SMTP can carry (RFC 5321, section 4.5.3.1.3).
const ADDRESS_BYTES_MAX: usize = 254;

/// Enough for the distinguished name of a group in LDAP.
const GROUP_BYTES_MAX: usize = 512;

const GROUP_PREFIX: &str = "group:";

/// An email address. Providers differ in how they spell one, so its ASCII letters are lowercase. Other letters stay as
/// they are, because Unicode gives different ones, such as `K` and the Kelvin sign, the same lowercase form.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EmailAddress(String);

impl EmailAddress {
    /// The address as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for EmailAddress {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        let is_allowed = |it: char| !it.is_control() && !it.is_whitespace() && !"@:*,".contains(it);
        let is_part = |part: &str| !part.is_empty() && part.chars().all(is_allowed);
        let has_parts =
            text.split_once('@').is_some_and(|(local, domain)| is_part(local) && is_part(domain));
        if has_parts && text.len() <= ADDRESS_BYTES_MAX {
            return Ok(Self(text.to_ascii_lowercase()));
        }
        Err(InvalidName {
            text: text.to_owned(),
            expected: "an email address",
            rule: "use one whole address, such as `ada@example.com`, or `group:NAME` for a group",
        })
    }
}

impl fmt::Display for EmailAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// Whom a mapping is for. Its text is the address, or `group:NAME`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Principal {
    /// The person with this verified address.
    Address(EmailAddress),
    /// The members of the group that the provider spells exactly like this.
    Group(String),
}

impl FromStr for Principal {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        let Some(name) = text.strip_prefix(GROUP_PREFIX) else {
            return text.parse().map(Self::Address);
        };
        if (1..=GROUP_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control) {
            return Ok(Self::Group(name.to_owned()));
        }
        Err(InvalidName {
            text: text.to_owned(),
            expected: "a group",
            rule: "write `group:` and the provider's name for the group, which can have 512 bytes",
        })
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => write!(f, "{address}"),
            Self::Group(name) => write!(f, "{GROUP_PREFIX}{name}"),
        }
    }
}

/// A person whom the provider has authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The address that the provider has verified.
    pub address: EmailAddress,
    /// The groups that the provider lists.
    pub groups: Vec<String>,
}

impl Identity {
    /// Whether this is that person, or a member of that group.
    #[must_use]
    pub fn is(&self, principal: &Principal) -> bool {
        match principal {
            Principal::Address(address) => self.address == *address,
            Principal::Group(name) => self.groups.contains(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_matched(address: &str, groups: &[&str], principal: &str) -> bool {
        let groups = groups.iter().map(|name| (*name).to_owned()).collect();
        Identity { address: address.parse().unwrap(), groups }.is(&principal.parse().unwrap())
    }

    #[test]
    fn addresses_ignore_only_the_case_of_ascii_letters() {
        assert!(is_matched("Kim@Example.COM", &[], "kim@example.com"));
        assert!(is_matched("kim@example.com", &[], "KIM@example.com"));
        assert!(!is_matched("\u{212a}im@example.com", &[], "kim@example.com"));
    }

    #[test]
    fn groups_match_exactly_and_are_never_addresses() {
        assert!(is_matched("a@b", &["/shop/Web team"], "group:/shop/Web team"));
        assert!(is_matched("a@b", &["shop:owners"], "group:shop:owners"));
        for other in ["group:shop", "group:/Shop", "group:a@b", "c@d"] {
            assert!(!is_matched("a@b", &["/shop", "c@d"], other), "{other}");
        }
    }

    #[test]
    fn a_principal_is_one_address_or_one_group() {
        for text in ["", "shop", "group:", "*@b", "@b", "a@", "a@b@c", "a @b", "a@b,c", "group:\n"]
        {
            assert!(text.parse::<Principal>().is_err(), "{text}");
        }
        for text in ["a+b@c.test", "group:/a b"] {
            assert_eq!(text.parse::<Principal>().unwrap().to_string(), text);
        }
    }
}

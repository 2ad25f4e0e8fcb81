//! Names and identifiers. They are validated once, when they are parsed.

use std::{fmt, str::FromStr, sync::Arc};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use smol_str::SmolStr;

/// The maximum length of a name: project and service names are both part of a container's name.
const NAME_BYTES_MAX: usize = 128;

/// Text that is no valid name or identifier.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` can't be {expected}: {rule}")]
pub struct InvalidName {
    /// The invalid text.
    pub text: String,
    /// The expected kind of name, with its article: "a service name".
    pub expected: &'static str,
    /// The rule that the text breaks.
    pub rule: &'static str,
}

/// Declares the type of a validated name. Names are keys of most maps, so short ones are stored inline: a lookup then
/// follows no pointer to compare them. Longer ones are shared, so that clones are cheap.
macro_rules! name {
    ($(#[$doc:meta])* $type:ident, $expected:literal, $first:expr, $rest:expr, $rule:literal) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $type(SmolStr);

        impl $type {
            /// The name as text.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl FromStr for $type {
            type Err = InvalidName;

            fn from_str(text: &str) -> Result<Self, InvalidName> {
                let (first, rest): (fn(char) -> bool, fn(char) -> bool) = ($first, $rest);
                let mut chars = text.chars();
                let is_valid = chars.next().is_some_and(first)
                    && chars.all(rest)
                    && text.len() <= NAME_BYTES_MAX;
                if is_valid {
                    Ok(Self(text.into()))
                } else {
                    Err(InvalidName { text: text.to_owned(), expected: $expected, rule: $rule })
                }
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(&self.0)
            }
        }

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}

fn is_lowercase_or_digit(c: char) -> bool {
    c.is_ascii_lowercase() || c.is_ascii_digit()
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-')
}

name! {
    /// The name of a project: a deployed Compose file.
    ///
    /// ```
    /// use fizz_model::ProjectName;
    /// assert!("shop".parse::<ProjectName>().is_ok());
    /// assert!("Shop".parse::<ProjectName>().is_err());
    /// ```
    ProjectName, "a project name", is_lowercase_or_digit, |c| is_lowercase_or_digit(c) || matches!(c, '_' | '-'),
    "use 1 to 128 lower-case letters, digits, `-` and `_`, beginning with a letter or a digit"
}

name! {
    /// The name of a service, as written under `services:` in a Compose file.
    ServiceName, "a service name", is_name_char, is_name_char,
    "use 1 to 128 letters, digits, `.`, `-` and `_`"
}

name! {
    /// The name of a group of replicas within its project: `x-fizz.group`.
    GroupName, "a group name", is_name_char, is_name_char,
    "use 1 to 128 letters, digits, `.`, `-` and `_`"
}

name! {
    /// The name of a container in its runtime.
    ContainerName, "a container name", |c| c.is_ascii_alphanumeric(), is_name_char,
    "use 2 to 128 letters, digits, `.`, `-` and `_`, beginning with a letter or a digit"
}

name! {
    /// The name of a node: its host name, unless its configuration sets another.
    NodeName, "a node name", |c| c.is_ascii_alphanumeric(), is_name_char,
    "use 1 to 128 letters, digits, `.`, `-` and `_`, beginning with a letter or a digit"
}

name! {
    /// The name of a secret that users store in the cluster. Secrets from Compose files have none.
    SecretName, "a secret name", |c| c.is_ascii_alphanumeric(), is_name_char,
    "use 1 to 128 letters, digits, `.`, `-` and `_`, beginning with a letter or a digit"
}

name! {
    /// The name of an access token, and of its grant.
    GrantName, "an access token name", |c| c.is_ascii_alphanumeric(), is_name_char,
    "use 1 to 128 letters, digits, `.`, `-` and `_`, beginning with a letter or a digit"
}

name! {
    /// The name of a notification channel.
    ChannelName, "a channel name", |c| c.is_ascii_alphanumeric(), is_name_char,
    "use 1 to 128 letters, digits, `.`, `-` and `_`, beginning with a letter or a digit"
}

name! {
    /// The name that a cluster has chosen for a neighbour: another cluster with which it is federated.
    NeighbourName, "a neighbour's name", is_lowercase_or_digit, |c| is_lowercase_or_digit(c) || matches!(c, '_' | '-'),
    "use 1 to 128 lower-case letters, digits, `-` and `_`, beginning with a letter or a digit"
}

impl ContainerName {
    /// A name for a container that has no other: its id.
    #[must_use]
    pub fn from_id(id: ContainerId) -> Self {
        Self(id.to_string().into())
    }
}

impl GrantName {
    /// The name of a login, from letters and digits of its code.
    pub(crate) fn of_login(groups: &str) -> Self {
        Self(format!("console-{}", groups.to_ascii_lowercase()).into())
    }
}

/// Declares a 128-bit identifier written as 32 hexadecimal digits.
macro_rules! hex_id {
    ($(#[$doc:meta])* $type:ident, $expected:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $type(pub u128);

        impl $type {
            /// The first twelve digits, for output. They are unique among thousands of ids.
            #[must_use]
            pub fn short(self) -> String {
                format!("{:012x}", self.0 >> 80)
            }
        }

        impl FromStr for $type {
            type Err = InvalidName;

            fn from_str(text: &str) -> Result<Self, InvalidName> {
                let number = hex::FromHex::from_hex(text).map(u128::from_be_bytes);
                number.map(Self).map_err(|_| InvalidName {
                    text: text.to_owned(),
                    expected: $expected,
                    rule: "it must have 32 hexadecimal digits",
                })
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:032x}", self.0)
            }
        }
    };
}

hex_id! {
    /// The id of a node: the first 128 bits of the SHA-256 of its ed25519 public key, so that no other node can claim
    /// it.
    NodeId, "a node id"
}

impl NodeId {
    /// The id that belongs to an ed25519 public key.
    #[must_use]
    pub fn of_key(key: &[u8; 32]) -> Self {
        Self(Sha256::digest(key).first_chunk().copied().map_or(0, u128::from_be_bytes))
    }
}

hex_id! {
    /// The id of the link between two federated clusters: a random number that each invitation chooses.
    LinkId, "a link id"
}

hex_id! {
    /// The id of a cluster: a random number that is chosen when the cluster is created.
    ClusterId, "a cluster id"
}

hex_id! {
    /// The id of a container: a random number that is never used again.
    ContainerId, "a container id"
}

impl ContainerId {
    /// The id of a new container. Its short form is the default host name, so it gets a letter: resolvers take a name
    /// of decimal digits for an address (inet_aton(3)).
    #[must_use]
    #[doc(hidden)]
    pub fn from_random(random: u128) -> Self {
        let is_number = Self(random).short().bytes().all(|digit| digit.is_ascii_digit());
        if is_number { Self(random | (0xf << 80)) } else { Self(random) }
    }
}

hex_id! {
    /// The hash of a container template: the first 128 bits of the SHA-256 of everything in a service's definition that
    /// cannot be changed in a running container.
    TemplateHash, "a revision"
}

hex_id! {
    /// The hash of the content of a project's revision: the first 128 bits of its SHA-256.
    ContentHash, "a revision"
}

hex_id! {
    /// The version of a secret: a keyed hash of its value, which reveals nothing about the value.
    SecretVersion, "a secret version"
}

/// The id of an image, as the runtime reports it: `sha256:...`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ImageId(pub Arc<str>);

impl fmt::Display for ImageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The number of a replica of a service, from one, as in `web-1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(pub u32);

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The key of a service. Service names are unique within a project.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ServiceKey {
    /// The project's name.
    pub project: ProjectName,
    /// The service's name.
    pub service: ServiceName,
}

impl ServiceKey {
    /// The lower bound of the keys of a project's services.
    #[must_use]
    pub fn lower_bound(project: ProjectName) -> Self {
        Self { project, service: ServiceName("".into()) }
    }
}

impl fmt::Display for ServiceKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.project, self.service)
    }
}

/// The id of one run of `fizz secret lock`, which encrypts secrets with a key that no disk has. Later locks have
/// greater ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SecretsLockId(pub u32);

/// The id of a join token or an access token, written as sixteen hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TokenId(pub u64);

impl FromStr for TokenId {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        let number = hex::FromHex::from_hex(text).map(u64::from_be_bytes);
        number.map(Self).map_err(|_| InvalidName {
            text: text.to_owned(),
            expected: "a token id",
            rule: "it must have 16 hexadecimal digits; see `fizz token list`",
        })
    }
}

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The public key of a node's WireGuard device (X25519, RFC 7748).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PublicKey(pub [u8; 32]);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_an_invalid_name_has_the_rule() {
        let error = "Web!".parse::<ServiceName>().unwrap_err();
        assert!(error.to_string().contains("letters, digits"), "{error}");
        assert!("".parse::<ServiceName>().is_err());
        assert!("-x".parse::<ProjectName>().is_err());
        assert!("x".repeat(129).parse::<ProjectName>().is_err());
    }

    #[test]
    fn the_short_id_of_a_new_container_is_no_number() {
        assert_eq!(ContainerId::from_random(0x1234_5678_9012 << 80).short(), "12345678901f");
        assert_eq!(ContainerId::from_random(0xa << 100), ContainerId(0xa << 100));
    }

    #[test]
    fn an_id_round_trips() {
        let id = ContainerId(0x00ab << 100);
        assert_eq!(id.to_string().parse(), Ok(id));
        assert!(id.to_string().starts_with(&id.short()));
        assert!("+0000000000000000000000000000001".parse::<NodeId>().is_err());
    }
}

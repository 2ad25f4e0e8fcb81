//! The names, numbers and addresses of a lab's nodes. Nothing here reads or changes the machine.

use std::{
    fmt,
    net::{Ipv4Addr, SocketAddr},
    str::FromStr,
};

use serde::{Deserialize, Serialize};

/// The most nodes of one lab. One /24 network and one byte of a MAC address have values for all of them.
pub const NODES_MAX: u8 = 250;

/// The most labs on one machine. A lab's number is the third byte of its addresses.
pub(crate) const LABS_MAX: u8 = 254;

/// The port on which a node listens for other nodes.
const CLUSTER_PORT: u16 = 7780;

/// The port on which a node serves the API to clients with access tokens.
const API_PORT: u16 = 7782;

/// The port on which a node serves its metrics.
const METRICS_PORT: u16 = 9464;

/// The container runtime of a lab's nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Engine {
    /// One dockerd per node.
    Docker,
    /// One Podman service per node.
    Podman,
    /// One containerd per node, without Docker.
    Containerd,
    /// Nodes run no containers.
    None,
}

impl fmt::Display for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind())
    }
}

/// A lab's name. Paths, control groups and command lines contain it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LabName(String);

impl LabName {
    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for LabName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for LabName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if (1..=32).contains(&text.len()) && text.chars().all(is_allowed) && !text.starts_with('-')
        {
            return Ok(Self(text.to_owned()));
        }
        Err(format!(
            "`{text}` is not a valid lab name; use 1 to 32 lowercase letters, digits and `-`, not starting with `-`"
        ))
    }
}

/// The number of a lab's node, from 1. Its text form is `a` to `z`, then `n27` and so on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LabNode(u8);

impl LabNode {
    /// The first node of a lab. It initializes the cluster.
    pub(crate) const FIRST: Self = Self(1);

    /// All nodes of a lab with `count` nodes.
    pub(crate) fn all(count: u8) -> impl Iterator<Item = Self> {
        (1..=count).map(Self)
    }

    /// The node's number, from 1.
    pub fn number(self) -> u8 {
        self.0
    }

    /// The node's address in the lab's network. `lab_number` distinguishes the labs of this machine, here and below.
    pub fn address(self, lab_number: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 99, lab_number, self.0)
    }

    /// The address at which the node listens for other nodes.
    pub(crate) fn cluster_address(self, lab_number: u8) -> SocketAddr {
        (self.address(lab_number), CLUSTER_PORT).into()
    }

    /// The address at which the node serves the API to clients with access tokens.
    pub(crate) fn api_address(self, lab_number: u8) -> SocketAddr {
        (self.address(lab_number), API_PORT).into()
    }

    /// The address at which the node serves its metrics.
    pub(crate) fn metrics_address(self, lab_number: u8) -> SocketAddr {
        (self.address(lab_number), METRICS_PORT).into()
    }

    /// The MAC address of the node's network interface. It stays the same when the node boots again, so that the
    /// neighbour entries of the other nodes stay valid.
    pub(crate) fn mac(self, lab_number: u8) -> [u8; 6] {
        [0x02, 0x00, 0x0a, 0x63, lab_number, self.0]
    }

    /// The name of the switch's interface to which the node is connected.
    pub(crate) fn switch_port(self) -> String {
        format!("node-{self}")
    }
}

impl fmt::Display for LabNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            letter @ 1..=26 => write!(f, "{}", char::from(b'a' + letter - 1)),
            number => write!(f, "n{number}"),
        }
    }
}

impl FromStr for LabNode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = match text.as_bytes() {
            [letter @ b'a'..=b'z'] => Some(letter - b'a' + 1),
            _ => text
                .strip_prefix('n')
                .and_then(|digits| digits.parse().ok())
                .filter(|number| (27..=NODES_MAX).contains(number)),
        };
        // `n027` parses as a number, too, but a node has only one name.
        number.map(Self).filter(|node| node.to_string() == text).ok_or_else(|| {
            format!("`{text}` is not a node; nodes are named a to z, then n27 to n{NODES_MAX}")
        })
    }
}

impl Serialize for LabNode {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for LabNode {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// What a `fizz lab machine` process stands for. The process keeps the namespaces of that part alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The network between the nodes.
    Switch,
    /// A node.
    Node(LabNode),
    /// The connection to the lab with this number.
    Wan(u8),
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Switch => f.write_str("switch"),
            Self::Node(node) => node.fmt(f),
            Self::Wan(number) => write!(f, "wan{number}"),
        }
    }
}

impl FromStr for Role {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.strip_prefix("wan").and_then(|number| number.parse().ok()) {
            Some(number) => Ok(Self::Wan(number)),
            None if text == "switch" => Ok(Self::Switch),
            None => text.parse().map(Self::Node),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_names_are_letters_and_then_numbers_and_parse_back() {
        let names: Vec<String> = LabNode::all(NODES_MAX).map(|node| node.to_string()).collect();
        assert_eq!((names[0].as_str(), names[25].as_str()), ("a", "z"));
        assert_eq!((names[26].as_str(), names[249].as_str()), ("n27", "n250"));
        for (name, node) in names.iter().zip(LabNode::all(NODES_MAX)) {
            assert_eq!(name.parse(), Ok(node));
            let port = node.switch_port();
            assert!(port.len() < 16, "an interface's name is too long: {port}");
        }
        for invalid in ["", "A", "aa", "n1", "n26", "n027", "n251", "n300", "n+27", "switch"] {
            let error = invalid.parse::<LabNode>().unwrap_err();
            assert_eq!(
                error,
                format!("`{invalid}` is not a node; nodes are named a to z, then n27 to n250")
            );
        }
    }

    #[test]
    fn every_node_of_every_lab_has_its_own_addresses() {
        let [a, b]: [LabNode; 2] = ["a", "n28"].map(|text| text.parse().unwrap());
        assert_eq!(a.address(3), Ipv4Addr::new(10, 99, 3, 1));
        assert_eq!(b.cluster_address(1).to_string(), "10.99.1.28:7780");
        assert_ne!(a.mac(1), a.mac(2));
        assert_eq!(a.mac(1)[0] & 3, 2, "a unicast address that is administered locally");
    }

    #[test]
    fn a_labs_name_is_safe_in_a_path() {
        assert_eq!("lab-2".parse::<LabName>().unwrap().to_string(), "lab-2");
        let too_long = "x".repeat(33);
        for invalid in ["", "-a", "A", "a/b", "..", "a b", too_long.as_str()] {
            let error = invalid.parse::<LabName>().unwrap_err();
            assert!(
                error.starts_with(&format!("`{invalid}` is not a valid lab name; use 1 to")),
                "{error}"
            );
        }
    }
}

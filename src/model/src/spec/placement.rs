//! Placement constraints and preferences.
//!
//! The syntax of constraints is that of Docker (swarmkit, `manager/constraint/constraint.go`). There are two operators,
//! `==` and `!=`. Values are compared without regard to case. A label that a node does not have equals no value.

use std::{fmt, str::FromStr};

/// The placement of a service's containers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacementSpec {
    /// The constraints. A node must satisfy all of them.
    pub constraints: Vec<Constraint>,
    /// The node labels over whose values the containers are spread, the most important first.
    pub spread: Vec<SpreadLabel>,
    /// The maximum number of containers on a node.
    pub per_node_max: Option<u32>,
}

/// A constraint on nodes: `node.labels.zone == a`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Constraint {
    /// The attribute of the node.
    pub attribute: NodeAttribute,
    /// Whether the attribute must be equal to the value (`==`) or different from it (`!=`).
    pub must_be_equal: bool,
    /// The value that the attribute is compared with.
    pub value: String,
}

/// An attribute of a node that a constraint compares.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeAttribute {
    /// `node.id`
    Id,
    /// `node.hostname`: the node's name.
    Hostname,
    /// `node.role`: every node is both `manager` and `worker`.
    Role,
    /// `node.platform.os`
    Os,
    /// `node.platform.arch`: `amd64` and `x86_64` are the same.
    Architecture,
    /// `node.labels.NAME`, or `engine.labels.NAME`, as nodes have one set of labels.
    Label(String),
    /// An attribute that no node has. Docker accepts it, and runs the service nowhere.
    Unknown(String),
}

/// A node label over whose values containers are spread: `zone`, written as `node.labels.zone`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SpreadLabel(pub String);

/// Text that is no valid constraint or label to spread over.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPlacement {
    /// The constraint has no operator.
    #[error(
        "`{0}` is not a constraint: it has neither `==` nor `!=`; write it as \
         `node.labels.zone == a`"
    )]
    Operator(String),
    /// The attribute is not a valid name.
    #[error(
        "`{0}` is not a node attribute; use `node.id`, `node.hostname`, `node.role`, `node.platform.os`, \
         `node.platform.arch` or `node.labels.NAME`"
    )]
    Attribute(String),
    /// The value is empty or has an invalid character.
    #[error("`{0}` is not a valid value; use letters, digits, spaces and `:-_.*()?+[]\\^$|/`")]
    Value(String),
    /// The text is no node label.
    #[error("`{0}` is not a node label; write it as `node.labels.zone`")]
    Label(String),
}

const NODE_LABEL_PREFIX: &str = "node.labels.";
const ENGINE_LABEL_PREFIX: &str = "engine.labels.";

impl FromStr for Constraint {
    type Err = InvalidPlacement;

    fn from_str(text: &str) -> Result<Self, InvalidPlacement> {
        let parts =
            [("==", true), ("!=", false)].into_iter().find_map(|(operator, must_be_equal)| {
                text.split_once(operator)
                    .map(|(attribute, value)| (attribute, must_be_equal, value))
            });
        let (attribute, must_be_equal, value) =
            parts.ok_or_else(|| InvalidPlacement::Operator(text.to_owned()))?;
        let attribute = attribute.trim();
        let value = value.trim();
        if !is_attribute(attribute) {
            return Err(InvalidPlacement::Attribute(attribute.to_owned()));
        }
        if value.is_empty() || !value.chars().all(is_value_char) {
            return Err(InvalidPlacement::Value(value.to_owned()));
        }
        Ok(Self {
            attribute: NodeAttribute::parse(attribute),
            must_be_equal,
            value: value.to_owned(),
        })
    }
}

impl NodeAttribute {
    fn parse(text: &str) -> Self {
        if let Some(label) = strip_label_prefix(text) {
            return Self::Label(label.to_owned());
        }
        match text.to_ascii_lowercase().as_str() {
            "node.id" => Self::Id,
            "node.hostname" => Self::Hostname,
            "node.role" => Self::Role,
            "node.platform.os" => Self::Os,
            "node.platform.arch" => Self::Architecture,
            _ => Self::Unknown(text.to_owned()),
        }
    }
}

impl FromStr for SpreadLabel {
    type Err = InvalidPlacement;

    fn from_str(text: &str) -> Result<Self, InvalidPlacement> {
        let label = strip_label_prefix(text.trim()).map(|label| Self(label.to_owned()));
        label.ok_or_else(|| InvalidPlacement::Label(text.to_owned()))
    }
}

/// The label in `node.labels.NAME` or `engine.labels.NAME`. The case of the prefix does not matter.
fn strip_label_prefix(text: &str) -> Option<&str> {
    let strip = |prefix: &str| {
        let (start, label) = text.split_at_checked(prefix.len())?;
        (start.eq_ignore_ascii_case(prefix) && !label.is_empty()).then_some(label)
    };
    strip(NODE_LABEL_PREFIX).or_else(|| strip(ENGINE_LABEL_PREFIX))
}

/// Whether text is a valid attribute: swarmkit's `^(?i)[a-z_][a-z0-9\-_.]+$`, and `/`, which node labels may have.
fn is_attribute(text: &str) -> bool {
    let is_attribute_char =
        |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '/');
    text.len() > 1
        && text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && text.chars().all(is_attribute_char)
}

/// Whether a value may have a character: swarmkit's `(?i)[a-z0-9:\-_\s\.\*\(\)\?\+\[\]\\\^\$\|\/]`.
fn is_value_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c.is_ascii_whitespace() || ":-_.*()?+[]\\^$|/".contains(c)
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operator = if self.must_be_equal { "==" } else { "!=" };
        write!(f, "{} {operator} {}", self.attribute, self.value)
    }
}

impl fmt::Display for NodeAttribute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id => f.write_str("node.id"),
            Self::Hostname => f.write_str("node.hostname"),
            Self::Role => f.write_str("node.role"),
            Self::Os => f.write_str("node.platform.os"),
            Self::Architecture => f.write_str("node.platform.arch"),
            Self::Label(label) => write!(f, "{NODE_LABEL_PREFIX}{label}"),
            Self::Unknown(text) => f.write_str(text),
        }
    }
}

impl fmt::Display for SpreadLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{NODE_LABEL_PREFIX}{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constraints_are_parsed_as_in_docker() {
        for (text, attribute, must_be_equal, value) in [
            ("node.labels.zone==a", NodeAttribute::Label("zone".to_owned()), true, "a"),
            ("Node.Labels.Zone != b c", NodeAttribute::Label("Zone".to_owned()), false, "b c"),
            ("engine.labels.disk == ssd", NodeAttribute::Label("disk".to_owned()), true, "ssd"),
            (" node.hostname == n-1 ", NodeAttribute::Hostname, true, "n-1"),
            ("node.role != manager", NodeAttribute::Role, false, "manager"),
            ("node.id == 7f", NodeAttribute::Id, true, "7f"),
            ("node.platform.arch == arm64", NodeAttribute::Architecture, true, "arm64"),
            ("node.platform.os == linux", NodeAttribute::Os, true, "linux"),
            ("node.ip == 10.0.0.1", NodeAttribute::Unknown("node.ip".to_owned()), true, "10.0.0.1"),
        ] {
            let constraint: Constraint = text.parse().unwrap();
            assert_eq!(
                constraint,
                Constraint { attribute, must_be_equal, value: value.to_owned() }
            );
            assert_eq!(constraint.to_string().parse(), Ok(constraint), "{text}");
        }
    }

    #[test]
    fn constraints_that_docker_refuses_are_refused() {
        for (text, message) in [
            ("node.role = manager", "it has neither `==` nor `!=`"),
            ("", "it has neither"),
            ("== a", "`` is not a node attribute"),
            ("no de == a", "`no de` is not a node attribute"),
            ("node.id ==", "`` is not a valid value"),
            ("node.id == a,b", "`a,b` is not a valid value"),
        ] {
            let error = text.parse::<Constraint>().unwrap_err().to_string();
            assert!(error.contains(message), "{text}: {error}");
        }
        assert!("zone".parse::<SpreadLabel>().is_err());
        assert!("node.labels.".parse::<SpreadLabel>().is_err());
        assert_eq!("node.labels.rack".parse(), Ok(SpreadLabel("rack".to_owned())));
    }
}

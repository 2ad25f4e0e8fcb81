//! Encoding versions: the versions of the encoding of writes, on disk and between the members of a cluster.
//!
//! While a cluster is upgraded, its members run several releases. Each member advertises the newest encoding version
//! that it reads, in the `version` field of its record in the replicated state. All members write the newest encoding
//! version that every member reads. It depends on the records alone, so there is no switch and no leader.
//! `docs/protocol/state.md`, "Encoding versions", has the rules.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{NodeId, NodeName, NodeState, OldProgram, ReleaseTooOld};

use super::records::NodeRecord;

/// A version of the encoding of writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EncodingVersion(pub u8);

/// Separates the release of a node from its newest encoding version, as build metadata of Semantic Versioning. All
/// releases use this text.
const SEPARATOR: &str = "+form.";

impl EncodingVersion {
    /// The encoding version of the first release. A node that advertises none reads this one.
    pub const FIRST: Self = Self(1);

    /// The encoding version that every member must read: that of release 0.7. Records of older ones are still read.
    pub const FLOOR: Self = Self(16);

    /// Fails if a node with this [advertised version](Self::advertised_version) does not read [`Self::FLOOR`].
    pub fn check_floor(node: &str, advertised_version: &str) -> Result<(), ReleaseTooOld> {
        let (release, encoding_version) = Self::parse_advertised(advertised_version);
        if encoding_version >= Self::FLOOR {
            return Ok(());
        }
        Err(ReleaseTooOld {
            program: OldProgram::Node(node.to_owned()),
            release: release.to_owned(),
        })
    }

    /// The version that a node advertises: its release and the newest encoding version that it reads, as
    /// `0.3.0+form.2`. The first encoding version is not advertised.
    #[must_use]
    pub fn advertised_version(self, release: &str) -> String {
        if self == Self::FIRST {
            return release.to_owned();
        }
        format!("{release}{SEPARATOR}{}", self.0)
    }

    /// Parses the [advertised version](Self::advertised_version) of a node into its release and its newest encoding
    /// version.
    #[must_use]
    pub fn parse_advertised(advertised_version: &str) -> (&str, Self) {
        let parsed =
            advertised_version.rsplit_once(SEPARATOR).and_then(|(release, encoding_version)| {
                let encoding_version = encoding_version
                    .parse()
                    .ok()
                    .map(Self)
                    .filter(|encoding_version| *encoding_version >= Self::FIRST)?;
                Some((release, encoding_version))
            });
        parsed.unwrap_or((advertised_version, Self::FIRST))
    }
}

impl Default for EncodingVersion {
    fn default() -> Self {
        Self::FIRST
    }
}

/// The members, grouped by the newest encoding version that they read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct MemberEncodingVersions(BTreeMap<EncodingVersion, BTreeSet<NodeId>>);

impl MemberEncodingVersions {
    /// The newest encoding version that every member reads.
    pub(super) fn newest_common(&self) -> EncodingVersion {
        self.0.keys().next().copied().unwrap_or_default()
    }

    /// The members whose newest encoding version is older than this one.
    pub(super) fn members_below(
        &self,
        encoding_version: EncodingVersion,
    ) -> impl Iterator<Item = NodeId> + '_ {
        self.0.range(..encoding_version).flat_map(|(_, nodes)| nodes).copied()
    }

    /// The members that read only older encoding versions than another member.
    pub(super) fn outdated_members(&self) -> impl Iterator<Item = NodeId> + '_ {
        let newest = self.0.keys().next_back().copied().unwrap_or_default();
        self.members_below(newest)
    }

    /// The newest encoding version that a member reads.
    pub(super) fn get(&self, node: NodeId) -> Option<EncodingVersion> {
        self.0
            .iter()
            .find(|(_, nodes)| nodes.contains(&node))
            .map(|(encoding_version, _)| *encoding_version)
    }

    /// Sets the newest encoding version that a node reads. `None`: the node does not limit the others.
    pub(super) fn set(&mut self, node: NodeId, encoding_version_max: Option<EncodingVersion>) {
        self.0.retain(|_, nodes| {
            nodes.remove(&node);
            !nodes.is_empty()
        });
        if let Some(encoding_version) = encoding_version_max {
            self.0.entry(encoding_version).or_default().insert(node);
        }
    }
}

impl NodeRecord {
    /// The newest encoding version that the node reads.
    #[must_use]
    pub fn encoding_version_max(&self) -> EncodingVersion {
        EncodingVersion::parse_advertised(&self.version).1
    }

    /// Fails if the node does not read [`EncodingVersion::FLOOR`]. A record without a version says nothing about that.
    pub fn check_floor(&self) -> Result<(), ReleaseTooOld> {
        if self.version.is_empty() {
            return Ok(());
        }
        EncodingVersion::check_floor(self.name.as_str(), &self.version)
    }

    /// The release of Fizz that the node runs.
    #[must_use]
    pub fn release(&self) -> &str {
        EncodingVersion::parse_advertised(&self.version).0
    }

    /// Whether the others write only encoding versions that the node reads. A member that is unreachable for long is
    /// recorded as dead, and then limits them no longer.
    pub(super) fn limits_encoding_version(&self) -> bool {
        match self.state {
            NodeState::Joining | NodeState::Alive | NodeState::Unreachable => true,
            NodeState::Dead | NodeState::Left | NodeState::JoinFailed => false,
        }
    }
}

/// A feature whose records need a newer encoding version than the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    /// The feature's name in messages: `certificates`.
    pub name: &'static str,
    /// The oldest encoding version that has its records.
    pub encoding_version: EncodingVersion,
    /// The first release that reads this encoding version: `0.3`.
    pub first_release: &'static str,
}

/// An error: some nodes run releases that are too old for a feature.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} need all nodes on {}: {}", feature.name, feature.first_release, join_nodes(nodes))]
pub struct NodesTooOld {
    /// The requested feature.
    pub feature: Feature,
    /// The nodes that are too old, with their releases.
    pub nodes: Vec<(NodeName, String)>,
}

fn join_nodes(nodes: &[(NodeName, String)]) -> String {
    let nodes = nodes.iter().map(|(name, release)| format!("{name} has {release}"));
    nodes.collect::<Vec<_>>().join(", ")
}

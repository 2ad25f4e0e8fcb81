//! The records of previews. A preview is a project whose source the nodes have derived from that of another project, its
//! *parent*, for one branch.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{HostName, NodeId, ProjectName, WallTime};
use serde::{Deserialize, Serialize};

use crate::state::{
    codec_error::CodecError,
    encoding_version::{EncodingVersion, Feature},
    lists::List,
};

/// Previews, their settings, their variables and their branches.
pub const PREVIEWS: Feature =
    Feature { name: "previews", encoding_version: EncodingVersion(16), first_release: "0.7" };

/// What a source has to do with previews. It is part of the source's record, so that no node ever takes the source of a
/// preview for one that may use the repository's key for SOPS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum SourceRole {
    /// It has no previews.
    #[default]
    Plain,
    /// Branches of its repository get previews.
    Parent(PreviewSettings),
    /// It is the source of a preview.
    Preview(Preview),
}

/// Which branches get previews, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreviewSettings {
    /// The pattern of their names.
    pub branches: String,
    /// The domain below which they have their hosts.
    pub domain: HostName,
    /// Whether visitors need no login.
    pub is_public: bool,
    /// The most previews at a time.
    pub limit: u32,
    /// After how many days without a commit a preview is removed.
    pub idle_days: u32,
    /// The data on a copy of which they start. Without it, they start empty.
    pub origin: Option<DataOrigin>,
}

/// The project on a copy of whose data a preview starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataOrigin {
    /// The project.
    pub project: ProjectName,
    /// Whether data is also copied if none of its services has `x-fizz.mask`.
    pub includes_unmasked: bool,
}

/// What the source of a preview records about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preview {
    /// The project of which it is a preview.
    pub parent: ProjectName,
    /// Its main host.
    pub host: HostName,
    /// The data on a copy of which it starts.
    pub origin: Option<DataOrigin>,
    /// Whether it is being removed.
    pub stage: PreviewStage,
}

/// Whether a preview is being removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PreviewStage {
    /// It follows its branch.
    Active,
    /// It is being removed, and these nodes have nothing left of it. A node adds itself again if a concurrent write has
    /// dropped it.
    Ending(BTreeSet<NodeId>),
    /// Its containers and its data are being removed in the same way. It then starts again.
    Clearing(BTreeSet<NodeId>),
}

impl PreviewStage {
    /// The nodes that have removed their part, unless the preview is active.
    #[must_use]
    pub fn cleaned_nodes(&self) -> Option<&BTreeSet<NodeId>> {
        match self {
            Self::Active => None,
            Self::Ending(nodes) | Self::Clearing(nodes) => Some(nodes),
        }
    }
}

/// The branches that match the pattern of a parent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BranchesRecord {
    /// The branches by name.
    pub branches: BTreeMap<String, Branch>,
}

/// A branch that may have a preview.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Branch {
    /// Its newest commit.
    pub commit: String,
    /// When a poll first found that commit.
    pub pushed: WallTime,
    /// Whether it gets no preview until its next commit.
    pub is_dismissed: bool,
}

/// The encodings on disk and between nodes. The order and the types of their fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(super) struct SettingsEncoding {
    branches: String,
    domain: String,
    is_public: bool,
    limit: u32,
    idle_days: u32,
    origin: Option<DataOriginEncoding>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct DataOriginEncoding(String, bool);

#[derive(Serialize, Deserialize)]
pub(super) struct PreviewEncoding {
    parent: String,
    host: String,
    origin: Option<DataOriginEncoding>,
    stage: StageEncoding,
}

#[derive(Serialize, Deserialize)]
enum StageEncoding {
    Active,
    Ending(List<u128>),
    Clearing(List<u128>),
}

#[derive(Serialize, Deserialize)]
pub(in crate::state) struct BranchesEncoding(List<(String, String, u64, bool)>);

impl From<&PreviewSettings> for SettingsEncoding {
    fn from(settings: &PreviewSettings) -> Self {
        Self {
            branches: settings.branches.clone(),
            domain: settings.domain.to_string(),
            is_public: settings.is_public,
            limit: settings.limit,
            idle_days: settings.idle_days,
            origin: settings.origin.as_ref().map(Into::into),
        }
    }
}

impl SettingsEncoding {
    pub(super) fn into_settings(self) -> Result<PreviewSettings, CodecError> {
        let Self { branches, domain, is_public, limit, idle_days, origin } = self;
        let domain = domain.parse()?;
        let origin = origin.map(DataOriginEncoding::into_origin).transpose()?;
        Ok(PreviewSettings { branches, domain, is_public, limit, idle_days, origin })
    }
}

impl From<&DataOrigin> for DataOriginEncoding {
    fn from(origin: &DataOrigin) -> Self {
        Self(origin.project.to_string(), origin.includes_unmasked)
    }
}

impl DataOriginEncoding {
    pub(super) fn into_origin(self) -> Result<DataOrigin, CodecError> {
        let Self(project, includes_unmasked) = self;
        Ok(DataOrigin { project: project.parse()?, includes_unmasked })
    }
}

impl From<&Preview> for PreviewEncoding {
    fn from(preview: &Preview) -> Self {
        let ids = |nodes: &BTreeSet<NodeId>| List(nodes.iter().map(|node| node.0).collect());
        Self {
            parent: preview.parent.to_string(),
            host: preview.host.to_string(),
            origin: preview.origin.as_ref().map(Into::into),
            stage: match &preview.stage {
                PreviewStage::Active => StageEncoding::Active,
                PreviewStage::Ending(nodes) => StageEncoding::Ending(ids(nodes)),
                PreviewStage::Clearing(nodes) => StageEncoding::Clearing(ids(nodes)),
            },
        }
    }
}

impl PreviewEncoding {
    pub(super) fn into_preview(self) -> Result<Preview, CodecError> {
        let nodes = |List(ids): List<u128>| ids.into_iter().map(NodeId).collect();
        Ok(Preview {
            parent: self.parent.parse()?,
            host: self.host.parse()?,
            origin: self.origin.map(DataOriginEncoding::into_origin).transpose()?,
            stage: match self.stage {
                StageEncoding::Active => PreviewStage::Active,
                StageEncoding::Ending(ids) => PreviewStage::Ending(nodes(ids)),
                StageEncoding::Clearing(ids) => PreviewStage::Clearing(nodes(ids)),
            },
        })
    }
}

impl From<&BranchesRecord> for BranchesEncoding {
    fn from(record: &BranchesRecord) -> Self {
        let branches = record.branches.iter();
        let rows = branches
            .map(|(name, it)| (name.clone(), it.commit.clone(), it.pushed.0, it.is_dismissed));
        Self(List(rows.collect()))
    }
}

impl BranchesEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<BranchesRecord, CodecError> {
        let Self(List(rows)) = self;
        let branches = rows.into_iter().map(|(name, commit, pushed, is_dismissed)| {
            (name, Branch { commit, pushed: WallTime(pushed), is_dismissed })
        });
        Ok(BranchesRecord { branches: branches.collect() })
    }
}

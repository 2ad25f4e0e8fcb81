//! The records of sources, from which the nodes deploy projects by themselves, and of their Git repositories. Users write
//! a source and its repository. The nodes write what a poll has found, and how far a deployment has come.

use std::collections::BTreeMap;

use fizz_model::{
    ContentHash, NodeId, ProjectName, ProjectRights, WallTime,
    git::{GitRef, GitUrl},
};
use serde::{Deserialize, Serialize};

use super::{
    preview::{
        Preview, PreviewEncoding, PreviewSettings, PreviewStage, SettingsEncoding, SourceRole,
    },
    trust::TrustEncoding,
};
use crate::state::{
    codec_error::CodecError,
    encoding_version::{EncodingVersion, Feature},
    lists::List,
};

/// A [`SourceSecret::File`] with more than the Compose file.
pub const PASTED_FILES: Feature = Feature {
    name: "files beside a pasted Compose file",
    encoding_version: EncodingVersion(15),
    first_release: "0.6",
};

/// The records and the secrets of sources.
pub const SOURCES: Feature = Feature {
    name: "Git sources and variables",
    encoding_version: EncodingVersion(14),
    first_release: "0.5",
};

/// [`GitRef::Releases`].
pub const RELEASE_TAGS: Feature = Feature {
    name: "Git sources that skip prereleases",
    encoding_version: EncodingVersion(15),
    first_release: "0.6",
};

/// The file sets of sources, and the files of `fizz env`.
pub const FILE_SETS: Feature = Feature {
    name: "large, writable and untracked files of sources",
    encoding_version: EncodingVersion(15),
    first_release: "0.6",
};

/// Where the files of a project come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceRecord {
    /// Its repository, and what it follows there. `None`: it is one Compose file, which a user has pasted.
    pub git: Option<(GitUrl, GitRef)>,
    /// The paths of its Compose files in the repository. If empty, those with the default names.
    pub files: Vec<String>,
    /// The active profiles.
    pub profiles: Vec<String>,
    /// The folder on the nodes that stands for the Compose file's folder in the paths of data.
    pub folder: String,
    /// Whether it may do what needs a trusted access token.
    pub is_trusted: bool,
    /// What it may do without being trusted.
    pub rights: ProjectRights,
    /// Whether nothing is deployed.
    pub is_paused: bool,
    /// Grows with each request of a user.
    pub revision: WallTime,
    /// What was deployed before this time is deployed again, even if it has not changed.
    pub forced: WallTime,
    /// The changes to data that a user has approved.
    pub approved: Option<ContentHash>,
    /// Whether it has previews, or is that of one. Only a source with a repository can be either.
    pub role: SourceRole,
}

impl SourceRecord {
    /// The settings of its previews, if it has any.
    #[must_use]
    pub fn preview_settings(&self) -> Option<&PreviewSettings> {
        if let SourceRole::Parent(settings) = &self.role { Some(settings) } else { None }
    }

    /// The preview whose source it is.
    #[must_use]
    pub fn preview(&self) -> Option<&Preview> {
        if let SourceRole::Preview(preview) = &self.role { Some(preview) } else { None }
    }

    /// Whether it is that of a preview whose data is being deleted for a new start.
    #[must_use]
    pub fn is_clearing(&self) -> bool {
        self.preview().is_some_and(|preview| matches!(preview.stage, PreviewStage::Clearing(_)))
    }

    /// Whether it follows tags, and skips prereleases.
    #[must_use]
    pub fn skips_prereleases(&self) -> bool {
        self.git.as_ref().is_some_and(|(_, reference)| reference.skips_prereleases())
    }

    /// The same source, which skips prereleases if it follows tags.
    #[must_use]
    pub fn without_prereleases(self) -> Self {
        let git = self.git.map(|(url, reference)| (url, reference.without_prereleases()));
        Self { git, ..self }
    }
}

/// The public facts about a repository that projects follow. Its credentials are a secret.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RepositoryRecord {
    /// The public half of its SSH key.
    pub deploy_key: Option<String>,
    /// The pinned keys of its SSH server, each as `TYPE BASE64`.
    pub host_keys: Vec<String>,
    /// The public half of the age key that decrypts its SOPS files.
    pub age_recipient: String,
}

/// A secret that belongs to sources. [`SecretPath`](super::SecretPath) is released and can get no variant, so newer kinds
/// of secrets are here, too.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SourceSecret {
    /// The token and the private keys of a repository, and the secret of its webhook.
    Repository(GitUrl),
    /// A pasted Compose file, and the files beside it.
    File(ProjectName),
    /// A variable of `fizz env`, by its name.
    Variable(ProjectName, String),
    /// A variable that all previews of a project get, and the project itself does not.
    PreviewVariable(ProjectName, String),
    /// The client secret of the console's identity provider.
    IdentityProvider,
}

/// What the last poll of a repository has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PollRecord {
    /// The commit of each followed reference. `None` if the reference is gone.
    pub heads: BTreeMap<GitRef, Option<String>>,
    /// Set if the last poll has failed.
    pub failure: Option<Failures>,
}

/// A series of failed attempts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failures {
    /// When the first one failed.
    pub since: WallTime,
    /// Their number.
    pub count: u32,
    /// When the next attempt is due.
    pub retry_at: WallTime,
    /// Why the last one has failed.
    pub reason: String,
}

/// The last attempt to deploy a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceStatusRecord {
    /// The node that has made it, and has its output.
    pub node: NodeId,
    /// When it began.
    pub started: WallTime,
    /// The hash of everything whose change causes another attempt.
    pub trigger: ContentHash,
    /// The id of the commit, once it is fetched, and the first line of its message.
    pub commit: Option<(String, String)>,
    /// How far it has come.
    pub stage: SourceStage,
    /// When the source was last deployed, and the fingerprint of what was. It outlasts the project's versions.
    pub deployed: Option<(WallTime, ContentHash)>,
}

/// How far an attempt to deploy a source has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SourceStage {
    /// The node fetches, loads, pulls or builds. The attempts before it may have failed.
    Preparing(Option<Failures>),
    /// The plan has these changes to data, which a user must approve by this hash.
    AwaitingApproval(ContentHash, String),
    /// It has failed for a reason that may pass.
    Retrying(Failures),
    /// It has failed, and would fail again.
    Failed(String),
    /// It was deployed, or there was nothing to deploy.
    Done,
}

/// A rollout that the nodes began by themselves, and that has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedRolloutRecord {
    /// When it failed.
    pub time: WallTime,
    /// The version that failed.
    pub version: u64,
    /// What it deployed, in words.
    pub subject: String,
    /// Why it failed.
    pub reason: String,
    /// The version to which the project has returned, if it could.
    pub returned_to: Option<u64>,
}

/// The encodings on disk and between nodes. The order and the types of their fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct SourceEncoding {
    origin: OriginEncoding,
    files: List<String>,
    profiles: List<String>,
    folder: String,
    trust: TrustEncoding,
    is_paused: bool,
    revision: u64,
    forced: u64,
    approved: Option<u128>,
}

#[derive(Serialize, Deserialize)]
enum OriginEncoding {
    PastedFile,
    Repository(String, RefEncoding),
    Parent(String, RefEncoding, SettingsEncoding),
    Preview(String, RefEncoding, PreviewEncoding),
}

#[derive(Serialize, Deserialize)]
enum RefEncoding {
    DefaultBranch,
    Branch(String),
    Tags(String),
    Releases(String),
}

#[derive(Serialize, Deserialize)]
pub(in crate::state) struct RepositoryEncoding(Option<String>, List<String>, String);

#[derive(Serialize, Deserialize)]
pub(in crate::state) struct PollEncoding(
    List<(RefEncoding, Option<String>)>,
    Option<FailuresEncoding>,
);

#[derive(Serialize, Deserialize)]
pub(super) struct FailuresEncoding(u64, u32, u64, String);

#[derive(Serialize, Deserialize)]
pub(in crate::state) struct SourceStatusEncoding {
    node: u128,
    started: u64,
    trigger: u128,
    commit: Option<(String, String)>,
    stage: StageEncoding,
    deployed: Option<(u64, u128)>,
}

#[derive(Serialize, Deserialize)]
enum StageEncoding {
    Preparing(Option<FailuresEncoding>),
    AwaitingApproval(u128, String),
    Retrying(FailuresEncoding),
    Failed(String),
    Done,
}

#[derive(Serialize, Deserialize)]
pub(in crate::state) struct FailedRolloutEncoding(u64, u64, String, String, Option<u64>);

pub(in crate::state) fn parse_git_url(text: &str) -> Result<GitUrl, CodecError> {
    text.parse().map_err(|why: &str| CodecError::Damaged(why.to_owned()))
}

impl From<&GitRef> for RefEncoding {
    fn from(reference: &GitRef) -> Self {
        match reference.clone() {
            GitRef::DefaultBranch => Self::DefaultBranch,
            GitRef::Branch(name) => Self::Branch(name),
            GitRef::Tags(pattern) => Self::Tags(pattern),
            GitRef::Releases(pattern) => Self::Releases(pattern),
        }
    }
}

impl From<RefEncoding> for GitRef {
    fn from(encoding: RefEncoding) -> Self {
        match encoding {
            RefEncoding::DefaultBranch => Self::DefaultBranch,
            RefEncoding::Branch(name) => Self::Branch(name),
            RefEncoding::Tags(pattern) => Self::Tags(pattern),
            RefEncoding::Releases(pattern) => Self::Releases(pattern),
        }
    }
}

impl From<&Failures> for FailuresEncoding {
    fn from(it: &Failures) -> Self {
        Self(it.since.0, it.count, it.retry_at.0, it.reason.clone())
    }
}

impl From<FailuresEncoding> for Failures {
    fn from(FailuresEncoding(since, count, retry_at, reason): FailuresEncoding) -> Self {
        Self { since: WallTime(since), count, retry_at: WallTime(retry_at), reason }
    }
}

impl From<&SourceRecord> for OriginEncoding {
    fn from(source: &SourceRecord) -> Self {
        let Some((url, reference)) = &source.git else { return Self::PastedFile };
        let (url, reference) = (url.to_string(), reference.into());
        match &source.role {
            SourceRole::Plain => Self::Repository(url, reference),
            SourceRole::Parent(settings) => Self::Parent(url, reference, settings.into()),
            SourceRole::Preview(preview) => Self::Preview(url, reference, preview.into()),
        }
    }
}

impl From<&SourceRecord> for SourceEncoding {
    fn from(source: &SourceRecord) -> Self {
        Self {
            origin: source.into(),
            files: source.files.clone().into(),
            profiles: source.profiles.clone().into(),
            folder: source.folder.clone(),
            trust: TrustEncoding::new(source.is_trusted, source.rights),
            is_paused: source.is_paused,
            revision: source.revision.0,
            forced: source.forced.0,
            approved: source.approved.map(|hash| hash.0),
        }
    }
}

impl SourceEncoding {
    pub(in crate::state) fn into_record(self) -> Result<SourceRecord, CodecError> {
        let (git, role) = match self.origin {
            OriginEncoding::PastedFile => (None, SourceRole::Plain),
            OriginEncoding::Repository(url, reference) => {
                (Some((url, reference)), SourceRole::Plain)
            }
            OriginEncoding::Parent(url, reference, settings) => {
                (Some((url, reference)), SourceRole::Parent(settings.into_settings()?))
            }
            OriginEncoding::Preview(url, reference, preview) => {
                (Some((url, reference)), SourceRole::Preview(preview.into_preview()?))
            }
        };
        let git =
            git.map(|(url, reference)| parse_git_url(&url).map(|url| (url, reference.into())));
        Ok(SourceRecord {
            git: git.transpose()?,
            files: self.files.0,
            profiles: self.profiles.0,
            folder: self.folder,
            is_trusted: self.trust.is_trusted(),
            rights: self.trust.rights()?,
            is_paused: self.is_paused,
            revision: WallTime(self.revision),
            forced: WallTime(self.forced),
            approved: self.approved.map(ContentHash),
            role,
        })
    }
}

impl From<&RepositoryRecord> for RepositoryEncoding {
    fn from(it: &RepositoryRecord) -> Self {
        Self(it.deploy_key.clone(), it.host_keys.clone().into(), it.age_recipient.clone())
    }
}

impl RepositoryEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<RepositoryRecord, CodecError> {
        let Self(deploy_key, List(host_keys), age_recipient) = self;
        Ok(RepositoryRecord { deploy_key, host_keys, age_recipient })
    }
}

impl From<&PollRecord> for PollEncoding {
    fn from(poll: &PollRecord) -> Self {
        let heads = poll.heads.iter().map(|(reference, commit)| (reference.into(), commit.clone()));
        Self(List(heads.collect()), poll.failure.as_ref().map(Into::into))
    }
}

impl PollEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<PollRecord, CodecError> {
        let Self(List(heads), failure) = self;
        let heads = heads.into_iter().map(|(reference, commit)| (reference.into(), commit));
        Ok(PollRecord { heads: heads.collect(), failure: failure.map(Into::into) })
    }
}

impl From<&SourceStatusRecord> for SourceStatusEncoding {
    fn from(status: &SourceStatusRecord) -> Self {
        Self {
            node: status.node.0,
            started: status.started.0,
            trigger: status.trigger.0,
            commit: status.commit.clone(),
            stage: match &status.stage {
                SourceStage::Preparing(before) => {
                    StageEncoding::Preparing(before.as_ref().map(Into::into))
                }
                SourceStage::AwaitingApproval(hash, text) => {
                    StageEncoding::AwaitingApproval(hash.0, text.clone())
                }
                SourceStage::Retrying(failures) => StageEncoding::Retrying(failures.into()),
                SourceStage::Failed(reason) => StageEncoding::Failed(reason.clone()),
                SourceStage::Done => StageEncoding::Done,
            },
            deployed: status.deployed.map(|(time, fingerprint)| (time.0, fingerprint.0)),
        }
    }
}

impl SourceStatusEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<SourceStatusRecord, CodecError> {
        Ok(SourceStatusRecord {
            node: NodeId(self.node),
            started: WallTime(self.started),
            trigger: ContentHash(self.trigger),
            commit: self.commit,
            stage: match self.stage {
                StageEncoding::Preparing(before) => SourceStage::Preparing(before.map(Into::into)),
                StageEncoding::AwaitingApproval(hash, text) => {
                    SourceStage::AwaitingApproval(ContentHash(hash), text)
                }
                StageEncoding::Retrying(failures) => SourceStage::Retrying(failures.into()),
                StageEncoding::Failed(reason) => SourceStage::Failed(reason),
                StageEncoding::Done => SourceStage::Done,
            },
            deployed: self
                .deployed
                .map(|(time, fingerprint)| (WallTime(time), ContentHash(fingerprint))),
        })
    }
}

impl From<&FailedRolloutRecord> for FailedRolloutEncoding {
    fn from(it: &FailedRolloutRecord) -> Self {
        Self(it.time.0, it.version, it.subject.clone(), it.reason.clone(), it.returned_to)
    }
}

impl FailedRolloutEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<FailedRolloutRecord, CodecError> {
        let Self(time, version, subject, reason, returned_to) = self;
        Ok(FailedRolloutRecord { time: WallTime(time), version, subject, reason, returned_to })
    }
}

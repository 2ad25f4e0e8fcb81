//! Sources, from which the nodes deploy projects by themselves, and the variables of those projects.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Plan, PreviewSettings, ProjectRight, SecretValue, text_enum::text_enum};

text_enum! {
    /// The state of a source.
    pub enum SourceState {
        #![non_exhaustive]
        /// The project runs what the source has.
        Current = "current",
        /// A node fetches, loads, pulls or builds.
        Preparing = "preparing",
        /// The plan has changes to data that a user must approve.
        AwaitingApproval = "awaiting_approval",
        /// The services are being updated.
        RollingOut = "rolling_out",
        /// The repository or an image is unavailable. The nodes keep trying.
        Retrying = "retrying",
        /// The files are invalid, a build has failed, or the first rollout has.
        Failed = "failed",
        /// The rollout has failed, and the project has returned to an earlier version.
        RolledBack = "rolled_back",
        /// The version has rolled out, but a service of it kept crashing while it was watched.
        Crashing = "crashing",
        /// A user has rolled back or deployed another version. It stays until the source changes.
        Overridden = "overridden",
        /// Nothing is deployed.
        Paused = "paused",
    }
}

text_enum! {
    /// What to do with a source.
    pub enum SourceVerb {
        #![non_exhaustive]
        /// Look for a new commit now, and try a failed one again.
        Sync = "sync",
        /// Stop deploying.
        Pause = "pause",
        /// Deploy again.
        Resume = "resume",
        /// Approve the changes to data that wait.
        Approve = "approve",
        /// Delete the data of a preview, and start it again on a fresh copy.
        Refresh = "refresh",
    }
}

/// What a user sets for a source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SourceSettings {
    /// The URL of its Git repository. Absent if it is a pasted file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The branch that it follows. Without this and `tags`, it follows the default branch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// A pattern of tags, of which it follows the highest version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tags: Option<String>,
    /// The paths of its Compose files in the repository. If empty, those with the default names.
    pub files: Vec<String>,
    /// The active profiles.
    pub profiles: Vec<String>,
    /// The folder on the nodes for relative paths that Git does not track. By default, the project's present folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
    /// Whether it may build, and give containers access to the nodes.
    pub trusted: bool,
    /// What it may do without being trusted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<ProjectRight>,
    /// Whether nothing is deployed.
    pub paused: bool,
    /// Which branches get previews. Without it, the project has none, and those that it had are removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previews: Option<PreviewSettings>,
}

/// A request to add or replace a source. It has no `Debug`, as it has credentials.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SetSource {
    /// Its settings.
    pub settings: SourceSettings,
    /// The text of its Compose file, if it has no URL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// With `file`: the files beside it. If absent, the source keeps those that it has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub other_files: Option<Vec<PastedFile>>,
    /// For HTTP: `TOKEN` or `USER:TOKEN`. If absent, the repository keeps its token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// For SSH: the server's keys, each as `TYPE BASE64`. If empty, the repository keeps its keys, or the node asks the
    /// server for them.
    pub host_keys: Vec<String>,
    /// With `tags`: whether it also follows prereleases such as `v2.0.0-rc1`. If absent, a source that already follows
    /// tags keeps its choice, and any other skips them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prereleases: Option<bool>,
    /// Whether the previews that these settings no longer include may be removed with their data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub remove_previews: bool,
}

/// The source of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Source {
    /// The project.
    pub project: String,
    /// What the user has set.
    pub settings: SourceSettings,
    /// Whether it follows tags, and skips prereleases.
    #[serde(default)]
    pub skips_prereleases: bool,
    /// When a user last changed it, or asked for a sync.
    pub updated_ms: u64,
    /// Its state.
    pub state: SourceState,
    /// The cause of its state, or the changes that wait for approval. It may have several lines.
    pub detail: String,
    /// The commit of the last attempt to deploy.
    pub commit: Option<Commit>,
    /// The commit that the project runs.
    pub running: Option<Commit>,
    /// The node of the last attempt.
    pub node: Option<String>,
    /// When that attempt began.
    pub started_ms: Option<u64>,
    /// The id by which a user approves the changes that wait.
    pub approval: Option<String>,
    /// For SSH: the public key that needs read access to the repository.
    pub deploy_key: Option<String>,
    /// For SSH: the type and the SHA-256 fingerprint of each pinned key of the server.
    pub host_keys: Vec<String>,
    /// The public key for which the repository's SOPS files must be encrypted.
    pub age_recipient: Option<String>,
    /// For the source of a preview: the project of which it is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preview_of: Option<String>,
}

/// A commit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Commit {
    /// Its full id.
    pub id: String,
    /// The first line of its message. Empty until it is fetched.
    pub subject: String,
}

/// A request to do something with a source.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SourceAction {
    /// What to do.
    pub action: SourceVerb,
    /// For `sync`: deploy even if nothing has changed since the last deployment.
    #[serde(default)]
    pub force: bool,
    /// For `approve`: the `approval` of the source.
    #[serde(default)]
    pub approval: Option<String>,
}

/// A request for the plan of a source, with changes that are not stored.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PlanSource {
    /// A Compose file in place of the pasted one. With it, the project needs no source yet.
    pub file: Option<String>,
    /// With `file`: the files beside it. If absent, those that the source has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub other_files: Option<Vec<PastedFile>>,
    /// With `file`: whether the source will be trusted.
    pub trusted: bool,
    /// With `file`: the rights that the source will have.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<ProjectRight>,
    /// Changes of variables. Null removes one.
    pub variables: BTreeMap<String, Option<String>>,
}

/// What a deployment of a source would change.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SourcePlan {
    /// The plan.
    pub plan: Plan,
    /// The commit that was planned.
    pub commit: Option<Commit>,
    /// The services whose images would be built.
    pub builds: Vec<String>,
    /// The warnings about the files, with their positions.
    pub warnings: Vec<String>,
}

/// A part of the output of an attempt to deploy a source.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SourceLog {
    /// When the attempt began. Another time means another attempt, whose lines are counted from 0.
    pub started_ms: u64,
    /// The lines.
    pub lines: Vec<String>,
    /// The number of the next line, for `since`.
    pub next: u64,
}

/// A line of a [`SourceLog`]. Clients of all releases know the beginning of a failure's line, so it never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceLogLine<'a> {
    /// The attempt has failed for this reason, which may continue on the next lines.
    Failure(&'a str),
    /// Any other output.
    Output(&'a str),
}

impl<'a> SourceLogLine<'a> {
    const FAILURE_PREFIX: &'static str = "Failed: ";

    /// What a line stands for.
    #[must_use]
    pub fn parse(line: &'a str) -> Self {
        line.strip_prefix(Self::FAILURE_PREFIX).map_or(Self::Output(line), Self::Failure)
    }
}

impl fmt::Display for SourceLogLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failure(reason) => write!(f, "{}{reason}", Self::FAILURE_PREFIX),
            Self::Output(line) => f.write_str(line),
        }
    }
}

/// The text of a pasted Compose file.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct SourceFile {
    /// The text.
    pub file: String,
    /// The files beside it.
    #[serde(default)]
    pub other_files: Vec<PastedFile>,
}

/// A file beside a pasted Compose file.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PastedFile {
    /// Its path from the directory of the Compose file, such as `conf/nginx.conf`.
    pub path: String,
    /// Its content.
    pub text: String,
}

/// What a forge needs to report pushes.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Webhook {
    /// The URLs that reach it. Each is enough.
    pub urls: Vec<String>,
    /// The secret with which the forge signs its requests.
    pub secret: String,
}

/// A variable of a project.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Variable {
    /// Its name.
    pub name: String,
    /// Its value, if that was asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
}

/// A request to change variables, all at once.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetVariables {
    /// The new values by name. Null removes a variable.
    pub variables: BTreeMap<String, Option<String>>,
}

/// A request to read variables without storing them.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ParseVariables {
    /// A text in the format of `.env`.
    pub text: String,
}

/// The variables of a text in the format of `.env`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct ParsedVariables {
    /// The variables with their values.
    pub variables: Vec<Variable>,
    /// The warnings about the text.
    pub warnings: Vec<String>,
}

/// The sources and variables in a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SavedSources {
    /// The sources by project.
    pub projects: BTreeMap<String, SourceSettings>,
    /// The projects whose sources skip prereleases. Since version 9.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub without_prereleases: Vec<String>,
    /// The rights of the access tokens that have any, by the tokens' names. Since version 9.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub token_rights: BTreeMap<String, Vec<ProjectRight>>,
    /// The pasted files by project.
    #[schema(value_type = BTreeMap<String, String>)]
    pub files: BTreeMap<String, SecretValue>,
    /// The repositories by URL.
    pub repositories: BTreeMap<String, SavedRepositoryKeys>,
    /// The variables by project and name.
    #[schema(value_type = BTreeMap<String, BTreeMap<String, String>>)]
    pub variables: BTreeMap<String, BTreeMap<String, SecretValue>>,
    /// The variables of previews, by their parent and name. Since version 10.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, BTreeMap<String, String>>)]
    pub preview_variables: BTreeMap<String, BTreeMap<String, SecretValue>>,
    /// The console's identity provider and its mappings. Since version 10.
    #[serde(skip_serializing_if = "super::SavedSingleSignOn::is_empty")]
    pub single_sign_on: super::SavedSingleSignOn,
}

impl SavedSources {
    /// Whether the cluster had none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The keys of a Git repository in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SavedRepositoryKeys {
    /// The public half of its SSH key.
    pub deploy_key: Option<String>,
    /// The pinned keys of its SSH server.
    pub host_keys: Vec<String>,
    /// The public half of its age key.
    pub age_recipient: String,
    /// Its token, its private keys and the secret of its webhook, as JSON.
    #[schema(value_type = String)]
    pub credentials: SecretValue,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_a_log_have_their_released_texts() {
        for (line, text) in [
            (SourceLogLine::Failure("no such branch"), "Failed: no such branch"),
            (SourceLogLine::Output("Building web"), "Building web"),
        ] {
            assert_eq!(line.to_string(), text);
            assert_eq!(SourceLogLine::parse(text), line);
        }
    }
}

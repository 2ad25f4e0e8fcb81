//! Previews: the projects that the nodes deploy for the branches of a repository.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Which branches get previews, and how.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PreviewSettings {
    /// The pattern of their names, in which `*` stands for any text.
    pub branches: String,
    /// The domain below which they get their hosts.
    pub domain: String,
    /// Whether visitors need no login.
    #[serde(default)]
    pub public: bool,
    /// The most previews at a time; 10 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// After how many days without a commit a preview is removed; 7 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_days: Option<u32>,
    /// The project on a copy of whose data they start. Without it, they start empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<String>,
    /// With `data`: whether data is also copied if none of its services has `x-fizz.mask`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unmasked: bool,
}

/// The preview of a branch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Preview {
    /// The branch.
    pub branch: String,
    /// The name that its project has, or would have.
    pub project: String,
    /// The hosts of its routes, the main one first.
    pub hosts: Vec<String>,
    /// The id of the branch's newest commit. Absent if the branch is gone.
    pub commit: Option<String>,
    /// When that commit was found.
    pub pushed_ms: Option<u64>,
    /// Why the branch has no active preview. Absent if it has one, whose source tells its state.
    pub inactive: Option<String>,
}

/// A request to visit a preview.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VisitPreview {
    /// The host that will get the pass. It must be one of the preview's.
    pub host: String,
}

/// What opens one preview, for as long as the caller's token or login is valid. It has no `Debug`, as it is a credential.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct PreviewPass {
    /// The value of the cookie `__Host-fizz_preview`.
    pub pass: String,
}

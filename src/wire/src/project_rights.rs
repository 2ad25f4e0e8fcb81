//! The rights that need no trust, and the actions that a client may take in a project.

use std::collections::BTreeMap;

use fizz_model::ProjectRights;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::text_enum::text_enum;

text_enum! {
    /// A right that an access token, a login or a source can have without being trusted.
    pub enum ProjectRight {
        #![non_exhaustive]
        /// Build images on the nodes.
        Build = "build",
        /// Mount paths below the project's directory.
        Data = "data",
    }
}

impl ProjectRight {
    /// The value of `allow` for these rights.
    #[must_use]
    #[doc(hidden)]
    pub fn list(rights: ProjectRights) -> Vec<Self> {
        rights.names().map(Self::from).collect()
    }

    /// The rights in a value of `allow`.
    #[doc(hidden)]
    pub fn parse_list(list: &[Self]) -> Result<ProjectRights, String> {
        ProjectRights::from_names(list.iter().map(Self::as_str))
            .map_err(|why| format!("allow: {why}"))
    }
}

text_enum! {
    /// Requests about a project that need the same rights.
    pub enum ProjectAction {
        #![non_exhaustive]
        /// Start, stop, restart, scale and remove its services.
        Operate = "operate",
        /// Have its source deploy what was pushed, pause the source, and read its log.
        Sync = "sync",
        /// Add, change, resume and remove its source, approve changes, and read and change variables.
        EditSource = "edit_source",
        /// Roll it back. The version to return to may need further rights.
        RollBack = "roll_back",
        /// Run commands in its containers, and copy their files.
        Exec = "exec",
    }
}

/// What the caller may do in a project as it is now.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ProjectAccess {
    /// The actions that it may take.
    pub allowed: Vec<ProjectAction>,
    /// Why it may not take the others, by action.
    pub denied: BTreeMap<String, String>,
}

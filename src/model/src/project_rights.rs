//! The rights that an administrator can grant to an access token, a login or a source without making it trusted.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::id::InvalidName;

/// What an untrusted client may do in its projects, beyond running images with volumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectRights {
    /// It may build images on the nodes.
    pub build: bool,
    /// It may mount paths below the project's directory.
    pub data: bool,
}

impl ProjectRights {
    /// No right.
    pub const NONE: Self = Self { build: false, data: false };
    /// Both rights.
    pub const ALL: Self = Self { build: true, data: true };

    /// The rights with these names.
    pub fn from_names<'a>(names: impl IntoIterator<Item = &'a str>) -> Result<Self, InvalidName> {
        let mut rights = Self::NONE;
        for name in names {
            match name {
                "build" => rights.build = true,
                "data" => rights.data = true,
                other => {
                    let rule = "use `build` or `data`";
                    return Err(InvalidName { text: other.to_owned(), expected: "a right", rule });
                }
            }
        }
        Ok(rights)
    }

    /// Their names, as users write them.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        self.build.then_some("build").into_iter().chain(self.data.then_some("data"))
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self == Self::NONE
    }

    /// Whether these include all of the others.
    #[must_use]
    pub fn covers(self, other: Self) -> bool {
        (self.build || !other.build) && (self.data || !other.data)
    }
}

/// Writes them as the value of `--allow`.
impl fmt::Display for ProjectRights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names().collect::<Vec<_>>().join(","))
    }
}

//! The cluster that a context is for.

use std::{fmt, str::FromStr};

use fizz_model::ClusterId;

/// The cluster that a context is for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ContextCluster {
    /// It is not known yet: `auto`. The first member that answers decides.
    #[default]
    Unknown,
    /// The context is for one machine that is in no cluster: `none`. It follows that machine into a cluster.
    Standalone,
    /// The cluster with this id.
    Id(String),
}

impl ContextCluster {
    /// The cluster of a node that reports this id.
    #[must_use]
    pub fn of_node(id: Option<&str>) -> Self {
        id.map_or(Self::Standalone, |id| Self::Id(id.to_owned()))
    }
}

impl FromStr for ContextCluster {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match (text, text.parse::<ClusterId>()) {
            ("auto", _) => Ok(Self::Unknown),
            ("none", _) => Ok(Self::Standalone),
            (_, Ok(id)) => Ok(Self::Id(id.to_string())),
            (_, Err(_)) => Err(format!(
                "`{text}` is not a cluster; use the id that `fizz cluster status` shows, `none` or `auto`"
            )),
        }
    }
}

impl fmt::Display for ContextCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "auto",
            Self::Standalone => "none",
            Self::Id(id) => id,
        })
    }
}

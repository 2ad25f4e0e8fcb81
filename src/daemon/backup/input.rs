//! The input of a restore: the node that does it, and the values in the backup.

use std::{fmt::Display, str::FromStr};

use crate::{
    model::{NodeId, NodeName, WallTime},
    state::WriterId,
};

/// The node that creates the cluster.
pub(in crate::daemon) struct RestoringNode {
    /// Its id.
    pub(in crate::daemon) id: NodeId,
    /// Its name.
    pub(in crate::daemon) name: NodeName,
    /// The id of its writes in the replicated state.
    pub(in crate::daemon) writer: WriterId,
    /// The time of the restore.
    pub(in crate::daemon) now: WallTime,
}

/// Parses a value of the backup's section or field `key`.
pub(super) fn parse<T: FromStr<Err: Display>>(key: &str, text: &str) -> Result<T, String> {
    text.parse().map_err(|error| format!("{key}: {error}"))
}

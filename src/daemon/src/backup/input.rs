//! The input of a restore: the node that does it, and the values in the backup.

use std::{fmt::Display, str::FromStr};

use fizz_cluster::state::WriterId;
use fizz_model::{NodeId, NodeName, WallTime};

/// The node that creates the cluster.
pub(crate) struct RestoringNode {
    /// Its id.
    pub(crate) id: NodeId,
    /// Its name.
    pub(crate) name: NodeName,
    /// The id of its writes in the replicated state.
    pub(crate) writer: WriterId,
    /// The time of the restore.
    pub(crate) now: WallTime,
}

/// Parses a value of the backup's section or field `key`.
pub(super) fn parse<T: FromStr<Err: Display>>(key: &str, text: &str) -> Result<T, String> {
    text.parse().map_err(|error| format!("{key}: {error}"))
}

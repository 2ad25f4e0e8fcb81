//! The messages about backups of volumes that several commands print.

use fizz_wire::{VolumeRestored, VolumeSnapshot};

use crate::output::{
    Output,
    format::{decimal_bytes, rfc3339},
};

/// The number of digits of a snapshot's id that restic prints.
const SHORT_ID_DIGITS: usize = 8;

/// Tells that a repository was created.
pub(crate) fn new_repository_text(repository: &str, node: &str) -> String {
    format!(
        "Created repository {repository} from node {node}. Keep its password outside the cluster: you can't restore \
         anything without it."
    )
}

/// Tells what was restored.
pub(crate) fn note_restored(output: &Output, volume: &str, restored: &VolumeRestored) {
    let VolumeRestored { snapshot, node_name, previous, warnings } = restored;
    for warning in warnings {
        output.warn(warning);
    }
    output.note(&format!("Restored {volume} on {node_name} from {}.", snapshot_text(snapshot)));
    if let Some(previous) = previous {
        output.note(&format!("The previous data is kept in {previous} until you remove it."));
    }
}

/// Names a snapshot, with its origin and its size.
pub(crate) fn snapshot_text(snapshot: &VolumeSnapshot) -> String {
    let size = snapshot.bytes.map(|bytes| format!(" ({})", decimal_bytes(bytes)));
    format!(
        "snapshot {}, taken on {} at {}{}",
        short_id(&snapshot.id),
        snapshot.node_name,
        rfc3339(snapshot.created_ms / 1000, ""),
        size.unwrap_or_default()
    )
}

/// The first digits of a snapshot's id.
pub(crate) fn short_id(id: &str) -> &str {
    id.get(..SHORT_ID_DIGITS).unwrap_or(id)
}

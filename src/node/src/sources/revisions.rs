//! Writes the record of a source with its next revision.

use std::sync::Arc;

use fizz_cluster::state::{Change, ClusterState, SourceRecord};
use fizz_model::{Millis, ProjectName, WallTime};

/// The revision is a time, so that a source that was removed and added again repeats none.
pub(super) fn next_revision(project: &ProjectName, source: SourceRecord, now: WallTime) -> Change {
    let revision = now.max(source.revision + Millis(1));
    Change::Source(project.clone(), Some(Arc::new(SourceRecord { revision, ..source })))
}

/// `fizz down` pauses the source, or the next commit would bring the project back.
pub(crate) fn pause_for_removal(
    state: &ClusterState,
    project: &ProjectName,
    now: WallTime,
) -> Option<Change> {
    let source =
        SourceRecord { is_paused: true, ..SourceRecord::clone(state.sources().get(project)?) };
    Some(next_revision(project, source, now))
}

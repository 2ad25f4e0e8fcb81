//! What this node keeps in memory about groups, for [`super::group_gate`].

use std::{collections::BTreeMap, sync::Arc};

use fizz_model::{ContainerId, GroupName, MonotonicTime, ProjectName};

use crate::groups::status::{GroupStatus, GroupWait};

/// The results of the last reconcile pass, and the pending pauses.
#[derive(Debug, Default)]
pub(super) struct GroupGate {
    pub(super) statuses: BTreeMap<(ProjectName, GroupName), GroupStatus>,
    pub(super) pauses: BTreeMap<ContainerId, PauseRequest>,
}

impl GroupGate {
    /// The members of all nodes that wait to be stopped or paused.
    pub(super) fn waits(&self) -> impl Iterator<Item = &GroupWait> {
        self.statuses.values().flat_map(|status| &status.waits)
    }
}

/// The daemon's request to pause a container.
#[derive(Debug)]
pub(super) struct PauseRequest {
    pub(super) expires: MonotonicTime,
    /// What it waits for. `None` while it may be paused.
    pub(super) awaited: Option<Arc<str>>,
    /// Whether the daemon was told that it may.
    pub(super) is_granted: bool,
}

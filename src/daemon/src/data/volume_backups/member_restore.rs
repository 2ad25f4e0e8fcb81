//! Finds the data of a group that a restore would not replace, and that could undo it.

use std::collections::BTreeSet;

use fizz_node::{BackupSource, GroupVolume, NodeView};

use super::error::BackupError;

/// Fails if the other members of a group would undo the restore of one member's volume at once. Returns a warning if they
/// will do so when they start.
pub(super) fn check_single_member(
    view: &NodeView,
    target: &BackupSource,
) -> Result<Option<String>, BackupError> {
    let volume = view.group_volume_of(target.as_str());
    // A member that has lost its data is meant to catch up with the others.
    if !target.lost_on(view).is_empty() || !target.is_of_group(view) {
        return Ok(None);
    }
    let danger = "the other members of its group may have newer data, which would undo the restore";
    let Some(volume) = volume else {
        return Ok(Some(format!(
            "{danger}; stop all members, and restore each of them before you start any"
        )));
    };
    if volume.intact_data().iter().all(|key| key.name == target.as_str()) {
        return Ok(None);
    }
    let text = format!(
        "{danger}; to restore the whole database, run `fizz volume restore --stop {}`",
        volume.name()
    );
    if running_members(view, &volume).is_empty() {
        Ok(Some(text))
    } else {
        Err(BackupError::Other(text))
    }
}

/// The names of the running containers that mount a group's volume.
pub(super) fn running_members(view: &NodeView, volume: &GroupVolume<'_>) -> Vec<String> {
    let service = volume.service_key();
    let running = view.state.containers().filter(|container| {
        container.service == service && container.state.is_up() && !view.is_dead(container.node)
    });
    let names: BTreeSet<String> = running.map(|container| container.name.to_string()).collect();
    names.into_iter().collect()
}

/// Names the members' other volumes that have data, if there are any. Each volume has its own backups.
pub(super) fn newer_siblings(volume: &GroupVolume<'_>) -> Option<String> {
    let siblings =
        volume.siblings().into_iter().filter(|sibling| !sibling.intact_data().is_empty());
    let names: Vec<String> = siblings.map(|sibling| sibling.name()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "its members also have data in {}, which this restore does not replace; keep them stopped with `fizz stop` \
             until you have restored all volumes that belong together",
            names.join(", ")
        )
    })
}

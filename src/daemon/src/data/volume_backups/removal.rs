//! Removes backups: the expired ones after each backup, and one that a person names.

use std::{slice, time::Duration};

use fizz_api::SHORT_ID_DIGITS;
use fizz_node::BackupSource;
use fizz_storage::restic::{Restic, Snapshot};
use fizz_wire::{VolumeBackedUp, VolumeBackupRemoved};

use super::{
    context::{Context, find_configured, render},
    error::BackupError,
    events,
    history::Entry,
    repositories::Target,
    selection,
};

/// How long the removal after a backup waits for a lock while a person waits for the node. The lock of a machine that has
/// lost power stays for half an hour, which is when people are most likely to restore.
const LOCK_TIMEOUT_WITH_REQUESTS: Duration = Duration::from_secs(30);

/// Removes the snapshots that are not backups. Unless the new backup is marked, it also removes the expired ones, and
/// lists them in `backup`.
pub(super) async fn expire(
    context: &Context,
    source: &BackupSource,
    mut target: Target,
    backup: &mut VolumeBackedUp,
) -> Result<(), BackupError> {
    // restic would take the locks of other nodes' running backups for stale ones.
    if context.node.view().is_clock_far_off() {
        return Ok(());
    }
    target.restic.give_way_to(context.requests.clone(), LOCK_TIMEOUT_WITH_REQUESTS);
    let restic = &target.restic;
    restic.forget_first_passes(source.as_str(), &context.node_name).await?;
    let view = context.node.view();
    let spec = find_configured(&view, source).map(|configured| configured.spec);
    let spec = spec.filter(|spec| spec.repository.as_str() == target.repository.as_str());
    let Some(spec) = spec else { return Ok(()) };
    if backup.mark.is_some() {
        return Ok(());
    }
    let now = view.deletion_time(context.clock.now());
    let expired = restic.expired_at(source.as_str(), &context.node_name, &spec.keep, now).await?;
    let removal = restic.remove(&expired, |snapshot| {
        events::removed(context, source, snapshot, "expired");
        backup.removed.push(render(snapshot));
    });
    Ok(removal.await?)
}

/// Removes the snapshot with this name or id. `entry` is the history of the backups to this repository.
pub(super) async fn remove(
    context: &Context,
    restic: &Restic,
    source: &BackupSource,
    requested: &str,
    entry: Option<&mut Entry>,
) -> Result<VolumeBackupRemoved, BackupError> {
    let mut snapshots = selection::list(context, restic, source).await?;
    // A short name whose snapshot is already gone must not match the id of another one.
    let snapshot = selection::find(&snapshots, source, requested, SHORT_ID_DIGITS)?.clone();
    let mut is_gone = false;
    let report = |snapshot: &Snapshot| {
        events::removed(context, source, snapshot, "removed by request");
        is_gone = true;
    };
    let failure = match restic.remove(slice::from_ref(&snapshot), report).await {
        Err(error) if !is_gone => return Err(error.into()),
        result => result.err(),
    };
    if let Some(entry) = entry {
        // If several nodes have data of this name, each has its own backups.
        let is_only_holder = source.holders(&context.node.view()).len() == 1;
        let is_own = |it: &Snapshot| is_only_holder || it.hostname == context.node_name;
        snapshots.retain(|other| is_own(other) && other.id != snapshot.id);
        restic.inspect(&mut snapshots, Duration::ZERO).await;
        let newest_left = snapshots.iter().rfind(|it| it.has_data()).map(|it| it.time);
        if is_own(&snapshot)
            && snapshot.description.mark.is_none()
            && newest_left < Some(snapshot.time)
        {
            entry.set_last_backup(newest_left);
        }
    }
    let warning = failure.map(|why| format!("its space was not freed: {why}"));
    Ok(VolumeBackupRemoved { snapshot: render(&snapshot), warnings: Vec::from_iter(warning) })
}

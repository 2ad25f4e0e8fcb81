//! Collects the results of the cluster's backups of volumes from the replicated state, which `fizz doctor` evaluates.

use fizz_cluster::state::{BackupNotice, DATA_RECORDS, NoticeKind};
use fizz_doctor::{BackupFacts, FactResult, VolumeBackupFacts};
use fizz_model::{Millis, WallTime};
use fizz_node::{ConfiguredBackup, NodeView};
use fizz_storage::restic::restored_files::missing_capabilities;

pub(super) fn facts(view: &NodeView, now: WallTime) -> FactResult<BackupFacts> {
    let age = |time: WallTime| Millis(now.0.saturating_sub(time.0));
    let mut volumes = Vec::new();
    for backup in ConfiguredBackup::all(view) {
        view.state.supports(DATA_RECORDS).map_err(|error| error.to_string())?;
        for node in &backup.source.holders(view) | &backup.source.lost_on(view) {
            let Some(record) = backup.source.record(view, node) else { continue };
            let status = &record.backup;
            // A later backup by another member of its group makes up for a failure.
            let failure = status.failure.as_ref().filter(|(time, _)| {
                !backup.is_left_to_other_member(view, node)
                    || Some(*time) >= backup.last_success(view, record)
            });
            volumes.push(VolumeBackupFacts {
                volume: backup.source.to_string(),
                node: view.name_of(node),
                age: status.last_success.map(age),
                failure: failure.map(|(time, reason)| (age(*time), reason.to_string())),
                is_overdue: backup.is_overdue(view, record, now),
            });
        }
    }
    let mut damaged = Vec::new();
    for (_, notice) in view.state.notices().iter().filter(|(_, it)| !it.is_acknowledged) {
        if let NoticeKind::Backups(BackupNotice::Damaged { reason, .. }) = &notice.kind {
            damaged.push((notice.data.clone(), reason.clone()));
        }
    }
    Ok(BackupFacts { volumes, damaged, missing_capabilities: missing_capabilities() })
}

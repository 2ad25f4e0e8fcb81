//! Collects the results of the cluster's backups of volumes from the replicated state, which `fizz doctor` evaluates.

use fizz_cluster::state::DATA_RECORDS;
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
            let failure = status.failure.as_ref();
            volumes.push(VolumeBackupFacts {
                volume: backup.source.to_string(),
                node: view.name_of(node),
                age: status.last_success.map(age),
                failure: failure.map(|(time, reason)| (age(*time), reason.to_string())),
                is_overdue: backup.is_overdue(view, record, now),
            });
        }
    }
    Ok(BackupFacts { volumes, missing_capabilities: missing_capabilities() })
}

//! The persistent state of this node's scheduled backups of volumes. A *tick* is a time at which a cron schedule fires.

use std::{collections::BTreeMap, path::PathBuf};

use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::{
    api::{Metrics, metrics::BackupSample},
    daemon::{disk, tasks},
    model::WallTime,
    node::{BackupSource, ConfiguredBackup, NodeView},
};

/// The backups of the data that this node has.
pub(super) struct History {
    file: PathBuf,
    /// By the name of the volume, or the path.
    entries: BTreeMap<String, Entry>,
    saved: BTreeMap<String, Entry>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Entry {
    project: String,
    /// The schedule that `handled_until_ms` is for.
    schedule: String,
    /// Ticks up to this time cause no backup.
    handled_until_ms: u64,
    last_success_ms: Option<u64>,
    has_failed: bool,
}

impl History {
    /// Reads the file. Without it, schedules begin now.
    pub(super) fn load(file: PathBuf) -> Self {
        let bytes = disk::read_optional(&file).ok().flatten().unwrap_or_default();
        let entries: BTreeMap<_, _> = serde_json::from_slice(&bytes).unwrap_or_default();
        Self { file, saved: entries.clone(), entries }
    }

    /// Updates the entries from the deployed projects, and returns the backup that has been due for longest.
    pub(super) fn next_due(&mut self, view: &NodeView, now: WallTime) -> Option<BackupSource> {
        let own = ConfiguredBackup::all(view).filter(|b| b.source.holders(view).contains(&view.me));
        let (mut entries, mut due) = (BTreeMap::new(), Vec::new());
        for backup in own {
            let mut entry = self.entries.get(backup.source.as_str()).cloned().unwrap_or_default();
            let schedule = format!("{:?}", backup.spec.schedule.as_ref().map(ToString::to_string));
            // A new schedule has missed no tick, and the clock may have been set back.
            if entry.schedule != schedule || now.0 < entry.handled_until_ms {
                (entry.schedule, entry.handled_until_ms) = (schedule, now.0);
            }
            entry.project = backup.project.name.to_string();
            if backup.is_due(WallTime(entry.handled_until_ms), now)
                && !backup.source.is_moving(view)
            {
                due.push((entry.handled_until_ms, backup.source.clone()));
            }
            entries.insert(backup.source.to_string(), entry);
        }
        self.entries = entries;
        due.into_iter().min().map(|(_, source)| source)
    }

    /// Records the end of a backup. A scheduled one handles all ticks until now.
    pub(super) fn record(
        &mut self,
        source: &BackupSource,
        has_succeeded: bool,
        is_scheduled: bool,
        now: WallTime,
    ) {
        let entry = self.entries.entry(source.to_string()).or_default();
        entry.has_failed = !has_succeeded;
        if has_succeeded {
            entry.last_success_ms = Some(now.0);
        }
        if is_scheduled {
            entry.handled_until_ms = now.0;
        }
    }

    /// Updates the metrics, and the file if an entry has changed.
    pub(super) async fn publish(&mut self, metrics: &Metrics) {
        metrics.set_backups(self.entries.iter().map(|(volume, entry)| BackupSample {
            project: &entry.project,
            volume,
            last_success: entry.last_success_ms.map(WallTime),
            has_failed: entry.has_failed,
        }));
        if self.saved == self.entries {
            return;
        }
        self.saved.clone_from(&self.entries);
        let (file, bytes) = (self.file.clone(), serde_json::to_vec(&self.entries));
        let write = move || disk::write_durably(&file, &bytes.unwrap_or_default(), 0o600);
        if let Ok(Err(error)) = tasks::blocking(write).await {
            warn!(%error, "after a restart, a scheduled backup may be repeated or missed");
        }
    }
}

//! The persistent state of this node's configured backups of volumes. A *tick* is a time at which a cron schedule fires.
//!
//! The results are also in the data's replicated record, where other nodes see them and where they follow the data.
//! The file has them until then, and while a member of an earlier release prevents that record.

use std::{collections::BTreeMap, path::PathBuf};

use fizz_api::{Metrics, metrics::BackupSample};
use fizz_cluster::state::{BackupRepository, BackupStatus};
use fizz_model::WallTime;
use fizz_node::{BackupPlan, BackupSource, NodeView, OwnBackup, ScheduleProgress, plan_backups};
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::repositories::Expectation;
use crate::{persistence::disk, tasks};

/// How long a verification lasts until a scheduled backup is verified again.
const VERIFICATION_INTERVAL_MS: u64 = 30 * 24 * 60 * 60 * 1000;

/// How long a schedule waits after a failed repair. Each attempt adds a copy of the index to an append-only repository.
const REPAIR_INTERVAL_MS: u64 = 24 * 60 * 60 * 1000;

/// The longest reason for a failure that is stored.
const REASON_CHARS_MAX: usize = 500;

/// The backups of the data that this node has.
pub(super) struct History {
    file: PathBuf,
    /// By the name of the volume, or the path.
    entries: BTreeMap<String, Entry>,
    saved: BTreeMap<String, Entry>,
}

/// The backups of one volume or path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Entry {
    project: String,
    /// The schedule that `handled_until_ms` is for.
    schedule: String,
    /// Ticks up to this time cause no backup.
    handled_until_ms: u64,
    last_success_ms: Option<u64>,
    has_failed: bool,
    failure: Option<Failure>,
    last_verified_ms: Option<u64>,
    /// The location and the id of the repository.
    repository: Option<(String, String)>,
    /// Whether the data was not empty at the last backup.
    pub(super) had_files: bool,
    /// Whether the schedule found no data at its last tick. A backup is then due as soon as there is some.
    awaits_data: bool,
    /// When the repair of the repository's index has last failed, if the index is still damaged.
    pub(super) failed_repair_ms: Option<u64>,
    /// Whether the replicated record has got the latest results.
    is_replicated: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Failure {
    at_ms: u64,
    step: Step,
    reason: String,
}

/// The steps of a backup, in their order. A success clears the failure of its own step or of an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Step {
    /// Trying the repository, without a backup.
    Check,
    Backup,
    Verification,
}

impl Entry {
    /// Which repository must be at the configured location.
    pub(super) fn expectation(&self, location: &str) -> Expectation {
        match &self.repository {
            Some((known, id)) if known == location => Expectation::Id(id.clone()),
            None if self.last_success_ms.is_some() => Expectation::Existing,
            Some(_) | None => Expectation::Known,
        }
    }

    /// Records the repository in use. Backups in another one no longer count, as a restore would not find them.
    pub(super) fn set_repository(&mut self, location: &str, id: &str) {
        let previous = self.repository.replace((location.to_owned(), id.to_owned()));
        if previous.is_some_and(|(_, previous_id)| previous_id != id) {
            self.last_success_ms = None;
            self.last_verified_ms = None;
        }
        self.is_replicated = false;
    }

    /// Whether the last backup was made after a time, and was not empty.
    pub(super) fn had_files_after(&self, time: WallTime) -> bool {
        self.had_files && self.last_success_ms.is_some_and(|last| time.0 < last)
    }

    /// Whether the next backup must be verified. After a failed verification, every backup is.
    pub(super) fn needs_verification(&self, is_scheduled: bool, now: WallTime) -> bool {
        let is_recent = |time: u64| now.0.abs_diff(time) < VERIFICATION_INTERVAL_MS;
        self.failure.as_ref().is_some_and(|failure| failure.step == Step::Verification)
            || (is_scheduled && !self.last_verified_ms.is_some_and(is_recent))
    }

    /// Whether a scheduled backup may try to repair the repository's index.
    pub(super) fn is_repair_due(&self, now: WallTime) -> bool {
        self.failed_repair_ms.is_none_or(|time| now.0.abs_diff(time) >= REPAIR_INTERVAL_MS)
    }

    /// Records the end of a step, with the reason if it has failed.
    pub(super) fn record(&mut self, step: Step, reason: Option<&str>, now: WallTime) {
        let pending = self.failure.as_ref().map(|failure| failure.step);
        if let Some(reason) = reason {
            let reason = shorten(reason);
            let step = pending.map_or(step, |pending| pending.max(step));
            self.failure = Some(Failure { at_ms: now.0, step, reason });
        } else {
            self.failure.take_if(|failure| failure.step <= step);
            match step {
                Step::Check => {}
                Step::Backup => self.last_success_ms = Some(now.0),
                Step::Verification => self.last_verified_ms = Some(now.0),
            }
        }
        self.has_failed = self.failure.is_some();
        self.is_replicated = false;
    }

    /// Records a snapshot of data that is rightly empty. It is no backup, but it proves that backups work again.
    pub(super) fn record_empty(&mut self) {
        self.failure.take_if(|failure| failure.step <= Step::Backup);
        self.has_failed = self.failure.is_some();
        self.is_replicated = false;
    }

    /// Records the time of the newest backup that is left after a removal, or after damage.
    pub(super) fn set_last_backup(&mut self, time: Option<WallTime>) {
        self.last_success_ms = time.map(|time| time.0);
        self.is_replicated = false;
    }

    /// Records that a scheduled backup has handled all ticks until now.
    pub(super) fn handle_ticks(&mut self, now: WallTime, was_empty: bool) {
        self.handled_until_ms = now.0;
        self.awaits_data = was_empty;
    }

    fn progress(&self) -> ScheduleProgress {
        ScheduleProgress {
            schedule: self.schedule.clone(),
            handled_until: WallTime(self.handled_until_ms),
            awaits_data: self.awaits_data,
        }
    }

    fn status(&self) -> BackupStatus {
        let repository = self.repository.as_ref();
        BackupStatus {
            repository: repository.map(|(location, id)| BackupRepository {
                location: location.clone(),
                id: id.clone(),
            }),
            last_success: self.last_success_ms.map(WallTime),
            last_verified: self.last_verified_ms.map(WallTime),
            failure: self.failure.as_ref().map(|f| (WallTime(f.at_ms), f.reason.as_str().into())),
        }
    }

    /// Takes the results from the replicated record, unless this entry has newer ones.
    fn adopt(&mut self, status: &BackupStatus) {
        let own = self.status();
        let none = BackupStatus::default();
        if own == *status || *status == none || (!self.is_replicated && own != none) {
            return;
        }
        let repository = status.repository.as_ref();
        self.repository = repository.map(|known| (known.location.clone(), known.id.clone()));
        self.last_success_ms = status.last_success.map(|time| time.0);
        self.last_verified_ms = status.last_verified.map(|time| time.0);
        self.failure = status.failure.as_ref().map(|(time, reason)| Failure {
            at_ms: time.0,
            step: Step::Backup,
            reason: reason.to_string(),
        });
        self.has_failed = self.failure.is_some();
        self.is_replicated = true;
    }
}

impl History {
    /// Reads the file. Without it, schedules begin now.
    pub(super) fn load(file: PathBuf) -> Self {
        let bytes = disk::read_optional(&file).ok().flatten().unwrap_or_default();
        let entries = parse(&bytes);
        Self { file, saved: entries.clone(), entries }
    }

    /// The entry of a volume or path, with the results of the nodes that had the data before.
    pub(super) fn entry(&mut self, view: &NodeView, source: &BackupSource) -> &mut Entry {
        let entry = self.entries.entry(source.to_string()).or_default();
        if let Some(record) = source.record(view, view.me) {
            entry.adopt(&record.backup);
        }
        entry
    }

    /// Decides which backups this node makes, from the progress of their schedules.
    pub(super) fn plan(&self, view: &NodeView, now: WallTime) -> BackupPlan {
        let stored_progress = |source: &BackupSource| {
            self.entries.get(source.as_str()).map(Entry::progress).unwrap_or_default()
        };
        plan_backups(view, stored_progress, now)
    }

    /// Keeps the entries of these backups only, and stores the progress of their schedules.
    pub(super) fn retain(&mut self, view: &NodeView, backups: Vec<OwnBackup>) {
        let mut entries = BTreeMap::new();
        for OwnBackup { source, project, progress } in backups {
            let entry = Entry {
                project: project.to_string(),
                schedule: progress.schedule,
                handled_until_ms: progress.handled_until.0,
                awaits_data: progress.awaits_data,
                ..self.entry(view, &source).clone()
            };
            entries.insert(source.to_string(), entry);
        }
        self.entries = entries;
    }

    /// The results that the replicated records lack, by the names of these records.
    pub(super) fn unreplicated(&mut self, view: &NodeView) -> Vec<(String, BackupStatus)> {
        let mut results = Vec::new();
        for (name, entry) in &mut self.entries {
            let Ok(source) = name.parse::<BackupSource>() else { continue };
            let Some(record) = source.record(view, view.me) else { continue };
            entry.adopt(&record.backup);
            entry.is_replicated = entry.status() == record.backup;
            results
                .extend((!entry.is_replicated).then(|| (source.record_name(view), entry.status())));
        }
        results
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
        let file = self.file.clone();
        let bytes = serde_json::to_vec(&self.entries);
        let write =
            tasks::blocking(move || disk::write_durably(&file, &bytes.unwrap_or_default(), 0o600));
        if let Ok(Err(error)) = write.await {
            warn!(%error, "can't save the backup history; a scheduled backup may be repeated or missed after a restart");
        }
    }
}

/// As much of the reason for a failure as is stored.
pub(super) fn shorten(reason: &str) -> String {
    reason.chars().take(REASON_CHARS_MAX).collect()
}

fn parse(json: &[u8]) -> BTreeMap<String, Entry> {
    let mut entries: BTreeMap<String, Entry> = serde_json::from_slice(json).unwrap_or_default();
    // Release 0.2 stored no reason.
    for entry in entries.values_mut().filter(|entry| entry.has_failed && entry.failure.is_none()) {
        let reason = "the reason is in the daemon's log";
        entry.record(Step::Backup, Some(reason), WallTime(entry.handled_until_ms));
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(number: u64) -> WallTime {
        WallTime(number * 24 * 60 * 60 * 1000)
    }

    #[test]
    fn the_file_of_the_released_0_5_is_read() {
        let released = "../../tests/released/0.5/volume-backups.json";
        let history = History::load(PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(released));
        let entry = &history.entries["shop_data"];
        assert!(entry.last_success_ms.is_some() && entry.repository.is_some() && entry.had_files);
    }

    #[test]
    fn a_schedule_repeats_a_failed_repair_once_a_day() {
        let entry = Entry { failed_repair_ms: Some(day(3).0), ..Entry::default() };
        assert!(!entry.is_repair_due(WallTime(day(4).0 - 1)));
        assert!(entry.is_repair_due(day(4)) && Entry::default().is_repair_due(day(3)));
    }

    #[test]
    fn a_schedule_verifies_its_first_backup_and_then_one_each_month() {
        let mut entry = Entry::default();
        assert!(entry.needs_verification(true, day(100)));
        assert!(!entry.needs_verification(false, day(100)));
        entry.record(Step::Verification, None, day(100));
        assert!(!entry.needs_verification(true, day(129)));
        assert!(entry.needs_verification(true, day(130)));
    }

    #[test]
    fn a_failure_stays_until_its_step_succeeds() {
        let mut entry = Entry::default();
        entry.record(Step::Verification, Some("damaged"), day(1));
        entry.record(Step::Backup, Some("offline"), day(2));
        for step in [Step::Check, Step::Backup] {
            entry.record(step, None, day(3));
            assert!(entry.has_failed && entry.needs_verification(false, day(3)));
        }
        entry.record(Step::Verification, None, day(3));
        assert_eq!(entry.status().failure, None);
    }

    #[test]
    fn a_node_that_gets_the_data_expects_the_same_repository() {
        let mut previous = Entry::default();
        let mut next = Entry::default();
        previous.set_repository("/r", "a");
        previous.record(Step::Backup, None, day(1));
        next.adopt(&previous.status());
        assert_eq!(next.expectation("/r"), Expectation::Id("a".to_owned()));
        assert_eq!(next.expectation("/other"), Expectation::Known);
        next.record(Step::Backup, Some("missing"), day(2));
        next.adopt(&previous.status());
        assert_eq!((next.has_failed, next.status().last_success), (true, Some(day(1))));
        next.set_repository("/other", "b");
        assert_eq!(next.status().last_success, None);
    }

    #[test]
    fn the_results_of_release_0_2_are_kept() {
        let json = br#"{"shop_data": {"project": "shop", "schedule": "None", "handled_until_ms": 9,
            "last_success_ms": 5, "has_failed": true}}"#;
        let entry = &parse(json)["shop_data"];
        let status = entry.status();
        assert_eq!(
            (status.last_success, status.failure.unwrap().0),
            (Some(WallTime(5)), WallTime(9))
        );
        assert_eq!(entry.expectation("/r"), Expectation::Existing);
    }
}

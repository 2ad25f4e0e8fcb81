//! Which scheduled backup a node makes next. A *tick* is a time at which a cron schedule fires.

use fizz_model::{ProjectName, WallTime};

use super::backups::{BackupSource, ConfiguredBackup};
use crate::NodeView;

/// How far a node has followed the schedule of one backup. The daemon stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScheduleProgress {
    /// Identifies the schedule that `handled_until` is for. The text is stored, so its form must not change.
    pub schedule: String,
    /// Ticks up to this time cause no backup.
    pub handled_until: WallTime,
    /// Whether the schedule found no data at its last tick. A backup is then due as soon as there is some.
    pub awaits_data: bool,
}

/// A backup that this node is responsible for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnBackup {
    /// The data.
    pub source: BackupSource,
    /// The project that asks for the backup.
    pub project: ProjectName,
    /// The progress to store in place of the previous one.
    pub progress: ScheduleProgress,
}

/// The backups of one node at one time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupPlan {
    /// The backups of the data that the node has, except those that another member of a group makes.
    pub own: Vec<OwnBackup>,
    /// The one that has been due for longest.
    pub next_due: Option<BackupSource>,
}

/// Decides which backups this node is responsible for, and which it makes now. `stored_progress` returns the progress
/// from the last plan and the backups since, or the default for data that had none.
pub fn plan_backups(
    view: &NodeView,
    stored_progress: impl Fn(&BackupSource) -> ScheduleProgress,
    now: WallTime,
) -> BackupPlan {
    let mut own = Vec::new();
    let mut due = Vec::new();
    for backup in ConfiguredBackup::all(view).filter(|backup| is_own(view, backup)) {
        let mut progress = stored_progress(&backup.source);
        let schedule = format!("{:?}", backup.spec.schedule.as_ref().map(ToString::to_string));
        // A new schedule has missed no tick, and the clock may have been set back.
        if progress.schedule != schedule || now < progress.handled_until {
            progress.schedule = schedule;
            progress.handled_until = now;
        }
        if should_start(view, &backup, &progress, now) {
            due.push((progress.handled_until, backup.source.clone()));
        }
        own.push(OwnBackup {
            source: backup.source,
            project: backup.project.name.clone(),
            progress,
        });
    }
    BackupPlan { own, next_due: due.into_iter().min().map(|(_, source)| source) }
}

fn is_own(view: &NodeView, backup: &ConfiguredBackup<'_>) -> bool {
    backup.source.holders(view).contains(&view.me) && !backup.is_left_to_other_member(view, view.me)
}

/// Whether a backup is due, and its data is in a state that is worth keeping.
fn should_start(
    view: &NodeView,
    backup: &ConfiguredBackup<'_>,
    progress: &ScheduleProgress,
    now: WallTime,
) -> bool {
    let has_first_data = progress.awaits_data
        && backup.spec.schedule.is_some()
        && backup.source.record(view, view.me).is_some_and(|record| record.is_needed());
    (has_first_data || backup.is_due(progress.handled_until, now))
        && !backup.source.is_moving(view)
        && !backup.source.may_be_outdated(view)
}

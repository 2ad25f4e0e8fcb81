//! Keeps a damaged repository from spoiling new backups, and marks the backups that it has spoiled.
//!
//! Before each backup, [`examine`] looks for lost files, and repairs the index if there are any. The backup then uploads
//! the lost data again, which also heals the earlier backups that have the same files.

use std::{path::Path, time::Duration};

use fizz_node::BackupSource;
use fizz_storage::restic::{Loss, Restic, ResticError, Snapshot, Survey, Verdict};
use tracing::warn;

use super::{context::Context, error::BackupError};

/// The number of a volume's newest backups whose completeness every backup checks. A verification checks all.
const RECENT_BACKUPS: usize = 30;

/// How long each search for damaged or healed backups may go on.
const SURVEY_TIMEOUT: Duration = Duration::from_mins(5);

/// The state of a repository before a backup.
pub(super) enum Health {
    /// It has lost nothing, apart from what the backups that are marked as damaged lack.
    Sound,
    /// It had lost files. Its index now lists only what it has.
    Repaired,
    /// Its index still lists these lost packs, so the new backup may lack data, too.
    Unrepaired(Vec<String>),
    /// It could not be examined, so only a verification shows whether the new backup is whole.
    Unknown(ResticError),
}

/// How a repository is examined.
#[derive(Clone, Copy)]
pub(super) struct Examination {
    /// Whether it covers all of the volume's backups, and does not trust restic's cache.
    pub(super) is_thorough: bool,
    pub(super) may_repair: bool,
}

/// Looks for lost files, and repairs the index if necessary. `snapshots` are the volume's.
pub(super) async fn examine(
    context: &Context,
    restic: &Restic,
    snapshots: &[Snapshot],
    Examination { is_thorough, may_repair }: Examination,
) -> Result<Health, BackupError> {
    let mut loss = restic.find_loss(!is_thorough).await?;
    if loss.is_none() {
        let count = if is_thorough { snapshots.len() } else { RECENT_BACKUPS };
        let trusted = snapshots.iter().rev().filter(|snapshot| !snapshot.is_damaged());
        let mut checked: Vec<&Snapshot> = trusted.clone().take(count).collect();
        // The new backup builds on this one.
        checked.extend(trusted.skip(count).find(|it| it.hostname == context.node_name));
        // A prune by another node can look like a loss once.
        if restic.are_complete(&checked).await? || restic.are_complete(&checked).await? {
            return Ok(Health::Sound);
        }
    }
    if may_repair {
        if let Err(error) = restic.repair_index().await {
            warn!(%error, "can't repair the index of a backup repository");
        }
        loss = restic.find_loss(false).await?;
    }
    match loss {
        None => Ok(Health::Repaired),
        Some(Loss::Packs(packs)) => Ok(Health::Unrepaired(packs)),
        Some(Loss::Index(why)) => Err(BackupError::Other(format!(
            "the repository's index is damaged, {REPAIR_BY_HAND} (restic: {why})"
        ))),
    }
}

/// What to do if Fizz can't repair a repository's index.
pub(super) const REPAIR_BY_HAND: &str = "and Fizz can't repair it; it may be append-only. Run `restic repair index` \
    (before restic 0.16: `restic rebuild-index`) with the right to delete its files, or choose another repository. Then \
    back up again";

/// What to do if a new backup lacks no files, and yet can't be read.
pub(super) const REMOVE_BAD_FILES: &str = "Run `restic check --read-data`, and move the packs that it names out of \
    the repository's directory `data`, or choose another repository. Then back up again";

/// Marks the backups of all volumes that lack data.
pub(super) async fn survey(
    context: &Context,
    restic: &Restic,
    lost_packs: &[String],
) -> Result<Survey, ResticError> {
    restic.survey(&context.node_name, lost_packs, SURVEY_TIMEOUT).await
}

/// Removes the mark from the backups that are whole again.
pub(super) async fn unmark_healed(context: &Context, restic: &Restic) {
    if let Err(error) = restic.unmark_healed(&context.node_name, SURVEY_TIMEOUT).await {
        warn!(%error, "can't remove the marks of healed backups");
    }
}

/// Records what a restore or a verification has found. That fails if the repository is read-only.
async fn report(context: &Context, restic: &Restic, verdict: Verdict, id: &str) {
    if let Err(error) = restic.report(&context.node_name, verdict, &[id]).await {
        warn!(snapshot = id, ?verdict, %error, "can't mark a snapshot");
    }
}

/// Writes a snapshot's files below `target` for a restore, and records whether it is damaged.
pub(super) async fn download(
    context: &Context,
    restic: &Restic,
    snapshot: &Snapshot,
    target: &Path,
) -> Result<(), BackupError> {
    let result = restic.restore(&snapshot.id, target).await;
    match (&result, snapshot.is_damaged()) {
        (Ok(()), true) => report(context, restic, Verdict::Intact, &snapshot.id).await,
        (Err(ResticError::Damaged(_)), false) => {
            mark_unreadable(context, restic, &snapshot.id).await;
        }
        (Ok(()) | Err(_), _) => {}
    }
    result.map_err(|error| BackupError::Download { id: snapshot.id.clone(), error })
}

/// Marks a backup that could not be read, and the others that share its damage, so that a person can choose an intact one.
pub(super) async fn mark_unreadable(context: &Context, restic: &Restic, id: &str) {
    report(context, restic, Verdict::Damaged, id).await;
    let surveyed = async {
        let lost_packs = match restic.find_loss(true).await? {
            Some(Loss::Packs(packs)) => packs,
            Some(Loss::Index(_)) | None => Vec::new(),
        };
        let Survey { intact, damaged, .. } = survey(context, restic, &lost_packs).await?;
        let Some(unreadable) = damaged.iter().find(|it| it.id.starts_with(id)) else {
            return Ok(());
        };
        restic.read_relatives(&context.node_name, unreadable, &intact, SURVEY_TIMEOUT).await
    };
    if let Err(error) = surveyed.await {
        warn!(%error, "can't find out which other backups are damaged");
    }
}

/// Tells what a repair has achieved.
pub(super) fn describe_repair(
    source: &BackupSource,
    survey: &Result<Survey, ResticError>,
) -> String {
    let outcome = match survey.as_ref().map(|it| (it.damaged.len(), it.unexamined)) {
        Ok((0, 0)) => "All its backups are complete again".to_owned(),
        Ok((damaged, 0)) => format!(
            "{damaged} of its earlier backups can't be restored; see `fizz volume backups {source}`"
        ),
        Ok((damaged, unexamined)) => format!(
            "{damaged} of its earlier backups can't be restored, and {unexamined} were not examined; see `fizz \
             volume backups {source}`"
        ),
        Err(error) => format!("Its earlier backups could not be examined: {error}"),
    };
    format!("the repository had lost files, so Fizz repaired it and read all data again. {outcome}")
}

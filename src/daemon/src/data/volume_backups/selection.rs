//! Finds the snapshot that a request means. All lists of snapshots have the oldest first.

use std::{slice, time::Duration};

use fizz_api::find_backup;
use fizz_model::WallTime;
use fizz_node::BackupSource;
use fizz_storage::restic::{Mark, Restic, Snapshot};

use super::{context::Context, error::BackupError, origin};

/// The snapshots of a volume or path. Those of a group's volume are the snapshots of all its members.
pub(super) async fn list(
    context: &Context,
    restic: &Restic,
    source: &BackupSource,
) -> Result<Vec<Snapshot>, BackupError> {
    let members = context.node.view().group_volume(source.as_str()).map(|volume| volume.members());
    let volumes = members.unwrap_or_else(|| vec![source.to_string()]);
    Ok(restic.snapshots_of(&volumes).await?)
}

/// The snapshots among which a name must be unique: for the volume of a member, those of its whole group.
pub(super) async fn list_related(
    context: &Context,
    restic: &Restic,
    source: &BackupSource,
) -> Result<Vec<Snapshot>, BackupError> {
    let group = context.node.view().group_volume_of(source.as_str()).map(|volume| volume.name());
    list(context, restic, &group.map_or_else(|| source.clone(), BackupSource::Volume)).await
}

/// Chooses the snapshot to restore: the requested one, or else the newest with data. Also returns a warning if that is
/// not what a person may expect.
pub(super) async fn choose(
    context: &Context,
    restic: &Restic,
    source: &BackupSource,
    requested: Option<&str>,
) -> Result<(Snapshot, Option<String>), BackupError> {
    let mut snapshots = list(context, restic, source).await?;
    let Some(requested) = requested else {
        let has_any = !snapshots.is_empty();
        origin::retain_one_directory(
            &mut snapshots,
            &origin::directories_of(context, source),
            &context.node_name,
        );
        if has_any && snapshots.is_empty() {
            return Err(BackupError::Other(format!(
                "`{source}` has a directory on each of several nodes, and no backup is known to belong on {}; specify a \
                 snapshot from `fizz volume backups {source}`",
                context.node_name
            )));
        }

        restic.inspect(&mut snapshots, Duration::ZERO).await;
        check_order(&snapshots, source, context.clock.now().wall)?;
        return newest_with_data(&snapshots, source);
    };
    let mut snapshot = find(&snapshots, source, requested, 1)?.clone();
    restic.inspect(slice::from_mut(&mut snapshot), Duration::ZERO).await;
    let warning = snapshot.description.mark.map(|mark| {
        if mark == Mark::Damaged {
            format!("snapshot {:.8} was marked as damaged", snapshot.id)
        } else {
            format!("snapshot {:.8} was made of {} data", snapshot.id, mark.as_str())
        }
    });
    Ok((snapshot, warning))
}

/// The snapshot with this name, or else the one whose id begins with it, if that has at least `digits_min` digits.
pub(super) fn find<'a>(
    snapshots: &'a [Snapshot],
    source: &BackupSource,
    text: &str,
    digits_min: usize,
) -> Result<&'a Snapshot, BackupError> {
    find_backup(
        snapshots,
        |it| (it.id.as_str(), it.description.name.as_deref()),
        source,
        text,
        digits_min,
    )
    .map_err(BackupError::Other)
}

pub(super) fn named<'a>(
    snapshots: &'a [Snapshot],
    name: &str,
) -> impl Iterator<Item = &'a Snapshot> {
    snapshots.iter().filter(move |snapshot| snapshot.description.name.as_deref() == Some(name))
}

/// A snapshot that a wrong clock has dated comes last, although it may be older than the others.
fn check_order(
    snapshots: &[Snapshot],
    source: &BackupSource,
    now: WallTime,
) -> Result<(), BackupError> {
    let mut backups = snapshots.iter().rev().filter(|snapshot| snapshot.is_backup());
    let Some(last) = backups.next().filter(|last| last.time.is_far_ahead_of(now)) else {
        return Ok(());
    };
    let Some(other) = backups.find(|other| !other.time.is_far_ahead_of(now)) else { return Ok(()) };
    Err(BackupError::Other(format!(
        "can't tell which backup is the newest, as a clock is or was wrong: {:.8} is dated {}, which is in the future, and \
         {:.8} is dated {}; specify a snapshot from `fizz volume backups {source}`",
        last.id,
        last.time.utc(),
        other.id,
        other.time.utc()
    )))
}

fn newest_with_data(
    snapshots: &[Snapshot],
    source: &BackupSource,
) -> Result<(Snapshot, Option<String>), BackupError> {
    let Some(newest) = snapshots.last() else {
        return Err(BackupError::Other(format!("the repository has no backup of `{source}`")));
    };
    let why = match snapshots.iter().rfind(|snapshot| snapshot.is_backup()) {
        // An older backup lacks writes that a person expects, so that is for the person to choose.
        Some(snapshot) if snapshot.description.mark == Some(Mark::Damaged) => {
            let intact = match snapshots.iter().rfind(|snapshot| snapshot.has_data()) {
                Some(it) => format!("the newest other one is {:.8} of {}", it.id, it.time.utc()),
                None => "no other one is intact".to_owned(),
            };
            format!("the newest backup, {:.8}, is damaged, and {intact}", snapshot.id)
        }
        Some(snapshot) if snapshot.has_data() => {
            let warning = newest.description.mark.map(|mark| {
                let mark = mark.as_str();
                format!(
                    "skipped the newer snapshot {:.8}, which was made of {mark} data",
                    newest.id
                )
            });
            return Ok((snapshot.clone(), warning));
        }
        Some(snapshot) => {
            format!("snapshot {:.8} can't be read (the daemon's log has the reason)", snapshot.id)
        }
        None => format!("all snapshots of `{source}` were made of empty or lost data"),
    };
    Err(BackupError::Other(format!(
        "{why}; specify a snapshot from `fizz volume backups {source}`"
    )))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn snapshot(id: &str, tags: &[&str]) -> Snapshot {
        let listed = json!({"id": id, "time": "2026-01-01T00:00:00Z", "paths": [], "tags": tags});
        serde_json::from_value(listed).unwrap()
    }

    #[test]
    fn a_backup_from_the_future_is_not_taken_for_the_newest() {
        let source = BackupSource::Volume("data".to_owned());
        let mut snapshots = [snapshot("aa", &[]), snapshot("bb", &[])];
        let now = snapshots[0].time;
        assert!(check_order(&snapshots, &source, now).is_ok());
        snapshots[1].time = WallTime(now.0 + 8 * 3_600_000);
        let error = check_order(&snapshots, &source, now).unwrap_err().to_string();
        assert!(error.contains("bb is dated 2026-01-01T08:00:00Z"), "{error}");
    }

    #[test]
    fn the_default_is_known_to_have_data() {
        let source = BackupSource::Volume("v".to_owned());
        let good = snapshot("good", &["fizz.bytes=1"]);
        let lost = snapshot("lost", &["fizz.bytes=1", "fizz.marked=v"]);
        let (chosen, warning) = newest_with_data(&[good.clone(), lost.clone()], &source).unwrap();
        assert_eq!(chosen.id, "good");
        assert!(warning.unwrap().contains("skipped the newer snapshot lost"));
        for snapshots in [&[][..], &[lost], &[good, snapshot("unread", &[])]] {
            assert!(newest_with_data(snapshots, &source).is_err(), "{snapshots:?}");
        }
    }

    #[test]
    fn a_damaged_backup_is_not_passed_over() {
        let source = BackupSource::Volume("v".to_owned());
        let good = snapshot("good", &["fizz.bytes=1"]);
        let mut bad = snapshot("bad", &["fizz.bytes=1"]);
        bad.description.mark = Some(Mark::Damaged);
        let error = newest_with_data(&[good.clone(), bad.clone()], &source).unwrap_err();
        assert!(error.to_string().contains("is damaged, and the newest other one is good"));
        assert_eq!(newest_with_data(&[bad, good], &source).unwrap().0.id, "good");
    }

    #[test]
    fn a_name_wins_over_an_id_and_nothing_ambiguous_is_found() {
        let source = BackupSource::Volume("v".to_owned());
        let snapshots = [
            snapshot("2026aaaa", &[]),
            snapshot("ab01", &["fizz.name=2026"]),
            snapshot("ab02", &[]),
        ];
        let found = |text, digits_min| Some(&*find(&snapshots, &source, text, digits_min).ok()?.id);
        assert_eq!([found("2026", 8), found("202", 1)], [Some("ab01"), Some("2026aaaa")]);
        assert_eq!([found("202", 8), found("ab", 1), found("", 1)], [None; 3]);
    }
}

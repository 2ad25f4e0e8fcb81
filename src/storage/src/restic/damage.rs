//! Finds the files that a repository has lost, and the snapshots that need them (restic's manual, "Troubleshooting").
//!
//! restic stores data in *packs*, and uploads nothing that its *index* lists in one. So once a pack is lost, new
//! snapshots lack its data, too, until the index is repaired. The search for losses reads no data.

use std::{collections::BTreeSet, time::Duration};

use tokio::time::{Instant, timeout_at};

use super::{
    MARKED_TAG, Restic, ResticError, Snapshot, VOLUME_TAG,
    process::STDOUT_BYTES_MAX,
    reports::{self, Verdict},
};

/// What `restic check` prints after it has compared the index with the packs. It then goes on to walk all snapshots,
/// which takes long in a large repository.
const PACKS_CHECKED_LINE: &str = "check snapshots, trees and blobs";

/// The time limit of commands that read the index and the directories of snapshots.
const METADATA_TIMEOUT: Duration = Duration::from_hours(2);

/// The most packs that one run of restic searches for. Each is an argument.
const PACKS_MAX: usize = 10_000;

/// The most snapshots that one run of restic examines.
const BATCH_MAX: usize = 500;

/// The file in a report.
const REPORT_FILE: &str = "report";

/// The most snapshots in one report. Each is an argument of restic.
const SUBJECTS_MAX: usize = 1_000;

/// What a repository has lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The index lists these packs, which are missing or have the wrong size.
    Packs(Vec<String>),
    /// The index can't be read, for this reason.
    Index(String),
}

/// The state of the backups of all volumes in a repository.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// Those that lack nothing, the oldest first.
    pub intact: Vec<Snapshot>,
    /// Those that are marked as damaged.
    pub damaged: Vec<Snapshot>,
    /// The number of those for which there was no time.
    pub unexamined: usize,
}

#[doc(hidden)]
impl Restic {
    /// Compares the index with the list of the repository's files. The cache hides damage to the index.
    pub async fn find_loss(&self, uses_cache: bool) -> Result<Option<Loss>, ResticError> {
        match self.check_packs(uses_cache).await? {
            // The check takes no lock, so a prune by another node can look like a loss once.
            Some(_) => self.check_packs(uses_cache).await,
            None => Ok(None),
        }
    }

    async fn check_packs(&self, uses_cache: bool) -> Result<Option<Loss>, ResticError> {
        let cache = if uses_cache { "--with-cache" } else { "--no-cache" };
        let arguments = ["check", "--no-lock", cache];
        let stderr = match self.0.run_until(&arguments, PACKS_CHECKED_LINE, METADATA_TIMEOUT).await
        {
            Err(ResticError::Damaged(why)) => return Ok(Some(Loss::Index(why))),
            result => result?,
        };
        let packs: Vec<String> = stderr.lines().filter_map(lost_pack).map(str::to_owned).collect();
        Ok((!packs.is_empty()).then_some(Loss::Packs(packs)))
    }

    /// Whether the index lists all data of these snapshots.
    pub async fn are_complete(&self, snapshots: &[&Snapshot]) -> Result<bool, ResticError> {
        for batch in snapshots.chunks(BATCH_MAX) {
            if !self.walk(batch, &[]).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Makes the index list exactly the packs that exist. It removes no data. An append-only server refuses it.
    pub async fn repair_index(&self) -> Result<(), ResticError> {
        let mut arguments = self.0.version().await?.repair_index_command().to_vec();
        arguments.extend(["--quiet", "--no-cache"]);
        self.run_locking(&arguments).await.map(drop)
    }

    /// Examines the backups of all volumes, the newest first, and marks those that lack data. `lost_packs` are those
    /// that the index still lists. Once `time_limit` has passed, it starts no further run of restic.
    pub async fn survey(
        &self,
        host: &str,
        lost_packs: &[String],
        time_limit: Duration,
    ) -> Result<Survey, ResticError> {
        let deadline = Instant::now() + time_limit;
        let (damaged, unmarked): (Vec<_>, Vec<_>) =
            self.all_backups().await?.into_iter().partition(Snapshot::is_damaged);
        let mut survey = Survey { damaged, ..Survey::default() };
        let unmarked: Vec<&Snapshot> = unmarked.iter().collect();
        // The newest matters most, so it is examined alone.
        let (older, newest) = unmarked.split_at(unmarked.len().saturating_sub(1));
        let mut batches: Vec<&[&Snapshot]> = older.chunks(BATCH_MAX).collect();
        batches.extend(newest.chunks(1));
        let mut found = Vec::new();
        while let Some(batch) = batches.pop() {
            if Instant::now() > deadline {
                survey.unexamined += batch.len();
            } else if self.walk(batch, lost_packs).await? {
                let users = self.users_of(lost_packs, batch).await?;
                for &snapshot in batch {
                    let is_user = users.contains(&snapshot.id);
                    let list = if is_user { &mut found } else { &mut survey.intact };
                    list.push(snapshot.clone());
                }
            } else if let [snapshot] = batch {
                found.push(Snapshot::clone(snapshot));
            } else {
                let (older, newer) = batch.split_at(batch.len() / 2);
                batches.extend([older, newer]);
            }
        }
        let ids: Vec<&str> = found.iter().map(|snapshot| snapshot.id.as_str()).collect();
        self.report(host, Verdict::Damaged, &ids).await?;
        survey.damaged.extend(found);
        survey.intact.sort_by_key(|snapshot| snapshot.time);
        Ok(survey)
    }

    /// Reads other backups of the same data as an `unreadable` one, as they may share a pack with wrong contents, and
    /// marks those that fail. It begins with the newest, and ends at an intact one that is older, or at `time_limit`.
    pub async fn read_relatives(
        &self,
        host: &str,
        unreadable: &Snapshot,
        others: &[Snapshot],
        time_limit: Duration,
    ) -> Result<(), ResticError> {
        let deadline = Instant::now() + time_limit;
        let mut failed = Vec::new();
        for snapshot in others.iter().rev().filter(|other| other.paths == unreadable.paths) {
            match timeout_at(deadline, self.read(&snapshot.id)).await {
                Ok(Err(ResticError::Damaged(_))) => failed.push(snapshot.id.as_str()),
                Ok(Ok(())) if snapshot.time > unreadable.time => {}
                Ok(_) | Err(_) => break,
            }
        }
        self.report(host, Verdict::Damaged, &failed).await
    }

    /// Removes the mark from the damaged snapshots that can be read again within `time_limit`: a later backup may have
    /// uploaded what they lacked.
    pub async fn unmark_healed(&self, host: &str, time_limit: Duration) -> Result<(), ResticError> {
        let deadline = Instant::now() + time_limit;
        let snapshots = self.all_backups().await?;
        let mut healed = Vec::new();
        for snapshot in snapshots.iter().rev().filter(|snapshot| snapshot.is_damaged()) {
            let is_healed = async {
                self.walk(&[snapshot], &[]).await.unwrap_or(false)
                    && self.read(&snapshot.id).await.is_ok()
            };
            match timeout_at(deadline, is_healed).await {
                Ok(true) => healed.push(snapshot.id.as_str()),
                Ok(false) => {}
                Err(_) => break,
            }
        }
        self.report(host, Verdict::Intact, &healed).await
    }

    /// Records a verdict on the snapshots with these ids, or first digits of ids.
    pub async fn report(
        &self,
        host: &str,
        verdict: Verdict,
        ids: &[&str],
    ) -> Result<(), ResticError> {
        for ids in ids.chunks(SUBJECTS_MAX) {
            // With the time, the file needs no pack that an earlier report has, and that may be lost.
            let now = jiff::Timestamp::now();
            let text = format!("At {now}, {} snapshots: {}", verdict.as_str(), ids.join(" "));
            self.0.write_file(REPORT_FILE, text.as_bytes())?;
            let tags = reports::tag_options(verdict, ids);
            let mut arguments = vec!["backup", "--quiet", "--force", "--host", host, REPORT_FILE];
            arguments.extend(tags.iter().map(String::as_str));
            self.run_locking(&arguments).await?;
        }
        Ok(())
    }

    async fn all_backups(&self) -> Result<Vec<Snapshot>, ResticError> {
        let mut snapshots = reports::apply(self.list(&[]).await?);
        snapshots.retain(|it| it.label(VOLUME_TAG).or(it.label(MARKED_TAG)).is_some());
        Ok(snapshots)
    }

    /// Whether the directories of some snapshots can be read, and the index lists the data of their files.
    async fn walk(
        &self,
        snapshots: &[&Snapshot],
        lost_packs: &[String],
    ) -> Result<bool, ResticError> {
        let mut arguments = vec!["stats", "--json", "--no-lock", "--mode=raw-data"];
        // The cache may have directories whose pack is lost.
        arguments.extend((!lost_packs.is_empty()).then_some("--no-cache"));
        arguments.extend(snapshots.iter().map(|snapshot| snapshot.id.as_str()));
        match self.0.run(&arguments, METADATA_TIMEOUT).await {
            Ok(_) => Ok(true),
            Err(ResticError::Damaged(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The ids of those snapshots that have data in some packs. If there is too much to search, all count as such.
    async fn users_of(
        &self,
        packs: &[String],
        snapshots: &[&Snapshot],
    ) -> Result<BTreeSet<String>, ResticError> {
        if packs.is_empty() {
            return Ok(BTreeSet::new());
        }
        let all: BTreeSet<String> = snapshots.iter().map(|snapshot| snapshot.id.clone()).collect();
        if packs.len() > PACKS_MAX {
            return Ok(all);
        }
        let mut arguments = vec!["find", "--json", "--no-lock", "--pack"];
        arguments.extend(all.iter().flat_map(|id| ["--snapshot", id]));
        arguments.extend(packs.iter().map(String::as_str));
        let output = self.0.run(&arguments, METADATA_TIMEOUT).await?;
        if output.stdout.len() as u64 >= STDOUT_BYTES_MAX {
            return Ok(all);
        }
        let matches: Vec<Match> = super::parse_last_line(&output)?;
        Ok(matches.into_iter().map(|found| found.snapshot).collect())
    }
}

/// An element of the output of `restic find --json --pack`.
#[derive(serde::Deserialize)]
struct Match {
    snapshot: String,
}

/// The id of the pack that a line of `restic check` reports as missing or truncated.
fn lost_pack(line: &str) -> Option<&str> {
    let (id, why) = line.trim().strip_prefix("pack ")?.split_once(": ")?;
    let is_lost = why.starts_with("does not exist") || why.starts_with("unexpected file size");
    (is_lost && id.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(id)
}

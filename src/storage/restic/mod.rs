//! Backups by restic 0.14 or later (<https://restic.readthedocs.io>, "Scripting").
//!
//! A backup may take two *passes*, each a run of `restic backup`: a first one while containers write, and a last one
//! while they are paused.
//!
//! A snapshot has one absolute path, the node's name as its host, and the tag `fizz.volume=NAME`. The snapshot of a
//! first pass has the tag `fizz.incomplete=NAME` instead, so that it is never listed or restored. Nothing else is
//! stored, so restic alone can restore all data.

mod process;
#[cfg(test)]
mod tests;
pub mod written_files;

use std::{collections::BTreeMap, path::Path, time::Duration};

use serde::Deserialize;
use tokio::time::{Instant, sleep};

pub use process::{Credentials, ResticError};
use process::{EXIT_INCOMPLETE, Launcher, Output};

use crate::model::{WallTime, spec::BackupRepository, url::percent_encode_path};

/// The time limit of commands that transfer no data. restic itself retries for a quarter of an hour.
const QUERY_TIMEOUT: Duration = Duration::from_secs(120);

/// The time limit of commands that transfer data.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(48 * 60 * 60);

/// How long a command waits for the locks of others, and the time between its attempts.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10 * 60);
const LOCK_RETRY_DELAY: Duration = Duration::from_secs(3);

/// The names of tags, which have the form `NAME=VALUE`.
const VOLUME_TAG: &str = "fizz.volume";
const INCOMPLETE_TAG: &str = "fizz.incomplete";

/// A repository and its credentials.
pub struct Restic(Launcher);

/// A snapshot in a repository.
#[derive(Clone, Debug, Deserialize)]
pub struct Snapshot {
    /// Its id, in hexadecimal digits.
    pub id: String,
    /// When it was started.
    #[serde(deserialize_with = "deserialize_time")]
    pub time: WallTime,
    /// The node that made it.
    #[serde(default)]
    pub hostname: String,
    /// The paths that it has.
    pub paths: Vec<String>,
    #[serde(default)]
    tags: Vec<String>,
}

/// One run of `restic backup`.
#[derive(Clone, Copy, Debug)]
pub struct Pass<'a> {
    /// The volume's name, or the path of a bind mount.
    pub volume: &'a str,
    /// The absolute path of the data.
    pub path: &'a str,
    /// The node's name.
    pub host: &'a str,
    /// Further tags, by name.
    pub labels: &'a BTreeMap<String, String>,
    /// The snapshot whose unchanged files are not read again. `None`: all files are read.
    pub parent: Option<&'a str>,
    /// Whether this is the last pass. Only its snapshot counts as a backup.
    pub is_last: bool,
    /// The time limit while containers are paused. Such a pass does not wait for locks.
    pub pause_timeout: Option<Duration>,
}

/// The result of a pass.
#[derive(Clone, Debug, Deserialize)]
pub struct Summary {
    /// The snapshot's id, or its first digits.
    pub snapshot_id: String,
    /// The size of all files.
    #[serde(default)]
    pub total_bytes_processed: u64,
    /// The bytes that were added to the repository, before compression.
    #[serde(default)]
    pub data_added: u64,
    /// restic's message, if the snapshot lacks files that could not be read.
    #[serde(skip)]
    pub unreadable: Option<String>,
}

impl Snapshot {
    /// The value of one of [`Pass::labels`].
    #[must_use]
    pub fn label(&self, name: &str) -> Option<&str> {
        self.tags.iter().find_map(|tag| tag.strip_prefix(name)?.strip_prefix('='))
    }
}

impl Restic {
    /// Prepares the use of a repository. `run_dir` should be in memory, as an SSH key is written below it.
    pub fn new(
        repository: &BackupRepository,
        credentials: &Credentials,
        cache_dir: &Path,
        run_dir: &Path,
    ) -> Result<Self, ResticError> {
        Launcher::new(repository, credentials, cache_dir, run_dir).map(Self)
    }

    /// Creates the repository. restic refuses if there is one.
    pub async fn init(&self) -> Result<(), ResticError> {
        self.0.run(&["init"], QUERY_TIMEOUT).await.map(drop)
    }

    /// The backups of a volume, the oldest first.
    pub async fn snapshots(&self, volume: &str) -> Result<Vec<Snapshot>, ResticError> {
        self.list(&tag_option(VOLUME_TAG, volume)).await
    }

    async fn list(&self, filter: &str) -> Result<Vec<Snapshot>, ResticError> {
        let output =
            self.0.run(&["snapshots", "--json", "--no-lock", filter], QUERY_TIMEOUT).await?;
        let snapshots: Option<Vec<Snapshot>> = parse_last_line(&output)?;
        let mut snapshots = snapshots.unwrap_or_default();
        snapshots.sort_by_key(|snapshot| snapshot.time);
        Ok(snapshots)
    }

    /// Makes a snapshot.
    pub async fn backup(&self, pass: Pass<'_>) -> Result<Summary, ResticError> {
        let mut options = vec![
            format!("--host={}", pass.host),
            tag_option(if pass.is_last { VOLUME_TAG } else { INCOMPLETE_TAG }, pass.volume),
            pass.parent.map_or_else(|| "--force".to_owned(), |id| format!("--parent={id}")),
        ];
        options.extend(pass.labels.iter().map(|(name, value)| tag_option(name, value)));
        let mut arguments = vec!["backup", "--json", "--quiet", pass.path];
        arguments.extend(options.iter().map(String::as_str));
        let output = match pass.pause_timeout {
            Some(time_limit) => self.0.run(&arguments, time_limit).await?,
            None => self.run_locking(&arguments).await?,
        };
        let summary = parse_last_line(&output)?;
        let unreadable = (output.status == EXIT_INCOMPLETE).then_some(output.message);
        Ok(Summary { unreadable, ..summary })
    }

    /// Removes a snapshot.
    pub async fn forget(&self, id: &str) -> Result<(), ResticError> {
        self.run_locking(&["forget", "--quiet", id]).await.map(drop)
    }

    /// Removes the snapshots of a host's first passes, also those of backups that were interrupted.
    pub async fn forget_first_passes(&self, volume: &str, host: &str) -> Result<(), ResticError> {
        let snapshots = self.list(&tag_option(INCOMPLETE_TAG, volume)).await?;
        let own = snapshots.iter().filter(|snapshot| snapshot.hostname == host);
        let ids: Vec<&str> = own.map(|snapshot| snapshot.id.as_str()).collect();
        if !ids.is_empty() {
            self.run_locking(&[&["forget", "--quiet"], &ids[..]].concat()).await?;
        }
        Ok(())
    }

    /// Removes a host's backups of a volume that no rule keeps, and frees their space. Without rules, all are kept.
    pub async fn apply_retention(
        &self,
        volume: &str,
        host: &str,
        keep: &BTreeMap<&str, u32>,
    ) -> Result<(), ResticError> {
        if keep.is_empty() {
            return Ok(());
        }
        let mut options = vec![tag_option(VOLUME_TAG, volume), format!("--host={host}")];
        options.extend(keep.iter().map(|(rule, count)| format!("--keep-{rule}={count}")));
        let mut arguments = vec!["forget", "--quiet", "--prune", "--group-by=host"];
        arguments.extend(options.iter().map(String::as_str));
        self.run_locking(&arguments).await.map(drop)
    }

    /// Writes a snapshot's files to their absolute paths below `target`, and reads them again to verify them.
    pub async fn restore(&self, id: &str, target: &Path) -> Result<(), ResticError> {
        let target = format!("--target={}", target.display());
        // Without a lock, a read-only repository can be restored.
        let arguments = ["restore", "--quiet", "--verify", "--no-lock", &target, id];
        let output = self.0.run(&arguments, TRANSFER_TIMEOUT).await?;
        if output.status == 0 { Ok(()) } else { Err(ResticError::Failed(output.message)) }
    }

    /// Runs a command that locks the repository. Removes the locks of dead processes, and waits for those of others.
    async fn run_locking(&self, arguments: &[&str]) -> Result<Output, ResticError> {
        let deadline = Instant::now() + LOCK_TIMEOUT;
        loop {
            match self.0.run(arguments, TRANSFER_TIMEOUT).await {
                Err(ResticError::Locked(_)) if Instant::now() < deadline => {
                    self.0.run(&["unlock"], QUERY_TIMEOUT).await?;
                    // Two commands that start together fail on each other's lock. Jitter separates their retries.
                    let jitter = rand_core::RngCore::next_u32(&mut rand_core::OsRng) % 100;
                    sleep(LOCK_RETRY_DELAY * jitter / 100).await;
                }
                result => return result,
            }
        }
    }
}

fn tag_option(name: &str, value: &str) -> String {
    format!("--tag={name}={}", percent_encode_path(value))
}

/// Parses the last line of JSON in restic's output. Some versions print notes in plain text, too.
fn parse_last_line<T: serde::de::DeserializeOwned>(output: &Output) -> Result<T, ResticError> {
    let mut lines = output.stdout.rsplit(|byte| *byte == b'\n');
    let is_json = |line: &&[u8]| matches!(*line, [b'{' | b'[', ..] | b"null");
    serde_json::from_slice(lines.find(is_json).unwrap_or_default())
        .map_err(|error| ResticError::Failed(format!("its output is not understood: {error}")))
}

fn deserialize_time<'de, D: serde::Deserializer<'de>>(input: D) -> Result<WallTime, D::Error> {
    let time: jiff::Timestamp =
        String::deserialize(input)?.parse().map_err(serde::de::Error::custom)?;
    Ok(WallTime(u64::try_from(time.as_millisecond()).unwrap_or(0)))
}

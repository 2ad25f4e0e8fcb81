//! Backups by restic 0.14 or later (<https://restic.readthedocs.io>, "Scripting").
//!
//! A backup may take two *passes*, each a run of `restic backup`: a first one while containers write, and a last one
//! while they are paused.
//!
//! A snapshot has one absolute path, the node's name as its host, the tag `fizz.volume=NAME`, and the tags of its
//! [`Description`]. The snapshot of a first pass has the tag `fizz.incomplete=NAME` instead, so that it is never listed
//! or restored. If a bad snapshot can't be removed, a *marker* hides it: a snapshot with the tags `fizz.rejected=NAME`
//! and `fizz.rejects=ID`. Similar snapshots report which ones are damaged. Nothing else is stored, so restic alone can
//! restore all data.

mod activity;
mod damage;
mod error;
mod inspection;
mod lock_timeout;
mod locks;
mod messages;
mod process;
mod removal;
mod reports;
pub mod restored_files;
mod retention;
mod snapshot;
#[cfg(test)]
mod tests;
mod version;
pub mod written_files;

use std::{collections::BTreeMap, path::Path, sync::atomic::AtomicU64, time::Duration};

use serde::Deserialize;

pub use damage::{Loss, Survey};
pub use error::ResticError;
use messages::Output;
pub use process::Credentials;
use process::Launcher;
pub use reports::Verdict;
use restored_files::SELINUX_ATTRIBUTE;
pub use snapshot::{Description, Mark, Snapshot, Trigger};
use snapshot::{INCOMPLETE_TAG, MARKED_TAG, REJECTED_TAG, REJECTS_TAG, VOLUME_TAG, tag_option};
pub use version::Version;

use fizz_model::spec::BackupRepository;

/// The time limit of commands that transfer no data. restic itself retries for a quarter of an hour.
const QUERY_TIMEOUT: Duration = Duration::from_secs(120);

/// The time limit of the first request to a repository.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);

/// The time limit of commands that transfer data.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(48 * 60 * 60);

/// The most keys that restic tries.
const KEYS_MAX: usize = 20;

/// A repository and its credentials.
pub struct Restic(Launcher);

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

    /// Creates the repository. restic refuses if there is one, but two calls at once both succeed, and ruin it.
    pub async fn init(&self) -> Result<(), ResticError> {
        self.0.run(&["init"], QUERY_TIMEOUT).await.map(drop)
    }

    /// The random id that the repository got when it was created.
    pub async fn repository_id(&self) -> Result<String, ResticError> {
        #[derive(Deserialize)]
        struct Config {
            id: String,
        }
        let output = self.0.run(&["cat", "config", "--no-lock"], OPEN_TIMEOUT).await?;
        let start = output.stdout.iter().position(|byte| *byte == b'{').unwrap_or_default();
        parse(&output.stdout[start..]).map(|config: Config| config.id)
    }

    /// Fails if one of the keys that open with the password is not of this repository. restic uses the first key that
    /// opens, so such a repository works only as long as its files are listed in a lucky order.
    #[doc(hidden)]
    pub async fn check_keys(&self) -> Result<(), ResticError> {
        let output = self.0.run(&["list", "keys", "--quiet", "--no-lock"], QUERY_TIMEOUT).await?;
        let text = String::from_utf8_lossy(&output.stdout);
        let is_id = |line: &&str| !line.is_empty() && line.bytes().all(|it| it.is_ascii_hexdigit());
        let ids: Vec<&str> = text.lines().filter(is_id).take(KEYS_MAX).collect();
        if ids.len() > 1 {
            for id in ids {
                self.0.run(&["cat", "config", "--no-lock", "--key-hint", id], OPEN_TIMEOUT).await?;
            }
        }
        Ok(())
    }

    /// Checks that the repository accepts writes, by locking it for a moment. The lock of another process proves it, too.
    pub async fn check_writable(&self) -> Result<(), ResticError> {
        match self.0.run(&["cat", "config"], OPEN_TIMEOUT).await {
            Ok(_) | Err(ResticError::Locked(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// The backups of a volume, including marked ones, the oldest first.
    pub async fn snapshots(&self, volume: &str) -> Result<Vec<Snapshot>, ResticError> {
        self.snapshots_of(&[volume.to_owned()]).await
    }

    /// The backups of any of these volumes, including marked ones, the oldest first.
    #[doc(hidden)]
    pub async fn snapshots_of(&self, volumes: &[String]) -> Result<Vec<Snapshot>, ResticError> {
        let filters: Vec<String> = volumes
            .iter()
            .map(String::as_str)
            .flat_map(|volume| {
                [VOLUME_TAG, MARKED_TAG, REJECTED_TAG].map(|name| tag_option(name, volume))
            })
            .collect();
        let filters = [&filters[..], &reports::filters()].concat();
        Ok(reports::apply(self.list(&filters).await?))
    }

    /// The snapshots that match the filters. Of several filters by tag, one must match.
    async fn list(&self, filters: &[String]) -> Result<Vec<Snapshot>, ResticError> {
        let mut arguments = vec!["snapshots", "--json", "--no-lock"];
        arguments.extend(filters.iter().map(String::as_str));
        let output = self.0.run(&arguments, QUERY_TIMEOUT).await?;
        let snapshots: Option<Vec<Snapshot>> = parse_last_line(&output)?;
        let mut snapshots = snapshots.unwrap_or_default();
        snapshots.sort_by_key(|snapshot| snapshot.time);
        Ok(snapshots)
    }

    /// Makes a snapshot.
    pub async fn backup(&self, pass: Pass<'_>) -> Result<Summary, ResticError> {
        self.backup_described(pass, &Description::default(), &AtomicU64::new(0)).await
    }

    /// Makes a snapshot, which gets the description if the pass is a last one. If containers are paused, `progress`
    /// increases as long as restic advances.
    pub async fn backup_described(
        &self,
        pass: Pass<'_>,
        description: &Description,
        progress: &AtomicU64,
    ) -> Result<Summary, ResticError> {
        let mut options = vec![
            format!("--host={}", pass.host),
            pass.parent.map_or_else(|| "--force".to_owned(), |id| format!("--parent={id}")),
        ];
        if pass.is_last {
            options.extend(description.tag_options(pass.volume));
        } else {
            options.push(tag_option(INCOMPLETE_TAG, pass.volume));
        }
        options.extend(pass.labels.iter().map(|(name, value)| tag_option(name, value)));
        let mut arguments = vec!["backup", "--json", "--quiet", pass.path];
        arguments.extend(options.iter().map(String::as_str));
        let output = match pass.pause_timeout {
            Some(time_limit) => self.0.run_reporting(&arguments, time_limit, progress).await?,
            None => self.run_locking(&arguments).await?,
        };
        let summary = parse_last_line(&output)?;
        let unreadable = output.is_incomplete.then_some(output.message);
        Ok(Summary { unreadable, ..summary })
    }

    /// Writes a snapshot's files to their absolute paths below `target`, and reads them again to verify them.
    pub async fn restore(&self, id: &str, target: &Path) -> Result<(), ResticError> {
        let version = self.0.version().await?;
        let target_option = format!("--target={}", target.display());
        // Without a lock, a read-only repository can be restored. The cache would hide damage to the repository.
        let mut arguments =
            vec!["restore", "--quiet", "--verify", "--no-lock", "--no-cache", &target_option, id];
        arguments.extend(version.restores_holes().then_some("--sparse"));
        // Since 0.17, restic removes the attributes that a snapshot lacks, and SELinux refuses that for its label.
        let without_labels = format!("--exclude-xattr={SELINUX_ATTRIBUTE}");
        arguments.extend(version.filters_attributes().then_some(without_labels.as_str()));
        match self.0.run(&arguments, TRANSFER_TIMEOUT).await {
            Err(ResticError::Failed(message)) if message.contains(SELINUX_ATTRIBUTE) => {
                return Err(ResticError::Failed(format!(
                    "{message}; restic {version} can't exclude SELinux labels, so install 0.18 or later"
                )));
            }
            result => result?,
        };
        if !version.restores_holes() {
            let target = target.to_owned();
            let punched = tokio::task::spawn_blocking(move || restored_files::punch_holes(&target));
            let punched = punched.await.map_err(std::io::Error::other).flatten();
            punched
                .map_err(|why| ResticError::Failed(format!("can't make files sparse: {why}")))?;
        }
        Ok(())
    }

    /// Reads all of a snapshot from the repository and checks its hashes, without writing any file.
    pub async fn read(&self, id: &str) -> Result<(), ResticError> {
        let arguments = ["dump", "--quiet", "--no-lock", "--no-cache", id, "/"];
        self.0.run_discarding_output(&arguments, TRANSFER_TIMEOUT).await
    }
}

/// Parses the last line of JSON in restic's output. Some versions print notes in plain text, too.
fn parse_last_line<T: serde::de::DeserializeOwned>(output: &Output) -> Result<T, ResticError> {
    let mut lines = output.stdout.rsplit(|byte| *byte == b'\n');
    let is_json = |line: &&[u8]| matches!(*line, [b'{' | b'[', ..] | b"null");
    parse(lines.find(is_json).unwrap_or_default())
}

fn parse<T: serde::de::DeserializeOwned>(json: &[u8]) -> Result<T, ResticError> {
    serde_json::from_slice(json)
        .map_err(|error| ResticError::Failed(format!("can't parse its output: {error}")))
}

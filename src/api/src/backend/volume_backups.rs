//! The requests about backups of volumes that the API passes to the daemon.

use fizz_model::spec::BackupRepository;
use fizz_node::BackupSource;
use fizz_storage::restic::Credentials;
use fizz_wire as wire;
use tokio::sync::oneshot;

/// What follows the name of a directory in the name of the one to which a restore downloads its data.
pub const RESTORE_STAGING_SUFFIX: &str = ".fizz-restoring";

/// The route that restores a backup.
pub const RESTORE_PATH: &str = "/v1/volume-backups/restore";

/// Receives the result, or the reason for the failure in words for people.
pub type BackupReply<T> = oneshot::Sender<Result<T, String>>;

/// A request that this node must carry out. Once it has begun, it continues without its client.
pub struct BackupJob {
    /// The volume or bind-mounted path.
    pub source: BackupSource,
    /// The restic repository. `None`: the one under `x-fizz.backup` in the Compose file.
    pub repository: Option<(BackupRepository, Credentials)>,
    /// How a backup is created or restored.
    pub options: BackupOptions,
    /// The name of a backup that is created.
    pub name: Option<String>,
    /// What to do.
    pub action: BackupAction,
}

/// How a backup is created or restored.
#[derive(Clone, Copy, Debug, Default)]
pub struct BackupOptions {
    /// Whether it is restored aside afterwards, and read.
    pub verify: bool,
    /// Whether the repository may be missing, or another one than before.
    pub new_repository: bool,
    /// Whether a restore stops the services of the data, and starts them again.
    pub stop_services: bool,
}

/// What to do with a volume's backups.
pub enum BackupAction {
    /// Create a backup.
    Create(BackupReply<wire::VolumeBackedUp>),
    /// Try the repository, and create it if it is new.
    Check(BackupReply<wire::VolumeBackupChecked>),
    /// List the backups.
    List(BackupReply<Vec<wire::VolumeSnapshot>>),
    /// Restore a backup.
    Restore {
        /// The volume or path that the snapshot was made of.
        from: BackupSource,
        /// Its name, or the first digits of its id. `None`: the newest that has data.
        snapshot: Option<String>,
        /// Receives the result.
        reply: BackupReply<wire::VolumeRestored>,
    },
    /// Plan a backup.
    PlanCreate(BackupReply<wire::ActionPlan>),
    /// Plan a restore.
    PlanRestore {
        /// The volume or path that the snapshot was made of.
        from: BackupSource,
        /// Its name, or the first digits of its id. `None`: the newest that has data.
        snapshot: Option<String>,
        /// Receives the plan.
        reply: BackupReply<wire::ActionPlan>,
    },
    /// Remove a backup.
    Remove {
        /// Its name, or the first digits of its id.
        snapshot: String,
        /// Receives the result.
        reply: BackupReply<wire::VolumeBackupRemoved>,
    },
}

/// The number of digits of a backup's id that restic prints.
pub const SHORT_ID_DIGITS: usize = 8;

/// Finds the one backup that has `text` as its name, or else as the first digits of its id.
pub fn find_backup<'a, T>(
    backups: &'a [T],
    id_and_name: impl Fn(&T) -> (&str, Option<&str>),
    source: &BackupSource,
    text: &str,
    digits_min: usize,
) -> Result<&'a T, String> {
    let mut found: Vec<&T> = backups.iter().filter(|it| id_and_name(it).1 == Some(text)).collect();
    if found.is_empty() && text.len() >= digits_min {
        found.extend(backups.iter().filter(|it| id_and_name(it).0.starts_with(text)));
    }
    let why = match found[..] {
        [backup] => return Ok(backup),
        [] => format!("`{source}` has no snapshot `{text}`"),
        _ => format!("several snapshots match `{text}`, so specify a whole ID"),
    };
    Err(format!("{why}; see `fizz volume backups {source}`"))
}

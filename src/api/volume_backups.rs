//! The requests about backups of volumes that the API passes to the daemon.

use tokio::sync::oneshot;

use super::wire;
use crate::{model::spec::BackupRepository, node::BackupSource, storage::restic::Credentials};

/// Receives the result, or the reason for the failure in words for people.
pub type BackupReply<T> = oneshot::Sender<Result<T, String>>;

/// A request that this node must carry out. Once it has begun, it continues without its client.
pub struct BackupJob {
    /// The volume or bind-mounted path.
    pub source: BackupSource,
    /// The restic repository. `None`: the one under `x-fizz.backup` in the Compose file.
    pub repository: Option<(BackupRepository, Credentials)>,
    /// What to do.
    pub action: BackupAction,
}

/// What to do with a volume's backups.
pub enum BackupAction {
    /// Create a backup.
    Create(BackupReply<wire::VolumeBackedUp>),
    /// List the backups.
    List(BackupReply<Vec<wire::VolumeSnapshot>>),
    /// Restore a backup.
    Restore {
        /// The volume or path that the snapshot was made of.
        from: BackupSource,
        /// The first digits of its id. `None`: the newest.
        snapshot: Option<String>,
        /// Receives the result.
        reply: BackupReply<wire::VolumeRestored>,
    },
}

//! The requests about backups of volumes that the API passes to the daemon.

use tokio::sync::oneshot;

use super::wire;
use crate::{model::spec::BackupRepository, node::BackupSource, storage::restic::Credentials};

/// Receives the result, or the reason for the failure in words for people.
pub type BackupReply<T> = oneshot::Sender<Result<T, String>>;

/// A request that this node must carry out. Once it has begun, it continues without its client.
pub struct BackupJob {
    /// The data.
    pub source: BackupSource,
    /// The repository. `None`: the one of `x-fizz.backup`.
    pub repository: Option<(BackupRepository, Credentials)>,
    /// What to do.
    pub action: BackupAction,
}

/// What to do with a volume's backups.
pub enum BackupAction {
    /// Make one.
    Create(BackupReply<wire::VolumeBackedUp>),
    /// List them.
    List(BackupReply<Vec<wire::VolumeSnapshot>>),
    /// Restore one.
    Restore {
        /// The data that the snapshot was made of.
        from: BackupSource,
        /// The first digits of its id. `None`: the newest.
        snapshot: Option<String>,
        /// Receives the result.
        reply: BackupReply<wire::VolumeRestored>,
    },
}

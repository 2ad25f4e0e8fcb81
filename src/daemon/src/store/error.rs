//! Why the state could not be read or written.

use std::path::PathBuf;

use fizz_cluster::state::CodecError;

/// Why the state could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// An operation of the operating system or the database failed.
    #[error("can't {operation} {}: {why}", path.display())]
    Io {
        /// The operation, as a verb: `open`, `read`, `write`.
        operation: &'static str,
        /// The file.
        path: PathBuf,
        /// The error.
        why: String,
    },
    /// The file is damaged.
    #[error(
        "{} is damaged ({why}). It was left unchanged and no container was touched. Restore it from a backup, or move \
         it elsewhere, restart fizz and run `fizz up` for each project", path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        why: String,
    },
    /// The state belongs to another cluster than the configuration says.
    #[error(
        "{} belongs to the cluster `{stored}`, but `cluster.name` is `{configured}`; change the name back, or give the \
         other cluster its own `data_dir`", path.display()
    )]
    OtherCluster {
        /// The file.
        path: PathBuf,
        /// The cluster's name in the file.
        stored: String,
        /// The cluster's name in the configuration.
        configured: String,
    },
    /// A row that this version cannot read or write.
    #[error(
        "{} contains an invalid record: {why}. It was left unchanged and no container was touched. If upgrading fizz \
         doesn't help, restore it from a backup, or move it elsewhere and restart fizz",
        path.display()
    )]
    Row {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        why: CodecError,
    },
}

//! The tables of the database, and functions that write to them or replace the whole database.

use std::{io::ErrorKind, path::Path};

use fizz_cluster::{gossip::Keyring, state::Row};
use fizz_io::atomic_file;
use fizz_model::ClusterId;
use redb::{DatabaseError, StorageError, Table, TableDefinition};
use zeroize::Zeroizing;

use super::error::StoreError;
use crate::persistence::database::builder;

/// The replicated state.
pub(super) const STATE: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("state");
/// The data that belongs only to this node.
pub(super) const LOCAL: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("own");
/// When images were last pulled on this node, in milliseconds since the Unix epoch.
pub(super) const PULLS: TableDefinition<'_, &str, u64> = TableDefinition::new("pulls");

pub(super) type StateTable<'a> = Table<'a, &'static [u8], &'static [u8]>;
pub(super) type LocalTable<'a> = Table<'a, &'static str, &'static [u8]>;

// The keys of the table `LOCAL`.

/// The id of the cluster that this node is in.
pub(super) const CLUSTER_ID: &str = "cluster-id";
/// The cluster's keys, with their epochs (generations).
pub(super) const KEYS: &str = "keys";
/// The private key (an identity of the age encryption format) that encrypts secrets. Only earlier releases store it
/// here.
pub(super) const VAULT: &str = "vault";
/// The number of the node's last incarnation: one run, from a start to the next stop or restart.
pub(super) const INCARNATION: &str = "life";
/// The id with which this node writes to the replicated state.
pub(super) const WRITER_ID: &str = "replica";
/// The cluster's name.
pub(super) const CLUSTER: &str = "cluster";

/// The credentials that make a node a member of a cluster.
#[derive(Clone)]
pub struct Credentials {
    /// The cluster's id.
    pub id: ClusterId,
    /// The cluster's name.
    pub name: String,
    /// The cluster's keys.
    pub keys: Keyring,
}

pub(super) fn put_rows<'a>(
    table: &mut StateTable<'_>,
    rows: impl IntoIterator<Item = &'a Row>,
) -> Result<(), StorageError> {
    for row in rows {
        match &row.value {
            Some(value) => table.insert(row.key.as_slice(), value.as_slice())?,
            None => table.remove(row.key.as_slice())?,
        };
    }
    Ok(())
}

pub(super) fn put_incarnation(
    local: &mut LocalTable<'_>,
    incarnation: u32,
) -> Result<(), StorageError> {
    local.insert(INCARNATION, incarnation.to_be_bytes().as_slice()).map(drop)
}

pub(super) fn put_credentials(
    local: &mut LocalTable<'_>,
    credentials: &Credentials,
) -> Result<(), StorageError> {
    local.insert(CLUSTER, credentials.name.as_bytes())?;
    local.insert(CLUSTER_ID, credentials.id.0.to_be_bytes().as_slice())?;
    put_keys(local, &credentials.keys)
}

pub(super) fn put_keys(local: &mut LocalTable<'_>, keys: &Keyring) -> Result<(), StorageError> {
    let keys: Vec<(u32, [u8; 32])> = keys.iter().map(|(epoch, key)| (epoch.0, **key)).collect();
    let bytes = Zeroizing::new(postcard::to_stdvec(&keys).unwrap_or_default());
    local.insert(KEYS, bytes.as_slice()).map(drop)
}

/// Creates a database under a temporary name, and renames it when it is complete. So an empty or truncated file at
/// `path` is always damage, and never an interrupted first start.
pub(super) fn create_database(
    path: &Path,
    fill: impl FnOnce(&mut LocalTable<'_>, &mut StateTable<'_>) -> Result<(), StorageError>,
) -> Result<(), StoreError> {
    let io = |why: String| StoreError::Io { operation: "make", path: path.to_owned(), why };
    let temporary = atomic_file::temporary_path(path);
    let file = atomic_file::create(&temporary, 0o600).map_err(|error| io(error.to_string()))?;
    drop(file);
    create_tables(&temporary, fill).map_err(|error| io(error.to_string()))?;
    replace_file(&temporary, path)
}

/// Creates the tables of a new database, and lets `fill` write their first rows.
fn create_tables(
    path: &Path,
    fill: impl FnOnce(&mut LocalTable<'_>, &mut StateTable<'_>) -> Result<(), StorageError>,
) -> Result<(), redb::Error> {
    let database = builder().create(path)?;
    let transaction = database.begin_write()?;
    {
        let mut local = transaction.open_table(LOCAL)?;
        fill(&mut local, &mut transaction.open_table(STATE)?)?;
        transaction.open_table(PULLS)?;
    }
    transaction.commit()?;
    Ok(())
}

/// Replaces a file by another, durably.
pub(super) fn replace_file(new: &Path, path: &Path) -> Result<(), StoreError> {
    atomic_file::rename_durably(new, path).map_err(|why| StoreError::Io {
        operation: "make",
        path: path.to_owned(),
        why: why.to_string(),
    })
}

/// The error for a database that could not be opened: a damaged file, or another error of the operating system.
pub(super) fn open_error(path: &Path, error: DatabaseError) -> StoreError {
    let path = path.to_owned();
    let why = error.to_string();
    let is_damaged = if let DatabaseError::Storage(StorageError::Io(error)) = &error {
        matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof)
    } else {
        matches!(error, DatabaseError::Storage(StorageError::Corrupted(_)))
    };
    if is_damaged {
        StoreError::Damaged { path, why }
    } else {
        StoreError::Io { operation: "open", path, why }
    }
}

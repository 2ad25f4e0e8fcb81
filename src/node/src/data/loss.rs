//! Tells users how data was lost, and what they can do.

use fizz_cluster::state::{ClusterState, DataIdentity, DataKey, DataKind, DataLoss, DataRecord};

/// The kind and the name of some data: `volume shop_data`.
#[must_use]
pub fn describe_data(name: &str, kind: &DataKind) -> String {
    match kind {
        DataKind::Volume | DataKind::ExternalVolume | DataKind::StandbyCopies => {
            format!("volume {name}")
        }
        DataKind::Path => format!("path {name}"),
        DataKind::AnonymousVolume { target, .. } => format!("anonymous volume at {target}"),
    }
}

/// What has happened to lost data, as a sentence without its full stop.
#[must_use]
pub fn describe_loss(
    state: &ClusterState,
    key: &DataKey,
    record: &DataRecord,
    loss: DataLoss,
) -> String {
    let data = describe_data(&key.name, &record.kind);
    let node = state.node_name(key.node);
    let file_system = match &record.identity {
        Some(DataIdentity::MountPoint(path)) if path != "/" => {
            Some(format!("the file system at {path}"))
        }
        Some(DataIdentity::NetworkFileSystem) => Some("its network file system".to_owned()),
        Some(DataIdentity::MountPoint(_) | DataIdentity::Volume(_)) | None => None,
    };
    match (loss, file_system) {
        (DataLoss::Missing, None) => format!("{data} had data, but no longer exists on {node}"),
        (DataLoss::Missing, Some(file_system)) => format!(
            "{data} had data, but no longer exists on {node}, or {file_system} is not mounted"
        ),
        (DataLoss::Empty, _) => format!("{data} on {node} had data, but is now empty"),
        (DataLoss::Replaced, None) => {
            format!("{data} on {node} was removed and recreated, so it is not the same data")
        }
        (DataLoss::Replaced, Some(file_system)) => {
            format!("{data} on {node} had data, but {file_system} is not mounted")
        }
        (DataLoss::NodeRemoved, _) => {
            format!("{data} is stored on {node}, which is no longer in the cluster")
        }
    }
}

/// The commands that end the wait for lost data.
#[must_use]
pub fn ways_out_of_loss(name: &str, kind: &DataKind) -> String {
    let reset = format!("`fizz volume reset {name}` starts empty");
    match kind {
        DataKind::AnonymousVolume { .. } | DataKind::StandbyCopies => reset,
        DataKind::Volume | DataKind::ExternalVolume | DataKind::Path => format!(
            "`fizz volume restore {name}` restores a backup, `fizz volume adopt {name} --node NODE` uses the data \
             that a node has, and {reset}"
        ),
    }
}

/// Tells of the newest standby copy of some data, and how to use it, if all copies are outdated.
#[must_use]
pub fn describe_outdated_copy(state: &ClusterState, name: &str) -> Option<String> {
    let copies = state.standby_copies(state.volume(name)?);
    let newest = copies.max_by_key(|copy| copy.time).filter(|copy| copy.is_outdated)?;
    let holder = state.node_name(newest.holder);
    Some(format!(
        "the standby copy on {holder} is from {}, before the last stop, restore or move, so it takes over only if you \
         run `fizz volume adopt {name} --node {holder}`",
        newest.time.utc()
    ))
}

/// The loss and the ways out, if the data is lost.
#[must_use]
pub fn explain_loss(state: &ClusterState, key: &DataKey) -> Option<String> {
    let loss = state.data_loss(key)?;
    let record = state.data(&key.name, key.node)?;
    let ways_out = ways_out_of_loss(&key.name, &record.kind);
    let mut parts = vec![describe_loss(state, key, record, loss), ways_out];
    parts.extend(describe_outdated_copy(state, &key.name));
    Some(parts.join("; "))
}

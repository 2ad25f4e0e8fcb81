//! The tags that say whose data a snapshot is, and with which ids its files were written. They keep a restore from giving a
//! replica another one's data, or files that its containers can't use.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{ServiceKey, Slot};
use fizz_node::{BackupSource, Replica, ReplicaDirectories};
use fizz_runtime::IdOffset;
use fizz_storage::restic::Snapshot;

use super::{context::Context, error::BackupError};

/// The replicas that used the directory, if the data has several: `shop/db/1~shop/db/2`.
const REPLICAS_TAG: &str = "fizz.replicas";

/// The ids of the containers' root on the host: `100000.100000`.
const ROOT_TAG: &str = "fizz.root";

/// The tags for a snapshot of this node's data.
pub(super) async fn tags(
    context: &Context,
    source: &BackupSource,
) -> Result<BTreeMap<String, String>, BackupError> {
    let mut tags =
        BTreeMap::from([(ROOT_TAG.to_owned(), root_tag(context.runtime.id_offset().await?))]);
    let directories = directories_of(context, source);
    if directories.count > 1 && !directories.own.is_empty() {
        let replicas = directories.own.iter().map(|Replica { service, slot }| {
            format!("{}/{}/{slot}", service.project, service.service)
        });
        tags.insert(REPLICAS_TAG.to_owned(), Vec::from_iter(replicas).join("~"));
    }
    Ok(tags)
}

pub(super) fn directories_of(context: &Context, source: &BackupSource) -> ReplicaDirectories {
    let view = context.node.view();
    view.replica_directories(&source.record_name(&view))
}

fn root_tag(offset: IdOffset) -> String {
    format!("{}.{}", offset.user, offset.group)
}

/// The replicas whose data a snapshot has. None if there was one directory, or before release 0.8.
pub(super) fn replicas_of(snapshot: &Snapshot) -> BTreeSet<Replica> {
    let parse = |text: &str| {
        let (project, rest) = text.split_once('/')?;
        let (service, slot) = rest.split_once('/')?;
        let service = ServiceKey { project: project.parse().ok()?, service: service.parse().ok()? };
        Some(Replica { service, slot: Slot(slot.parse().ok()?) })
    };
    snapshot.label(REPLICAS_TAG).unwrap_or_default().split('~').filter_map(parse).collect()
}

/// Keeps the snapshots of the directory that this node is to get: that of its own replicas, or else one that is missing,
/// preferably of a node with the same name.
pub(super) fn retain_one_directory(
    snapshots: &mut Vec<Snapshot>,
    directories: &ReplicaDirectories,
    node_name: &str,
) {
    let is_tagged = |snapshot: &Snapshot| !replicas_of(snapshot).is_empty();
    if directories.count <= 1 && !snapshots.last().is_some_and(is_tagged) {
        return;
    }

    let mut wanted = directories.own.clone();
    if wanted.is_empty() {
        let is_missing = |snapshot: &&Snapshot| {
            is_tagged(snapshot) && replicas_of(snapshot).is_disjoint(&directories.intact)
        };
        let missing = snapshots.iter().filter(is_missing);
        let newest = missing.max_by_key(|snapshot| (snapshot.hostname == node_name, snapshot.time));
        wanted = newest.map(replicas_of).unwrap_or_default();
    }
    snapshots.retain(|snapshot| {
        if is_tagged(snapshot) {
            !replicas_of(snapshot).is_disjoint(&wanted)
        } else {
            snapshot.hostname == node_name
        }
    });
}

/// Fails if this node's containers would see other owners of a snapshot's files, as a restore keeps their ids. A person can
/// still restore it to another path, and correct them there.
pub(super) async fn check_ids(
    context: &Context,
    snapshot: &Snapshot,
    from: &BackupSource,
    target: &BackupSource,
) -> Result<(), BackupError> {
    let is_rescue = matches!(target, BackupSource::Path(_)) && target != from;
    let Some(recorded) = snapshot.label(ROOT_TAG).filter(|_| !is_rescue) else { return Ok(()) };
    let own = root_tag(context.runtime.id_offset().await?);
    if own == recorded {
        return Ok(());
    }
    Err(BackupError::Other(format!(
        "containers could not use the restored files, as their root is {} on {} and was {} for the backup; choose a node \
         with the same `userns-remap` in Docker, or restore to a path with `fizz volume restore PATH --from {from}` and \
         correct the owners there",
        own.replace('.', ":"),
        context.node_name,
        recorded.replace('.', ":"),
    )))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn replicas(slots: &[u32]) -> BTreeSet<Replica> {
        let service =
            ServiceKey { project: "shop".parse().unwrap(), service: "db".parse().unwrap() };
        slots.iter().map(|slot| Replica { service: service.clone(), slot: Slot(*slot) }).collect()
    }

    /// The ids of the snapshots that a node may restore by default.
    fn choices(node: &str, own: &[u32], intact: &[u32]) -> String {
        let listed =
            [("old", "a", ""), ("one", "a", "shop/db/1"), ("two", "b", "shop/db/2~shop/db/3")];
        let snapshots = listed.map(|(id, host, tag)| {
            let tags = [format!("{REPLICAS_TAG}={tag}")];
            let listed = json!({"id": id, "time": "2026-01-01T00:00:00Z", "hostname": host, "paths": [], "tags": tags});
            serde_json::from_value(listed).unwrap()
        });
        let mut snapshots: Vec<Snapshot> = snapshots.into();
        let directories =
            ReplicaDirectories { count: 2, own: replicas(own), intact: replicas(intact) };
        retain_one_directory(&mut snapshots, &directories, node);
        Vec::from_iter(snapshots.iter().map(|snapshot| snapshot.id.as_str())).join(" ")
    }

    #[test]
    fn a_node_restores_its_own_replicas_or_missing_ones() {
        assert_eq!(choices("a", &[1], &[2, 3]), "old one");
        assert_eq!(choices("a", &[], &[]), "old one");
        assert_eq!(choices("c", &[], &[]), "two");
        assert_eq!(choices("c", &[], &[2, 3]), "one");
        assert_eq!(choices("c", &[], &[1, 2, 3]), "");
    }
}

//! Snapshots (`x-fizz.update.snapshot`): copies of a project's data from the moment before each update.
//!
//! The node that applies an update requests them before it writes the deployment. So every node that knows the new
//! version also knows that it must wait. The node with the data makes the copy, and its record ends the wait.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{
    Change, DataKey, EncodingVersion, Feature, SnapshotKey, SnapshotRecord, SnapshotStage,
};
use fizz_model::{
    Millis, NodeId, ProjectName, ServiceName, WallTime,
    spec::{ProjectSpec, ServiceSpec, replica_volume_name},
};
use serde_json::Value;

use super::colocated::{has_files, is_any_reverting, volume_group};
use crate::{
    DataChange, DataEffect, EventSubject, FieldError, Now, VolumeAction, VolumeTask,
    data::{
        replica_volumes::recorded_replicas,
        users::{containers_using, data_of},
    },
    describe_data, leftover_data_name,
    store::Store,
    versions::progress::VersionProgress,
};

/// Older releases would update the services without waiting for the copy.
pub(crate) const SNAPSHOTS: Feature = Feature {
    name: "snapshots and reverts",
    encoding_version: EncodingVersion(11),
    first_release: "0.4",
};

/// How many snapshots of a volume or path a node keeps, beside the newest one of a version that worked.
const KEPT_MAX: usize = 3;

/// Errors for the snapshots of a project that could never be made. `model` is the one that has this project.
pub(crate) fn snapshot_errors(
    store: &Store,
    project: &ProjectSpec,
    model: &Value,
) -> Vec<FieldError> {
    // Older releases cannot read a service with the key, whatever its value.
    let has_key = |name: &ServiceName| {
        !model["services"][name.as_str()]["x-fizz"]["update"]["snapshot"].is_null()
    };
    let mut errors = vec![];
    for service in project.services.values().filter(|service| has_key(&service.name)) {
        let message = match store.state.supports(SNAPSHOTS) {
            Err(error) => error.to_string(),
            Ok(()) if service.x_fizz.snapshot && data_to_copy(service, project).is_empty() => {
                "neither this service nor one that it depends on writes to a named local volume or a bind mount; set \
                 `snapshot` on the service that has the data"
                    .to_owned()
            }
            Ok(()) => continue,
        };
        let path = ["services", service.name.as_str(), "x-fizz", "update", "snapshot"];
        errors.push(FieldError::new(&path, message));
    }
    errors
}

/// The data that a service writes to. For a service without any, that of the services that it depends on.
fn data_to_copy(service: &ServiceSpec, project: &ProjectSpec) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let mut visited = BTreeSet::from([&service.name]);
    let mut pending = vec![service];
    while let Some(service) = pending.pop() {
        let written =
            data_of(service, project).filter(|data| data.is_written && data.is_recorded());
        let own: Vec<String> = written.map(|data| data.name).collect();
        if own.is_empty() {
            let needed = service.depends_on.keys().chain(service.pre_rollout_jobs());
            for name in needed {
                if visited.insert(name)
                    && let Some(spec) = project.services.get(name)
                {
                    pending.push(spec.as_ref());
                }
            }
        }
        names.extend(own);
    }
    names
}

/// Requests the snapshots for which the update of the services `changed` waits. `wanted` is the new version of the
/// project. A request that is still pending covers this update, too.
pub(crate) fn request_snapshots(
    store: &mut Store,
    wanted: &ProjectSpec,
    mut changed: BTreeSet<ServiceName>,
    now: Now,
) {
    store.refresh_node_cache();
    let project = &wanted.name;
    let own = || store.state.snapshots().iter().filter(|(_, it)| it.revision.project == *project);
    let mut changes = BTreeMap::new();
    let mut request = None;
    for (key, snapshot) in own() {
        if let SnapshotStage::Pending { waiting, .. } = &snapshot.stage {
            changed.extend(waiting.iter().cloned());
            request = Some((key.time, snapshot.revision.clone(), snapshot.was_working));
            changes.insert(key.clone(), None);
        }
    }
    let request = request.or_else(|| {
        let (revision, record) = store.state.revisions_of(project).last()?;
        let was_working = store.state.services_of(project).all(|(key, service)| {
            store.last_published_status.is_ready(key)
                && record.services.get(&key.service).is_some_and(|it| it.is_same(&service.template))
        });
        // The names of copies have whole seconds.
        let earliest = own().map(|(key, _)| key.time + Millis::from_secs(1));
        Some((earliest.fold(now.wall, Ord::max), revision.clone(), was_working))
    });
    if !changed.is_empty()
        && let Some((time, revision, was_working)) = request
    {
        let stage =
            SnapshotStage::Pending { waiting: changed.into_iter().collect(), failure: None };
        let record = Arc::new(SnapshotRecord { revision, was_working, stage });
        for data in existing_data(store, wanted) {
            let key = SnapshotKey { data, time };
            if store.state.snapshots().get(&key).is_none() || changes.contains_key(&key) {
                changes.insert(key, Some(Arc::clone(&record)));
            }
        }
    }
    let changes = changes.into_iter().map(|(key, record)| Change::Snapshot(key, record));
    store.write_batch(changes.collect(), now);
}

/// Ends the wait of services that are rolled back. A request stays as long as the update of another service needs it.
pub(crate) fn release_from_snapshots(
    store: &mut Store,
    project: &ProjectName,
    rolled_back: &BTreeSet<&ServiceName>,
    now: Now,
) {
    let own = store.state.snapshots().iter().filter(|(_, it)| it.revision.project == *project);
    let changes = own.filter_map(|(key, snapshot)| {
        let SnapshotStage::Pending { mut waiting, failure } = snapshot.stage.clone() else {
            return None;
        };
        waiting.retain(|service| !rolled_back.contains(service));
        let record = (!waiting.is_empty()).then(|| {
            let stage = SnapshotStage::Pending { waiting, failure };
            Arc::new(SnapshotRecord { stage, ..SnapshotRecord::clone(snapshot) })
        });
        Some(Change::Snapshot(key.clone(), record))
    });
    store.write_batch(changes.collect(), now);
}

/// The lines of a plan about the snapshots that an update of a project waits for.
pub(crate) fn planned_snapshots(store: &Store, wanted: &ProjectSpec) -> Vec<DataChange> {
    let is_update = store.state.revisions_of(&wanted.name).next().is_some();
    if !is_update {
        return vec![];
    }
    let changes = existing_data(store, wanted).into_iter().filter_map(|key| {
        let data = store.state.data(&key.name, key.node)?;
        Some(DataChange {
            effect: DataEffect::Snapshot,
            subject: describe_data(&key.name, &data.kind),
            message: format!(
                "gets a snapshot on {} before the update begins",
                store.state.node_name(key.node)
            ),
            last_backup: data.backup.last_success,
        })
    });
    changes.collect()
}

/// The data to copy before an update, with all that must stay consistent with it. An update may change a service's
/// mounts, so those of the deployed version count, too.
fn existing_data(store: &Store, wanted: &ProjectSpec) -> BTreeSet<DataKey> {
    let deployed = store.projects.get(&wanted.name).map(|parsed| &*parsed.spec);
    let mut names = BTreeSet::new();
    for service in wanted.services.values().filter(|service| service.x_fizz.snapshot) {
        names.extend(data_to_copy(service, wanted));
        let before = deployed.and_then(|it| Some((it.services.get(&service.name)?, it)));
        names.extend(before.into_iter().flat_map(|(service, it)| data_to_copy(service, it)));
    }
    // A service of an inactive profile or of another file keeps its setting.
    if let Some(deployed) = deployed {
        let others =
            deployed.services.values().filter(|it| !wanted.services.contains_key(&it.name));
        names.extend(
            others.filter(|it| it.x_fizz.snapshot).flat_map(|it| data_to_copy(it, deployed)),
        );
    }
    let volumes = [Some(wanted), deployed].into_iter().flatten().flat_map(|it| it.volumes.values());
    for volume in volumes.filter(|volume| volume.is_per_replica()) {
        if names.remove(&volume.name) {
            let slots = recorded_replicas(&store.state, &volume.name).into_iter();
            names.extend(slots.map(|slot| replica_volume_name(&volume.name, slot)));
        }
    }
    let exists = |key: &DataKey| {
        store.state.data(&key.name, key.node).is_some_and(|data| data.ties_to_node())
            && store.state.is_current_data(key)
            && store.state.data_loss(key).is_none()
    };
    let mut keys = BTreeSet::new();
    for (key, _) in names.iter().flat_map(|name| store.state.data_named(name)) {
        if exists(key) {
            let group = volume_group(store, &key.name, key.node);
            let with_files =
                group.volumes.iter().filter(|it| has_files(store, it, &group) == Ok(true));
            let members = with_files.map(|name| DataKey { name: name.clone(), node: key.node });
            keys.extend(members.filter(exists));
        }
    }
    keys
}

/// The node that is to make a snapshot. The data may have moved since it was requested.
pub(crate) fn snapshot_node(store: &Store, key: &SnapshotKey) -> NodeId {
    store.state.volume(&key.data.name).map_or(key.data.node, |volume| volume.owner)
}

/// The tasks that make this node's snapshots, and remove its old ones.
pub(super) fn snapshot_tasks(store: &Store) -> Vec<VolumeTask> {
    let mut pending: BTreeMap<WallTime, Vec<String>> = BTreeMap::new();
    let mut kept: BTreeMap<&String, Vec<(WallTime, bool)>> = BTreeMap::new();
    for (key, snapshot) in store.state.snapshots().iter() {
        let name = &key.data.name;
        match snapshot.stage {
            SnapshotStage::Pending { .. }
                if snapshot_node(store, key) == store.me && !is_queued(store, snapshot) =>
            {
                pending.entry(key.time).or_default().push(name.clone());
            }
            SnapshotStage::Kept { node, .. } if node == store.me => {
                kept.entry(name).or_default().push((key.time, snapshot.was_working));
            }
            SnapshotStage::Pending { .. } | SnapshotStage::Kept { .. } => {}
        }
    }
    let task = |group: Vec<String>, action| VolumeTask {
        volumes_with_files: group.clone(),
        group,
        action,
    };
    let mut tasks = vec![];
    for (time, group) in pending {
        let is_in_place = group.iter().all(|name| {
            store.state.volume(name).is_none_or(|volume| volume.is_usable_on(store.me))
        });
        if is_in_place && !is_any_reverting(store, &group) {
            let groups = group.iter().map(|name| volume_group(store, name, store.me));
            let services: BTreeSet<_> =
                groups.flat_map(|group| group.services().collect::<Vec<_>>()).collect();
            let services = services.into_iter().collect();
            tasks.push(task(group, VolumeAction::Snapshot { time, services }));
        }
    }
    for (name, snapshots) in kept {
        let group = vec![name.clone()];
        let old = expired(snapshots).filter(|time| {
            let copy = leftover_data_name(name, *time);
            !is_any_reverting(store, &group) && containers_using(store, &copy).next().is_none()
        });
        tasks.extend(old.map(|time| task(group.clone(), VolumeAction::RemoveSnapshot { time })));
    }
    tasks
}

/// Whether a snapshot waits for a migration of an earlier version, of which it would otherwise have only a part.
fn is_queued(store: &Store, snapshot: &SnapshotRecord) -> bool {
    let progress = VersionProgress::of(store, &snapshot.revision.project);
    progress.is_some_and(|progress| progress.earlier().next().is_some())
}

/// The times of the snapshots that are no longer kept. Each comes with whether its version worked.
fn expired(mut snapshots: Vec<(WallTime, bool)>) -> impl Iterator<Item = WallTime> {
    snapshots.sort_unstable();
    let last_working = snapshots.iter().rfind(|(_, was_working)| *was_working).copied();
    snapshots.truncate(snapshots.len().saturating_sub(KEPT_MAX));
    snapshots.into_iter().filter(move |it| Some(*it) != last_working).map(|(time, _)| time)
}

/// Records this node's snapshots of a time with the moment of their data, or why there are none.
pub(super) fn snapshot_finished(
    store: &mut Store,
    volumes: &[String],
    time: WallTime,
    result: &Result<WallTime, String>,
    now: Now,
) {
    let finished = store.state.snapshots().iter().filter(|(key, _)| {
        key.time == time
            && volumes.contains(&key.data.name)
            && snapshot_node(store, key) == store.me
    });
    let finished: Vec<_> = finished.map(|(key, it)| (key.clone(), Arc::clone(it))).collect();
    for (key, current) in finished {
        let SnapshotStage::Pending { waiting, .. } = current.stage.clone() else { continue };
        let stage = match result.clone() {
            Ok(taken) => SnapshotStage::Kept { node: store.me, taken },
            Err(why) => SnapshotStage::Pending { waiting, failure: Some(why) },
        };
        if stage == current.stage {
            continue;
        }
        let (state, reason) = match result {
            Ok(_) => ("snapshot_made", leftover_data_name(&key.data.name, time)),
            Err(why) => ("snapshot_failed", why.clone()),
        };
        notify(store, &key.data.name, state, reason);
        let record = SnapshotRecord { stage, ..SnapshotRecord::clone(&current) };
        store.write_low_priority(Change::Snapshot(key, Some(Arc::new(record))), now);
    }
}

/// Forgets an old snapshot that the daemon has removed, and reports that.
pub(super) fn snapshot_expired(store: &mut Store, volume: &str, time: WallTime, now: Now) {
    let copy = leftover_data_name(volume, time);
    forget_snapshot(store, &copy, now);
    notify(store, volume, "snapshot_removed", format!("{copy}; the newest {KEPT_MAX} are kept"));
}

/// Forgets this node's snapshot with the name `copy`, if there is one.
pub(crate) fn forget_snapshot(store: &mut Store, copy: &str, now: Now) {
    let gone = store.state.snapshots().iter().filter(|(key, snapshot)| {
        matches!(snapshot.stage, SnapshotStage::Kept { node, .. } if node == store.me)
            && leftover_data_name(&key.data.name, key.time) == copy
    });
    store.write_batch(gone.map(|(key, _)| Change::Snapshot(key.clone(), None)).collect(), now);
}

/// Forgets the snapshots of nodes that have left, and those of removed projects that are pending or whose data is gone.
pub(super) fn remove_obsolete_snapshots(store: &mut Store, now: Now) {
    let obsolete = store.state.snapshots().iter().filter(|(key, snapshot)| {
        let is_removed = store.state.deployments().get(&snapshot.revision.project).is_none();
        match snapshot.stage {
            SnapshotStage::Pending { .. } => is_removed && snapshot_node(store, key) == store.me,
            SnapshotStage::Kept { node, .. } if node == store.me => {
                is_removed && !store.state.data_named(&key.data.name).any(|(_, it)| it.is_needed())
            }
            SnapshotStage::Kept { node, .. } => {
                store.state.has_left(node) && store.cluster.has_lowest_live_id()
            }
        }
    });
    store.write_batch(obsolete.map(|(key, _)| Change::Snapshot(key.clone(), None)).collect(), now);
}

/// Publishes an event about this node's data.
pub(super) fn notify(store: &mut Store, volume: &str, state: &str, reason: String) {
    let subject = EventSubject::Volume(volume.to_owned());
    store.pending_output.notify(
        "volume.state",
        subject,
        Some(state.to_owned()),
        Some(reason.into()),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_updates_do_not_displace_the_snapshot_of_the_last_working_version() {
        let expired_of = |working: &[bool]| -> Vec<u64> {
            let snapshots = (0..).map(WallTime).zip(working.iter().copied()).collect();
            expired(snapshots).map(|time| time.0).collect()
        };
        assert_eq!(expired_of(&[true, true, true]), [0; 0]);
        assert_eq!(expired_of(&[true, true, true, true, true]), [0, 1]);
        assert_eq!(expired_of(&[true, true, false, false, false, false]), [0, 2]);
    }
}

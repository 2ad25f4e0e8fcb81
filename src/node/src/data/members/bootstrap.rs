//! The record that a group is new, and the data that it applies to. [`super::empty_members`] has the rule that reads it.
//!
//! The members of a new group are all empty, and may need each other to become healthy. So the node that starts a member
//! while none has data records a *bootstrap*, which lasts until a member with data is healthy. The data of different members
//! is the same if they mount it at the same path.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::{BootstrapRecord, Change, DataKey, GroupKey};
use fizz_compose::lexical;
use fizz_model::{
    ServiceName, Slot,
    spec::{Mount, MountKind, ProjectSpec, VolumeSharing, replica_of_volume, replica_volume_name},
};

use super::group_volume::GROUP_VOLUMES;
use crate::{
    Now, Refusal,
    data::users::{DataUsers, data_of},
    store::Store,
};

/// A volume or path that one of a group's services mounts.
pub(super) struct DataMount<'a> {
    pub(super) service: &'a ServiceName,
    pub(super) target: &'a String,
    name: String,
    is_per_replica: bool,
}

impl DataMount<'_> {
    pub(super) fn name_for(&self, slot: Slot) -> String {
        if self.is_per_replica { replica_volume_name(&self.name, slot) } else { self.name.clone() }
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        if self.is_per_replica {
            replica_of_volume(&self.name, name).is_some()
        } else {
            self.name == name
        }
    }
}

/// The data that only the members of a group write to.
pub(super) fn data_mounts<'a>(store: &'a Store, key: &GroupKey) -> Vec<DataMount<'a>> {
    let Some(parsed) = store.projects.get(&key.project) else { return vec![] };
    let Some(services) = parsed.groups.get(&key.group) else { return vec![] };
    let project = &*parsed.spec;
    let users = DataUsers::new(store);
    let mut mounts = vec![];
    for spec in services.iter().filter_map(|name| project.services.get(name)) {
        for mount in &spec.container.mounts {
            let Some(name) = data_name(mount, project) else { continue };
            let sharing = project.volume_named(&name).and_then(|volume| volume.x_fizz.sharing);
            let is_written = data_of(spec, project)
                .any(|data| data.name == name && data.is_written && data.is_recorded());
            let has_other_writer = users.of(&name).iter().any(|(user, data)| {
                let is_member = user.project == key.project && services.contains(&user.service);
                data.is_written && !is_member
            });
            if is_written && !has_other_writer && sharing != Some(VolumeSharing::PerNode) {
                mounts.push(DataMount {
                    service: &spec.name,
                    target: &mount.target,
                    name,
                    is_per_replica: sharing == Some(VolumeSharing::PerReplica),
                });
            }
        }
    }
    mounts
}

/// The name under which the data of a mount is recorded.
fn data_name(mount: &Mount, project: &ProjectSpec) -> Option<String> {
    match &mount.kind {
        MountKind::Bind(bind) => Some(lexical::clean(&bind.source)),
        MountKind::Volume { name, .. } => {
            let volume = project.volumes.get(name.as_ref()?)?;
            Some(volume.bind_source().map_or_else(|| volume.name.clone(), lexical::clean))
        }
        MountKind::Tmpfs { .. } | MountKind::Image { .. } => None,
    }
}

/// Records which data a group is creating, if that has changed.
pub(crate) fn write_bootstrap(
    store: &mut Store,
    key: &GroupKey,
    targets: BTreeSet<String>,
    now: Now,
) {
    let record = (!targets.is_empty()).then(|| Arc::new(BootstrapRecord { targets }));
    if store.state.bootstraps().get(key) != record.as_ref() {
        store.write(Change::Bootstrap(key.clone(), record), now);
    }
}

/// Handles `fizz volume reset --force`: lets the members that lack this data start, as those of a new group do.
pub(crate) fn force_bootstrap(store: &mut Store, name: &str, now: Now) -> Result<(), Refusal> {
    store.state.supports(GROUP_VOLUMES).map_err(|error| Refusal::Conflict(error.to_string()))?;
    let member = store.group_volume(name).and_then(|volume| volume.members().into_iter().next());
    let Some((key, _)) = find_mount(store, member.as_deref().unwrap_or(name)) else {
        return Err(Refusal::Conflict(format!(
            "`--force` starts the empty members of a group, but `{name}` is not the data of one; leave the option out"
        )));
    };
    let mounts = data_mounts(store, &key);
    let lost = store.state.all_data().map(|(key, _)| key).find(|key| {
        store.state.data_loss(key).is_some() && mounts.iter().any(|mount| mount.has_name(&key.name))
    });
    if let Some(DataKey { name, .. }) = lost {
        return Err(Refusal::Conflict(format!(
            "`{name}` is lost, so its member would still wait; restore it, or run `fizz volume reset {name}` without \
             `--force` first"
        )));
    }
    let targets = mounts.iter().map(|mount| mount.target.clone()).collect();
    write_bootstrap(store, &key, targets, now);
    Ok(())
}

/// Ends the bootstrap of data that a member has got from a backup or from a disk, as that is not new.
pub(crate) fn end_bootstrap(store: &mut Store, name: &str, now: Now) {
    if store.state.bootstraps().iter().next().is_some()
        && let Some((key, target)) = find_mount(store, name)
        && let Some(record) = store.state.bootstraps().get(&key)
    {
        let mut targets = record.targets.clone();
        targets.remove(&target);
        write_bootstrap(store, &key, targets, now);
    }
}

/// The group whose member has a volume or path, and where the member mounts it.
fn find_mount(store: &Store, name: &str) -> Option<(GroupKey, String)> {
    for (project, parsed) in store.projects.iter() {
        for group in parsed.groups.keys() {
            let key = GroupKey { project: project.clone(), group: group.clone() };
            if let Some(mount) = data_mounts(store, &key).iter().find(|it| it.has_name(name)) {
                return Some((key, mount.target.clone()));
            }
        }
    }
    None
}

//! Finds the services that a deployment starts without data that they have used, and raises a notice for each.

use std::{collections::BTreeSet, path::Path};

use fizz_cluster::state::{DataKey, DataKind, DataRecord, NoticeKind, NoticeRecord};
use fizz_model::{
    ProjectName, ServiceName, Slot,
    spec::{CommandLine, Mount, MountKind, ServiceSpec, replica_volume_name},
};

use super::{
    planner::{PlannedServices, Planner},
    remounts::Remount,
};
use crate::{
    Now,
    data::{
        anonymous::anonymous_volumes,
        places::{data_name, places_of},
    },
    notices,
    projects::definition,
    store::Store,
};

/// A service that is going to start without data that it has used, and that still exists.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EmptyStart {
    service: ServiceName,
    data: DataKey,
    /// Where the service had the data.
    target: String,
}

/// The services of a deployment that start empty beside their own used data.
pub(crate) fn empty_starts(store: &Store, planned: &PlannedServices<'_>) -> BTreeSet<EmptyStart> {
    let planner = Planner::new(store, planned);
    let remounts = planner.remounts().into_iter().filter(|remount| {
        remount.was_written
            && !is_likely_file(remount.key, remount.record)
            && !remount.is_configured()
            && !planner.returns_to_earlier_place(remount)
    });
    let mut starts: BTreeSet<EmptyStart> = remounts
        .map(|remount| EmptyStart {
            service: remount.service.name.clone(),
            data: remount.key.clone(),
            target: remount.from.target.clone(),
        })
        .collect();
    for spec in planned.specs() {
        starts.extend(planner.unmounted(spec));
        starts.extend(planner.replaced_anonymous(spec));
    }
    starts
}

/// Raises a notice for each of these.
pub(crate) fn report_empty_starts(
    store: &mut Store,
    project: &ProjectName,
    starts: BTreeSet<EmptyStart>,
    now: Now,
) {
    for EmptyStart { service, data, target } in starts {
        let notice = NoticeRecord {
            project: project.clone(),
            data: data.name,
            node: data.node,
            at: now.wall,
            kind: NoticeKind::StartedEmpty { service, target },
            is_acknowledged: false,
        };
        notices::raise(store, notice, now);
    }
}

impl Planner<'_> {
    /// Whether an earlier version of the project had the data at the new path, as when a mistake is undone.
    fn returns_to_earlier_place(&self, remount: &Remount<'_>) -> bool {
        let name = &remount.service.name;
        self.store.state.revisions_of(&self.planned.project.name).any(|(_, revision)| {
            let Some(template) = revision.services.get(name) else { return false };
            let services = [(name.clone(), &*template.definition)].into_iter();
            definition::decode_deployment(&revision.model, services).is_ok_and(|project| {
                let mut specs = project.services.values();
                specs.any(|spec| places_of(spec, &project, &remount.name).contains(&remount.to))
            })
        })
    }

    /// The data that a service has written to, and that no service mounts any more.
    fn unmounted(&self, spec: &ServiceSpec) -> Vec<EmptyStart> {
        let start = |key: &DataKey, target: &str| EmptyStart {
            service: spec.name.clone(),
            data: key.clone(),
            target: target.to_owned(),
        };
        let mut starts = vec![];
        let specs_before = self.specs_before(spec);
        for (deployed, before) in &specs_before {
            for from in before.container.mounts.iter().filter(|mount| !mount.read_only) {
                let Some(name) = data_name(from, deployed) else { continue };
                let replacement = spec.container.mounts.iter().find(|to| to.target == from.target);
                let used = self.intact_data(&name, deployed);
                for (key, record) in used.filter(|(key, _)| !self.is_mounted(&key.name)) {
                    let is_empty = match replacement {
                        Some(to) => self.is_empty(spec, to),
                        // A path is often source code or configuration, which the image has, too.
                        None => before.name == spec.name && record.kind != DataKind::Path,
                    };
                    if is_empty {
                        starts.push(start(key, &from.target));
                    }
                }
            }
        }
        // After `down`, only the records tell what the service had, and not where.
        if specs_before.iter().all(|(_, before)| before.name != spec.name) {
            let new = spec.container.mounts.iter().find(|to| {
                data_name(to, self.planned.project).is_some() && self.is_empty(spec, to)
            });
            let own = self.used_data().filter(|(key, record)| {
                record.project == self.planned.project.name
                    && record.services.contains(&spec.name)
                    && self.store.state.data_loss(key).is_none()
                    && !self.is_mounted(&key.name)
            });
            starts.extend(own.filter_map(|(key, _)| Some(start(key, &new?.target))));
        }
        starts
    }

    /// The used anonymous volumes of a service in whose place it gets a new named one.
    fn replaced_anonymous(&self, spec: &ServiceSpec) -> Vec<EmptyStart> {
        let mut starts = vec![];
        for volume in anonymous_volumes(self.store, &self.planned.key(&spec.name)) {
            if volume.record.is_needed()
                && let DataKind::AnonymousVolume { target, .. } = &volume.record.kind
                && let Some(to) = spec.container.mounts.iter().find(|mount| mount.target == *target)
                && data_name(to, self.planned.project).is_some()
                && self.is_empty(spec, to)
            {
                starts.push(EmptyStart {
                    service: spec.name.clone(),
                    data: volume.key.clone(),
                    target: target.clone(),
                });
            }
        }
        starts
    }

    /// Whether a service that is applied, or deployed and left as it is, mounts some data. Orphans do not count.
    fn is_mounted(&self, name: &str) -> bool {
        let PlannedServices { project, applied, orphans, .. } = *self.planned;
        let is_replaced = |service: &ServiceName| {
            applied.contains(service)
                || orphans.contains(service)
                || self.planned.is_removed(service)
        };
        let mut users = self.users.of(name).iter();
        self.mounts.contains_key(name)
            || users.any(|(user, _)| user.project != project.name || !is_replaced(&user.service))
    }

    /// Whether a mount is known to have no content, and is not marked as scratch data. A path may have any.
    fn is_empty(&self, spec: &ServiceSpec, mount: &Mount) -> bool {
        let is_empty = match &mount.kind {
            MountKind::Volume { name: Some(key), .. } => {
                self.planned.project.volumes.get(key).is_some_and(|volume| {
                    let name = if volume.is_per_replica() {
                        replica_volume_name(&volume.name, Slot(1))
                    } else {
                        volume.name.clone()
                    };
                    !volume.external
                        && !volume.x_fizz.disposable
                        && volume.driver_options.is_empty()
                        && self.is_new(&name)
                })
            }
            MountKind::Volume { name: None, .. } => true,
            MountKind::Bind(_) | MountKind::Tmpfs { .. } | MountKind::Image { .. } => false,
        };
        is_empty && !spec.x_fizz.is_disposable(&mount.target)
    }
}

impl Remount<'_> {
    /// Whether the service's environment or command line follows the data to its new path, as with `PGDATA`.
    fn is_configured(&self) -> bool {
        let from = &self.from.target;
        let to = &self.to.target;
        let before = self.before.map(settings).unwrap_or_default();
        let follows = |new: &&str| {
            new.trim_end_matches('/').ends_with(to.as_str())
                || before.iter().any(|old| old.replace(from, to) == **new)
        };
        self.from.subpath == self.to.subpath
            && settings(self.service).difference(&before).any(follows)
    }
}

/// The texts in which a service's program may be told a path.
fn settings(spec: &ServiceSpec) -> BTreeSet<&str> {
    let container = &spec.container;
    let words =
        [&container.entrypoint, &container.command].into_iter().flat_map(|line| match line {
            CommandLine::Image => &[][..],
            CommandLine::Words(words) => words,
        });
    let values = container.environment.values().flatten().chain(&container.working_dir);
    words.chain(values).map(String::as_str).collect()
}

/// Whether a path is named like a configuration file. Its record does not tell whether it is a directory.
fn is_likely_file(key: &DataKey, record: &DataRecord) -> bool {
    const EXTENSIONS: [&str; 9] =
        ["cfg", "cnf", "conf", "ini", "json", "toml", "xml", "yaml", "yml"];
    let extension = Path::new(&key.name).extension().and_then(|text| text.to_str());
    record.kind == DataKind::Path && extension.is_some_and(|text| EXTENSIONS.contains(&text))
}

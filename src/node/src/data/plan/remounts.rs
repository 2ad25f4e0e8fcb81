//! Compares where services had their used data with where a deployment mounts it. A program that does not find its data
//! at the usual path starts empty, and looks healthy.

use std::path::Path;

use fizz_cluster::state::{DataKey, DataRecord};
use fizz_compose::lexical;
use fizz_model::{
    ServiceName,
    spec::{Mount, MountKind, ProjectSpec, ServiceSpec, VolumeSpec, replica_of_volume},
};

use super::planner::{PlannedServices, Planner};

/// Used data that a service gets at another path than before.
pub(super) struct Remount<'a> {
    pub(super) service: &'a ServiceSpec,
    /// The service's deployed spec, or that under its former name.
    pub(super) before: &'a ServiceSpec,
    pub(super) key: &'a DataKey,
    pub(super) record: &'a DataRecord,
    pub(super) from: &'a Mount,
    pub(super) to: &'a Mount,
}

impl<'a> Planner<'a> {
    /// The used data that the applied services mount at another path, or of which they mount another part.
    pub(super) fn remounts(&self) -> Vec<Remount<'a>> {
        let project = self.planned.project;
        let mut remounts = vec![];
        for service in self.planned.specs().filter(|spec| spec.init_container_of().is_none()) {
            for (deployed, before) in self.specs_before(service) {
                for from in &before.container.mounts {
                    let Some(name) = data_name(from, deployed) else { continue };
                    let is_kept =
                        |spec| mounts_of(spec, project, &name).any(|to| is_same(from, to));
                    // A renamed service has no name in common with its successor, so any service may be that.
                    let is_renamed = before.name != service.name;
                    if is_kept(service) || (is_renamed && self.planned.specs().any(is_kept)) {
                        continue;
                    }
                    let Some(to) = mounts_of(service, project, &name).next() else { continue };
                    let used = self.intact_data(&name, deployed);
                    remounts.extend(used.map(|(key, record)| Remount {
                        service,
                        before,
                        key,
                        record,
                        from,
                        to,
                    }));
                }
            }
        }
        remounts
    }

    /// The deployed spec of a service. For a new service, those of the services that have left the file.
    pub(super) fn specs_before(
        &self,
        service: &ServiceSpec,
    ) -> Vec<(&'a ProjectSpec, &'a ServiceSpec)> {
        let PlannedServices { project, removed, orphans, .. } = *self.planned;
        let Some(parsed) = self.store.projects.get(&project.name) else { return vec![] };
        let deployed = |name: &ServiceName| {
            let record = self.store.state.services().get(&self.planned.key(name))?;
            let (project, spec) = parsed.specs_of_template(name, record.template.hash)?;
            Some((&**project, spec))
        };
        if let Some(own) = deployed(&service.name) {
            return vec![own];
        }
        let former = removed.iter().map(|key| &key.service).chain(orphans).filter_map(deployed);
        former.filter(|(_, spec)| spec.init_container_of().is_none()).collect()
    }

    /// The used data that a project mounts under a name and that is not lost, including the volumes of single replicas.
    pub(super) fn intact_data(
        &self,
        name: &str,
        project: &ProjectSpec,
    ) -> impl Iterator<Item = (&'a DataKey, &'a DataRecord)> {
        let is_per_replica = project.volume_named(name).is_some_and(VolumeSpec::is_per_replica);
        let state = &self.store.state;
        let records = state.all_data().filter(move |(key, record)| {
            let has_name = if is_per_replica {
                replica_of_volume(name, &key.name).is_some()
            } else {
                key.name == name
            };
            has_name
                && record.is_needed()
                && state.is_current_data(key)
                && state.data_loss(key).is_none()
        });
        records.map(|(key, record)| (key, &**record))
    }
}

/// Where a container finds a mount's data, as text for users.
pub(super) fn describe_place(mount: &Mount) -> String {
    match subpath(mount) {
        Some(subpath) => format!("{} (subpath {subpath})", mount.target),
        None => mount.target.clone(),
    }
}

/// The name under which the data of a mount is recorded, if it has one.
pub(super) fn data_name(mount: &Mount, project: &ProjectSpec) -> Option<String> {
    match &mount.kind {
        MountKind::Bind(bind) => Some(lexical::clean(&bind.source)),
        MountKind::Volume { name, .. } => {
            let volume = project.volumes.get(name.as_ref()?)?;
            Some(volume.bind_source().map_or_else(|| volume.name.clone(), lexical::clean))
        }
        MountKind::Tmpfs { .. } | MountKind::Image { .. } => None,
    }
}

pub(super) fn mounts_of<'a: 'n, 'n>(
    spec: &'a ServiceSpec,
    project: &'n ProjectSpec,
    name: &'n str,
) -> impl Iterator<Item = &'a Mount> + use<'a, 'n> {
    let mounts = spec.container.mounts.iter();
    mounts.filter(move |mount| data_name(mount, project).as_deref() == Some(name))
}

pub(super) fn subpath(mount: &Mount) -> Option<&str> {
    match &mount.kind {
        MountKind::Volume { subpath, .. } => subpath.as_deref(),
        MountKind::Bind(_) | MountKind::Tmpfs { .. } | MountKind::Image { .. } => None,
    }
}

pub(super) fn is_same(a: &Mount, b: &Mount) -> bool {
    Path::new(&a.target) == Path::new(&b.target) && subpath(a) == subpath(b)
}

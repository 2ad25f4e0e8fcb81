//! Compares where services had their used data with where a deployment mounts it. A program that does not find its data
//! at the usual path starts empty, and looks healthy.

use fizz_cluster::state::{DataKey, DataRecord, MountPlace};
use fizz_model::{
    ServiceName,
    spec::{ProjectSpec, ServiceSpec, VolumeSpec, replica_of_volume},
};

use super::planner::{PlannedServices, Planner};
use crate::data::{
    places::{data_name, mounts_of, place_of, places_of},
    users::data_of,
};

/// Used data that a service gets at another path than before.
pub(super) struct Remount<'a> {
    pub(super) service: &'a ServiceSpec,
    /// The service's deployed spec, or that under its former name. `None` after `fizz down`.
    pub(super) before: Option<&'a ServiceSpec>,
    pub(super) key: &'a DataKey,
    pub(super) record: &'a DataRecord,
    /// The data's name in the project. That of a `per_replica` volume lacks the replica's number.
    pub(super) name: String,
    pub(super) from: MountPlace,
    pub(super) to: MountPlace,
    /// Whether the service has written to the data.
    pub(super) was_written: bool,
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
                    let is_kept = |spec| places_of(spec, project, &name).contains(&place_of(from));
                    // A renamed service has no name in common with its successor, so any service may be that.
                    let is_renamed = before.name != service.name;
                    if is_kept(service) || (is_renamed && self.planned.specs().any(is_kept)) {
                        continue;
                    }
                    let Some(to) = mounts_of(service, project, &name).next() else { continue };
                    let used = self.intact_data(&name, deployed);
                    remounts.extend(used.map(|(key, record)| Remount {
                        service,
                        before: Some(before),
                        key,
                        record,
                        name: name.clone(),
                        from: place_of(from),
                        to: place_of(to),
                        was_written: !from.read_only,
                    }));
                }
            }
            if self.store.state.services().get(&self.planned.key(&service.name)).is_none() {
                remounts.extend(self.remounts_after_down(service));
            }
        }
        remounts
    }

    /// The same for a service that is not deployed. The records of its data tell where it had that.
    fn remounts_after_down(&self, service: &'a ServiceSpec) -> Vec<Remount<'a>> {
        let project = self.planned.project;
        let mut remounts = vec![];
        for data in data_of(service, project) {
            let places = places_of(service, project, &data.name);
            let Some(to) = places.first() else { continue };
            let own =
                self.intact_data(&data.name, project).filter(|(_, it)| it.project == project.name);
            for (key, record) in own {
                let Some(earlier) = record.places.get(&service.name) else { continue };
                remounts.extend(earlier.difference(&places).map(|from| Remount {
                    service,
                    before: None,
                    key,
                    record,
                    name: data.name.clone(),
                    from: from.clone(),
                    to: to.clone(),
                    was_written: data.is_written,
                }));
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

/// Where a container finds data, as text for users.
pub(super) fn describe_place(place: &MountPlace) -> String {
    match &place.subpath {
        Some(subpath) => format!("{} (subpath {subpath})", place.target),
        None => place.target.clone(),
    }
}

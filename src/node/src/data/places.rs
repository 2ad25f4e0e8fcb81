//! Remembers where services mount their data, so that a plan notices another path even after `fizz down`.

use std::collections::BTreeSet;

use fizz_cluster::state::{ContainerRecord, DATA_TIES, DataRecord, MountPlace};
use fizz_compose::lexical;
use fizz_model::spec::{Mount, MountKind, ProjectSpec, ServiceSpec};

use super::{replica_volumes::for_replicas, users::data_of};
use crate::store::Store;

/// The records of a container's data that change to say where it mounts that. Only a container that `is_starting` replaces what
/// is known, as one that exists may be of an earlier version.
pub(super) fn records_with_places(
    store: &Store,
    container: &ContainerRecord,
    is_starting: bool,
) -> Vec<(String, DataRecord)> {
    let key = &container.service;
    let parsed = store.projects.get(&key.project);
    let specs = parsed.and_then(|it| it.specs_of_template(&key.service, container.template_hash));
    let Some((project, spec)) = specs.filter(|_| container.one_off.is_none()) else {
        return vec![];
    };

    let mut updates = vec![];
    for data in data_of(spec, project) {
        let places = places_of(spec, project, &data.name);
        for own in for_replicas(data, project, |_| [container.slot].into()) {
            let Some(record) = store.state.data(&own.name, store.me) else { continue };
            let is_outdated = match record.places.get(&key.service) {
                Some(known) => is_starting && *known != places,
                None => true,
            };
            if is_outdated && record.project == key.project && store.can_write(DATA_TIES) {
                let mut record = DataRecord::clone(record);
                record.places.insert(key.service.clone(), places.clone());
                updates.push((own.name, record));
            }
        }
    }
    updates
}

/// Where a service mounts the data of a name.
pub(super) fn places_of(
    spec: &ServiceSpec,
    project: &ProjectSpec,
    name: &str,
) -> BTreeSet<MountPlace> {
    mounts_of(spec, project, name).map(place_of).collect()
}

/// Where a container finds the data of a mount.
pub(super) fn place_of(mount: &Mount) -> MountPlace {
    let subpath = match &mount.kind {
        MountKind::Volume { subpath, .. } => subpath.clone(),
        MountKind::Bind(_) | MountKind::Tmpfs { .. } | MountKind::Image { .. } => None,
    };
    MountPlace { target: lexical::clean(&mount.target), subpath }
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

/// The mounts with which a service gets the data of a name.
pub(super) fn mounts_of<'a: 'n, 'n>(
    spec: &'a ServiceSpec,
    project: &'n ProjectSpec,
    name: &'n str,
) -> impl Iterator<Item = &'a Mount> + use<'a, 'n> {
    let mounts = spec.container.mounts.iter();
    mounts.filter(move |mount| data_name(mount, project).as_deref() == Some(name))
}

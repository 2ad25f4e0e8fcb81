//! Which services and containers mount which data.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::ContainerRecord;
use fizz_model::{
    ServiceKey,
    spec::{ProjectSpec, ServiceSpec},
};
use fizz_scheduler::{MountedData, mounted_data};

use crate::store::Store;

/// The data that a service mounts.
pub(crate) fn data_of<'a>(
    spec: &'a ServiceSpec,
    project: &'a ProjectSpec,
) -> impl Iterator<Item = MountedData> {
    mounted_data(&spec.container, &spec.x_fizz, project)
}

/// The data that a container mounts, by the version of its service that it was created from.
pub(crate) fn data_of_container(store: &Store, container: &ContainerRecord) -> Vec<MountedData> {
    let key = &container.service;
    let parsed = store.projects.get(&key.project);
    let specs =
        parsed.and_then(|parsed| parsed.specs_of_template(&key.service, container.template_hash));
    specs.map(|(project, spec)| data_of(spec, project).collect()).unwrap_or_default()
}

/// The containers of all nodes that mount a volume or path.
pub(crate) fn containers_using<'a>(
    store: &'a Store,
    name: &'a str,
) -> impl Iterator<Item = &'a Arc<ContainerRecord>> {
    let mounts = move |container: &&Arc<ContainerRecord>| {
        data_of_container(store, container).iter().any(|data| data.name == name)
    };
    store.state.containers().filter(mounts)
}

/// The deployed services of all projects, by the volumes and paths that they mount.
pub(crate) struct DataUsers(BTreeMap<String, Vec<(ServiceKey, MountedData)>>);

impl DataUsers {
    pub(crate) fn new(store: &Store) -> Self {
        let mut users: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for (project, parsed) in store.projects.iter() {
            for spec in parsed.spec.services.values() {
                for data in data_of(spec, &parsed.spec) {
                    let key = ServiceKey { project: project.clone(), service: spec.name.clone() };
                    users.entry(data.name.clone()).or_default().push((key, data));
                }
            }
        }
        Self(users)
    }

    /// The services that mount a volume or path, and how they do.
    pub(crate) fn of(&self, name: &str) -> &[(ServiceKey, MountedData)] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }
}

/// Whether the replicas of a service may be on several nodes, each of which then has its own data of the same name.
pub(crate) fn has_data_on_each_node(store: &Store, key: &ServiceKey) -> bool {
    let is_global = store.projects.spec_of(key).is_some_and(|spec| spec.deploy.mode.is_global());
    is_global || store.state.services().get(key).is_some_and(|service| 1 < service.replicas)
}

//! A deployment's services and their mounts, beside the data that the cluster has before it.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{DataKey, DataRecord};
use fizz_model::{
    ServiceKey, ServiceName, Slot,
    spec::{ProjectSpec, ServiceSpec},
};
use fizz_scheduler::MountedData;

use crate::{
    data::{
        content::exists_anywhere,
        replica_volumes::{for_replicas, recorded_replicas},
        users::{DataUsers, data_of},
    },
    store::Store,
};

/// The services that a deployment changes.
pub(crate) struct PlannedServices<'a> {
    /// The project as the user has written it.
    pub(crate) project: &'a ProjectSpec,
    /// The services that get their definition from it.
    pub(crate) applied: &'a BTreeSet<ServiceName>,
    /// The deployed services that are removed.
    pub(crate) removed: &'a [ServiceKey],
    /// The deployed services that stay, although they are no longer in the file.
    pub(crate) orphans: &'a [ServiceName],
    /// Whether the applied services get new anonymous volumes.
    pub(crate) renews_volumes: bool,
    /// Whether the plan may name projects that share nothing with this one.
    pub(crate) sees_other_projects: bool,
    /// Whether the project has the name of its folder, which nobody may have chosen.
    pub(crate) has_name_of_folder: bool,
    /// The volumes that nodes have, although they may have no records yet.
    pub(crate) existing: &'a BTreeSet<&'a str>,
}

impl<'a> PlannedServices<'a> {
    pub(super) fn specs(&self) -> impl Iterator<Item = &'a ServiceSpec> {
        self.applied.iter().filter_map(|name| self.project.services.get(name).map(AsRef::as_ref))
    }

    pub(super) fn is_removed(&self, service: &ServiceName) -> bool {
        self.removed.iter().any(|key| key.service == *service)
    }

    pub(super) fn key(&self, service: &ServiceName) -> ServiceKey {
        ServiceKey { project: self.project.name.clone(), service: service.clone() }
    }

    /// The applied services by the data that they mount.
    fn mounts(&self, store: &Store) -> BTreeMap<String, Vec<(ServiceName, MountedData)>> {
        let mut mounts: BTreeMap<String, Vec<_>> = BTreeMap::new();
        let slots = |volume: &str| {
            let mut slots = recorded_replicas(&store.state, volume);
            slots.insert(Slot(1));
            slots
        };
        for spec in self.specs() {
            let mounted = data_of(spec, self.project);
            for data in mounted.flat_map(|data| for_replicas(data, self.project, slots)) {
                mounts.entry(data.name.clone()).or_default().push((spec.name.clone(), data));
            }
        }
        mounts
    }
}

pub(super) struct Planner<'a> {
    pub(super) store: &'a Store,
    pub(super) planned: &'a PlannedServices<'a>,
    /// The users of data before the deployment.
    pub(super) users: DataUsers,
    pub(super) mounts: BTreeMap<String, Vec<(ServiceName, MountedData)>>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(store: &'a Store, planned: &'a PlannedServices<'a>) -> Self {
        Self { store, planned, users: DataUsers::new(store), mounts: planned.mounts(store) }
    }

    /// The used named volumes and paths of all projects.
    pub(super) fn used_data(&self) -> impl Iterator<Item = (&DataKey, &DataRecord)> {
        let state = &self.store.state;
        let used = state.all_data().filter(|(key, record)| {
            record.ties_to_node() && record.service().is_none() && state.is_current_data(key)
        });
        used.map(|(key, record)| (key, &**record))
    }

    /// Whether no node is known to have data of a name, and no deployed service mounts it.
    pub(super) fn is_new(&self, name: &str) -> bool {
        self.users.of(name).is_empty()
            && !self.planned.existing.contains(name)
            && !exists_anywhere(self.store, name)
    }
}

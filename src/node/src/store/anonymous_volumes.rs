//! An index of the records of anonymous volumes by their services. The records themselves are sorted by the volumes'
//! random names.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{ClusterState, DataCondition, DataKey, DataRecord};
use fizz_model::ServiceKey;

/// The anonymous volumes that replicas still have.
#[derive(Debug, Default)]
pub(crate) struct AnonymousVolumes {
    by_service: BTreeMap<ServiceKey, BTreeSet<DataKey>>,
    services: BTreeMap<DataKey, ServiceKey>,
}

impl AnonymousVolumes {
    pub(super) fn from_state(state: &ClusterState) -> Self {
        let mut index = Self::default();
        for (key, record) in state.all_data() {
            index.update(key, Some(record));
        }
        index
    }

    /// Notes the current record of some data.
    pub(super) fn update(&mut self, key: &DataKey, record: Option<&DataRecord>) {
        if let Some(service) = self.services.remove(key)
            && let Some(keys) = self.by_service.get_mut(&service)
        {
            keys.remove(key);
            if keys.is_empty() {
                self.by_service.remove(&service);
            }
        }
        let record = record.filter(|record| record.condition != DataCondition::Released);
        if let Some(service) = record.and_then(DataRecord::service) {
            self.by_service.entry(service.clone()).or_default().insert(key.clone());
            self.services.insert(key.clone(), service);
        }
    }

    /// The anonymous volumes of a service.
    pub(crate) fn of<'a>(
        &'a self,
        service: &ServiceKey,
    ) -> impl Iterator<Item = &'a DataKey> + use<'a> {
        self.by_service.get(service).into_iter().flatten()
    }
}

//! What a deployment has found out about the way from the earlier version to its own.
//!
//! Only the deployment can tell this. So it stores it in its model, which reaches every node together with the services
//! (`docs/protocol/state.md`, "Deployments").

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{ClusterState, DesiredState, EncodingVersion, Feature, ServiceRecord};
use fizz_model::{ProjectName, ServiceName};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::renames::Rename;

/// The top-level key of a stored model.
const KEY: &str = "x-transition";

/// An older release would keep a retiring service for ever.
pub(crate) const TRANSITIONS: Feature = Feature {
    name: "the stages of a version",
    encoding_version: EncodingVersion(16),
    first_release: "0.7",
};

/// The services that a version treats specially, by their names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Transition {
    /// The services that it drops, each with those that take over its data. They keep their desired state until the version
    /// no longer needs them.
    pub(crate) retiring: BTreeMap<String, BTreeSet<String>>,
    /// The services that must have rolled out before those are removed.
    pub(crate) successors: BTreeSet<String>,
    /// The services that a rollback has restored, if the project has migrations.
    pub(crate) restored: BTreeSet<String>,
    /// The services that were stopped, each with the number of the start request that waits for the migrations. A later
    /// request is a person's wish to start the service as it is.
    pub(crate) stopped: BTreeMap<String, u64>,
}

impl Transition {
    /// The transition to a project's current version.
    pub(crate) fn of(state: &ClusterState, project: &ProjectName) -> Self {
        let deployment = state.deployments().get(project).filter(|it| it.removal.is_none());
        // Most models do not have the key, and need not be parsed.
        let model = deployment.map(|it| &it.model).filter(|model| model.contains(KEY));
        let model: Option<Value> = model.and_then(|model| model.parse().ok());
        model.and_then(|model| Self::deserialize(model.get(KEY)?).ok()).unwrap_or_default()
    }

    /// Replaces the transition in a model.
    pub(crate) fn add_to(&self, model: &mut Value) {
        let Some(model) = model.as_object_mut() else { return };
        if *self == Self::default() {
            model.shift_remove(KEY);
        } else {
            model.insert(KEY.to_owned(), json!(self));
        }
    }

    /// Removes the transition from a model, which then has only what its version is made of.
    pub(crate) fn remove_from(model: &mut Value) {
        Self::default().add_to(model);
    }

    pub(crate) fn is_retiring(&self, service: &ServiceName) -> bool {
        self.retiring.contains_key(service.as_str())
    }

    /// The pairs of a retiring service and one that takes over its data.
    pub(crate) fn renames(&self) -> impl Iterator<Item = Rename> {
        self.retiring.iter().flat_map(|(old, writers)| {
            writers
                .iter()
                .filter_map(|new| Some(Rename { new: new.parse().ok()?, old: old.parse().ok()? }))
        })
    }

    pub(crate) fn is_restored(&self, service: &ServiceName) -> bool {
        self.restored.contains(service.as_str())
    }

    /// Whether a service is no part of the current version: it is retiring, or is being deleted.
    pub(crate) fn drops(&self, service: &ServiceName, record: &ServiceRecord) -> bool {
        self.is_retiring(service)
            || matches!(record.desired_state, DesiredState::DeleteService { .. })
    }

    /// Whether a service was stopped, and only the deployment has asked to start it.
    pub(crate) fn delays_start(&self, service: &ServiceName, record: &ServiceRecord) -> bool {
        self.stopped.get(service.as_str()) == Some(&record.start_requests)
    }
}

/// The services of a project's current version, without those that it drops.
pub fn deployed_services<'a>(
    state: &'a ClusterState,
    project: &'a ProjectName,
) -> impl Iterator<Item = (&'a ServiceName, &'a ServiceRecord)> {
    let transition = Transition::of(state, project);
    let services = state.services_of(project).map(|(key, record)| (&key.service, &**record));
    services.filter(move |(service, record)| !transition.drops(service, record))
}

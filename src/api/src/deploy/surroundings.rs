//! What the nodes have already that a deployment must take into account.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use fizz_model::{
    NodeId, ServiceName, Slot,
    spec::{ProjectSpec, is_node_local_volume},
};
use fizz_node::DeployRequest;
use fizz_scheduler::TakenPortOrName;
use tokio::time::timeout;

use super::existing_volumes::ExistingVolumes;
use crate::app::App;

/// How long the runtime may take to list its resources. After that a deployment continues without them, as its
/// containers may run on other nodes.
pub(super) const RUNTIME_TIMEOUT: Duration = Duration::from_secs(10);

/// The fields of a [`DeployRequest`] that the daemon fills in. They are the only ones that can change after admission.
#[derive(Default)]
pub(super) struct Surroundings {
    pub(super) taken_ports_and_names: Option<BTreeSet<TakenPortOrName>>,
    pub(super) adopted_replicas: BTreeSet<(ServiceName, Slot)>,
    external_volumes: BTreeSet<String>,
    existing_volumes: BTreeMap<String, BTreeSet<NodeId>>,
    sees_other_projects: bool,
}

impl Surroundings {
    /// Finds the volumes that exist already, and the host ports and container names that programs other than Fizz use on
    /// this machine.
    pub(super) async fn find(app: &App, spec: &ProjectSpec) -> (Self, ExistingVolumes) {
        let (taken, external, existing) = tokio::join!(
            timeout(RUNTIME_TIMEOUT, (app.backend.taken_ports_and_names)(spec.clone())),
            timeout(RUNTIME_TIMEOUT, external_volumes(app, spec)),
            ExistingVolumes::find(app, spec),
        );
        let surroundings = Self {
            taken_ports_and_names: taken.ok().and_then(Result::ok),
            adopted_replicas: BTreeSet::new(),
            external_volumes: external.unwrap_or_default(),
            existing_volumes: existing.nodes_by_name(),
            sees_other_projects: app.projects.is_all(),
        };
        (surroundings, existing)
    }

    pub(super) fn add_to(self, request: &mut DeployRequest) {
        request.taken_ports_and_names = self.taken_ports_and_names;
        request.adopted_replicas = self.adopted_replicas;
        request.external_volumes = self.external_volumes;
        request.existing_volumes = self.existing_volumes;
        request.sees_other_projects = self.sees_other_projects;
    }
}

/// The project's external volumes whose data is only on this machine. The runtime is asked, as volumes may have been
/// created since the daemon last listed them.
async fn external_volumes(app: &App, project: &ProjectSpec) -> BTreeSet<String> {
    let external = project.volumes.values().filter(|volume| volume.external);
    let external: BTreeSet<&str> = external.map(|volume| volume.name.as_str()).collect();
    if external.is_empty() {
        return BTreeSet::new();
    }
    let volumes = app.backend.runtime.volumes(None).await.unwrap_or_default();
    let local = volumes.into_iter().filter(|volume| {
        external.contains(volume.name.as_str())
            && is_node_local_volume(Some(&volume.driver), &volume.options)
    });
    local.map(|volume| volume.name).collect()
}

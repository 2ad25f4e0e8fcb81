//! Finds the volumes of a deployment that exist already on any node, and compares them with the Compose file.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use fizz_model::{
    NodeId, ProjectSelector,
    spec::{ProjectSpec, VolumeSpec},
};
use fizz_runtime::mount_options;
use fizz_wire as wire;
use tokio::time::timeout;

use crate::{app::App, members::fan_out::Scope, routes::volumes::list_all};

/// How long the nodes may take to list their volumes. After that a deployment relies on what they have advertised.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// The volumes on all nodes that have the names of a project's volumes.
#[derive(Default)]
pub(super) struct ExistingVolumes(Vec<wire::Volume>);

impl ExistingVolumes {
    /// Asks the nodes, unless the records of data tell all that matters.
    pub(super) async fn find(app: &App, project: &ProjectSpec) -> Self {
        let state = app.backend.view().state.clone();
        let are_all_known = project.volumes.values().all(|spec| {
            spec.driver.is_none()
                && spec.driver_options.is_empty()
                && state.data_named(&spec.name).next().is_some()
        });
        if are_all_known {
            return Self::default();
        }
        let app = app.clone().limited_to(ProjectSelector::all());
        let listed = timeout(LIST_TIMEOUT, list_all(&app, Scope::Cluster, None, true)).await;
        let (mut volumes, _) = listed.ok().and_then(Result::ok).unwrap_or_default();
        let names: BTreeSet<&String> = project.volumes.values().map(|spec| &spec.name).collect();
        volumes.retain(|volume| names.contains(&volume.name));
        Self(volumes)
    }

    /// The nodes that have each of the volumes on their own disks.
    pub(super) fn nodes_by_name(&self) -> BTreeMap<String, BTreeSet<NodeId>> {
        let mut nodes: BTreeMap<String, BTreeSet<NodeId>> = BTreeMap::new();
        for volume in
            self.0.iter().filter(|volume| volume.driver == "local" && volume.options.is_empty())
        {
            nodes
                .entry(volume.name.clone())
                .or_default()
                .extend(volume.node.parse::<NodeId>().ok());
        }
        nodes
    }

    /// The volumes whose driver or options are not those of the Compose file. Options may have passwords, so only their
    /// names are told.
    pub(super) fn with_other_options(&self, project: &ProjectSpec) -> Vec<wire::DataChange> {
        let changes = self.0.iter().filter_map(|volume| {
            let spec = own_volumes(project).find(|spec| spec.name == volume.name)?;
            let wanted = &spec.driver_options;
            let keys: BTreeSet<&String> = wanted.keys().chain(volume.options.keys()).collect();
            let differing = keys.into_iter().filter(|key| wanted.get(*key) != volume.options.get(*key));
            let difference = match Vec::from_iter(differing.map(String::as_str)).join(", ") {
                _ if volume.driver != spec.driver.as_deref().unwrap_or("local") => {
                    format!("the driver {}", volume.driver)
                }
                // Podman and containerd store the options as mount(8) needs them.
                keys if keys.is_empty() || mount_options(wanted) == volume.options => return None,
                keys => format!("different `driver_opts` ({keys})"),
            };
            Some(wire::DataChange {
                effect: wire::DataEffect::OptionsDiffer,
                subject: format!("volume {}", volume.name),
                message: format!(
                    "exists on {} with {difference}, and containers keep using it unchanged. To recreate it, run `fizz \
                     down` and `fizz volume rm {}`, or give it another name",
                    volume.node_name, volume.name
                ),
                last_backup_ms: None,
            })
        });
        changes.collect()
    }
}

fn own_volumes(project: &ProjectSpec) -> impl Iterator<Item = &VolumeSpec> {
    project.volumes.values().filter(|spec| !spec.external)
}

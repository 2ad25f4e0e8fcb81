//! Decides which existing volume a deployment uses, if it has no record yet: one that Docker Compose or Swarm has
//! created, or a person. If several nodes have one, a person must choose.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{Change, DATA_RECORDS, DataCondition, DataKind, DataRecord};
use fizz_model::{
    NodeId, ServiceKey, ServiceName, Slot,
    spec::{DeployMode, NetworkPartitionMode, ProjectSpec, ServiceSpec, VolumeSharing},
};
use fizz_scheduler::MountedData;

use crate::{
    DeployRequest, FieldError, Now,
    data::{
        bindings::bindings_to,
        records::{can_record_data, data_key},
        users::{DataUsers, data_of},
    },
    store::Store,
};

/// Data that must be on one node, with the nodes that have something of its name.
struct Candidates {
    data: MountedData,
    services: BTreeSet<ServiceName>,
    nodes: BTreeSet<NodeId>,
    /// Whether the nodes are those of records.
    is_recorded: bool,
}

/// The data of the selected services that no container uses yet, and that must be on one node.
fn candidates(
    store: &Store,
    project: &ProjectSpec,
    selected: &BTreeSet<ServiceName>,
    request: &DeployRequest,
) -> Vec<Candidates> {
    let mut mounts: BTreeMap<String, (MountedData, Vec<&ServiceSpec>)> = BTreeMap::new();
    for spec in project.services.values().filter(|spec| selected.contains(&spec.name)) {
        for data in data_of(spec, project).filter(MountedData::is_recorded) {
            mounts.entry(data.name.clone()).or_insert((data, vec![])).1.push(spec);
        }
    }
    if mounts.is_empty() || !store.cluster.is_joined() || !can_record_data(store) {
        return vec![];
    }
    let users = DataUsers::new(store);
    let mut candidates = vec![];
    for (name, (data, specs)) in mounts {
        let needs_one = match project.volume_named(&name).and_then(|volume| volume.x_fizz.sharing) {
            Some(VolumeSharing::Shared) => true,
            Some(VolumeSharing::PerReplica | VolumeSharing::PerNode) => false,
            None => specs.iter().all(|spec| {
                is_single(spec, project, request) && !is_bound(store, &name, spec, project)
            }),
        };
        let has_containers = users
            .of(&name)
            .iter()
            .any(|(key, _)| store.containers.of_service(key).next().is_some());
        if !needs_one || store.state.volume(&name).is_some() || has_containers {
            continue;
        }
        let used = store.state.data_named(&name).filter(|(_, record)| record.ties_to_node());
        let mut nodes: BTreeSet<NodeId> = used.map(|(key, _)| key.node).collect();
        let is_recorded = !nodes.is_empty();
        // An external volume that is on several nodes has always meant that a service may run on any of them.
        if !is_recorded && data.kind == DataKind::ExternalVolume {
            continue;
        }
        if !is_recorded && data.kind != DataKind::Path {
            nodes = nodes_with_unrecorded_volume(store, &name, request);
        }
        let services = specs.iter().map(|spec| spec.name.clone()).collect();
        candidates.push(Candidates { data, services, nodes, is_recorded });
    }
    candidates
}

/// Whether a service gets at most one replica, which waits for its data.
fn is_single(spec: &ServiceSpec, project: &ProjectSpec, request: &DeployRequest) -> bool {
    matches!(spec.deploy.mode, DeployMode::Replicated(0 | 1) | DeployMode::ReplicatedJob(0 | 1))
        && request.scale.get(&spec.name).is_none_or(|replicas| *replicas <= 1)
        && spec.x_fizz.partition.or(project.x_fizz.partition)
            != Some(NetworkPartitionMode::Available)
}

/// Whether a first replica is bound to a directory of this name.
fn is_bound(store: &Store, name: &str, spec: &ServiceSpec, project: &ProjectSpec) -> bool {
    let key = ServiceKey { project: project.name.clone(), service: spec.name.clone() };
    bindings_to(store, name, &key).any(|(binding, _)| binding.slot == Slot(1))
}

fn nodes_with_unrecorded_volume(
    store: &Store,
    name: &str,
    request: &DeployRequest,
) -> BTreeSet<NodeId> {
    let listed = request.existing_volumes.get(name).into_iter().flatten().copied();
    // The nodes that are alive were asked. What they advertise may be some seconds old.
    let advertised =
        store.node_cache.nodes_with_data_or_image(name).filter(|node| !store.is_alive(*node));
    listed.chain(advertised).filter(|node| store.state.data(name, *node).is_none()).collect()
}

/// The reasons why a deployment cannot tell which data its services are to have.
pub(crate) fn data_errors(
    store: &Store,
    project: &ProjectSpec,
    selected: &BTreeSet<ServiceName>,
    request: &DeployRequest,
) -> Vec<FieldError> {
    let ambiguous = candidates(store, project, selected, request)
        .into_iter()
        .filter(|found| found.nodes.len() > 1);
    let errors = ambiguous.filter_map(|Candidates { data, services, nodes, .. }| {
        let nodes: BTreeSet<String> =
            nodes.into_iter().map(|node| store.state.node_name(node)).collect();
        let message = format!(
            "several nodes have `{0}`: {1}. Choose the one with the right data by running `fizz -p {2} volume adopt {0} \
             --node NODE`; the others keep their data",
            data.name,
            Vec::from_iter(nodes).join(", "),
            project.name
        );
        Some(FieldError::new(&["services", services.first()?.as_str(), "volumes"], message))
    });
    let mut errors: Vec<FieldError> = errors.collect();
    // Older releases would place such a service differently.
    if let Err(error) = store.state.supports(DATA_RECORDS) {
        let marked = project
            .services
            .values()
            .find(|spec| data_of(spec, project).any(|data| data.is_disposable));
        let message = format!("has `x-fizz.disposable`, but {error}");
        errors
            .extend(marked.map(|spec| FieldError::new(&["services", spec.name.as_str()], message)));
    }
    errors
}

/// Records the volumes that exactly one node has as the project's data. They count as used, as no node has looked.
pub(crate) fn record_existing_volumes(
    store: &mut Store,
    project: &ProjectSpec,
    selected: &BTreeSet<ServiceName>,
    request: &DeployRequest,
    now: Now,
) {
    let found = candidates(store, project, selected, request)
        .into_iter()
        .filter(|found| !found.is_recorded);
    let changes = found.filter_map(|Candidates { data, services, nodes, .. }| {
        let record = DataRecord {
            services,
            is_used: true,
            condition: DataCondition::MayBeEmpty,
            ..DataRecord::new(project.name.clone(), data.kind, now.wall)
        };
        Some(Change::Data(data_key(&data.name, *nodes.first()?), Some(Arc::new(record))))
    });
    let changes = changes.collect();
    store.write_batch(changes, now);
    store.refresh_node_cache();
}

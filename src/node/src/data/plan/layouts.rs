//! Refuses to guess how replicas share a local volume. To Docker Compose, several replicas with one volume mean one
//! directory, and to Swarm one for each node. Either guess can corrupt data, so the file or the existing data must tell.

use std::collections::BTreeSet;

use fizz_cluster::state::{DataKind, ServiceRecord};
use fizz_model::{ServiceKey, Slot};
use fizz_scheduler::MountedData;

use super::new_replicas::shares_after_down;
use crate::{
    FieldError, Refusal,
    data::{
        bindings::can_bind,
        content::exists_anywhere,
        loss::describe_data,
        view::{DataView, Directories},
    },
    deployments::planned_groups::planned_colocation_groups,
    preflight::refuse_errors,
    projects::parsed_project::ParsedProject,
    store::Store,
};

const ONE_FOR_ALL: &str = "`x-fizz: {sharing: shared}`";
const ONE_PER_NODE: &str = "`x-fizz: {sharing: per_node}`";

/// Refuses to scale a deployed service if that has a [`layout_error`].
pub(crate) fn check_scaled_layout(
    store: &Store,
    key: &ServiceKey,
    replicas: u32,
) -> Result<(), Refusal> {
    let Some(parsed) = store.projects.get(&key.project) else { return Ok(()) };
    let Some(current) = store.state.services().get(key) else { return Ok(()) };
    let record = ServiceRecord { replicas, ..ServiceRecord::clone(current) };
    refuse_errors(layout_error(store, parsed, key, &record, |_| false).as_slice())
}

/// An error if replicas of a service with this next record would start on directories of their own, although nothing says
/// that they should. `exists`: whether a node has just listed a volume of a name.
pub(crate) fn layout_error(
    store: &Store,
    parsed: &ParsedProject,
    key: &ServiceKey,
    record: &ServiceRecord,
    exists: impl Fn(&str) -> bool,
) -> Option<FieldError> {
    let rules = parsed.rules.get(&key.service)?;
    let may_split = record.replicas > 1
        && rules.has_local_data()
        && !rules.keeps_apart(record.replicas)
        && !rules.shares_volume()
        && store.cluster.is_joined()
        && can_bind(store)
        && rules.allows_several_of(store.node_cache.nodes());
    if !may_split {
        return None;
    }
    let groups = planned_colocation_groups(store, parsed);
    if groups.iter().any(|group| group.len() > 1 && group.contains(&key.service)) {
        return None;
    }

    let untargeted = ServiceRecord { target_nodes: [].into(), ..record.clone() };
    let directories = DataView::new(store, parsed).directories(&key.service, &untargeted);
    let is_local = |data: &&MountedData| !store.host.advertised_inventory.is_shared(&data.name);
    let local: Vec<&MountedData> = directories.data.iter().filter(is_local).collect();
    let is_new = |data: &&MountedData| {
        data.kind == DataKind::Volume
            && !exists(&data.name)
            && !exists_anywhere(store, &data.name)
            && !is_mounted_already(store, key, &data.name)
    };

    // Data that exists already, or starts on one node, takes the replicas and their new volumes along.
    let is_undecided = match directories.nodes.len() {
        0 => local.iter().all(is_new),
        1 => false,
        _ => true,
    };
    let message = if is_undecided && let Some(volume) = local.iter().copied().find(is_new) {
        format!(
            "{} replicas write to volume {}, which means one directory to Docker Compose and one for each node to \
             Swarm. Add one of these lines to the volume: {ONE_FOR_ALL} runs all replicas on one node with one \
             directory, and {ONE_PER_NODE} gives each node its own. For a database that replicates its data, use \
             `sharing: per_replica`",
            record.replicas, volume.name
        )
    } else {
        let slot = first_empty_replica(store, key, record, &directories)?;
        describe_empty_start(key, slot, local.first()?)
    };
    Some(FieldError::new(&["services", key.service.as_str(), "volumes"], message))
}

/// Whether the deployed version of a service mounts some data, so that its layout is settled.
fn is_mounted_already(store: &Store, key: &ServiceKey, name: &str) -> bool {
    let rules = store.projects.rules_of(key);
    rules.is_some_and(|rules| rules.local_volumes_and_paths().any(|mounted| mounted == name))
}

/// The first replica that a request adds beside others with data, if it would get a new directory.
fn first_empty_replica(
    store: &Store,
    key: &ServiceKey,
    record: &ServiceRecord,
    directories: &Directories<'_>,
) -> Option<Slot> {
    let bound = &directories.bindings.bound;
    let deployed = store.state.services().get(key).map(|current| current.replicas);
    let (last_bound, _) = bound.last_key_value()?;
    if directories.nodes.len() <= 1 && (deployed.is_some() || shares_after_down(store, directories))
    {
        return None;
    }

    let containers: BTreeSet<Slot> = store.containers.of_service(key).map(|it| it.slot).collect();
    let added = (deployed.unwrap_or(last_bound.0).saturating_add(1)..=record.replicas).map(Slot);
    let mut without_data =
        added.filter(|slot| !bound.contains_key(slot) && !containers.contains(slot));
    // The directories that belong to no replica are given away first.
    without_data.nth(directories.bindings.unclaimed.len())
}

fn describe_empty_start(key: &ServiceKey, slot: Slot, data: &MountedData) -> String {
    let service = &key.service;
    let otherwise = if data.kind == DataKind::Path {
        "select one node in `x-fizz.placement.nodes`".to_owned()
    } else {
        format!("add {ONE_FOR_ALL} or {ONE_PER_NODE} to the volume")
    };
    format!(
        "{service}-{slot} would start with an empty {}, apart from the data of the other replicas. If each replica is \
         to have its own, add `deploy: {{placement: {{max_replicas_per_node: 1}}}}` to the service. Otherwise {otherwise}",
        describe_data(&data.name, &data.kind)
    )
}

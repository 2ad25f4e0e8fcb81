//! Replicas of ordinary services that have exited with status 0, such as the migration of a Compose file.
//!
//! Such a replica is placed like a finished run of a job: it stays where it is until a user starts it again, because a
//! container on another node would repeat its work.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{ContainerRecord, DesiredState, EncodingVersion, Feature, ServiceRecord};
use fizz_model::{ContainerId, ServiceKey, Slot};
use fizz_reconcile::{self as reconcile, Assignment, JobRuns};

use crate::{projects::parsed_project::ParsedProject, store::Store};

/// An older release would not clear the saved slots when a user starts the service again.
const SAVED_MIGRATIONS: Feature = Feature {
    name: "completed migrations without a container",
    encoding_version: EncodingVersion(15),
    first_release: "0.6",
};

/// The pending and completed replicas of a service that is no job. `None` if no replica has completed.
pub(super) fn completed_runs(
    store: &Store,
    key: &ServiceKey,
    service: &ServiceRecord,
) -> Option<JobRuns> {
    let mut finished = vec![];
    for container in completed_containers(store, key) {
        finished.push(Assignment { slot: container.slot, node: container.node });
    }
    let mut completed = saved_slots(store, key, service);
    completed.extend(finished.iter().map(|replica| replica.slot));
    if completed.is_empty() {
        return None;
    }
    let slots = (1..=service.replicas).map(Slot);
    Some(JobRuns { pending: slots.filter(|slot| !completed.contains(slot)).collect(), finished })
}

/// The containers of a service that are completed migrations, whose slots must be saved before their records are
/// deleted.
pub(crate) fn completed_migrations(store: &Store, key: &ServiceKey) -> BTreeSet<ContainerId> {
    if store.state.supports(SAVED_MIGRATIONS).is_err()
        || !store.projects.is_awaited_to_complete(key)
    {
        return BTreeSet::new();
    }
    completed_containers(store, key).iter().map(|container| container.id).collect()
}

/// The slots of a migration that have completed or were skipped, and need no container.
fn saved_slots(store: &Store, key: &ServiceKey, service: &ServiceRecord) -> BTreeSet<Slot> {
    if service.completed_job_slots.is_empty()
        || service.desired_state != DesiredState::Run
        || !store.projects.is_awaited_to_complete(key)
    {
        return BTreeSet::new();
    }
    let mut slots = service.completed_job_slots.clone();
    // The slot may have been saved while another part of the cluster started a run, which then decides.
    for container in replica_containers(store, key) {
        if container.state.is_up() && container.matches_template(&service.template) {
            slots.remove(&container.slot);
        }
    }
    slots
}

/// The containers of a service that keep their replicas as completed, sorted by slot.
fn completed_containers<'a>(store: &'a Store, key: &ServiceKey) -> Vec<&'a Arc<ContainerRecord>> {
    let Some(service) = store.state.services().get(key) else { return vec![] };
    let Some(parsed) = store.projects.get(&key.project) else { return vec![] };
    let Some(spec) = parsed.spec.services.get(&key.service) else { return vec![] };
    if service.desired_state != DesiredState::Run
        || spec.deploy.mode.is_job()
        || spec.deploy.mode.is_global()
        || !replica_containers(store, key).any(|container| container.has_completed())
        || is_needed_beside_others(store, key, parsed)
    {
        return vec![];
    }
    // A server may also exit with status 0 when its machine shuts down, and must then be replaced.
    let outlives_its_node = store.projects.is_awaited_to_complete(key);
    let mut by_slot: BTreeMap<Slot, Vec<&Arc<ContainerRecord>>> = BTreeMap::new();
    for container in replica_containers(store, key) {
        by_slot.entry(container.slot).or_default().push(container);
    }
    let mut completed = vec![];
    for (slot, containers) in by_slot {
        if let [container] = containers[..]
            && slot.0 <= service.replicas
            && container.has_completed()
            && !reconcile::runs_or_will_run(container, service, spec)
            && (outlives_its_node || store.is_alive(container.node))
        {
            completed.push(container);
        }
    }
    completed
}

fn replica_containers<'a>(
    store: &'a Store,
    key: &ServiceKey,
) -> impl Iterator<Item = &'a Arc<ContainerRecord>> {
    store.containers.of_service(key).filter(|container| container.one_off.is_none())
}

/// Whether the containers of another service can only be created beside a container of this one, as with
/// `volumes_from`. It then runs again where they move to.
fn is_needed_beside_others(store: &Store, key: &ServiceKey, parsed: &ParsedProject) -> bool {
    let readers = parsed.readers_of(&key.service).iter();
    readers.filter_map(|name| parsed.spec.services.get(name)).any(|reader| {
        let is_linked = reader.container.links.iter().any(|(name, _)| *name == key.service);
        reconcile::shared_namespace_services(reader).contains(&key.service)
            || (is_linked && !store.state.uses_overlay(&key.project))
    })
}

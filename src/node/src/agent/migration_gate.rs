//! Lets a migration that has begun end by itself, and leaves the earlier version as it is until the migrations have
//! completed.
//!
//! A timeout, a signal and the fencing of a singleton stop a container without a step, so no hold delays them.

use fizz_cluster::state::{ContainerRecord, DesiredState, MovePhase};
use fizz_model::ServiceKey;
use fizz_reconcile::Plan;

use super::{
    hold::{Forbidden, Hold, Impact, Scope},
    single_replicas::is_of_stopped_replica,
};
use crate::{
    data::volumes::revert::reverts_in_progress,
    deployments::{init::init_container_of, lookup::removal_of},
    projects::version_facts::VersionFacts,
    store::Store,
    versions::progress::{UpdateWait, VersionProgress, end_of},
};

/// The holds on the services whose version is queued or migrating. Their rollouts wait by themselves, and can meanwhile
/// replace a lost container with one of the earlier version.
pub(super) fn waiting_versions(scope: &Scope<'_>, plan: &Plan) -> Vec<Hold> {
    let Some(progress) = VersionProgress::of(scope.store, scope.project) else { return vec![] };
    let mut holds = vec![];
    for service in scope.services {
        let Some(record) = scope.store.state.services().get(&scope.key(service)) else { continue };
        if let Some(wait) = progress.update_wait_of(service)
            && !plan.stuck.contains_key(service)
        {
            holds.push(Hold::of_service(service, Forbidden::Change, wait.describe()));
        }
        if progress.facts.transition.delays_start(service, record)
            && record.desired_state == DesiredState::Run
            && let Some(wait) = progress.wait_of(service)
        {
            let hold = Hold::of_service(service, Forbidden::WantedStart, wait.describe());
            holds.push(Hold { impact: Impact::NotReady, ..hold });
        }
    }
    holds
}

/// The holds that keep a migration from running again once the current version has dropped it. It would run beside the
/// migrations of that version, or after them.
pub(super) fn dropped_migrations(scope: &Scope<'_>, _: &Plan) -> Vec<Hold> {
    let store = scope.store;
    let Some(project) = store.projects.get(scope.project) else { return vec![] };
    let VersionFacts { transition, migrations, .. } = &*project.version;
    let mut holds = vec![];
    for service in scope.services.iter().filter(|service| transition.is_retiring(service)) {
        let key = scope.key(service);
        let record = store.state.services().get(&key);
        if !record.is_some_and(|record| migrations.has_template(service, record.template.hash)) {
            continue;
        }
        let awaited = UpdateWait::Removal.describe();
        let replicas = store.containers.of_service(&key).filter(|it| it.one_off.is_none());
        holds.extend(replicas.map(|it| Hold::of_container(it, Forbidden::Start, awaited.as_str())));
        holds.push(Hold::of_service(service, Forbidden::Record, awaited));
    }
    holds
}

/// The holds that keep a migration from starting while one of an earlier version runs. One that has completed before has no
/// rollout to wait in, but runs again when its version is restored.
pub(super) fn queued_migrations(scope: &Scope<'_>, _: &Plan) -> Vec<Hold> {
    let Some(progress) = VersionProgress::of(scope.store, scope.project) else { return vec![] };
    let Some(earlier) = progress.earlier().next() else { return vec![] };
    let awaited = UpdateWait::Queue(&earlier.service).describe();
    let containers = scope.store.containers.of_services(scope.project, scope.services);
    let queued = containers.filter(|container| {
        container.one_off.is_none()
            && progress.facts.migrations.contains(&container.service.service)
    });
    queued.map(|it| Hold::of_container(it, Forbidden::Start, awaited.as_str())).collect()
}

/// The holds that keep the running migrations, and the services that they depend on, from being stopped or moved.
pub(super) fn running_migrations(scope: &Scope<'_>, _: &Plan) -> Vec<Hold> {
    let store = scope.store;
    let Some(progress) = VersionProgress::of(store, scope.project) else { return vec![] };
    let mut holds = vec![];
    for migration in progress.running.iter().filter(|it| !must_stop_now(store, it)) {
        let key = &migration.service;
        let awaited = end_of(key);
        if scope.services.contains(&key.service) {
            holds.extend(second_runs(store, migration, &awaited));
        }
        let needed = progress.with_dependencies([&key.service].into_iter());
        for container in store.containers.of_services(scope.project, scope.services) {
            let is_needed = container.id == migration.id
                || (container.service != *key
                    && needed.contains(&container.service.service)
                    && container.one_off.is_none()
                    && container.is_serving()
                    && !must_stop_now(store, container));
            if is_needed && container.node == store.me {
                holds.push(Hold::of_container(container, Forbidden::Stop, awaited.as_str()));
            }
            let is_to_leave = waits_to_move(store, &container.service)
                || (is_needed && store.is_draining(container.node));
            if container.state.is_up() && is_to_leave {
                holds.push(Hold::of_container(container, Forbidden::Change, awaited.as_str()));
            }
        }
    }
    holds
}

/// The holds that keep a replica of a migration from running again beside its container, as on another node.
fn second_runs(store: &Store, migration: &ContainerRecord, awaited: &str) -> Vec<Hold> {
    let key = &migration.service;
    let is_global = store.projects.spec_of(key).is_some_and(|spec| spec.deploy.mode.is_global());
    let node = is_global.then_some(migration.node);
    let of_service = Hold::of_service(&key.service, Forbidden::Record, awaited);
    let of_replica = Hold { node, replica: Some(migration.slot), ..of_service };
    let others = store.containers.of_service(key).filter(|other| {
        other.id != migration.id && other.one_off.is_none() && of_replica.covers(other)
    });
    let mut holds: Vec<Hold> =
        others.map(|other| Hold::of_container(other, Forbidden::Start, awaited)).collect();
    holds.push(of_replica);
    holds
}

/// Whether a person has asked for the end of a container, with a command that means "now".
fn must_stop_now(store: &Store, container: &ContainerRecord) -> bool {
    let key = &container.service;
    let Some(record) = store.state.services().get(key) else { return true };
    let is_requested = match record.desired_state {
        DesiredState::Run => is_of_stopped_replica(store, container),
        DesiredState::Stop | DesiredState::RemoveContainers { .. } => true,
        // The rollback of a service removes its new init containers.
        DesiredState::DeleteService { .. } => !is_obsolete_init_container(store, key),
    };
    is_requested
        || removal_of(store, &key.project).is_some()
        || reverts_in_progress(store).any(|revert| revert.services.contains(key))
}

/// Whether a service is an init container that the current version of a running service lacks.
fn is_obsolete_init_container(store: &Store, key: &ServiceKey) -> bool {
    let service = init_container_of(store, key).and_then(|name| name.parse().ok());
    let Some(service) = service else { return false };
    let owner = ServiceKey { project: key.project.clone(), service };
    store.is_meant_to_run(&owner)
        && store
            .projects
            .spec_of(&owner)
            .is_some_and(|it| !it.init_containers.contains(&key.service))
}

/// Whether the data of a service is to move, and has not been stopped for that yet.
fn waits_to_move(store: &Store, key: &ServiceKey) -> bool {
    let mut moves = store.state.volumes().filter_map(|(_, volume)| volume.outgoing_move());
    moves.any(|moving| moving.phase == MovePhase::Precopy && moving.services.contains(key))
}

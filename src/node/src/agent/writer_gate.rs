//! Keeps a container from starting beside another writer of its data that is not in the same Compose file: a service that
//! is being removed, or the same service under another name.

use std::collections::BTreeSet;

use fizz_cluster::state::{ContainerRecord, DesiredState};
use fizz_model::{ContainerId, ServiceKey};
use fizz_reconcile::Plan;

use super::{
    hold::{Forbidden, Hold, Impact, Scope, start_reason},
    local_container::Operation,
    local_containers::LocalContainers,
};
use crate::{
    data::writers::{
        Access, accesses_of_container, accesses_of_service, or_all_of, second_writer_reason,
        should_run, written_by_both,
    },
    projects::renames::Rename,
    store::Store,
};

/// The holds on the starts that would add such a writer, and on the services that will wait until a person acts.
pub(super) fn second_writers(scope: &Scope<'_>, plan: &Plan) -> Vec<Hold> {
    let Scope { store, local, .. } = *scope;
    let Some(parsed) = store.projects.get(scope.project) else { return vec![] };
    let mut writers = Writers { local, store, renames: &parsed.renames, starting: vec![] };
    let mut holds = vec![];
    for (_, step) in plan.steps.iter().filter(|(_, step)| start_reason(step).is_some()) {
        let Some(container) = step.container().and_then(|id| store.state.container(id)) else {
            continue;
        };
        match writers.wait_of(container) {
            Some(awaited) => holds.push(Hold::of_container(container, Forbidden::Start, awaited)),
            None => writers.starting.push(container.id),
        }
    }
    if parsed.renames.is_empty() {
        return holds;
    }
    for service in scope.services {
        if let Some(reason) = writers.stuck_reason(&scope.key(service)) {
            holds.push(Hold {
                impact: Impact::NotReady,
                stuck: Some(reason.into()),
                ..Hold::of_service(
                    service,
                    Forbidden::Nothing,
                    "another writer of its data to stop",
                )
            });
        }
    }
    holds
}

/// The containers and services of a project that may write to data.
struct Writers<'a> {
    local: &'a LocalContainers,
    store: &'a Store,
    renames: &'a BTreeSet<Rename>,
    /// The containers that the same plan starts.
    starting: Vec<ContainerId>,
}

impl Writers<'_> {
    /// What a container must wait for before it starts.
    fn wait_of(&self, container: &ContainerRecord) -> Option<String> {
        let Some(own) = accesses_of_container(self.store, container) else {
            return Some("a definition that this node can read".to_owned());
        };
        if own.is_empty() {
            return None;
        }
        let mut containers = self.store.containers.of_project(&container.service.project);
        let removed = containers.find(|other| self.is_removed_writer(other, &own));
        let name = removed.map(|other| other.name.to_string()).or_else(|| {
            let mut rivals = self.rivals(&container.service, &own);
            rivals.next().map(|(rival, _)| rival.service.to_string())
        })?;
        Some(format!("{name} to stop, because it writes to the same data"))
    }

    /// Whether a container of a removed service may still write to any of this data.
    fn is_removed_writer(&self, other: &ContainerRecord, own: &[Access]) -> bool {
        match self.store.state.services().get(&other.service).map(|record| record.desired_state) {
            // The service was removed while this node was offline, so nothing tells what the container mounts.
            None => other.node == self.store.me && self.is_running(other),
            Some(DesiredState::DeleteService { .. }) => {
                or_all_of(accesses_of_container(self.store, other), own).iter().any(|data| {
                    data.is_written
                        && own.iter().any(|own| own.name == data.name)
                        && self.reaches(other, data)
                })
            }
            Some(
                DesiredState::Run | DesiredState::Stop | DesiredState::RemoveContainers { .. },
            ) => false,
        }
    }

    /// The services that keep one with these mounts from starting, each with the data that both write to.
    fn rivals<'s>(
        &'s self,
        key: &'s ServiceKey,
        own: &'s [Access],
    ) -> impl Iterator<Item = (ServiceKey, Access)> {
        self.renames.iter().filter_map(move |rename| {
            let service = rename.other_than(&key.service)?.clone();
            let rival = ServiceKey { project: key.project.clone(), service };
            // Otherwise the new service would take over while the old one restarts or fails over.
            let has_precedence = rename.old == rival.service && should_run(self.store, &rival);
            let claimed =
                has_precedence.then(|| or_all_of(accesses_of_service(self.store, &rival), own));
            let claimed = claimed.and_then(|others| written_by_both(own, &others).next().cloned());
            let data = claimed.or_else(|| {
                self.store.containers.of_service(&rival).find_map(|other| {
                    let others = or_all_of(accesses_of_container(self.store, other), own);
                    written_by_both(own, &others).find(|data| self.reaches(other, data)).cloned()
                })
            })?;
            Some((rival, data))
        })
    }

    /// Why a service cannot start for as long as another one should run, unless it is the one that has the data.
    fn stuck_reason(&self, key: &ServiceKey) -> Option<String> {
        let store = self.store;
        let is_paired = self.renames.iter().any(|rename| rename.other_than(&key.service).is_some());
        if !is_paired || !should_run(store, key) {
            return None;
        }
        let own = accesses_of_service(store, key)?;
        // A retiring service is removed without a person's help.
        let transition = &store.projects.get(&key.project)?.version.transition;
        let (rival, data) = self.rivals(key, &own).find(|(rival, _)| {
            should_run(store, rival) && !transition.is_retiring(&rival.service)
        })?;
        let has_data = store.containers.of_service(key).any(|container| {
            self.is_running(container)
                && accesses_of_container(store, container)
                    .iter()
                    .flatten()
                    .any(|own| own.name == data.name)
        });
        (!has_data)
            .then(|| second_writer_reason(key.service.as_str(), rival.service.as_str(), &data))
    }

    /// Whether a container runs with the same files that this node has under a name.
    fn reaches(&self, container: &ContainerRecord, data: &Access) -> bool {
        (container.node == self.store.me || data.is_on_network) && self.is_running(container)
    }

    /// Whether a container runs, or is being started.
    fn is_running(&self, container: &ContainerRecord) -> bool {
        if container.node != self.store.me {
            return container.state.is_up() && self.store.cluster.is_alive(container.node);
        }
        self.starting.contains(&container.id)
            || self.local.get(&container.id).is_some_and(|local| {
                local.alive || matches!(local.operation, Some(Operation::Launch | Operation::Start))
            })
    }
}

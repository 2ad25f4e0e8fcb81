//! Runs the containers that are assigned to this node, as the kubelet does: it applies the steps of `reconcile`, and
//! records what the runtime and the health checks report.
//!
//! The [`Store`] has the replicated state. [`gates`] lists the rules that make containers wait.

pub(super) mod addresses;
mod apply_steps;
mod batch;
mod bootstrap_gate;
mod claims;
mod container_links;
mod container_removal;
mod crash_loops;
mod dependency_gate;
mod fence;
mod gates;
mod group_gate;
mod group_memory;
mod health_checks;
mod hold;
mod image_mismatch;
mod interruptions;
mod ipv6_gate;
mod job;
mod local_container;
mod local_containers;
mod majority;
mod members;
mod migration_gate;
mod missing_containers;
mod network_connection;
mod observation;
mod once_gate;
mod one_off;
mod operations;
mod outside_stops;
mod partition_gate;
mod primary_checks;
mod primary_checker;
mod project_removal;
mod reboot_gate;
mod reconciliation;
mod records;
mod restored_migrations;
mod retirement;
mod rivals;
mod runtime_outage;
mod single_replicas;
mod singleton;
mod takeover_gate;
mod teardown;
mod undo_gate;
mod update_gate;
mod volume_gate;
mod waits;
mod writer_gate;

pub use local_container::RuntimeRequest;

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::Outage;
use fizz_model::{ContainerId, MonotonicTime, RuntimeId, WallTime};

use super::{
    Activity, CheckResult, Event, Now, Request,
    cluster::quorum::{Fence, Quorum},
    store::Store,
};
use crash_loops::CrashLoops;
use group_memory::GroupGate;
use local_containers::LocalContainers;
use majority::MajorityWatch;
use teardown::Teardowns;

/// The controller of this node's containers. Its state is not stored, as the runtime reports it again after a restart.
#[derive(Debug, Default)]
pub(super) struct ContainerAgent {
    containers: LocalContainers,
    teardowns: Teardowns,
    groups: GroupGate,
    crash_loops: CrashLoops,
    /// Whether this node is in contact with a majority of the nodes. Only then may it run singletons.
    quorum: Quorum,
    majority: MajorityWatch,
    fence: Fence,
    /// The containers that the fence has killed before this daemon started.
    fenced: Vec<RuntimeId>,
    /// Why containers may have ended without this node seeing it.
    outage: Option<Outage>,
}

impl ContainerAgent {
    /// The agent of a node that has just started.
    pub(super) fn new(store: &Store) -> Self {
        let mut agent = Self::default();
        agent.restore_addresses(store);
        agent
    }

    /// When the next timer is due.
    pub(super) fn next_wake(&self, store: &Store) -> Option<MonotonicTime> {
        let timers = [
            self.quorum.due(),
            self.majority.due(),
            self.containers.due(),
            self.teardowns.due(),
            store.runtime_failover_at(),
            store.addresses_due(),
        ];
        timers.into_iter().flatten().min()
    }

    /// Handles the timers that are due, and enqueues their projects.
    pub(super) fn handle_timers(&mut self, store: &mut Store, now: Now) {
        self.check_quorum(store, now);
        self.watch_majority(store, now);
        // Other members would take them for healthy for as long as the runtime needs to start.
        if store.cluster.is_joined() {
            self.end_containers_of_previous_boot(store, now);
        }
        self.fail_over_on_runtime_outage(store, now);
        for id in self.containers.take_due(now.monotonic) {
            store.enqueue_service_of(id);
        }
        let deployments = store.state.deployments();
        let due = self.teardowns.take_due(now.monotonic, |name| {
            deployments.get(name).is_some_and(|deployment| deployment.removal.is_some())
        });
        for project in due {
            store.work_queue.enqueue(&project);
        }
    }

    /// Starts the health checks and primary checks that are due.
    pub(super) fn start_checks(&mut self, store: &mut Store, now: Now) {
        let primary_checks = self.containers.start_primary_checks(&store.state, now.monotonic);
        store.pending_output.extend(primary_checks);
        store.pending_output.extend(self.containers.start_checks(&store.state, now.monotonic));
    }

    /// Ends the back-off of failed operations, as their cause may be gone.
    pub(super) fn retry_failed_operations(&mut self) {
        self.containers.retry_failed_operations();
    }

    /// Until when a container of this node has run: now, if it still does.
    pub(super) fn runs_until(&self, id: ContainerId, now: Now) -> Option<WallTime> {
        let container = self.containers.get(&id)?;
        Some(if container.alive { now.wall } else { container.ended_at })
    }

    /// The mesh address of a container.
    #[cfg(test)]
    pub(super) fn address_of(&self, id: ContainerId) -> Option<std::net::Ipv4Addr> {
        self.containers.get(&id)?.address
    }

    /// What is being done with each container, if anything: pulling, starting, waiting.
    pub(super) fn activities(&self, store: &Store) -> BTreeMap<ContainerId, Activity> {
        let mut activities = self.containers.activities();
        for wait in self.groups.waits() {
            activities.entry(wait.container).or_insert(Activity::Waiting(wait.awaited.clone()));
        }
        for (id, awaited) in store.last_published_status.waiting_containers() {
            activities.entry(*id).or_insert(Activity::Waiting(awaited.clone()));
        }
        activities
    }

    /// The last results of each container's health check.
    pub(super) fn checks(&self) -> BTreeMap<ContainerId, Arc<[CheckResult]>> {
        self.containers.checks()
    }
}

/// Enqueues the projects that an event on this machine affects, so that they are reconciled.
pub(super) fn enqueue_affected_projects(store: &mut Store, agent: &ContainerAgent, event: &Event) {
    match event {
        // The most frequent event of a node at rest changes nothing.
        Event::HealthChecked(container, Some(result))
            if result.passed && agent.is_known_healthy(store, *container) => {}
        Event::ContainersListed(..) | Event::RuntimeLost(_) | Event::RuntimeFound(_) => {
            store.work_queue.enqueue_all();
        }
        Event::ContainerObserved(container, _)
        | Event::OperationFinished(container, ..)
        | Event::HealthChecked(container, _)
        | Event::ImageMismatchFound(container)
        | Event::Requested(
            _,
            Request::StartAttached(container) | Request::Remove { container, .. },
        ) => store.enqueue_service_of(*container),
        Event::TornDown(project, _) => store.work_queue.enqueue(project),
        Event::Requested(..)
        | Event::RuntimeRequested(..)
        | Event::OperationProgressed(..)
        | Event::NodeInventory(_)
        | Event::DataReported(_)
        | Event::DiskFull(_)
        | Event::PreStopFailed(..)
        | Event::ContainerCreated(..)
        | Event::OciHookLost(_)
        | Event::Datagram(..)
        | Event::Persisted(_)
        | Event::WritesFetched(..)
        | Event::FetchEnded(..)
        | Event::KeyUnwrapped(..)
        | Event::SecretsLockKeyReceived(..)
        | Event::Underlay(_)
        | Event::ProbeMembers(_)
        | Event::MemberLocated(..)
        | Event::DuplicateFound(..)
        | Event::Reconnected(..)
        | Event::ClockConfirmed(_)
        | Event::IngressHealth(..)
        | Event::Ipv6SupportChanged(..)
        | Event::PrimaryChecked(..)
        | Event::Tick => {}
    }
}

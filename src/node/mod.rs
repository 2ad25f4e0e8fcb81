//! A member of the cluster as a value: events go in, effects come out.
//!
//! [`Node::handle`] is the whole orchestrator. It owns no clock, no socket, no file and no task: the daemon carries out
//! its effects and reports the results as events. After each event, the node reconciles the desired with the observed
//! state and starts the health checks that are due.

mod runtime_outage;
mod secrets;
mod secret_wrapping;
mod secrets_lock;
mod locking;
mod work_queue;
mod network_connection;
mod certificate_needs;
mod certificate_request;
mod certificates;
mod http_routes;
mod channel;
mod teardown;
mod cluster;
mod container_sync;
mod container_runtime;
mod gossip_io;
mod cron;
mod definition_cache;
mod decoding;
mod definition;
mod deploy;
mod effect;
mod event;
mod cluster_containers;
mod cluster_images;
mod data_location;
mod grants;
mod init;
mod intent;
mod advertised_resources;
mod job;
mod parsed_project;
mod local_container;
mod local_containers;
mod membership;
mod node_info;
mod migrate;
mod change_events;
mod outbox;
mod overlay;
mod own_record;
mod batch;
mod container_links;
mod addresses;
mod apply_steps;
mod placement_checks;
mod planned_services;
mod placement;
mod placements;
mod ports;
mod preflight;
mod completed_init;
mod parsed_model;
mod projects;
mod project_request;
mod quorum;
mod refusal;
mod request;
mod resource_conflicts;
mod response;
mod rollout;
mod reconciliation;
mod observation;
mod singleton;
mod standby;
mod node_cache;
#[cfg(test)]
mod tests;
mod gc;
mod gc_timers;
mod upgrade;
mod upgrade_request;
mod upgrade_turns;
mod view;
mod volume_events;
mod volume_gate;
mod volume_group;
mod volume_moves;
mod volume_request;
mod volume_restore;
mod volume_task_list;
mod volume_tasks;
mod volume_backups;
mod local_resources;
mod writes;
mod health_checks;

use std::{collections::BTreeMap, sync::Arc};

pub use crate::model::Now;
pub use advertised_resources::LocalResources;
pub use certificate_needs::{CertificateNeed, CertificateSource, Issuer, ORDER_TIME_MAX};
pub use certificate_request::{CertificateRequest, OrderError};
pub use certificates::CERTIFICATES;
pub use cluster::{ClusterConfig, MeshConfig};
pub use cluster_images::{CLUSTER_IMAGES, assigned_copies, retained_images, retained_templates};
pub use container_runtime::{NO_RUNTIME, RuntimeStatus};
pub use effect::{Activity, ApiEvent, Effect, EventSubject, Fetch, Launch, OpenVault};
pub use event::{Event, Failure, IngressHealth, Observation, ProbeResult, Underlay};
pub use http_routes::{HTTP_ROUTES, route_conflicts};
pub use parsed_model::ParsedModel;
pub use placements::Placements;
pub use preflight::FieldError;
pub use project_request::{
    DeployRequest, DownRequest, MigrateRequest, RemovedImages, RollbackRequest, RolloutVerb,
    RotateSecretRequest, RunRequest, ServiceVerb,
};
pub use refusal::Refusal;
pub use request::{AdmitRequest, KeyRotation, LockRequest, Request, RequestId};
pub use response::{
    DataLocation, DeploymentPlan, PlacementExplanation, PlannedAction, PlannedService,
    RequiredNode, Response,
};
pub use rollout::rollback_target;
pub use secrets::{
    NAMED_SECRETS, deployments_for_rotation, named_secrets, pin_secret_versions,
    secret_of_container, services_using_secret,
};
pub use upgrade::planned_upgrade;
pub use upgrade_request::{UpgradeRequest, UpgradeStart, UpgradeVerb};
pub use upgrade_turns::{Turn, UpgradeBlocker, UpgradeReadiness};
pub use view::{CheckResult, ClusterView, Contact, MemberStatus, Traffic, View};
pub use volume_backups::{BackupSource, ConfiguredBackup};
pub use volume_request::{VolumeAction, VolumeRequest, VolumeTask, kept_name};

use crate::{
    gossip::Input,
    model::{ContainerId, Moment, NodeId, NodeState, ProjectName, Random},
    state::{ClusterState, NodeRecord},
};
use advertised_resources::AdvertisedResources;
use change_events::ReportedState;
use cluster::Cluster;
use cluster_containers::ClusterContainers;
use container_runtime::ContainerRuntime;
use gc_timers::GcTimers;
use local_containers::LocalContainers;
use node_cache::NodeCache;
use outbox::Outbox;
use overlay::AddressAllocator;
use projects::Projects;
use quorum::Quorum;
use secrets_lock::SecretsLock;
use teardown::Teardowns;
use volume_task_list::VolumeTasks;
use work_queue::WorkQueue;

/// A member of the cluster.
///
/// Most of its fields are state machines that own their data. The node passes them events, and the replicated state
/// where they need it. None of them uses another's fields, or the node.
#[derive(Debug)]
pub struct Node {
    me: NodeId,
    /// This node's record as measured at its start, with its current address and writer id. Other fields have the
    /// current values of what else changes, such as the runtime.
    initial_record: NodeRecord,
    state: Arc<ClusterState>,
    random: Random,
    // The cluster.
    cluster: Cluster,
    secrets_lock: SecretsLock,
    quorum: Quorum,
    gc_timers: GcTimers,
    is_leaving: bool,
    projects: Projects,
    containers: ClusterContainers,
    node_cache: NodeCache,
    // This machine.
    runtime: ContainerRuntime,
    local_containers: LocalContainers,
    teardowns: Teardowns,
    advertised_resources: AdvertisedResources,
    volume_tasks: VolumeTasks,
    /// Allocates the addresses of this node's containers, if the node is in the mesh.
    address_allocator: Option<AddressAllocator>,
    // Pending work, and the output of the current step.
    work_queue: WorkQueue,
    last_reported: ReportedState,
    outbox: Outbox,
}

impl Node {
    /// A node that starts with the state from its disk. `initial_record` is its own record as measured now, `seed` the
    /// seed of its random choices. A deployment that this version cannot read is reported as stuck, and its containers
    /// stay as they are.
    #[must_use]
    pub fn new(me: NodeId, initial_record: NodeRecord, state: ClusterState, seed: u64) -> Self {
        let mut node = Self {
            me,
            advertised_resources: AdvertisedResources::new(
                me,
                &state,
                initial_record.local_resources.clone(),
            ),
            runtime: ContainerRuntime::new(initial_record.runtime.clone()),
            initial_record: NodeRecord { state: NodeState::Alive, ..initial_record },
            last_reported: ReportedState::from_state(&state),
            state: Arc::new(state),
            cluster: Cluster::default(),
            secrets_lock: SecretsLock::default(),
            gc_timers: GcTimers::default(),
            random: Random::new(seed),
            projects: Projects::default(),
            node_cache: NodeCache::default(),
            work_queue: WorkQueue::default(),
            containers: ClusterContainers::default(),
            local_containers: LocalContainers::default(),
            teardowns: Teardowns::default(),
            volume_tasks: VolumeTasks::default(),
            quorum: Quorum::default(),
            address_allocator: None,
            is_leaving: false,
            outbox: Outbox::default(),
        };
        let names: Vec<ProjectName> =
            node.state.deployments().iter().map(|(name, _)| name.clone()).collect();
        node.projects.mark_dirty(names);
        node.decode_changed_projects();
        let containers: Vec<ContainerId> =
            node.state.containers().map(|container| container.id).collect();
        for id in containers {
            node.update_cluster_container(id, Moment::default());
        }
        node.restore_addresses();
        node.mark_all_nodes_dirty();
        node
    }

    /// Makes the node a member of a cluster.
    #[must_use]
    pub fn with_cluster(mut self, config: ClusterConfig, now: Now) -> Self {
        let seed = self.random.next_u64();
        self.initial_record.incarnation = config.incarnation;
        if let Some(mesh) = config.mesh.clone() {
            let mesh_record = self.state.nodes().get(&self.me).and_then(|node| node.mesh.clone());
            self.address_allocator = Some(AddressAllocator::new(self.me, mesh, mesh_record));
        }
        self.cluster = Cluster::new(self.me, config, &self.state, seed, now);
        self.gc_timers = GcTimers::new(now.moment);
        self.mark_all_nodes_dirty();
        self.join_configured_cluster(now);
        self
    }

    /// Handles one event, and returns what the daemon is to do.
    pub fn handle(&mut self, event: Event, now: Now) -> Vec<Effect> {
        if event.leads_to_writes() && !self.cluster.may_write() {
            self.outbox.extend(self.cluster.defer(event));
            return self.take_effects(now);
        }
        let is_due = self.local_wake().is_some_and(|moment| moment <= now.moment);
        let mut needs_reconcile = self.apply_event(event, now) | is_due;
        let deferred = self.cluster.take_deferred_events();
        if !deferred.is_empty() {
            // Deferred reports of the runtime must be compared with the current definitions.
            self.decode_changed_projects();
        }
        for event in deferred {
            needs_reconcile |= self.apply_event(event, now);
        }
        // A step with thousands of writes has already taken long. The next step is due at once, and reconciles.
        if needs_reconcile && self.cluster.may_write() && !self.outbox.is_full() {
            self.reconcile_due(now);
        }
        self.run_gc(now);
        self.take_effects(now)
    }

    /// Applies an event. Returns whether a reconcile pass is needed.
    fn apply_event(&mut self, event: Event, now: Now) -> bool {
        self.enqueue_affected_projects(&event);
        match event {
            Event::Datagram(from, datagram) => return self.datagram_received(from, &datagram, now),
            Event::Persisted(durable_groups) => {
                self.cluster.mark_durable(durable_groups);
                return false;
            }
            Event::Fetched(from, writes) => {
                return self.handle_gossip(Input::Fetched(from, writes), now);
            }
            Event::FetchEnded(from, result) => {
                return self.handle_gossip(Input::FetchEnded(from, result), now);
            }
            Event::KeyUnwrapped(epoch, key) => {
                self.cluster.key_unwrapped(epoch, key);
                self.apply_lock_records();
            }
            // A key that does not open its lock is fetched again.
            Event::LockKey(lock, key) => drop(self.accept_lock_key(lock, key)),
            Event::Underlay(underlay) => self.underlay_changed(*underlay),
            Event::ProbeMembers(nodes) => {
                return self.handle_gossip(Input::ProbeMembers(nodes), now);
            }
            Event::IngressHealth(container, health) => {
                return self.ingress_health_changed(container, health, now);
            }
            Event::AnswersOverIpv6(container, answers) => {
                self.ipv6_support_changed(container, answers, now);
                return false;
            }
            Event::Tick if self.cluster.is_joined() => return self.handle_gossip(Input::Tick, now),
            Event::Tick => {}
            Event::Requested(id, request) => {
                self.decode_changed_projects();
                self.write_own_record(now);
                let response = self.handle_request(request, now);
                self.outbox.push(Effect::Reply(id, response));
            }
            Event::RuntimeFound(version) => self.runtime.found(&version),
            Event::ContainersListed(list, checks) => self.containers_listed(list, &checks, now),
            Event::LocalResources(resources) => self.local_resources_listed(resources),
            Event::RuntimeLost(reason) => self.runtime_lost(reason, now),
            Event::ContainerObserved(container, observation) => {
                self.container_observed(container, observation, now)
            }
            Event::OperationProgressed(id, activity) => self.operation_progressed(id, activity),
            Event::OperationFinished(container, result, observation) => {
                self.operation_finished(container, result, observation, now);
            }
            Event::TornDown(project, result) => self.teardown_finished(&project, result, now),
            Event::HealthChecked(container, result) => self.health_checked(container, result, now),
        }
        true
    }

    /// Enqueues the projects that an event on this machine affects.
    fn enqueue_affected_projects(&mut self, event: &Event) {
        match event {
            Event::ContainersListed(..) | Event::RuntimeLost(_) | Event::RuntimeFound(_) => {
                self.work_queue.enqueue_all();
            }
            Event::ContainerObserved(container, _)
            | Event::OperationProgressed(container, _)
            | Event::OperationFinished(container, ..)
            | Event::HealthChecked(container, _)
            | Event::Requested(
                _,
                Request::StartAttached(container) | Request::Remove { container, .. },
            ) => {
                if let Some(record) = self.state.container(*container) {
                    self.work_queue.enqueue(&record.service.project);
                }
            }
            Event::TornDown(project, _) => self.work_queue.enqueue(project),
            Event::Requested(..)
            | Event::LocalResources(_)
            | Event::Datagram(..)
            | Event::Persisted(_)
            | Event::Fetched(..)
            | Event::FetchEnded(..)
            | Event::KeyUnwrapped(..)
            | Event::LockKey(..)
            | Event::Underlay(_)
            | Event::ProbeMembers(_)
            | Event::IngressHealth(..)
            | Event::AnswersOverIpv6(..)
            | Event::Tick => {}
        }
    }

    /// Reconciles the desired with the observed state, and starts the health checks that are due.
    fn reconcile_due(&mut self, now: Now) {
        self.decode_due_projects(now);
        self.advertise_external_uses(now);
        self.check_quorum(now);
        self.fail_over_on_runtime_outage(now);
        for id in self.local_containers.take_due(now.moment) {
            if let Some(record) = self.state.container(id) {
                self.work_queue.enqueue(&record.service.project);
            }
        }
        let deployments = self.state.deployments();
        let is_removed = |name: &ProjectName| {
            deployments.get(name).is_some_and(|deployment| deployment.removal.is_some())
        };
        for project in self.teardowns.take_due(now.moment, is_removed) {
            self.work_queue.enqueue(&project);
        }
        self.update_members(now);
        self.update_addresses(now);
        self.reconcile_standby(now);
        self.reconcile_volumes(now);
        self.reconcile_projects(now);
        self.write_own_record(now);
        self.update_volume_tasks();
        self.outbox.extend(self.local_containers.start_checks(&self.state, now.moment));
    }

    /// When the next [`Event::Tick`] is due, unless another event comes before.
    #[must_use]
    pub fn next_wake(&self) -> Option<Moment> {
        self.local_wake().into_iter().chain(self.cluster.next_wake()).min()
    }

    /// The same without the gossip protocol.
    fn local_wake(&self) -> Option<Moment> {
        // A stale node cache is refreshed at once: if this node's own record was the last write, no other event may
        // come to refresh it.
        let cache_refresh = self.node_cache.is_due().then_some(Moment(0));
        let reconcile_pass = self.work_queue.next_due().into_iter().chain(cache_refresh).min();
        // A node that may not write yet reconciles nothing.
        let reconcile_pass = reconcile_pass.filter(|_| self.cluster.may_write());
        let timers = self.quorum.due().into_iter().chain(self.runtime_failover_at());
        let timers = timers.chain(self.addresses_due());
        timers
            .chain(self.local_containers.due())
            .chain(self.teardowns.due())
            .chain(reconcile_pass)
            .min()
    }

    /// The replicated state, including writes that are not durable yet.
    #[must_use]
    pub fn state(&self) -> &Arc<ClusterState> {
        &self.state
    }

    /// An immutable snapshot for readers.
    #[must_use]
    pub fn view(&self) -> View {
        View {
            me: self.me,
            state: self.state.clone(),
            projects: self
                .projects
                .iter()
                .map(|(name, parsed)| (name.clone(), parsed.spec.clone()))
                .collect(),
            template_specs: self
                .projects
                .iter()
                .flat_map(|(_, parsed)| parsed.routed_templates())
                .collect(),
            activities: self.local_containers.activities(),
            checks: self.local_containers.checks(),
            stuck: self.last_reported.stuck().clone(),
            ready: self.last_reported.ready().clone(),
            runtime: self.runtime.status().clone(),
            address_plan: self.address_allocator.as_ref().map(AddressAllocator::plan),
            cluster: self.cluster.view(),
            lock_keys: self.secrets_lock.keys().clone(),
            volume_tasks: self.volume_tasks.current().to_vec(),
        }
    }

    /// Ends a step and returns its effects, the writes first.
    fn take_effects(&mut self, now: Now) -> Vec<Effect> {
        self.enqueue_resource_contenders();
        self.update_members(now);
        let writes = self.outbox.take_announced();
        if !writes.is_empty() {
            self.handle_gossip(Input::Wrote(writes), now);
        }
        if std::mem::take(&mut self.is_leaving) {
            self.announce_departure(now);
        }
        if let Some(group) = self.outbox.group_number() {
            if !self.cluster.is_joined() {
                // Without other members, tombstones are not needed.
                let update = self.state_mut().collect_tombstones(&BTreeMap::new());
                if !update.is_empty() {
                    self.outbox.persist(update);
                }
            }
            self.cluster.add_pending_group(group, &self.state);
        }
        self.outbox.flush()
    }
}

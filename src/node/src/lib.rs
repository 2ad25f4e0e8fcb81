//! A node of the cluster as a sans-I/O state machine: events go in, effects come out.
//!
//! [`Node::handle`] is the whole orchestrator. It owns no clock, no socket, no file and no task: the daemon carries out
//! its effects and reports the results as events. After each event, the node reconciles the desired with the observed
//! state and starts the health checks that are due.

mod access_tokens;
mod agent;
mod certificates;
mod cluster;
mod cluster_images;
mod console;
mod single_sign_on;
mod data;
mod deployments;
mod dispatch;
pub mod dns;
mod effect;
mod ended;
mod event;
mod engine_warnings;
mod failed_hooks;
mod federation;
pub mod floating;
mod former_addresses;
mod gc;
mod groups;
pub mod health;
mod host;
mod membership;
mod nature;
mod notices;
mod notifications;
mod overlap;
mod placement;
mod preflight;
mod projects;
pub mod reboot;
mod refusal;
mod rehearsal;
mod request;
mod response;
mod secrets;
pub mod sources;
mod standing;
mod store;
mod timekeeping;
mod trial_launch;
mod upgrade;
mod versions;
mod view;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc};

pub use agent::RuntimeRequest;
pub use certificates::{
    needs::{CertificateSource, HttpsHost, Issuer, ORDER_TIME_MAX},
    requests::CERTIFICATES,
};
pub use cluster::{ClusterConfig, MeshConfig, keys::is_cluster_key_replicated, quorum::Fence};
pub use cluster_images::{
    CLUSTER_IMAGES, images_to_replicate, retained_images, retained_templates,
};
pub use data::{
    bindings::ReplicaDirectories,
    findings::{AnonymousMounts, DataReport, DataSurvey},
    loss::{describe_data, describe_loss, describe_outdated_copy, explain_loss, ways_out_of_loss},
    members::group_volume::GroupVolume,
    plan::rollback::{KeptSnapshot, last_version_with_data, snapshots_of_version},
    volumes::{
        backup_schedule::{BackupPlan, OwnBackup, ScheduleProgress, plan_backups},
        backups::{BackupSource, ConfiguredBackup},
        standby_specs::standby_copy_warning,
    },
};
pub use deployments::{
    http_routes::{HTTP_ROUTES, ROUTE_FILTERS, route_conflicts},
    identity::{ENGINE_NETWORKS, PLACEHOLDERS, SECRET_VARIABLES},
    live_settings::has_other_settings,
    rollout::rollback_target,
};
pub use effect::{
    Activity, ApiEvent, BaseLaunch, Effect, EventSubject, Fetch, Launch, SetSecretsKey,
};
pub use ended::Outcome;
pub use event::{Event, Failure, HealthCheckResult, IngressHealth, Observation, Underlay};
pub use federation::{events::FederationSnapshot, requests::check_new_neighbour, view::LinkState};
pub use fizz_cluster::state::OrderError;
pub use fizz_model::Now;
pub use fizz_model::{copied_data_name, copies_name};
pub use fizz_reconcile::UNHEALTHY_TIME_MAX;
pub use groups::status::{GroupStatus, GroupWait, SharedFate};
pub use host::{advertised_inventory::NodeInventory, container_runtime::RuntimeStatus};
pub use notifications::NOTIFICATIONS;
pub use preflight::FieldError;
pub use projects::{
    parsed_compose::ParsedCompose, placements::Placements, transition::deployed_services,
    transitive_dependents, version_facts::VersionFacts,
};
pub use refusal::Refusal;
pub use request::{
    AdmitNodeRequest, KeyRotation, LockRequest, Request, RequestId,
    certificate::CertificateRequest,
    channel::{ChannelAction, ChannelRequest},
    federation::{FederationRequest, GatewayStatus},
    project::{
        DeployRequest, DownRequest, MigrateToMeshRequest, RemovedImages, RollbackRequest,
        RolloutVerb, RotateSecretRequest, RunRequest, ServiceVerb,
    },
    record::{CustomCheck, RecordCheck, RecordRequest},
    upgrade::{UpgradeRequest, UpgradeStart, UpgradeVerb},
    volume::{Replica, VolumeAction, VolumeRequest, VolumeTask, leftover_data_name},
};
pub use response::{
    DataChange, DataEffect, DataLocation, DeploymentPlan, NodeBoundService, PlacementExplanation,
    PlannedAction, PlannedService, ReplaceReason, Response, RolledBack,
};
pub use secrets::{
    mounts::{
        deployments_for_rotation, external_secret, external_secrets, pin_secret_versions,
        secret_of_container, services_using_secret,
    },
    wrapping::EXTERNAL_SECRETS,
};
pub use standing::{Lockout, Reconnect, Standing};
pub use upgrade::{
    order::{UpgradeBlocker, UpgradeReadiness, UpgradeStep},
    requests::planned_upgrade,
};
pub use versions::{CurrentStage, VersionStage};
pub use view::{
    BaseView, CheckResult, ClusterView, LastContact, MemberStatus, NodeView, Spreading,
    TopologyChange, Traffic,
};

use fizz_cluster::{
    gossip::Input,
    state::{ClusterState, NodeRecord, Outage},
};
use fizz_model::{MonotonicTime, NodeId, ProjectName, ProvenTime, RuntimeId, ServiceKey};

use agent::{
    ContainerAgent,
    addresses::{ingress_health_changed, underlay_changed},
    enqueue_affected_projects,
};
use data::volumes::VolumeController;
use gc::GarbageCollector;
use host::address_allocator::AddressAllocator;
use placement::{prefetch::ImagePrefetcher, spreading::ReplicaSpreader};
use store::Store;
use timekeeping::Timekeeper;

/// A node. It only dispatches events to its controllers, which own their fields and get the store as an argument.
#[derive(Debug)]
pub struct Node {
    store: Store,
    agent: ContainerAgent,
    volumes: VolumeController,
    gc: GarbageCollector,
    timekeeper: Timekeeper,
    prefetcher: ImagePrefetcher,
    spreader: ReplicaSpreader,
    /// Whether the node leaves its cluster once the current event is handled.
    is_leaving: bool,
}

impl Node {
    /// A node that starts with the state from its disk. `startup_record` is its own record as measured now, `seed` the
    /// seed of its random choices. A deployment that this Fizz release cannot read is reported as stuck, and its
    /// containers stay as they are.
    #[must_use]
    pub fn new(me: NodeId, startup_record: NodeRecord, state: ClusterState, seed: u64) -> Self {
        let store = Store::new(me, startup_record, state, seed);
        Self {
            agent: ContainerAgent::new(&store),
            store,
            volumes: VolumeController::default(),
            gc: GarbageCollector::default(),
            timekeeper: Timekeeper::default(),
            prefetcher: ImagePrefetcher::default(),
            spreader: ReplicaSpreader::default(),
            is_leaving: false,
        }
    }

    /// Tells the node that its machine has rebooted since the daemon last ran.
    #[must_use]
    pub fn after_reboot(mut self) -> Self {
        self.agent.note_outage(Outage::Machine);
        self.spreader.note_reboot();
        self
    }

    /// Tells the node which containers its [`Fence`] has killed since the daemon last ran.
    #[must_use]
    pub fn with_fenced_containers(mut self, containers: Vec<RuntimeId>) -> Self {
        self.agent.note_fenced(containers);
        self
    }

    /// When this node's singletons must be killed, if the node does not say otherwise before.
    #[must_use]
    pub fn fence(&self) -> &Fence {
        self.agent.fence()
    }

    /// Tells the node which time was proven when the daemon last ran. Otherwise it believes its clock at first.
    #[must_use]
    pub fn with_proven_time(mut self, time: ProvenTime) -> Self {
        self.store.proven_time = Some(time);
        self
    }

    /// Makes the node a member of a cluster.
    #[must_use]
    pub fn with_cluster(mut self, config: ClusterConfig, now: Now) -> Self {
        self.store.join(config, now);
        self.gc = GarbageCollector::new(now.monotonic);
        self
    }

    /// Handles one event, and returns what the daemon is to do.
    pub fn handle(&mut self, event: Event, now: Now) -> Vec<Effect> {
        // After a start, a node in a cluster defers writes until it has synced with its peers.
        if event.leads_to_writes() && !self.store.cluster.may_write() {
            self.store.pending_output.extend(self.store.cluster.defer(event));
            return self.take_effects(now);
        }
        self.timekeeper.run(&mut self.store, now);
        let is_due = self.local_wake().is_some_and(|wake| wake <= now.monotonic);
        let mut needs_reconcile = self.apply_event(event, now) | is_due;
        let deferred = self.store.cluster.take_deferred_events();
        if !deferred.is_empty() {
            // Deferred reports of the runtime must be compared with the current definitions.
            self.store.decode_changed_projects();
        }
        for event in deferred {
            needs_reconcile |= self.apply_event(event, now);
        }
        // An event that has caused thousands of writes leaves reconciling to the next tick, which is due at once.
        if needs_reconcile && self.store.cluster.may_write() && !self.store.pending_output.is_full()
        {
            self.reconcile_due(now);
        }
        self.gc.run_gc(&mut self.store, &mut self.agent, now);
        self.take_effects(now)
    }

    /// Applies an event. Returns whether a reconcile pass is needed.
    fn apply_event(&mut self, event: Event, now: Now) -> bool {
        let Self { store, agent, .. } = self;
        enqueue_affected_projects(store, agent, &event);
        match event {
            Event::Datagram(from, datagram) => {
                return store.datagram_received(from, &datagram, now);
            }
            Event::Persisted(durable_seq) => {
                store.cluster.mark_durable(durable_seq);
                return false;
            }
            Event::WritesFetched(from, writes) => {
                return store.handle_gossip(Input::Fetched(from, writes), now);
            }
            Event::FetchEnded(from, result) => {
                return store.handle_gossip(Input::FetchEnded(from, result), now);
            }
            Event::ClockConfirmed(reading) => {
                store.confirm_clock(reading);
                return false;
            }
            Event::Reconnected(from, whole_state, last_datagram) => {
                return store.reconnected(from, whole_state, last_datagram, now);
            }
            Event::KeyUnwrapped(epoch, key) => {
                store.cluster.key_unwrapped(epoch, key);
                store.apply_secrets_lock_records();
            }
            // The key of `fizz secret lock`, which is held in memory only. A wrong one is discarded and fetched again.
            Event::SecretsLockKeyReceived(lock, key) => drop(self.accept_lock_key(lock, key)),
            // The underlay is the physical network that carries the mesh.
            Event::Underlay(underlay) => underlay_changed(store, *underlay),
            Event::ProbeMembers(nodes) => return store.probe_members(nodes, now),
            Event::MemberLocated(node, address) => return store.member_located(node, address, now),
            Event::DuplicateFound(node, address) => store.duplicate_found(node, address, now),
            // The load balancer of published ports has seen a container accept, refuse or ignore a connection.
            Event::IngressHealth(container, health) => {
                return ingress_health_changed(store, container, health, now);
            }
            Event::Ipv6SupportChanged(container, accepts_ipv6) => {
                agent.ipv6_support_changed(store, container, accepts_ipv6, now);
                return false;
            }
            Event::Tick if store.cluster.is_joined() => {
                return store.handle_gossip(Input::Tick, now);
            }
            Event::Tick => {}
            Event::Requested(id, request) => {
                store.decode_changed_projects();
                store.write_own_record(now);
                let response = self.handle_request(request, now);
                self.store.pending_output.push(Effect::Reply(id, response));
            }
            Event::RuntimeFound(version) => store.host.runtime.found(&version),
            Event::ContainersListed(list, image_health_checks) => {
                agent.withdraw_fenced(store, &list, now);
                agent.containers_listed(store, list, &image_health_checks, now)
            }
            // The volumes, images, devices and taken ports of this machine.
            Event::NodeInventory(resources) => store.inventory_listed(resources),
            Event::DataReported(report) => {
                data::report::data_reported(
                    store,
                    *report,
                    |container| agent.runs_until(container, now),
                    now,
                );
            }
            Event::DiskFull(is_full) => store.host.has_full_disk = is_full,
            Event::PreStopFailed(id, reason) => failed_hooks::report(store, id, &reason, now),
            Event::ContainerCreated(id, warnings) => {
                engine_warnings::report(store, id, &warnings, now)
            }
            Event::OciHookLost(id) => agent.oci_hook_lost(id),
            Event::RuntimeLost(reason) => agent.runtime_lost(store, reason, now),
            Event::RuntimeRequested(container, request) => {
                agent.runtime_requested(store, container, request);
                return false;
            }
            Event::ContainerObserved(container, observation) => {
                agent.container_observed(store, container, observation, now)
            }
            Event::OperationProgressed(id, activity) => {
                agent.operation_progressed(store, id, activity)
            }
            Event::OperationFinished(container, result, observation) => {
                agent.operation_finished(store, container, result, observation, now);
            }
            Event::ImageMismatchFound(id) => agent.image_mismatch_found(store, id, now),
            Event::TornDown(project, result) => {
                agent.teardown_finished(store, &project, result, now)
            }
            Event::HealthChecked(id, result) => agent.health_checked(store, id, result, now),
            Event::PrimaryChecked(id, result) => agent.primary_checked(store, id, result, now),
        }
        true
    }

    /// Reconciles the desired with the observed state, and starts the health checks that are due.
    fn reconcile_due(&mut self, now: Now) {
        let Self { store, agent, volumes, prefetcher, spreader, .. } = self;
        // After parsing a large project, reconciling is left to the next event.
        let may_reconcile_projects = store.decode_due_projects(now);
        store.advertise_taken_ports_and_container_names(now);
        agent.handle_timers(store, now);
        store.update_members(now);
        agent.update_addresses(store, now);
        data::volumes::unneeded_owners::remove_unneeded_owners(store, agent, now);
        // Standby copies are copies of local volumes on other nodes, for failover.
        volumes.reconcile_standby_copies(store, agent, now);
        volumes.reconcile_volumes(store, now);
        groups::remove_obsolete_records(store, now);
        failed_hooks::remove_obsolete_notices(store, now);
        data::members::lost_members::replace_lost_members(store, now);
        if may_reconcile_projects {
            agent.reconcile_projects(store, now);
            prefetcher.prefetch_images(store, now);
            spreader.spread_replicas(store, now);
        }
        store.write_own_record(now);
        // The copies, moves and deletions of volumes that the daemon is to carry out.
        volumes.update_volume_tasks(store, agent);
        agent.start_checks(store, now);
    }

    /// When the next [`Event::Tick`] is due, unless another event comes before.
    #[must_use]
    pub fn next_wake(&self) -> Option<MonotonicTime> {
        self.local_wake().into_iter().chain(self.store.cluster.next_wake()).min()
    }

    /// Like [`Self::next_wake`], without the timers of the gossip protocol.
    fn local_wake(&self) -> Option<MonotonicTime> {
        let timers = [
            self.agent.next_wake(&self.store),
            self.store.next_reconcile(),
            self.spreader.next_wake(),
        ];
        timers.into_iter().flatten().min()
    }

    /// The replicated state, including writes that are not durable yet.
    #[must_use]
    pub fn state(&self) -> &Arc<ClusterState> {
        &self.store.state
    }

    /// The placements of a project from this node's last reconcile pass. The simulation tests check that all nodes
    /// agree.
    #[must_use]
    pub fn placements(&self, project: &ProjectName) -> Option<&Placements> {
        self.store.projects.placements(project)
    }

    /// Computes the placements of a project.
    #[must_use]
    pub fn place(&self, project: &ProjectName, now: Now) -> Placements {
        placement::services::place(&self.store, project, now)
    }

    /// An immutable snapshot for readers.
    #[must_use]
    pub fn view(&self) -> NodeView {
        let Self { store, agent, volumes, .. } = self;
        let base = BaseView {
            me: store.me,
            state: store.state.clone(),
            projects: store
                .projects
                .iter()
                .map(|(name, parsed)| (name.clone(), parsed.spec.base.clone()))
                .collect(),
            old_specs_with_routes: store
                .projects
                .iter()
                .flat_map(|(_, parsed)| parsed.old_specs_with_routes())
                .collect(),
            activities: agent.activities(store),
            checks: agent.checks(),
            stuck: store.last_published_status.stuck().clone(),
            ready: store.last_published_status.ready().clone(),
            without_data: store.last_published_status.without_data().clone(),
            runtime: store.host.runtime.status().clone(),
            address_plan: store.host.address_allocator.as_ref().map(AddressAllocator::plan),
            cluster: store.cluster.view(),
            lock_keys: store.secrets_lock.keys().clone(),
            volume_tasks: volumes.tasks().to_vec(),
            services_on_one_node: self.spreader.services_on_one_node().clone(),
            groups: agent.group_statuses(store),
        };
        NodeView {
            base,
            missing_replicas: self.missing_replicas(),
            proven_time: store.proven_time,
            lagging_members: store.cluster.lagging_members(),
            extensions: store
                .projects
                .iter()
                .map(|(name, parsed)| (name.clone(), parsed.spec.extension.clone()))
                .collect(),
            old_extensions: store
                .projects
                .iter()
                .flat_map(|(_, parsed)| parsed.old_extensions())
                .collect(),
            old_resources: store.projects.iter().flat_map(|(_, it)| it.old_resources()).collect(),
            version_facts: store
                .projects
                .iter()
                .map(|(name, parsed)| (name.clone(), Arc::clone(&parsed.version)))
                .collect(),
        }
    }

    /// [`NodeView::missing_replicas`], without the rest of a view.
    #[must_use]
    pub fn missing_replicas(&self) -> BTreeMap<ServiceKey, Arc<str>> {
        let missing = self.store.last_published_status.missing_replicas();
        missing.map(|(key, reason)| (key.clone(), reason.clone())).collect()
    }

    /// Ends the handling of an event and returns its effects, the writes first.
    fn take_effects(&mut self, now: Now) -> Vec<Effect> {
        self.store.gossip_writes(now);
        if std::mem::take(&mut self.is_leaving) {
            self.store.announce_departure(now);
        }
        self.store.flush()
    }
}

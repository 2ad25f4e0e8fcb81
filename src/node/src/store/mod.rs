//! This node's replica of the cluster's state: how it is written and replicated, and the indexes that follow from it.
//!
//! Every write, local or by gossip, updates the indexes, enqueues the projects that it affects, and adds its effects to
//! the pending output. The store knows nothing of the controllers that use it.
//!
//! A *step* is the handling of one event. The *pending output* collects the step's writes and effects.

mod anonymous_volumes;
pub(super) mod change_events;
pub(super) mod cluster_containers;
mod data_events;
mod decoding;
pub(super) mod gossip;
mod local_resources;
pub(super) mod node_cache;
mod node_info;
pub(super) mod pending_output;
mod own_record;
pub(super) mod reconcile_scope;
mod resource_conflicts;
pub(super) mod services;
mod volume_events;
pub(super) mod work_queue;
mod writes;

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::{
    gossip::Input,
    state::{Change, ClusterState, DesiredState, NodeRecord},
};
use fizz_model::{ContainerId, MonotonicTime, NodeId, ProjectName, ProvenTime, Random, ServiceKey};

use super::{
    Effect, Now,
    cluster::{Cluster, ClusterConfig},
    host::{Host, address_allocator::AddressAllocator},
    projects::Projects,
    secrets::lock::SecretsLock,
};
use anonymous_volumes::AnonymousVolumes;
use change_events::ReportedState;
use cluster_containers::ClusterContainers;
use node_cache::NodeCache;
use pending_output::PendingOutput;
use work_queue::WorkQueue;

/// What all controllers of a node read, and where they write to.
#[derive(Debug)]
pub(super) struct Store {
    pub(super) me: NodeId,
    pub(super) host: Host,
    pub(super) random: Random,
    pub(super) proven_time: Option<ProvenTime>,
    // The replicated state, and the members and keys that it is shared with.
    pub(super) state: Arc<ClusterState>,
    pub(super) cluster: Cluster,
    pub(super) secrets_lock: SecretsLock,
    // Indexes of the state.
    pub(super) projects: Projects,
    pub(super) containers: ClusterContainers,
    pub(super) node_cache: NodeCache,
    pub(super) anonymous_volumes: AnonymousVolumes,
    // Pending work, and the output of the current step.
    pub(super) work_queue: WorkQueue,
    pub(super) last_published_status: ReportedState,
    pub(super) pending_output: PendingOutput,
    /// The writes of a [rehearsal](crate::rehearsal) in progress. They change `state`, but no index.
    pub(super) rehearsed: Option<Vec<Change>>,
}

impl Store {
    /// Indexes the state from the disk. `measured` is this node's own record as measured now.
    pub(super) fn new(me: NodeId, measured: NodeRecord, state: ClusterState, seed: u64) -> Self {
        let mut store = Self {
            me,
            host: Host::new(me, measured, &state),
            random: Random::new(seed),
            proven_time: None,
            last_published_status: ReportedState::from_state(&state),
            anonymous_volumes: AnonymousVolumes::from_state(&state),
            state: Arc::new(state),
            cluster: Cluster::default(),
            secrets_lock: SecretsLock::default(),
            projects: Projects::default(),
            containers: ClusterContainers::default(),
            node_cache: NodeCache::default(),
            work_queue: WorkQueue::default(),
            pending_output: PendingOutput::default(),
            rehearsed: None,
        };
        let names: Vec<ProjectName> =
            store.state.deployments().iter().map(|(name, _)| name.clone()).collect();
        store.projects.mark_dirty(names);
        store.decode_changed_projects();
        let containers: Vec<ContainerId> =
            store.state.containers().map(|container| container.id).collect();
        for id in containers {
            store.update_cluster_container(id, MonotonicTime::default());
        }
        store.mark_all_nodes_dirty();
        store
    }

    /// Starts to replicate the state with the members of a cluster.
    pub(super) fn join(&mut self, config: ClusterConfig, now: Now) {
        let seed = self.random.next_u64();
        // The incarnation grows with each start of the daemon.
        self.host.startup_record.incarnation = config.incarnation;
        if let Some(mesh) = config.mesh.clone() {
            let mesh_record = self.state.nodes().get(&self.me).and_then(|node| node.mesh.clone());
            self.host.address_allocator = Some(AddressAllocator::new(self.me, mesh, mesh_record));
        }
        self.cluster = Cluster::new(self.me, config, &self.state, seed, now);
        self.mark_all_nodes_dirty();
        self.join_configured_cluster(now);
    }

    /// When the next reconcile pass is due. A node reconciles nothing until it has synced its state after a start.
    pub(super) fn next_reconcile(&self) -> Option<MonotonicTime> {
        // A stale node cache is refreshed at once: if this node's own record was the last write, no other event may
        // come to refresh it.
        let cache_refresh = self.node_cache.is_due().then_some(MonotonicTime(0));
        let due = self.work_queue.next_due().into_iter().chain(cache_refresh).min();
        if self.cluster.may_write() { due } else { None }
    }

    /// Passes the writes of this step to the gossip protocol.
    pub(super) fn gossip_writes(&mut self, now: Now) {
        self.enqueue_projects_waiting_for_resources();
        self.update_members(now);
        let writes = self.pending_output.take_writes_to_gossip();
        if !writes.is_empty() {
            self.handle_gossip(Input::Wrote(writes), now);
        }
    }

    /// Returns the effects of this step, the writes first.
    pub(super) fn flush(&mut self) -> Vec<Effect> {
        if let Some(batch) = self.pending_output.write_batch_seq() {
            if !self.cluster.is_joined() {
                // Without other members, tombstones are not needed.
                let update = self.state_mut().collect_tombstones(&BTreeMap::new());
                if !update.is_empty() {
                    self.pending_output.persist(update);
                }
            }
            self.cluster.add_pending_batch(batch, &self.state);
        }
        self.pending_output.flush()
    }

    /// Whether a service exists, and is neither stopped nor being removed. It may have no replicas.
    pub(crate) fn is_meant_to_run(&self, key: &ServiceKey) -> bool {
        self.state.services().get(key).is_some_and(|it| it.desired_state == DesiredState::Run)
    }
}

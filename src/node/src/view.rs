//! An immutable snapshot of a node for readers such as the API. The daemon takes a new one after each change.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    ops::{Deref, DerefMut},
    sync::Arc,
};

use fizz_cluster::{
    gossip::{Epoch, Keyring, RejectReason},
    secrets::{self, LockKeys, VaultError, WrappingKeys},
    state::{AdvertisedRuntime, ClusterState, ContainerRecord, SealedSecret},
    topology::{AddressLayout, Primaries, TemplateSpecs, TopologyInputs},
};
use fizz_model::{
    ContainerId, Millis, MonotonicTime, NodeId, NodeState, ProjectName, ProvenTime, ServiceKey,
    TemplateHash, WallTime,
    spec::{ExtendedProject, ProjectExtension, ProjectSpec, ServiceExtension},
};
use rpds::RedBlackTreeSetSync;

use super::{Activity, GroupStatus, RuntimeStatus, VersionFacts, VolumeTask};

/// An immutable snapshot of a node for readers. It also has the fields and methods of its [`BaseView`].
#[derive(Clone, Debug)]
pub struct NodeView {
    /// The fields that the library has released.
    pub base: BaseView,
    /// The services with a replica that waits and has no container, with the reasons. What a container waits for is in
    /// [`BaseView::activities`].
    pub missing_replicas: BTreeMap<ServiceKey, Arc<str>>,
    /// The members that have lacked writes for [`fizz_cluster::gossip::LAG_MAX`], each with a member that has them.
    pub lagging_members: BTreeMap<NodeId, NodeId>,
    /// The time that has certainly been reached. `None` until the node has read its clock.
    pub proven_time: Option<ProvenTime>,
    /// The extension of each spec in [`BaseView::projects`].
    pub extensions: BTreeMap<ProjectName, Arc<ProjectExtension>>,
    /// The extensions of earlier templates that differ from the current ones, as containers of these may still run.
    pub old_extensions: BTreeMap<(ServiceKey, TemplateHash), Arc<ServiceExtension>>,
    /// The services that keep configs or other resources of an earlier deployment, as after their own rollback. Each has a
    /// project with those.
    pub old_resources: BTreeMap<ServiceKey, Arc<ProjectSpec>>,
    /// What the stage of each project's current version follows from.
    pub version_facts: BTreeMap<ProjectName, Arc<VersionFacts>>,
}

impl NodeView {
    /// The spec of a deployment with its extension.
    #[must_use]
    pub fn extended_project(&self, name: &ProjectName) -> Option<ExtendedProject> {
        Some(ExtendedProject {
            base: Arc::clone(self.projects.get(name)?),
            extension: self.extensions.get(name).cloned().unwrap_or_default(),
        })
    }

    /// The inputs of this node's topology. Unlike those of the base, they have the extensions, which the DNS zone needs.
    #[must_use]
    pub fn topology_inputs(&self, plan: AddressLayout) -> TopologyInputs {
        TopologyInputs { extensions: self.extensions.clone(), ..self.base.topology_inputs(plan) }
    }

    /// The extension of the template that a container runs. `None` if its project is not decoded.
    #[must_use]
    pub fn extension_of(&self, container: &ContainerRecord) -> Option<&ServiceExtension> {
        let key = &container.service;
        match self.old_extensions.get(&(key.clone(), container.template_hash)) {
            Some(old) => Some(old),
            None => Some(self.extensions.get(&key.project)?.of(&key.service)),
        }
    }

    /// The content of a service's `x-fizz.error_page`.
    #[must_use]
    pub fn error_page(&self, key: &ServiceKey) -> Option<&[u8]> {
        let config = self.extensions.get(&key.project)?.of(&key.service).error_page.as_ref()?;
        let project = self.old_resources.get(key).or_else(|| self.projects.get(&key.project))?;
        project.configs.get(config)?.content.as_deref()
    }

    /// Whether another view has the same topology, the same states of members, services and the runtime, and the same
    /// work in progress. Tasks that wait for a new view wait for one of these.
    #[must_use]
    pub fn has_same_decisions(&self, other: &Self) -> bool {
        // All fields are named, so that a new one can't be forgotten. The reasons are read only when they are needed, and the
        // others change only together with the projects or the state.
        let Self {
            base,
            missing_replicas: _,
            lagging_members: _,
            proven_time: _,
            extensions: _,
            old_extensions: _,
            old_resources: _,
            version_facts: _,
        } = self;
        base.has_same_decisions(other)
    }
}

impl From<BaseView> for NodeView {
    /// A view that knows nothing beyond its base.
    fn from(base: BaseView) -> Self {
        Self {
            base,
            missing_replicas: BTreeMap::new(),
            lagging_members: BTreeMap::new(),
            proven_time: None,
            extensions: BTreeMap::new(),
            old_extensions: BTreeMap::new(),
            old_resources: BTreeMap::new(),
            version_facts: BTreeMap::new(),
        }
    }
}

impl Deref for NodeView {
    type Target = BaseView;

    fn deref(&self) -> &BaseView {
        &self.base
    }
}

impl DerefMut for NodeView {
    fn deref_mut(&mut self) -> &mut BaseView {
        &mut self.base
    }
}

/// The part of a [`NodeView`] that the library has released, as `fizz::node::NodeView`. Its methods lend parts of it, so a
/// copy in `compat` could not have them. A new field belongs in [`NodeView`].
#[derive(Clone, Debug)]
pub struct BaseView {
    /// The node's id.
    pub me: NodeId,
    /// The replicated state, as this node knows it.
    pub state: Arc<ClusterState>,
    /// The decoded Compose definitions (specs) of the deployments.
    pub projects: BTreeMap<ProjectName, Arc<ProjectSpec>>,
    /// The specs of earlier versions of services with HTTP routes, as containers of these versions may still run.
    pub old_specs_with_routes: TemplateSpecs,
    /// What is being done with each container, if anything: pulling, starting, waiting.
    pub activities: BTreeMap<ContainerId, Activity>,
    /// The last health checks of each container, the newest last.
    pub checks: BTreeMap<ContainerId, Arc<[CheckResult]>>,
    /// The services that will not become ready without a user's help, with the reasons.
    pub stuck: BTreeMap<ServiceKey, Arc<str>>,
    /// The services that are ready.
    pub ready: RedBlackTreeSetSync<ServiceKey>,
    /// The services that are known to write no data.
    pub without_data: RedBlackTreeSetSync<ServiceKey>,
    /// The status of the container runtime.
    pub runtime: RuntimeStatus,
    /// The address ranges of the mesh, if this node is in it.
    pub address_plan: Option<AddressLayout>,
    /// This node's view of the cluster, if it is in one.
    pub cluster: Option<ClusterView>,
    /// The keys of `fizz secret lock` that this node has in memory.
    pub lock_keys: LockKeys,
    /// The copies and renames of volumes that the daemon is to make now.
    pub volume_tasks: Vec<VolumeTask>,
    /// The services whose replicas all ran on one node some seconds ago, although another node could run one.
    pub services_on_one_node: BTreeMap<ServiceKey, Spreading>,
    /// The status of each group.
    pub groups: Vec<GroupStatus>,
}

/// How the topologies of two views differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopologyChange {
    /// Only the containers of these projects differ.
    OnlyContainersOf(BTreeSet<ProjectName>),
    /// Anything may differ.
    Any,
}

impl BaseView {
    /// A node's name, or its id if the node is not known.
    #[must_use]
    pub fn name_of(&self, id: NodeId) -> String {
        self.state.node_name(id)
    }

    /// Decrypts the outer layer of a secret, which uses the cluster's keys. The daemon decrypts the inner one.
    pub fn unwrap_secret<'a>(
        &self,
        sealed: &'a SealedSecret,
    ) -> Result<Cow<'a, SealedSecret>, VaultError> {
        match &self.cluster {
            Some(cluster) => {
                let keys = WrappingKeys { cluster: &cluster.keys, locks: &self.lock_keys };
                secrets::unwrap_secret(keys, sealed)
            }
            None => Ok(Cow::Borrowed(sealed)),
        }
    }

    /// The other members that are alive.
    #[must_use]
    pub fn alive_peers(&self) -> Vec<NodeId> {
        let members = self.cluster.iter().flat_map(|cluster| &cluster.members);
        let alive = members.filter(|(_, member)| member.state == NodeState::Alive);
        alive.map(|(id, _)| *id).filter(|id| *id != self.me).collect()
    }

    /// The nodes that are unreachable or dead.
    pub fn unreachable(&self) -> impl Iterator<Item = NodeId> + '_ {
        let members = self.cluster.iter().flat_map(|cluster| &cluster.members);
        let unreachable = members.filter(|(_, member)| member.is_unreachable()).map(|(id, _)| *id);
        unreachable.filter(|id| self.state.nodes().get(id).is_some())
    }

    /// The inputs of this node's topology, for the cluster's address plan.
    #[must_use]
    #[doc(hidden)]
    pub fn topology_inputs(&self, plan: AddressLayout) -> TopologyInputs {
        TopologyInputs {
            plan,
            me: self.me,
            state: Arc::clone(&self.state),
            projects: self.projects.clone(),
            extensions: BTreeMap::new(),
            unreachable: self.unreachable().collect(),
        }
    }

    /// Whether another view has the same state, projects and unreachable members. Most views differ only in counters.
    #[must_use]
    pub fn has_same_topology(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.state, &other.state)
            && self.has_same_projects_and_reach(other)
            && self.without_data.ptr_eq(&other.without_data)
    }

    /// How the topology differs from that of an `earlier` view.
    #[must_use]
    #[doc(hidden)]
    pub fn topology_change_since(&self, earlier: &Self) -> TopologyChange {
        let Some(changes) = self.state.changes_since(&earlier.state) else {
            return TopologyChange::Any;
        };
        if !changes.collections.is_empty() || !self.has_same_projects_and_reach(earlier) {
            return TopologyChange::Any;
        }
        let ids = changes.containers.iter();
        let records = ids.flat_map(|id| [earlier.state.container(*id), self.state.container(*id)]);
        let projects = records.flatten().map(|record| record.service.project.clone());
        TopologyChange::OnlyContainersOf(projects.collect())
    }

    fn has_same_projects_and_reach(&self, other: &Self) -> bool {
        self.projects.values().map(Arc::as_ptr).eq(other.projects.values().map(Arc::as_ptr))
            && self.unreachable().eq(other.unreachable())
    }

    /// Whether another view has the same topology, the same states of members, services and the runtime, and the same
    /// work in progress. Tasks that wait for a new view wait for one of these.
    #[must_use]
    pub fn has_same_decisions(&self, other: &Self) -> bool {
        let members = |view: &Self| {
            let cluster = view.cluster.as_ref()?;
            let states = cluster.members.iter().map(|(id, member)| (*id, member.state));
            Some((cluster.ready, states.collect::<Vec<_>>()))
        };
        let Self {
            activities,
            stuck,
            ready,
            runtime,
            volume_tasks,
            services_on_one_node,
            groups,
            // Compared by the functions.
            state: _,
            projects: _,
            without_data: _,
            cluster: _,
            // These change only together with others, or are read only when they are needed.
            me: _,
            address_plan: _,
            old_specs_with_routes: _,
            checks: _,
            lock_keys: _,
        } = self;
        self.has_same_topology(other)
            && (activities, stuck, ready) == (&other.activities, &other.stuck, &other.ready)
            && (runtime, volume_tasks) == (&other.runtime, &other.volume_tasks)
            && *services_on_one_node == other.services_on_one_node
            && *groups == other.groups
            && members(self) == members(other)
    }

    /// The primaries among the replicas on reachable nodes.
    #[must_use]
    #[doc(hidden)]
    pub fn primaries(&self) -> Primaries<'_> {
        Primaries::new(&self.state, &self.projects, |node| self.unreachable_state(node).is_none())
    }

    /// Whether a node is dead.
    #[must_use]
    pub fn is_dead(&self, node: NodeId) -> bool {
        self.unreachable_state(node) == Some(NodeState::Dead)
    }

    /// Whether a container accepts new connections, as far as this node knows. Containers of dead nodes are still in
    /// the replicated state.
    #[must_use]
    pub fn is_serving(&self, container: &ContainerRecord) -> bool {
        container.is_serving() && !self.is_dead(container.node)
    }

    /// Whether a node's container runtime does not answer, so that the state of its containers may be outdated.
    #[must_use]
    pub fn is_runtime_down(&self, node: NodeId) -> bool {
        if node == self.me {
            return matches!(self.runtime, RuntimeStatus::Down(_));
        }
        let Some(record) = self.state.nodes().get(&node) else { return false };
        let runtime = record.runtime.as_deref().map(AdvertisedRuntime::parse);
        matches!(runtime, None | Some(AdvertisedRuntime::Unavailable))
    }

    /// A node's state, if it is unreachable or dead.
    #[must_use]
    pub fn unreachable_state(&self, node: NodeId) -> Option<NodeState> {
        let member = self.cluster.as_ref()?.members.get(&node)?;
        member.is_unreachable().then_some(member.state)
    }
}

/// This node's view of the cluster.
#[derive(Clone, Debug)]
pub struct ClusterView {
    /// The status of the other members.
    pub members: BTreeMap<NodeId, MemberStatus>,
    /// The cluster's keys.
    pub keys: Keyring,
    /// Whether this node has synchronized its state with the other members, so that it may write.
    pub ready: bool,
    /// This node's local health score, from the Lifeguard extension of the SWIM failure detector: 0 is healthy, 8 is
    /// the worst.
    pub local_health_score: u64,
    /// The difference between this node's clock and those of the others, in milliseconds. Positive if it is ahead.
    pub clock_error_ms: Option<i64>,
    /// When another member was last seen to have the same state as this node.
    pub last_in_sync: MonotonicTime,
    /// Counts of sent and received datagrams, and of events that this node has seen.
    pub traffic: Traffic,
    /// The address of each member's last datagram.
    pub endpoints: BTreeMap<NodeId, SocketAddr>,
    /// What this node has received from each member.
    pub contacts: BTreeMap<NodeId, LastContact>,
    /// For each member, the newest epoch of the cluster's key that both it and this node are known to have.
    pub epochs: BTreeMap<NodeId, Epoch>,
}

impl ClusterView {
    /// The cluster key with which this node opens a stream to a member.
    #[must_use]
    pub fn epoch_with(&self, node: NodeId) -> Epoch {
        self.epochs.get(&node).copied().unwrap_or_else(|| self.keys.newest())
    }
}

/// What this node has received from a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastContact {
    /// When its last datagram arrived.
    pub last_datagram: Option<MonotonicTime>,
    /// When this node sent the last ping that the member has acknowledged directly.
    pub last_acked_ping: Option<MonotonicTime>,
    /// The addresses that sent datagrams of an earlier start of the member's daemon, as a copy of its machine does,
    /// with the arrival of the last one. Such datagrams may be replayed, so the sender is not proven.
    pub replay_sources: BTreeMap<SocketAddr, MonotonicTime>,
    /// The addresses of machines that have proven to have a copy of its data directory, and when they last did.
    pub duplicates: BTreeMap<std::net::IpAddr, MonotonicTime>,
}

/// The status of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The member's state.
    pub state: NodeState,
    /// When it entered its state.
    pub state_since: WallTime,
    /// The round-trip time to the member.
    pub round_trip: Option<Millis>,
}

impl MemberStatus {
    /// Whether the member is unreachable or dead.
    fn is_unreachable(&self) -> bool {
        match self.state {
            NodeState::Unreachable | NodeState::Dead => true,
            NodeState::Joining | NodeState::Alive | NodeState::Left | NodeState::JoinFailed => {
                false
            }
        }
    }
}

/// Counters since the node was started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Sent datagrams.
    pub sent: u64,
    /// The bytes of the sent datagrams.
    pub sent_bytes: u64,
    /// Received datagrams.
    pub received: u64,
    /// The bytes of the received datagrams.
    pub received_bytes: u64,
    /// Received datagrams that were rejected, by reason.
    pub rejected: BTreeMap<RejectReason, u64>,
    /// Members that became unreachable.
    pub suspicions: u64,
    /// Unreachable members that became alive again.
    pub refutations: u64,
    /// State comparisons that this node started.
    pub comparisons: u64,
    /// Streams by which this node fetched state.
    pub fetches: u64,
}

/// The result of a health check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckResult {
    /// When the check ended.
    pub at: WallTime,
    /// Whether it passed.
    pub passed: bool,
    /// The output of the check.
    pub output: Arc<str>,
}

/// What becomes of a service whose replicas all run on one node, although another node could run one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spreading {
    /// They spread out once the nodes that returned have been stable.
    Automatic,
    /// Only `fizz rebalance` spreads them.
    Manual,
}

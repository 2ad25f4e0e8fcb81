//! Compares the desired state with the observed state and returns this node's next *steps*: its actions on containers.
//!
//! Pure and level-triggered: the steps depend only on the current state, and a step that is under way is not returned
//! again. A container has at most one step at a time. Each node plans the whole project and carries out its own part of
//! the plan. So decisions that all nodes must agree on, such as which replica is replaced next, are a function of the
//! replicated state.

mod container_step;
mod cron;
mod group;
mod job;
mod job_runs;
mod singleton_gate;
mod container_view;
mod order;
mod pace;
mod progress;
mod replica;
mod restarts;
mod rollout;
mod rollout_failures;
mod service;
#[cfg(test)]
mod tests;

pub use container_step::{StartReason, Step, TemplateVersion};
pub use container_view::{ContainerView, SharedNamespaces, has_final_result, runs_or_will_run};
pub use group::{Absence, Group, Member, Obstacle, Taking};
pub use job::{is_finished, job_runs};
pub use job_runs::JobRuns;
pub use order::{
    dependencies_of, joins_external_namespace, services_needed_to_plan, shared_namespace_services,
};
pub use restarts::plan_restarts;
pub use rollout::{RolloutOutcome, begin_rollout, roll_back};
pub use service::{Plan, UNHEALTHY_TIME_MAX, is_free_to_start, plan, queued_replicas};
pub use singleton_gate::SingletonGate;

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{ContainerRecord, ServiceRecord};
use fizz_model::{
    NodeId, ServiceName, Slot,
    spec::{ServiceExtension, ServiceSpec},
};

/// A project from the view of this node.
#[derive(Debug)]
pub struct Project<'a> {
    /// The id of this node, which plans its own steps.
    pub me: NodeId,
    /// The services to reconcile, with all services that they depend on.
    pub services: BTreeMap<ServiceName, ServiceView<'a>>,
}

/// One service of a project.
#[derive(Debug)]
pub struct ServiceView<'a> {
    /// The service's record in the replicated state.
    pub record: &'a ServiceRecord,
    /// The service's decoded Compose definition.
    pub spec: &'a ServiceSpec,
    /// The keys of that definition that have no field in the spec.
    pub extension: &'a ServiceExtension,
    /// Whether it is a global service, with one replica on each node.
    pub is_global: bool,
    /// Whether the project uses the mesh, so that its networks and published ports span the nodes.
    pub uses_mesh: bool,
    /// Whether it writes to a volume that only one node has, so that two of its containers must not run at once.
    pub writes_local_volumes: bool,
    /// For a singleton: the conditions for a start.
    pub singleton_gate: Option<SingletonGate>,
    /// Its part in the deployment of the project's current version.
    pub role: VersionRole,
    /// The nodes that its replicas are assigned to, sorted.
    pub assignments: Vec<Assignment>,
    /// The replicas that no node can take, with the reasons.
    pub unplaced: Vec<Unplaced>,
    /// Its containers on nodes that are not dead, and the completed containers of a job on any node.
    pub containers: Vec<ContainerView<'a>>,
}

/// The part of a service in the deployment of a version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionRole {
    /// Whether another service waits for it to complete.
    pub is_migration: bool,
    /// Whether a rollback has restored it. It then waits only for migrations that were restored, too, and only until they
    /// have ended.
    pub is_restored: bool,
    /// The migration that must end before it may be updated, as it follows "waiting for".
    pub update_waits_for: Option<Arc<str>>,
    /// A retiring service that must stop before the new containers start, in the same form. They are created meanwhile.
    pub start_waits_for: Option<Arc<str>>,
    /// Whether a retiring service goes before it starts, so that its replicas without a node may still get one.
    pub may_get_room: bool,
}

/// The node that a replica is assigned to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Assignment {
    /// The replica's slot.
    pub slot: Slot,
    /// The node that runs it.
    pub node: NodeId,
}

/// A replica that no node can take.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unplaced {
    /// The replica's slot.
    pub slot: Slot,
    /// For a global service: the node that should run it and cannot.
    pub node: Option<NodeId>,
    /// The reason against each node, as text.
    pub reason: Arc<str>,
    /// Whether the replica may soon be placed without a user's help, as a suitable node is only unreachable.
    pub is_temporary: bool,
}

/// The containers of a service, grouped by replica.
type ContainersByReplica<'a> = BTreeMap<Replica, Vec<ContainerView<'a>>>;

/// Identifies a replica: by its slot, or by its node for a global service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Replica {
    Slot(Slot),
    Node(NodeId),
}

impl Unplaced {
    fn replica(&self) -> Replica {
        self.node.map_or(Replica::Slot(self.slot), Replica::Node)
    }
}

impl ServiceView<'_> {
    /// Whether a container is on the node that its replica is assigned to.
    fn has_assignment(&self, container: &ContainerRecord) -> bool {
        self.assignments
            .binary_search(&Assignment { slot: container.slot, node: container.node })
            .is_ok()
    }

    /// Whether a container must stop for a restart. It keeps running if its replica has no node now, as it could not
    /// start again.
    fn needs_restart(&self, container: &ContainerView<'_>) -> bool {
        let replica = self.replica(container.record.slot, container.record.node);
        container.needs_restart(self.record)
            && !self.unplaced.iter().any(|unplaced| unplaced.replica() == replica)
    }

    fn replica(&self, slot: Slot, node: NodeId) -> Replica {
        if self.is_global { Replica::Node(node) } else { Replica::Slot(slot) }
    }
}

//! A cache of the scheduler's data about the nodes. A node that has changed is marked as dirty and refreshed before the
//! next reconcile pass.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{Availability, NodeRecord};
use fizz_model::{NodeId, NodeState};
use fizz_scheduler::{NodeInfo, NodeTable, Rejection, RuntimeAvailability, Schedulability};

use crate::host::container_runtime::availability_of;

/// What the cluster knows of a node's membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MembershipState {
    /// `None` if it is unknown.
    pub(crate) state: Option<NodeState>,
    pub(crate) has_left: bool,
}

/// The scheduler's data about the nodes.
#[derive(Debug, Default)]
pub(crate) struct NodeCache {
    nodes: NodeTable,
    membership_states: BTreeMap<NodeId, MembershipState>,
    /// The nodes that have changed since they were last refreshed.
    dirty: BTreeSet<NodeId>,
    has_reopened: bool,
}

impl NodeCache {
    /// Marks nodes as changed.
    pub(crate) fn mark_dirty(&mut self, nodes: impl IntoIterator<Item = NodeId>) {
        self.dirty.extend(nodes);
    }

    /// Marks all cached nodes as changed.
    pub(super) fn mark_all_dirty(&mut self) {
        self.dirty.extend(self.nodes.iter().map(|node| node.id));
    }

    /// Whether any node must be refreshed.
    pub(crate) fn is_due(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// Takes the nodes that must be refreshed. The caller refreshes them.
    pub(crate) fn take_dirty(&mut self) -> BTreeSet<NodeId> {
        std::mem::take(&mut self.dirty)
    }

    /// Refreshes a node. `node` is `None` if the scheduler must not use it. Returns the advertised resources (volumes,
    /// host paths, images, devices, taken ports and names) that were added or removed, or `None` if anything else has
    /// changed, which may affect every project.
    pub(crate) fn update(
        &mut self,
        id: NodeId,
        node: Option<NodeInfo>,
        membership_state: Option<MembershipState>,
    ) -> Option<BTreeSet<String>> {
        let previous = match membership_state {
            Some(membership_state) => self.membership_states.insert(id, membership_state),
            None => self.membership_states.remove(&id),
        };
        let before = self.nodes.get(id).map(|node| node.schedulability);
        self.has_reopened |=
            matches!(before, Some(Schedulability::Cordoned | Schedulability::Draining))
                && node
                    .as_ref()
                    .is_some_and(|node| node.schedulability == Schedulability::Schedulable);
        let changed_resources = self.nodes.set(id, node);
        if previous == membership_state { changed_resources } else { None }
    }

    /// Whether a node was uncordoned since the last call.
    pub(crate) fn take_has_reopened(&mut self) -> bool {
        std::mem::take(&mut self.has_reopened)
    }

    /// The nodes, for the scheduler.
    pub(crate) fn nodes(&self) -> &NodeTable {
        &self.nodes
    }

    /// The nodes that have a resource: a volume, the data at a path, or an image.
    pub(crate) fn nodes_with_data_or_image(&self, resource: &str) -> impl Iterator<Item = NodeId> {
        self.nodes.nodes_with_data_or_image(resource).map(|node| node.id)
    }

    /// Whether a node has a container runtime.
    pub(crate) fn has_runtime(&self, id: NodeId) -> bool {
        self.nodes.get(id).is_some_and(|node| node.runtime == RuntimeAvailability::Available)
    }

    /// Whether a node accepts new containers, or may do so soon: an unreachable node is soon alive or dead.
    pub(crate) fn may_accept_containers(&self, id: NodeId) -> bool {
        self.nodes.get(id).is_some_and(|node| match node.schedulability {
            Schedulability::Schedulable | Schedulability::Unreachable => {
                !self.nodes.has_full_disk(id)
            }
            Schedulability::Cordoned | Schedulability::Draining | Schedulability::Dead => false,
        })
    }

    /// Why nodes were rejected, as text for users.
    pub(crate) fn describe_rejections(&self, rejections: &[(NodeId, Rejection)]) -> String {
        if rejections.is_empty() {
            return "there are no nodes".to_owned();
        }
        let reasons = rejections.iter().map(|(id, rejection)| {
            let name = self.nodes.get(*id).map_or_else(|| id.to_string(), |node| node.name.clone());
            format!("{name}: {rejection}")
        });
        reasons.collect::<Vec<_>>().join("; ")
    }
}

/// The scheduler's data about a node, from its record and its membership state.
pub(super) fn node_info(
    id: NodeId,
    record: &NodeRecord,
    membership_state: Option<NodeState>,
) -> NodeInfo {
    NodeInfo {
        id,
        name: record.name.to_string(),
        labels: record.all_labels(),
        architecture: record.architecture.clone(),
        cpus_milli: u64::from(record.cpus) * 1000,
        memory_bytes: record.memory_bytes,
        runtime: availability_of(record),
        schedulability: schedulability(record.settings.availability, membership_state),
        local_resources: record.local_resources.clone(),
    }
}

fn schedulability(
    availability: Availability,
    membership_state: Option<NodeState>,
) -> Schedulability {
    match membership_state {
        Some(NodeState::Alive) => match availability {
            Availability::Schedulable => Schedulability::Schedulable,
            Availability::Cordoned => Schedulability::Cordoned,
            Availability::Draining => Schedulability::Draining,
        },
        Some(NodeState::Unreachable) if availability == Availability::Draining => {
            Schedulability::Draining
        }
        Some(NodeState::Unreachable) => Schedulability::Unreachable,
        Some(NodeState::Dead | NodeState::Joining | NodeState::Left | NodeState::JoinFailed)
        | None => Schedulability::Dead,
    }
}

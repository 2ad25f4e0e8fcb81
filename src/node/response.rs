//! The responses of a node to requests.

use std::sync::Arc;

use serde_json::Value;

use super::FieldError;
use crate::{
    compose::diff::{self, Change},
    model::{ContainerId, NodeId, ProjectName, SecretsLockId, ServiceName, Slot},
    scheduler::Move,
};

/// The response to a request that was carried out. Its writes are durable.
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    /// The request was carried out, and there is nothing to return.
    Done,
    /// The plan of a deployment, which was applied unless it was a dry run.
    Planned(Box<DeploymentPlan>),
    /// The record of a container of `fizz run` was written.
    Recorded(ContainerId),
    /// The explanation of a service's placement.
    Explained(Box<PlacementExplanation>),
    /// The moves of replicas.
    Moves(Vec<Move>),
    /// The plans of the deployments that a secret's new value requires, by project.
    SecretRotated(Vec<(ProjectName, DeploymentPlan)>),
    /// The cluster's secrets have this new lock (`fizz secret lock`), or their lock was removed.
    SecretsLocked(SecretsLockId),
}

/// The explanation of a service's placement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacementExplanation {
    /// The slots (replica numbers) with their nodes, and the reason for each.
    pub assignments: Vec<(Slot, NodeId, String)>,
    /// The slots that no node can run, and the reasons.
    pub unplaced: Vec<(Slot, String)>,
    /// The reasons against each node; empty if it is suitable.
    pub nodes: Vec<(NodeId, Vec<String>)>,
    /// The services that it must share a node with.
    pub colocated_with: Vec<ServiceName>,
}

/// The plan of a deployment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeploymentPlan {
    /// The deployment's version before.
    pub version_before: u64,
    /// The deployment's version after.
    pub version: u64,
    /// The planned change of each service.
    pub services: Vec<PlannedService>,
    /// The keys of the networks that are created.
    pub networks: Vec<String>,
    /// The keys of the volumes that are created.
    pub volumes: Vec<String>,
    /// The services that are not in the Compose files, but are kept.
    pub orphans: Vec<ServiceName>,
    /// Whether it has overlay networks, which span the nodes.
    pub overlay: bool,
    /// The services that can run only on one node.
    pub node_bound_services: Vec<NodeBoundService>,
    /// The errors that prevent the deployment, if it is a dry run.
    pub errors: Vec<FieldError>,
    /// The services that would wait for a suitable node, with the reasons, if it is a dry run.
    pub unplaced: Vec<FieldError>,
}

/// The planned change of a service.
#[derive(Clone, Debug, PartialEq)]
pub struct PlannedService {
    /// The service's name.
    pub service: ServiceName,
    /// The planned action.
    pub action: PlannedAction,
    /// The number of replicas before.
    pub replicas_before: u32,
    /// The number of replicas after.
    pub replicas_after: u32,
    /// Its definition before, as JSON.
    pub definition_before: Option<Arc<str>>,
    /// Its definition after.
    pub definition_after: Option<Arc<str>>,
}

impl PlannedService {
    /// The changes of its definition, field by field. None if the service is created or removed.
    #[must_use]
    pub fn changes(&self) -> Vec<Change> {
        if self.definition_before == self.definition_after {
            return vec![];
        }
        let read = |definition: &Option<Arc<str>>| definition.as_ref()?.parse::<Value>().ok();
        let definitions = read(&self.definition_before).zip(read(&self.definition_after));
        definitions.map(|(before, after)| diff::changes(&before, &after)).unwrap_or_default()
    }
}

/// The planned action for a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlannedAction {
    /// The service is new.
    Create,
    /// Its containers are replaced.
    Replace,
    /// Its definition changes, but its containers are kept.
    Update,
    /// Only its number of replicas changes.
    Scale,
    /// It is stopped, and its containers are started.
    Start,
    /// The service does not change.
    Keep,
    /// The service is removed.
    Remove,
}

/// A service that can run only on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeBoundService {
    /// The service's name.
    pub service: ServiceName,
    /// The location of its data, if it has any in paths or volumes of a node.
    pub data: Option<DataLocation>,
    /// The node that has its locally built image, if it uses one.
    pub image: Option<NodeId>,
    /// The node on which its replicas start. It is written to the service's record, so that all nodes compute the same
    /// placement.
    pub(super) starts_on: Option<NodeId>,
}

/// The location of a service's data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataLocation {
    /// The node that has the data.
    pub node: NodeId,
    /// The paths or volumes that have the data.
    pub paths: Vec<String>,
    /// Whether no node is known to have the data. The service then starts on this node, which creates it.
    pub is_new: bool,
}

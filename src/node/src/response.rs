//! The responses of a node to requests.

use std::sync::Arc;

use fizz_compose::diff::{self, Change};
use fizz_model::{
    ContainerId, ImageId, NodeId, ProjectName, SecretsLockId, ServiceName, Slot, WallTime,
    spec::FileMount, spec::ImportSpec,
};
use fizz_scheduler::Move;
use serde_json::Value;

use super::FieldError;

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
    /// A member is locked out, and needs this. One that is not gets [`Self::Done`].
    LockedOut(crate::Lockout),
    /// The changes that a request would write, in their order.
    Rehearsed(Vec<fizz_cluster::state::Change>),
}

/// The explanation of a service's placement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacementExplanation {
    /// The slots with their nodes, and the reason for each.
    pub assignments: Vec<(Slot, NodeId, String)>,
    /// The slots that no node can run, and the reasons.
    pub unplaced: Vec<(Slot, String)>,
    /// The reasons against each node; empty if it is suitable.
    pub nodes: Vec<(NodeId, Vec<String>)>,
    /// The services that it must share a node with.
    pub colocated_with: Vec<ServiceName>,
    /// Why it waits for its data, and the ways out.
    pub waits_for_data: Option<String>,
    /// What may be done to its containers without being asked, as sentences.
    pub nature: Vec<String>,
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
    /// Whether it uses the mesh, which spans the nodes.
    pub overlay: bool,
    /// The services that can run only on one node.
    pub node_bound_services: Vec<NodeBoundService>,
    /// The new services that never run twice although their file does not say so. Only a cluster has any.
    pub runs_once: Vec<ServiceName>,
    /// What happens to data.
    pub data: Vec<DataChange>,
    /// The errors that prevent the deployment, if it is a dry run.
    pub errors: Vec<FieldError>,
    /// The services that would wait for a suitable node, with the reasons, if it is a dry run.
    pub unplaced: Vec<FieldError>,
    /// What can be deployed, but will not work as well as it could.
    pub warnings: Vec<FieldError>,
    /// The imports that are added, changed or removed, each as it is afterwards, or was before its removal.
    pub imports: Vec<(PlannedAction, ImportSpec)>,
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
    /// The reasons to replace its containers that its definition does not show. [`Self::reasons`] has all.
    pub other_reasons: Vec<ReplaceReason>,
    /// The rollback of the version that it changes to, if that version was deployed before and rolled back.
    pub rolled_back: Option<RolledBack>,
}

/// Why the containers of a service are replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplaceReason {
    /// Fields of its definition change that a running container cannot change.
    Definition,
    /// Its image changes.
    Image {
        /// The image of the current containers.
        before: ImageId,
        /// The image of the new containers.
        after: ImageId,
    },
    /// The contents of a config change, which may be a file of the project's folder.
    Config(FileMount),
    /// The value of a secret changes.
    Secret(FileMount),
    /// Its networks change from those of one node to those that span the nodes.
    Network,
    /// It is a job that runs before each version of this service, which changes.
    Dependent(ServiceName),
    /// The new or the current containers are those of `--force-recreate`.
    Forced,
    /// Its containers were created from an earlier definition, as `--no-recreate` has kept them.
    Outdated,
}

/// A version of a service that was rolled back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RolledBack {
    /// The last version of the deployment that had it.
    pub version: u64,
    /// Why its rollout failed, if that is known.
    pub failure: Option<Arc<str>>,
}

impl PlannedService {
    /// The changes of its definition, field by field. None if the service is created or removed.
    #[must_use]
    pub fn changes(&self) -> Vec<Change> {
        let definitions = self.changed_definitions();
        definitions.map(|(before, after)| diff::changes(&before, &after)).unwrap_or_default()
    }

    /// Why its containers are replaced: at least one reason if they are, and otherwise none. This parses the
    /// definitions, so it is not done in the event loop.
    #[must_use]
    pub fn reasons(&self) -> Vec<ReplaceReason> {
        if self.action != PlannedAction::Replace {
            return vec![];
        }
        let hash = |definition: &Value| diff::template_hash(definition, std::iter::empty());
        let definitions = self.changed_definitions();
        let definition = definitions
            .filter(|(before, after)| hash(before) != hash(after))
            .map(|_| ReplaceReason::Definition);
        let reasons: Vec<_> = definition.into_iter().chain(self.other_reasons.clone()).collect();
        if reasons.is_empty() { vec![ReplaceReason::Outdated] } else { reasons }
    }

    /// Its definitions before and after, if they differ.
    fn changed_definitions(&self) -> Option<(Value, Value)> {
        if self.definition_before == self.definition_after {
            return None;
        }
        let read = |definition: &Option<Arc<str>>| definition.as_ref()?.parse::<Value>().ok();
        read(&self.definition_before).zip(read(&self.definition_after))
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

/// What a deployment does to some data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataChange {
    /// The kind of change.
    pub effect: DataEffect,
    /// The data, as text for users: `volume shop_data`.
    pub subject: String,
    /// What happens to it, as text for users.
    pub message: String,
    /// When its last backup was made.
    pub last_backup: Option<WallTime>,
}

/// The kind of a [`DataChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataEffect {
    /// It is new, although its service has other data.
    StartsEmpty,
    /// A service no longer gets it.
    LeftBehind,
    /// It belongs to another project with the same services, and this one was given its own name.
    Namesake,
    /// A second service or replica writes to it.
    SecondWriter,
    /// It is lost, so its services wait.
    Lost,
    /// It is an anonymous volume, which does not move with its service.
    Anonymous,
    /// It gets backups or standby copies, their settings change, or it is no longer disposable.
    ProtectionChanged,
    /// It has fewer backups or standby copies or none, or it becomes disposable.
    ProtectionReduced,
    /// It is replaced with an earlier copy.
    Reverted,
    /// It gets a snapshot before the update.
    Snapshot,
    /// The replicas of a service get their directories.
    Sharing,
}

//! Versions of deployments, rollbacks, rollouts, and the placement of replicas.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Caller, Commit, Cron, text_enum::text_enum};

text_enum! {
    /// How a service differs from the previous version.
    pub enum ChangeKind {
        /// It was added.
        Added = "added",
        /// It was changed.
        Changed = "changed",
        /// It was removed.
        Removed = "removed",
    }
}

text_enum! {
    /// An action on rollouts.
    pub enum RolloutVerb {
        /// Replace no more replicas until the rollout is resumed.
        Pause = "pause",
        /// Continue a paused rollout.
        Resume = "resume",
        /// Accept the canaries and replace the remaining replicas.
        Promote = "promote",
        /// Roll back to the previous version.
        Abort = "abort",
    }
}

/// An explanation of the placement of a service's replicas.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Explanation {
    /// The project.
    pub project: String,
    /// The service.
    pub service: String,
    /// The replicas.
    pub replicas: Vec<ReplicaPlace>,
    /// All nodes.
    pub nodes: Vec<NodeVerdict>,
    /// The services of the project that always run on the same node as this one.
    pub with: Vec<String>,
    /// Why it is waiting for its data, and how to resolve that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for_data: Option<String>,
    /// What Fizz may do to its containers without being asked, as sentences. Each names the key that changes it.
    #[serde(default)]
    pub nature: Vec<String>,
    /// Its schedule, if it is a cron service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cron: Option<Cron>,
}

/// The placement of a replica.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ReplicaPlace {
    /// Its slot number, starting at 1.
    pub slot: u32,
    /// The node that it is assigned to; absent if no node may run it.
    pub node: Option<String>,
    /// That node's name.
    pub node_name: Option<String>,
    /// The reason for the assignment, or why each node was rejected.
    pub why: String,
    /// The names of the nodes on which it runs now.
    pub runs_on: Vec<String>,
}

/// Whether a node may run one more replica.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct NodeVerdict {
    /// The node.
    pub node: String,
    /// Its name.
    pub name: String,
    /// Why the node is not eligible. Empty if it can run another replica.
    pub objections: Vec<String>,
}

/// A version of a deployment, with its source and its result.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
// Clients that are generated from the OpenAPI document know it by this name.
#[schema(as = ProjectVersion)]
pub struct Revision {
    /// Its number.
    pub version: u64,
    /// A hash of its content.
    pub content: String,
    /// Its name: `3`, or `3.1a2b` if several revisions have the number 3.
    pub name: String,
    /// Whether another revision has the same number, as it was applied concurrently in another partition of the
    /// cluster.
    pub conflict: bool,
    /// When it happened, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The id of the node that applied it.
    pub by: String,
    /// That node's name.
    pub by_name: String,
    /// With `callers`: the user or token that applied it, if the audit trail has its request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caller: Option<Caller>,
    /// What the nodes deployed, if they did so by themselves: a commit or an image, in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub automatic: Option<String>,
    /// The version that it rolled back to, if it was a rollback.
    pub returns_to: Option<u64>,
    /// Its services.
    pub services: Vec<String>,
    /// How its services differ from those of the previous version, if that is stored.
    pub changes: Vec<RevisionChange>,
    /// The services whose current definition is from this version, and from no later one.
    pub runs: Vec<String>,
    /// Whether it came from a source. Then `/v1/sources/{project}/log` has the output of its deployment.
    #[serde(default)]
    pub has_source: bool,
    /// Its commit, if it came from Git.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<Commit>,
    /// The author of that commit, if the version is its deployment. Git does not verify that name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<String>,
    /// The names of the variables that differ from those of the previous version, if that is stored.
    #[serde(default)]
    pub changed_variables: Vec<String>,
    /// What has become of it. Release 0.5 does not report this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<VersionResult>,
    /// Why its rollout has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// How far its deployment has come. Only the current version has a stage, until it has been watched or has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<VersionStage>,
    /// What its stage waits for, as it follows "waiting for".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    /// The migrations that keep it queued. Killing these services ends the wait.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub queued_behind: Vec<String>,
    /// The services that have a running container of this version. A container that several versions have in common counts
    /// for the newest of them that has begun to replace containers. Release 0.6 does not report this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serves: Option<Vec<String>>,
    /// What has gone wrong without holding it up, such as the migration of a rollback.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

text_enum! {
    /// How far the deployment of a version has come. A version exists once its images are built and pinned.
    pub enum VersionStage {
        #![non_exhaustive]
        /// A migration of an earlier version still runs.
        Queued = "queued",
        /// Its migrations have not completed.
        Migrating = "migrating",
        /// Its changed services are rolling out.
        Replacing = "replacing",
        /// The services that it drops are being removed.
        Retiring = "retiring",
        /// It serves, and a crash loop would still be attributed to it.
        Watching = "watching",
    }
}

/// The evidence of a version: the output of its build and its migrations, and the last lines of whatever has failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VersionOutput {
    /// Its parts, in the order of the stages.
    pub sections: Vec<OutputSection>,
}

/// The output of a version's build, or of one of its containers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OutputSection {
    /// What has written it.
    pub kind: OutputKind,
    /// The container's service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The container's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<String>,
    /// Why the container has failed, if it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Its last lines.
    pub lines: Vec<String>,
    /// Why lines are missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// The output of one run of a migration, or of a replica that has failed.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RunOutput {
    /// Its project.
    pub project: String,
    /// The number of the version that it ran for.
    pub version: u64,
    /// When that version was applied.
    pub version_ms: u64,
    /// The id of its container.
    pub container_id: String,
    /// When it ended or became unhealthy. Absent while a migration runs.
    pub ended_ms: Option<u64>,
    /// What it has written.
    pub output: OutputSection,
}

text_enum! {
    /// What has written a part of a version's output.
    pub enum OutputKind {
        #![non_exhaustive]
        /// The attempt that loaded the files of a source, and built its images.
        Build = "build",
        /// A migration.
        Migration = "migration",
        /// A replica that has failed.
        Replica = "replica",
    }
}

text_enum! {
    /// What has become of a version.
    pub enum VersionResult {
        #![non_exhaustive]
        /// It is the current version, and its rollout has not ended.
        RollingOut = "rolling_out",
        /// It is the current version, and its rollout is complete.
        Deployed = "deployed",
        /// It has rolled out, but a service of it kept crashing while it was watched.
        Crashing = "crashing",
        /// Its rollout has failed.
        Failed = "failed",
        /// Its rollout was aborted, or the next version is a rollback.
        RolledBack = "rolled_back",
        /// Another version has taken its place.
        Replaced = "replaced",
    }
}

/// How a service differs from the previous version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RevisionChange {
    /// The service's name.
    pub service: String,
    /// The difference.
    pub change: ChangeKind,
}

/// A request to roll back a deployment. The response is a plan, or the new version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Rollback {
    /// Roll back only this service.
    #[serde(default)]
    pub service: Option<String>,
    /// The version to restore; by default the last one that differs from the current one.
    #[serde(default)]
    pub version: Option<u64>,
    /// A prefix of the revision's content hash, if several revisions have the version.
    #[serde(default)]
    pub content: Option<String>,
    /// Refuse if the deployment is no longer at this version (see [`Plan::version`](super::Plan::version)).
    #[serde(default)]
    pub if_version: Option<u64>,
    /// Only return the plan, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
    /// Also return the data to its snapshot from the end of that version (`x-fizz.update.snapshot`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub with_data: bool,
    /// Run the migrations and jobs of that version again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub run_migrations: bool,
    /// Do not run them, which is the default.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_migrations: bool,
}

/// A request to migrate a deployment's networks to the mesh. The response is a plan, or the new version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Migrate {
    /// Refuse if the deployment is no longer at this version (see [`Plan::version`](super::Plan::version)).
    #[serde(default)]
    pub if_version: Option<u64>,
    /// Only return the plan, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
}

/// A request for an action on rollouts.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RolloutAction {
    /// The action.
    pub action: RolloutVerb,
    /// The services; empty means all.
    #[serde(default)]
    pub services: Vec<String>,
}

/// A request to spread replicas evenly over all nodes, including nodes that joined later.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Rebalance {
    /// Only return the moves that would be made.
    #[serde(default)]
    pub dry_run: bool,
}

/// The move of a replica from one node to another.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Move {
    /// Its project.
    pub project: String,
    /// Its service.
    pub service: String,
    /// Its slot.
    pub slot: u32,
    /// The node that it moves from.
    pub from: String,
    /// That node's name.
    pub from_name: String,
    /// The node that it moves to.
    pub to: String,
    /// That node's name.
    pub to_name: String,
}

//! Services of deployments, and actions on them. A *revision* is a hash of the definition from which a service's
//! containers are created.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::text_enum::text_enum;

text_enum! {
    /// The desired state of a service.
    pub enum ServiceIntent {
        /// It should run.
        Run = "run",
        /// It should be stopped.
        Stop = "stop",
        /// It should be removed.
        Remove = "remove",
    }
}

text_enum! {
    /// The mode of a service, as in Compose.
    pub enum ServiceMode {
        /// A number of replicas.
        Replicated = "replicated",
        /// One replica on each node.
        Global = "global",
        /// A number of replicas, each of which runs until it has completed.
        ReplicatedJob = "replicated-job",
        /// One replica on each node, which runs until it has completed.
        GlobalJob = "global-job",
    }
}

text_enum! {
    /// The stage of a service's rollout.
    pub enum RolloutStage {
        /// The rollout is complete.
        Done = "done",
        /// Replicas are being replaced.
        Progressing = "going",
        /// The canaries run. The rollout waits until a user promotes or aborts it.
        Canary = "canary",
        /// The rollout waits until a user resumes it.
        Paused = "paused",
        /// Replicas are being rolled back.
        RollingBack = "returning",
    }
}

text_enum! {
    /// An action on services.
    pub enum ServiceVerb {
        /// Start them.
        Start = "start",
        /// Stop them.
        Stop = "stop",
        /// Stop and start them.
        Restart = "restart",
        /// Send their containers a signal.
        Kill = "kill",
        /// Remove the containers of stopped services; with `force`, also of running ones.
        Remove = "remove",
        /// Change their number of replicas.
        Scale = "scale",
        /// Let the pending changes of their groups continue although members are missing.
        Force = "force",
    }
}

impl ServiceMode {
    /// Whether each node has one replica.
    #[must_use]
    pub fn is_global(&self) -> bool {
        match self {
            Self::Global | Self::GlobalJob => true,
            Self::Replicated | Self::ReplicatedJob | Self::Other(_) => false,
        }
    }
}

/// A service of a deployment.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Service {
    /// Its project.
    pub project: String,
    /// Its name.
    pub name: String,
    /// Its desired state.
    pub intent: ServiceIntent,
    /// The image's reference.
    pub image: String,
    /// Its mode.
    pub mode: ServiceMode,
    /// The desired number of replicas.
    pub replicas: u32,
    /// The number of running replicas.
    pub running: u32,
    /// The number of replicas that are healthy, or that run without a health check. Those that are terminating do not count.
    pub healthy: u32,
    /// Whether it has converged to its desired state.
    pub ready: bool,
    /// Why it can't converge without manual intervention, if that is the case.
    pub stuck: Option<String>,
    /// What speaks against it, even if it has converged. Only the route for a single deployment reports this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doubt: Option<Doubt>,
    /// Its schedule, if it is a cron service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cron: Option<Cron>,
    /// Its revision.
    pub revision: String,
    /// The previous revision, while a rollout is in progress.
    #[serde(default)]
    pub previous: Option<String>,
    /// The stage of its rollout.
    #[serde(default)]
    pub stage: RolloutStage,
    /// The number of healthy containers with its current revision.
    #[serde(default)]
    pub updated: u32,
    /// The number of failing containers with its current revision.
    #[serde(default)]
    pub failing: u32,
    /// The number of canaries in a rollout, if it has any.
    #[serde(default)]
    pub canaries: Option<u32>,
    /// The last rollout that failed, until another change is applied.
    #[serde(default)]
    pub failed: Option<FailedChange>,
    /// The nodes that have its containers.
    #[serde(default)]
    pub nodes: Vec<ServiceNode>,
    /// Its canonical definition. For a `read` token, the values of variables and headers are `(hidden)`.
    #[schema(value_type = Object)]
    pub definition: Value,
}

/// Why a service is not ok now: a replica crashes, is unhealthy or is paused, or a job has not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Doubt {
    /// The reason, for people.
    pub cause: String,
    /// How long it is worth waiting for that to end, in milliseconds. Absent if there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait_ms: Option<u64>,
}

/// The number of a service's containers on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceNode {
    /// The node.
    pub node: String,
    /// Its name.
    pub name: String,
    /// The number of containers.
    pub containers: u32,
}

/// A rollout that failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FailedChange {
    /// The revision that failed.
    pub revision: String,
    /// The reason, as human-readable text.
    pub why: String,
}

/// The schedule of a cron service.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Cron {
    /// The schedule, as in the Compose file.
    pub schedule: String,
    /// The schedule's time zone.
    #[serde(default)]
    pub zone: String,
    /// The time of the next run, in milliseconds since the Unix epoch; absent while the service is stopped.
    pub next_ms: Option<u64>,
    /// The scheduled time of the last known run, in milliseconds since the Unix epoch.
    pub last_ms: Option<u64>,
}

/// A request for an action on services of a project.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ServiceAction {
    /// The action.
    pub action: ServiceVerb,
    /// The services; empty means all.
    #[serde(default)]
    pub services: Vec<String>,
    /// For `stop`, `restart` and `remove`: how long containers may take to stop.
    #[serde(default)]
    pub timeout_ms: Option<u64>,
    /// For `kill`: the signal.
    #[serde(default)]
    pub signal: Option<String>,
    /// For `remove`: stop running containers first.
    #[serde(default)]
    pub force: bool,
    /// For `remove`: remove anonymous volumes, too.
    #[serde(default)]
    pub volumes: bool,
    /// For `restart`: do not restart services that depend on these with `restart: true`.
    #[serde(default)]
    pub no_deps: bool,
    /// For `scale`: the number of replicas by service.
    #[serde(default)]
    pub scale: BTreeMap<String, u32>,
    /// For `stop` and `restart`: only the replica with this number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u32>,
    /// For `restart`: restart `update_config.parallelism` replicas at a time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rolling: bool,
}

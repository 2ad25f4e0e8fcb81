//! The deployment of a service: the number of its containers, their placement, and how they are restarted and updated.

use super::PlacementSpec;
use crate::Millis;

/// The `deploy` section of a service.
#[derive(Clone, Debug, PartialEq)]
pub struct DeploySpec {
    /// The number of its containers, and whether they run to completion.
    pub mode: DeployMode,
    /// `deploy.labels`: labels of the service. Its containers do not have them.
    pub labels: std::collections::BTreeMap<String, String>,
    /// Where its containers may run.
    pub placement: PlacementSpec,
    /// The restart policy of its containers.
    pub restart: RestartSpec,
    /// How containers are updated to a new container template, as in a rolling update of a pod template.
    pub update: UpdateSpec,
    /// How containers are returned to the previous template.
    pub rollback: UpdateSpec,
}

/// The maximum number of replicas of a service. A whole cluster is designed for as many containers, so a higher number
/// is a typing error.
pub const REPLICAS_MAX: u32 = 10_000;

/// The deployment mode of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeployMode {
    /// This many replicas in the cluster.
    Replicated(u32),
    /// One replica on each node that may run it.
    Global,
    /// A job with this many replicas, which run to completion.
    ReplicatedJob(u32),
    /// A job with one replica on each node.
    GlobalJob,
}

impl DeployMode {
    /// Whether each node has one replica.
    #[must_use]
    pub fn is_global(self) -> bool {
        match self {
            Self::Global | Self::GlobalJob => true,
            Self::Replicated(_) | Self::ReplicatedJob(_) => false,
        }
    }

    /// Whether the service is a job, whose containers run to completion.
    #[must_use]
    pub fn is_job(self) -> bool {
        match self {
            Self::ReplicatedJob(_) | Self::GlobalJob => true,
            Self::Replicated(_) | Self::Global => false,
        }
    }
}

/// A dependency on another service, from `depends_on`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dependency {
    /// The state of the other service that a start waits for.
    pub condition: DependencyCondition,
    /// Whether the service is restarted with the other one.
    pub restart: bool,
    /// Whether it is an error if the other service does not exist.
    pub required: bool,
}

/// The state of a dependency that a start waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DependencyCondition {
    /// The dependency runs.
    Started,
    /// The dependency is healthy.
    Healthy,
    /// The dependency ended with status 0.
    Completed,
}

/// The restart policy of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestartSpec {
    /// When an ended container is restarted.
    pub condition: RestartCondition,
    /// The delay before the first restart. It doubles with each further restart, up to a limit. The default is 100 ms,
    /// as in Docker.
    pub delay: Option<Millis>,
    /// The maximum number of restarts within `window`.
    pub attempts_max: Option<u32>,
    /// How long a container must run until its restarts no longer count.
    pub window: Option<Millis>,
    /// Whether a container that another tool has stopped stays stopped after a reboot: `unless-stopped`.
    pub unless_stopped: bool,
}

/// When an ended container is restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartCondition {
    /// Not set in the Compose file: an ended container is not restarted, and one that fails its liveness check is
    /// replaced. A start that a full disk has prevented is repeated.
    Unset,
    /// Never, and a container that fails its liveness check is not replaced either.
    Never,
    /// If its exit status was not 0.
    OnFailure,
    /// Always, unless a user has stopped it.
    Always,
}

/// How containers are updated from one template to another.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct UpdateSpec {
    /// The number of replicas that are updated at the same time. 0 is all.
    pub parallelism: u32,
    /// The delay between two groups of replicas.
    pub delay: Millis,
    /// What happens if too many new containers fail.
    pub failure_action: FailureAction,
    /// How long a new container is monitored for failures.
    pub monitor: Millis,
    /// The share of new containers that may fail, in millionths.
    pub failure_ratio_max_ppm: u32,
    /// Whether the old container stops before the new one starts.
    pub order: UpdateOrder,
}

/// What happens to an update if too many new containers fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureAction {
    /// The update pauses.
    Pause,
    /// The update continues.
    Continue,
    /// The previous template is restored.
    Rollback,
}

/// Whether the old container stops before the new one starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateOrder {
    /// The old container stops first.
    StopFirst,
    /// The new container starts first.
    StartFirst,
    /// The default. The new container starts first if the two would share nothing, and if the service has HTTP routes or
    /// the replica only moves to another node.
    StartFirstIfIndependent,
}

impl Default for UpdateSpec {
    /// The Compose specification's defaults.
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay: Millis(0),
            failure_action: FailureAction::Pause,
            monitor: Millis::from_secs(5),
            failure_ratio_max_ppm: 0,
            order: UpdateOrder::StopFirst,
        }
    }
}

impl Default for RestartSpec {
    fn default() -> Self {
        Self {
            condition: RestartCondition::Unset,
            delay: None,
            attempts_max: None,
            window: None,
            unless_stopped: false,
        }
    }
}

impl Default for DeploySpec {
    fn default() -> Self {
        Self {
            mode: DeployMode::Replicated(1),
            labels: std::collections::BTreeMap::new(),
            placement: PlacementSpec::default(),
            restart: RestartSpec::default(),
            update: UpdateSpec::default(),
            rollback: UpdateSpec::default(),
        }
    }
}

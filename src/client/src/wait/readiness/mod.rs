//! The conditions that can be waited for, such as that all services are ready. A snapshot of the project decides them.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use fizz_model::WallTime;
use fizz_wire::{
    Container, ContainerState, OperationKind, RolloutStage, Service, ServiceIntent, ServiceMode,
};

use super::failure::FailureReason;
use crate::{
    api::Client,
    containers::{self, operation},
    error::Error,
    time::now,
};

/// How long a process without a health check must run to count as ready: a second, and the time in which its node notices an
/// exit. A broken one usually ends earlier. This is like `minReadySeconds` in Kubernetes.
pub const MIN_READY_MS: u64 = 1200;

/// The same for an adoption, which removes the containers that a rollback needs. A busy node can take seconds to notice
/// that a process has ended.
pub const ADOPTION_MIN_READY_MS: u64 = 10_000;

/// The number of restarts after which an adoption gives up on a container that has exited again. The delays before
/// these restarts add up to 25 seconds, in which a service that it needs can become ready.
const ADOPTION_RESTARTS_MAX: u32 = 8;

/// The state of a project at one time. It is empty if the project is not deployed.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// The time of the snapshot.
    pub taken_at: WallTime,
    /// Whether the project is deployed, which it also is while it is being removed.
    pub deployed: bool,
    /// The number of the project's current version.
    pub version: u64,
    /// The project's services.
    pub services: Vec<Service>,
    /// The project's containers, including those that have ended, but not those of dead nodes.
    pub containers: Vec<Container>,
    /// The project's containers on dead nodes. No condition waits for them, as they change only if their node returns.
    pub lost: Vec<Container>,
    /// The ids of containers that had ended before the watch began, and have not changed since.
    pub ended_before: BTreeSet<String>,
    /// Why services lack containers, by their names. It is only read when it is to be reported.
    pub missing_reasons: BTreeMap<String, String>,
    /// Whether the daemon's doubts about the awaited services have lasted too long to wait any further.
    pub are_doubts_overdue: bool,
}

/// Whether a condition is met.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConditionStatus {
    /// It is not met yet.
    Waiting,
    /// It is met.
    Done,
    /// It can no longer be met.
    Failed {
        /// The name of the service that failed.
        service: String,
        /// Why the service failed.
        reason: FailureReason,
    },
}

impl ConditionStatus {
    /// `Waiting` while something is pending, and `Done` afterwards.
    pub fn waiting_if(is_pending: bool) -> Self {
        if is_pending { Self::Waiting } else { Self::Done }
    }
}

/// The names of the services to which a wait applies. An empty set means all services.
pub type ServiceFilter = BTreeSet<String>;

impl Snapshot {
    /// Reads the current state of a project.
    pub async fn read(client: &Client, project: &str) -> Result<Self, Error> {
        let deployment = client.deployment(project).await?;
        // The containers are read after the services, so that they include everything that the services report.
        let containers = containers::list(client, project, true).await?;
        let (lost, containers) = containers.into_iter().partition(containers::is_lost);
        let deployed = deployment.is_some();
        let version = deployment.as_ref().map_or(0, |deployment| deployment.version);
        let services = deployment.map(|deployment| deployment.services).unwrap_or_default();
        Ok(Self {
            taken_at: now(),
            deployed,
            version,
            services,
            containers,
            lost,
            ..Self::default()
        })
    }

    /// The services that a filter selects.
    pub fn services<'a>(&'a self, filter: &'a ServiceFilter) -> impl Iterator<Item = &'a Service> {
        self.services
            .iter()
            .filter(move |service| filter.is_empty() || filter.contains(&service.name))
    }

    /// Whether a service's rollout is in progress and would be rolled back after a failure.
    pub(super) fn may_roll_back(&self, service: &str) -> bool {
        self.services.iter().filter(|known| known.name == service).any(|service| {
            match service.stage {
                RolloutStage::Progressing | RolloutStage::Canary => service.previous.is_some(),
                RolloutStage::RollingBack => true,
                RolloutStage::Done | RolloutStage::Paused | RolloutStage::Other(_) => false,
            }
        })
    }

    /// The failing containers of a service and of its init containers.
    pub fn failing_containers<'a>(
        &'a self,
        service: &'a str,
    ) -> impl Iterator<Item = &'a Container> {
        self.containers
            .iter()
            .filter(move |container| {
                !container.one_off && containers::belongs_to(container, |name| name == service)
            })
            .filter(|container| {
                matches!(container.state, ContainerState::Failed | ContainerState::Unhealthy)
                    || container.exit_code.is_some_and(|code| code != 0)
            })
    }

    /// How to read the log of a failed init container that keeps a service from starting. Empty if there is none.
    pub fn init_hint(&self, service: &str) -> String {
        let failed = self
            .failing_containers(service)
            .find(|container| containers::init_container_service(container).is_some());
        failed
            .map(|container| {
                format!(
                    "\n  hint: `fizz logs {} -p {}` shows the full output of this `pre_start` step",
                    container.service, container.project
                )
            })
            .unwrap_or_default()
    }

    /// The time until all running containers have run for [`MIN_READY_MS`], unless they have. No event reports that.
    pub(super) fn time_until_stable(&self) -> Option<Duration> {
        let new = self.containers.iter().filter(|it| is_just_started(it, self, MIN_READY_MS));
        let age = new.map(|container| self.taken_at.0.abs_diff(container.since_ms)).min()?;
        Some(Duration::from_millis(MIN_READY_MS - age))
    }

    /// The containers of a service, without those of `fizz run`.
    pub(super) fn containers_of<'a>(
        &'a self,
        service: &'a str,
    ) -> impl Iterator<Item = &'a Container> {
        self.containers
            .iter()
            .filter(move |container| container.service == service && !container.one_off)
    }
}

/// Every container of the selected services was started, and those of older revisions have ended.
#[must_use]
pub fn started(snapshot: &Snapshot, filter: &ServiceFilter) -> ConditionStatus {
    let mut waiting = snapshot
        .services(filter)
        .filter(|service| service.intent == ServiceIntent::Run && !is_started(snapshot, service));
    status(&mut waiting)
}

/// All selected services are ready. The nodes decide this, as only they know whether they restart a failed container.
#[must_use]
pub fn ready(snapshot: &Snapshot, filter: &ServiceFilter) -> ConditionStatus {
    status(
        &mut snapshot
            .services(filter)
            .filter(|service| service.intent == ServiceIntent::Run && !service.ready),
    )
}

/// All selected services are ready, and their containers without a health check have run for [`MIN_READY_MS`]. The
/// daemon has no doubt about any of them, so each job has completed.
#[must_use]
pub fn ready_and_stable(snapshot: &Snapshot, filter: &ServiceFilter) -> ConditionStatus {
    ready_for(snapshot, filter, MIN_READY_MS)
}

/// All selected services are ready, and their containers without a health check have run for
/// [`ADOPTION_MIN_READY_MS`]. A container that keeps exiting fails the condition, as the project is down until the
/// adoption is rolled back.
#[must_use]
pub fn adopted(snapshot: &Snapshot, filter: &ServiceFilter) -> ConditionStatus {
    let crash_loop =
        snapshot.services(filter).filter(|service| !service.ready).find_map(|service| {
            let container = snapshot.containers_of(&service.name).find(|container| {
                is_current(service, container)
                    && !containers::is_running(container)
                    && container.restarts >= ADOPTION_RESTARTS_MAX
            })?;
            let reason = FailureReason::KeepsExiting {
                container: container.name.clone(),
                restarts: container.restarts,
            };
            Some(ConditionStatus::Failed { service: service.name.clone(), reason })
        });
    crash_loop.unwrap_or_else(|| ready_for(snapshot, filter, ADOPTION_MIN_READY_MS))
}

fn ready_for(snapshot: &Snapshot, filter: &ServiceFilter, min_ready_ms: u64) -> ConditionStatus {
    let has_just_started = snapshot.services(filter).any(|service| {
        snapshot
            .containers_of(&service.name)
            .any(|container| is_just_started(container, snapshot, min_ready_ms))
    });
    let has_just_failed = snapshot.services(filter).any(|service| lacks_replica(snapshot, service));
    // A job that has not ended yet is never the cause of a failure.
    let doubted = snapshot.services(filter).filter_map(|it| Some((it, it.doubt.as_ref()?)));
    let doubted = doubted.min_by_key(|(_, doubt)| doubt.wait_ms.is_none());

    match (ready(snapshot, filter), doubted) {
        (failed @ ConditionStatus::Failed { .. }, _) => failed,
        (_, Some((service, doubt))) if snapshot.are_doubts_overdue && doubt.wait_ms.is_some() => {
            let reason = FailureReason::Stuck { cause: doubt.cause.clone() };
            ConditionStatus::Failed { service: service.name.clone(), reason }
        }
        (ConditionStatus::Waiting, _) | (_, Some(_)) => ConditionStatus::Waiting,
        (ConditionStatus::Done, None) => {
            ConditionStatus::waiting_if(has_just_started || has_just_failed)
        }
    }
}

fn is_just_started(container: &Container, snapshot: &Snapshot, min_ready_ms: u64) -> bool {
    container.state == ContainerState::Running
        && !container.one_off
        && snapshot.taken_at.0.abs_diff(container.since_ms) < min_ready_ms
}

/// Whether a replica of a long-running service is failing or between two runs, or that of a job has failed. The service may
/// still be reported as ready, because its containers are read after it.
fn lacks_replica(snapshot: &Snapshot, service: &Service) -> bool {
    let (working, others): (Vec<&Container>, Vec<&Container>) = snapshot
        .containers_of(&service.name)
        .filter(|container| is_current(service, container))
        .partition(|container| is_working(container));
    let is_long_running = matches!(service.mode, ServiceMode::Replicated | ServiceMode::Global);
    service.intent == ServiceIntent::Run
        && service.cron.is_none()
        && others.iter().any(|it| is_long_running || it.state == ContainerState::Failed)
        && !has_enough(service, working.len())
}

fn is_working(container: &Container) -> bool {
    match container.state {
        ContainerState::Running | ContainerState::Healthy | ContainerState::Other(_) => true,
        ContainerState::Stopped => {
            container.exit_code.is_none_or(|code| code == 0)
                && operation::from_container(container).is_none()
        }
        ContainerState::Pending | ContainerState::Unhealthy | ContainerState::Failed => false,
    }
}

/// All containers of the selected services were created, whether they run or not.
#[must_use]
pub fn created(snapshot: &Snapshot, filter: &ServiceFilter) -> ConditionStatus {
    let mut waiting = snapshot.services(filter).filter(|service| {
        let created_containers = snapshot
            .containers_of(&service.name)
            .filter(|container| is_current(service, container) && container.runtime_id.is_some());
        service.intent != ServiceIntent::Remove
            && !service.ready
            && !has_enough(service, created_containers.count())
    });
    status(&mut waiting)
}

/// No container of the selected services runs or is being started or stopped, and none of their init containers.
#[must_use]
pub fn stopped(snapshot: &Snapshot, filter: &ServiceFilter) -> ConditionStatus {
    let is_any_active = snapshot.containers.iter().any(|container| {
        containers::belongs_to(container, |service| filter.is_empty() || filter.contains(service))
            && !container.one_off
            && (containers::is_running(container) || is_starting_or_stopping(container))
    });
    ConditionStatus::waiting_if(is_any_active)
}

fn is_starting_or_stopping(container: &Container) -> bool {
    operation::from_container(container).is_some_and(|operation| {
        matches!(operation.kind, OperationKind::Starting | OperationKind::Stopping)
    })
}

/// The selected services and their containers were removed, and without a filter also all networks and volumes.
#[must_use]
pub fn removed(snapshot: &Snapshot, filter: &ServiceFilter) -> ConditionStatus {
    let is_selected = |name: &String| filter.is_empty() || filter.contains(name);
    let is_left = snapshot.services.iter().any(|service| is_selected(&service.name))
        || snapshot
            .containers
            .iter()
            .any(|container| is_selected(&container.service) && !container.one_off);
    // A project stays deployed until its networks and volumes are removed.
    ConditionStatus::waiting_if(is_left || (filter.is_empty() && snapshot.deployed))
}

/// Whether all replicas of a service were started, and no container of an older revision runs.
fn is_started(snapshot: &Snapshot, service: &Service) -> bool {
    if service.ready {
        return true;
    }
    let is_current_container = |container: &&Container| is_current(service, container);
    let started_containers = snapshot
        .containers_of(&service.name)
        .filter(is_current_container)
        .filter(|container| has_run(container) && !snapshot.ended_before.contains(&container.id));
    let mut old_containers =
        snapshot.containers_of(&service.name).filter(|container| !is_current_container(container));
    has_enough(service, started_containers.count()) && !old_containers.any(containers::is_running)
}

/// Whether a container's process was started in its last run. If it could
/// not be started, the container has failed without an exit code.
fn has_run(container: &Container) -> bool {
    match container.state {
        ContainerState::Pending => false,
        ContainerState::Failed => container.exit_code.is_some(),
        ContainerState::Running
        | ContainerState::Healthy
        | ContainerState::Unhealthy
        | ContainerState::Stopped
        | ContainerState::Other(_) => true,
    }
}

/// Whether a container has the current revision and image of its service.
fn is_current(service: &Service, container: &Container) -> bool {
    container.revision == service.revision && !container.outdated
}

/// Whether `count` containers are enough for a service.
fn has_enough(service: &Service, count: usize) -> bool {
    u32::try_from(count).is_ok_and(|count| count >= service.replicas)
}

/// The status of a condition that the services in `waiting` do not meet yet: done if there are none, failed if one of
/// them is stuck. Among several stuck services, it prefers to name one that depends on no other stuck service.
fn status(waiting: &mut dyn Iterator<Item = &Service>) -> ConditionStatus {
    let waiting: Vec<&Service> = waiting.collect();
    let stuck = || waiting.iter().filter_map(|service| Some((*service, service.stuck.as_ref()?)));
    let cause = stuck()
        .find(|(service, _)| !waits_for_another(service, &waiting))
        .or_else(|| stuck().next());
    match cause {
        Some((service, cause)) => {
            let reason = FailureReason::Stuck { cause: cause.clone() };
            ConditionStatus::Failed { service: service.name.clone(), reason }
        }
        None if waiting.is_empty() => ConditionStatus::Done,
        None => ConditionStatus::Waiting,
    }
}

/// Whether a service depends on one that is stuck.
fn waits_for_another(service: &Service, waiting: &[&Service]) -> bool {
    let Some(dependencies) = service.definition.get("depends_on") else { return false };
    waiting.iter().any(|other| other.stuck.is_some() && dependencies.get(&other.name).is_some())
}

#[cfg(test)]
mod tests;

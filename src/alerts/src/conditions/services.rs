//! The problems of services, their rollouts and their jobs.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{ContainerRecord, DesiredState, ServiceRecord, Stage};
use fizz_model::{
    ContainerState, Millis, ServiceKey, WallTime,
    spec::{RestartCondition, ServiceSpec},
};
use fizz_node::{NodeView, ROLLOUT_ABORTED};
use fizz_wire::AlertKind;

use crate::Condition;

/// How long a container counts as failing after it was restarted because of a failure. The node resets its backoff
/// after the same time.
const RECOVERY_TIME: Millis = Millis::from_secs(10);

/// How long a container may take to start. Kubernetes has the same default for `progressDeadlineSeconds`.
const START_TIME_MAX: Millis = Millis::from_secs(600);

/// How long after a deployment its services may be without containers.
const SCHEDULING_TIME_MAX: Millis = Millis::from_secs(10);

/// How soon after a node's death the containers are recorded that replace its own.
const REPLACEMENT_TIME_MAX: Millis = Millis::from_secs(60);

/// How long a rollout that was rolled back stays a problem.
const ROLLBACK_REPORTED: Millis = Millis::from_secs(24 * 3_600);

/// After this many retries a job counts as failed, even if it may be retried again.
const JOB_RETRIES_MAX: u32 = 3;

/// A service that should run, with its containers.
struct Service<'a> {
    view: &'a NodeView,
    key: &'a ServiceKey,
    record: &'a ServiceRecord,
    spec: Option<&'a ServiceSpec>,
    /// The containers on nodes that are not dead.
    live: Vec<&'a ContainerRecord>,
    /// The containers on dead nodes.
    lost: Vec<&'a ContainerRecord>,
    now: WallTime,
}

pub(super) fn problems(view: &NodeView, now: WallTime) -> Vec<Condition> {
    let mut containers: BTreeMap<&ServiceKey, Vec<&ContainerRecord>> = BTreeMap::new();
    for container in view.state.containers().filter(|container| container.one_off.is_none()) {
        containers.entry(&container.service).or_default().push(container);
    }
    let moves = view.state.volumes().filter(|(_, volume)| !volume.has_stable_owner());
    let moves = moves.filter_map(|(_, volume)| volume.last_move.as_ref());
    let moves = moves.filter(|moving| !view.is_dead(moving.from) && !view.is_dead(moving.to));
    let moving: BTreeSet<&ServiceKey> = moves.flat_map(|moving| &moving.services).collect();
    let mut all = Vec::new();
    for (key, record) in view.state.services().iter() {
        if record.desired_state != DesiredState::Run || record.replicas == 0 {
            continue;
        }
        let spec =
            view.projects.get(&key.project).and_then(|project| project.services.get(&key.service));
        let own = containers.remove(key).unwrap_or_default().into_iter();
        let (lost, live) = own.partition(|container| view.is_dead(container.node));
        let service = Service { view, key, record, spec: spec.map(AsRef::as_ref), live, lost, now };
        all.extend(service.failed_rollout());
        all.extend(match service.spec {
            Some(spec) if spec.deploy.mode.is_job() => service.failed_job(spec),
            Some(_) | None => service
                .failing_replicas()
                .or_else(|| service.missing_replicas(moving.contains(key))),
        });
    }
    all
}

impl Service<'_> {
    fn problem(&self, kind: AlertKind, topic: &str, title: &str) -> Condition {
        Condition::new(kind, self.key.to_string(), topic, format!("{} {title}", self.key))
            .in_project(&self.key.project)
    }

    fn command(&self, name: &str) -> String {
        format!("fizz -p {} {name} {}", self.key.project, self.key.service)
    }

    fn time_in_state(&self, container: &ContainerRecord) -> Millis {
        Millis(self.now.0.saturating_sub(container.state_since.0))
    }

    fn is_failing(&self, container: &ContainerRecord) -> bool {
        let time = self.time_in_state(container);
        let is_restarting = 0 < container.consecutive_restarts
            && match container.state {
                // It has exited with status 0 right after its start, and waits for its next restart.
                ContainerState::Stopped => {
                    self.restarts_always()
                        && !container.stopped_on_request
                        && !container.is_withdrawn()
                }
                ContainerState::Pending | ContainerState::Failed => false,
                ContainerState::Running | ContainerState::Healthy | ContainerState::Unhealthy => {
                    time <= RECOVERY_TIME || container.is_starting()
                }
            };
        // A container that its node stops may fail its checks meanwhile.
        !container.is_terminating() && (is_restarting || container.is_failing(time, RECOVERY_TIME))
    }

    fn restarts_always(&self) -> bool {
        self.spec.is_some_and(|spec| spec.deploy.restart.condition == RestartCondition::Always)
    }

    /// Why the service will not become ready, unless that is because a user has killed its containers.
    fn stuck_reason(&self) -> Option<&str> {
        let is_killed = self.live.iter().any(|it| it.state.has_ended() && it.stopped_on_request);
        self.view.stuck.get(self.key).filter(|_| !is_killed).map(AsRef::as_ref)
    }

    /// A container of a dead node whose replica has not worked since.
    fn unreplaced(&self) -> Option<&ContainerRecord> {
        self.lost.iter().copied().find(|lost| {
            let member =
                self.view.cluster.as_ref().and_then(|cluster| cluster.members.get(&lost.node));
            let died = member.map_or(self.now, |member| member.state_since);
            self.live.iter().filter(|it| it.slot == lost.slot).all(|it| {
                let is_first_start = it.restart_count == 0
                    && (it.state == ContainerState::Pending || it.is_starting());
                is_first_start && it.created < died + REPLACEMENT_TIME_MAX
            })
        })
    }

    /// Why a container counts as stuck, if one has been starting for too long.
    fn slow_start(&self) -> Option<String> {
        let mut starting =
            self.live.iter().filter(|it| it.state == ContainerState::Pending || it.is_starting());
        let container =
            starting.find(|container| START_TIME_MAX < self.time_in_state(container))?;
        Some(format!("{} has not become ready within {START_TIME_MAX}", container.name))
    }

    fn working_count(&self) -> usize {
        self.live
            .iter()
            .filter(|container| container.is_healthy() && !self.is_failing(container))
            .count()
    }

    /// The service is down or degraded, depending on the number of working replicas.
    fn outage(&self, cause: String) -> Condition {
        let working = self.working_count();
        let condition = match working {
            0 => self.problem(AlertKind::ServiceDown, "replicas", "is down").critical_if(true),
            1 => {
                self.problem(AlertKind::ServiceDegraded, "replicas", "is degraded: 1 replica works")
            }
            _ => self.problem(
                AlertKind::ServiceDegraded,
                "replicas",
                &format!("is degraded: {working} replicas work"),
            ),
        };
        condition.because(cause, self.command("explain"))
    }

    fn failing_replicas(&self) -> Option<Condition> {
        let failing = self.live.iter().filter(|container| self.is_failing(container));
        let container = failing.max_by_key(|container| container.reason.is_some())?;
        let reason = container.reason.as_deref().unwrap_or("it ended and was restarted");
        let cause =
            format!("{} on {}: {reason}", container.name, self.view.name_of(container.node));
        let is_back = |it: &&ContainerRecord| {
            !self.is_failing(it) || (it.is_healthy() && it.consecutive_restarts == 1)
        };
        let condition = match self.live.iter().all(is_back) {
            true => self
                .problem(AlertKind::ServiceRestarting, "replicas", "was restarted")
                .because(cause, self.command("explain")),
            false => self.outage(cause),
        };
        Some(Condition {
            failing_version: Some((self.key.clone(), container.template_hash)),
            ..condition
        })
    }

    fn missing_replicas(&self, is_moving: bool) -> Option<Condition> {
        if self.view.ready.contains(self.key) {
            return None;
        }
        let (working, is_paused) =
            (self.working_count(), self.record.rollout.stage == Stage::Paused);
        let is_short = working < self.record.replicas as usize;
        let stuck = self.stuck_reason().filter(|_| !is_paused);
        if let Some(container) = self.unreplaced().filter(|_| is_short) {
            let dead = format!(
                "{} was on {}, which is dead",
                container.name,
                self.view.name_of(container.node)
            );
            return Some(
                self.outage(
                    stuck.map_or_else(|| dead.clone(), |reason| format!("{dead}; {reason}")),
                ),
            );
        }
        let problem = |cause| {
            self.problem(AlertKind::ServiceStuck, "replicas", "is stuck")
                .because(cause, self.command("explain"))
        };
        // A replica that can't leave a draining node keeps working.
        if let Some(reason) = stuck.filter(|_| is_short) {
            return Some(if working == 0 {
                self.outage(reason.to_string())
            } else {
                problem(reason.to_string())
            });
        }
        if let Some(cause) = self.slow_start() {
            return Some(problem(cause).critical_if(working == 0));
        }
        let deployment = self.view.state.deployments().get(&self.key.project)?;
        let is_unscheduled =
            self.live.is_empty() && deployment.updated + SCHEDULING_TIME_MAX < self.now;
        (is_unscheduled && !is_moving).then(|| self.outage("it has no containers".to_owned()))
    }

    fn failed_rollout(&self) -> Option<Condition> {
        let (version, reason) = self.record.rollout.last_failure.as_ref()?;
        // A rollback has repaired the service. It matters while the failed version is the last one that a user deployed.
        let (_, newest) = self.view.state.revisions_of(&self.key.project).last()?;
        let is_wanted =
            newest.services.get(&self.key.service).is_some_and(|it| it.hash == *version);
        let title = match self.record.rollout.stage {
            _ if &**reason == ROLLOUT_ABORTED => return None,
            Stage::Paused => "could not be updated, and its rollout is paused",
            Stage::RollingBack | Stage::Done
                if !is_wanted || newest.created + ROLLBACK_REPORTED < self.now =>
            {
                return None;
            }
            Stage::RollingBack | Stage::Done => "could not be updated, and was rolled back",
            // A user has resumed it.
            Stage::Progressing | Stage::Canary => return None,
        };
        let hint = format!("see `{}`, then deploy a fix with `fizz up`", self.command("explain"));
        Some(self.problem(AlertKind::RolloutFailed, "rollout", title).because(&**reason, hint))
    }

    fn failed_job(&self, spec: &ServiceSpec) -> Option<Condition> {
        if let Some(cause) = self.slow_start().filter(|_| self.stuck_reason().is_none()) {
            return Some(
                self.problem(AlertKind::JobFailed, "job", "does not start")
                    .because(cause, self.command("explain")),
            );
        }
        let failed_run = match spec.x_fizz.cron {
            // The slots of a schedule's runs are their times. A run that is retried has not succeeded yet.
            Some(_) => self
                .live
                .iter()
                .filter(|run| run.state.has_ended() || 0 < run.consecutive_restarts)
                .max_by_key(|run| run.slot),
            None => self.live.iter().find(|run| JOB_RETRIES_MAX <= run.consecutive_restarts),
        };
        let failed_run = failed_run
            .filter(|run| run.state != ContainerState::Stopped && !run.stopped_on_request);
        let describe = |run: &&ContainerRecord| {
            format!("{}: {}", run.name, run.reason.as_deref().unwrap_or("it is being retried"))
        };
        let cause = self.stuck_reason().map(str::to_owned).or_else(|| failed_run.map(describe))?;
        Some(
            self.problem(AlertKind::JobFailed, "job", "failed")
                .because(cause, self.command("logs")),
        )
    }
}

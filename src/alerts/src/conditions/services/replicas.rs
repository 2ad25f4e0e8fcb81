//! The problems of a service's replicas.

use fizz_cluster::state::{
    Availability, ContainerReason, ContainerRecord, DesiredState, Outage, Stage,
};
use fizz_model::{
    ContainerState, Millis, ServiceKey,
    spec::{DependencyCondition, RestartCondition, ServiceSpec},
};
use fizz_wire::{AlertKind, AlertSeverity};

use super::Service;
use crate::{
    Condition,
    assessment::{Deadline, Verdict},
};

/// How long a container counts as failing after it was restarted because of a failure. The node resets its backoff
/// after the same time.
const RECOVERY_TIME: Millis = Millis::from_secs(10);

/// How long after a deployment its services may be without containers.
const SCHEDULING_TIME_MAX: Millis = Millis::from_secs(10);

/// How soon after a node's death the containers are recorded that replace its own.
const REPLACEMENT_TIME_MAX: Millis = Millis::from_secs(60);

/// How long a container may be paused, as for the last pass of a backup.
const PAUSE_TIME_MAX: Millis = Millis::from_secs(15);

/// How long the state of a container may be unknown, as while its node's runtime restarts.
const UNKNOWN_TIME_MAX: Millis = Millis::from_secs(60);

/// How long another tool may keep a container stopped, as for a backup.
const OUTSIDE_STOP_TIME_MAX: Millis = Millis::from_secs(3_600);

/// Whether a container works again after its first start since a reboot. The reboot is its node's problem.
fn is_back_after_reboot(container: &ContainerRecord) -> bool {
    let outage = container.parsed_reason().and_then(ContainerReason::outage);
    container.is_healthy() && outage == Some(Outage::Machine)
}

impl Service<'_> {
    pub(super) fn is_failing(&self, container: &ContainerRecord) -> bool {
        if is_back_after_reboot(container) {
            return false;
        }
        let time = self.time_in_state(container);
        let is_restarting = container.consecutive_restarts > 0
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

    pub(super) fn restarts_always(&self) -> bool {
        self.spec.is_some_and(|spec| spec.deploy.restart.condition == RestartCondition::Always)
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

    fn works(&self, container: &ContainerRecord) -> bool {
        container.is_serving()
            && !container.is_paused()
            && !self.is_failing(container)
            && !self.view.is_runtime_down(container.node)
    }

    pub(super) fn working_count(&self) -> usize {
        self.live.iter().filter(|container| self.works(container)).count()
    }

    /// The service is down or degraded, depending on the number of working replicas.
    fn outage(&self, cause: String) -> Condition {
        let condition = match self.working_count() {
            0 => self.problem(AlertKind::ServiceDown, "replicas", "is down").critical_if(true),
            working => {
                let all = self.live.len().max(self.record.replicas as usize);
                let title = format!("is degraded: {working} of {all} replicas are healthy");
                self.problem(AlertKind::ServiceDegraded, "replicas", &title)
            }
        };
        condition.because(cause, self.command("explain"))
    }

    pub(super) fn failing_replicas(&self) -> Option<Condition> {
        let failing = self.live.iter().filter(|container| self.is_failing(container));
        let container = failing.max_by_key(|container| container.reason.is_some())?;
        let reason = match container.reason.as_deref() {
            Some(_) if container.state == ContainerState::Stopped => {
                "it exits with status 0 right after its start"
            }
            Some(reason) => reason,
            None if container.restart_count == 0 => "it replaces a container that stayed unhealthy",
            // Nodes before 0.4 do not keep the reason.
            None => "it failed, and was restarted",
        };
        let cause = format!("{}: {reason}", self.name_and_node(container));
        let are_all_back = self
            .live
            .iter()
            .all(|it| !self.is_failing(it) || (it.is_healthy() && it.consecutive_restarts == 1));
        let condition = if are_all_back {
            self.problem(AlertKind::ServiceRestarting, "replicas", "was restarted")
                .because(cause, self.command("explain"))
        } else {
            self.outage(cause)
        };
        let version = (self.key.clone(), container.template_hash);
        Some(Condition {
            failing_version: (!container.was_interrupted()).then_some(version),
            ..condition
        })
    }

    /// If other replicas work and none fails, one that was stopped for the reboot of its node is no problem.
    pub(super) fn waits_for_reboot(&self) -> Option<String> {
        let is_stopped = |it: &&ContainerRecord| self.view.is_rebooting(it.node, self.now);
        let container = self.lost.iter().chain(&self.live).copied().find(is_stopped)?;
        let is_harmless = self.lost.iter().all(is_stopped)
            && self.working_count() > 0
            && self.failing_replicas().is_none();
        is_harmless
            .then(|| format!("{} waits for the reboot of its node", self.name_and_node(container)))
    }

    pub(super) fn missing_replicas(&self) -> Option<Condition> {
        if self.view.ready.contains(self.key) {
            return None;
        }
        let working = self.working_count();
        let is_paused = self.record.rollout.stage == Stage::Paused;
        let is_short = working < self.record.replicas as usize;
        let stuck = if is_paused { None } else { self.stuck_reason() };
        if is_short && let Some(container) = self.unreplaced() {
            let dead = format!(
                "{} was on {}, which is dead",
                container.name,
                self.view.name_of(container.node)
            );
            let cause = match stuck.or(self.missing_replica) {
                Some(reason) => format!("{dead}; {reason}"),
                None => dead,
            };
            return Some(self.outage(cause));
        }
        let problem = |cause| {
            self.problem(AlertKind::ServiceStuck, "replicas", "is stuck")
                .because(cause, self.command("explain"))
        };
        if let Some(reason) = stuck
            && !self.is_only_held_on_draining_node()
        {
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
            self.live.is_empty() && self.now > deployment.updated + SCHEDULING_TIME_MAX;
        if !is_unscheduled || self.is_moving() {
            return None;
        }
        Some(self.outage(match self.missing_replica {
            Some(reason) => format!("it has no containers; {reason}"),
            None => "it has no containers".to_owned(),
        }))
    }

    /// Whether all replicas work, although some can't leave a draining node. That is the node's problem.
    pub(super) fn is_only_held_on_draining_node(&self) -> bool {
        self.stuck_reason().is_some()
            && self.live.len() >= self.record.replicas as usize
            && self
                .live
                .iter()
                .all(|it| it.is_serving() && it.matches_template(&self.record.template))
            && self.live.iter().any(|it| self.is_on_draining_node(it))
    }

    fn is_on_draining_node(&self, it: &ContainerRecord) -> bool {
        let node = self.view.state.nodes().get(&it.node);
        node.is_some_and(|node| node.settings.availability == Availability::Draining)
    }

    /// A replica that another tool has stopped, and seems to have forgotten.
    pub(super) fn forgotten_replica(&self) -> Option<Condition> {
        let mut stopped = self.killed().filter(|it| it.was_stopped_outside());
        let container = stopped.find(|it| self.time_in_state(it) > OUTSIDE_STOP_TIME_MAX)?;
        let cause = format!(
            "{} was stopped outside Fizz more than an hour ago, as with `docker stop`",
            self.name_and_node(container)
        );
        let hint = format!(
            "run `{}`, or `{}` if it should stay stopped",
            self.command("start"),
            self.command("stop")
        );
        Some(self.outage(String::new()).because(cause, hint))
    }

    /// Replicas that have exited with status 0, although something needs them to run.
    pub(super) fn exited_replicas(&self, spec: &ServiceSpec) -> Option<Condition> {
        let container = self.live.iter().find(|it| it.has_completed() && self.stays_ended(it))?;
        let exited =
            format!("{} exited with status 0 and is not restarted", self.name_and_node(container));
        let start = self.command("start");
        let restart = format!("run `{start}`, and set `restart: unless-stopped`");
        if let Some(traffic) = self.traffic(spec) {
            return Some(
                self.outage(String::new()).because(format!("{exited}, but {traffic}"), restart),
            );
        }
        let dependent = self.running_dependent()?;
        let hint = format!(
            "{restart}; if it is meant to end, depend on it with `condition: service_completed_successfully`"
        );
        let mut condition = self
            .outage(String::new())
            .because(format!("{exited}, but {dependent} depends on it"), hint);
        condition.alert.severity = AlertSeverity::Warning;
        Some(condition)
    }

    /// Why connections arrive at the service, if they do.
    fn traffic(&self, spec: &ServiceSpec) -> Option<&'static str> {
        [
            (spec.x_fizz.is_routed(), "it has a route"),
            (!spec.container.ports.is_empty(), "it publishes a port"),
            (spec.x_fizz.export.is_some(), "it is exported"),
            (self.cluster.login_services.contains(self.key), "it is the login service of a route"),
        ]
        .into_iter()
        .find_map(|(applies, text)| applies.then_some(text))
    }

    /// A service that runs, and needs this one to run. If any waits for its completion, it is meant to end.
    fn running_dependent(&self) -> Option<ServiceKey> {
        let name = &self.key.service;
        let mut found = None;
        for spec in self.view.projects.get(&self.key.project)?.services.values() {
            let Some(dependency) = spec.depends_on.get(name) else { continue };
            if dependency.condition == DependencyCondition::Completed {
                return None;
            }
            // A container that only lends its volumes need not run.
            let lends_volumes =
                spec.container.volumes_sources().any(|it| it.service() == Some(name.as_str()));
            let key = ServiceKey { project: self.key.project.clone(), service: spec.name.clone() };
            let should_run = self
                .view
                .state
                .services()
                .get(&key)
                .is_some_and(|it| it.desired_state == DesiredState::Run);
            let mut containers = self.cluster.containers.get(&key).into_iter().flatten();
            if dependency.required
                && !lends_volumes
                && should_run
                && containers.any(|it| !it.state.has_ended())
            {
                found.get_or_insert(key);
            }
        }
        found
    }

    /// The state of a service with a replica whose record says that it runs, although it is paused or out of sight.
    pub(super) fn unproven_replicas(&self) -> Option<Verdict> {
        let (cause, limit) =
            self.live.iter().filter(|it| it.state.is_up()).find_map(|container| {
                let node = self.view.name_of(container.node);
                let unknown = |why| format!("the state of {} is unknown, as {why}", container.name);
                if self.view.unreachable_state(container.node).is_some() {
                    Some((unknown(format!("node {node} is unreachable")), UNKNOWN_TIME_MAX))
                } else if self.view.is_runtime_down(container.node) {
                    let why = format!("the container runtime on {node} does not respond");
                    Some((unknown(why), UNKNOWN_TIME_MAX))
                } else {
                    container.is_paused().then(|| {
                        (format!("{} is paused", self.name_and_node(container)), PAUSE_TIME_MAX)
                    })
                }
            })?;
        let overdue = self.outage(cause.clone());
        Some(Verdict::changing(cause, Deadline { limit, progress: <_>::default(), overdue }))
    }
}

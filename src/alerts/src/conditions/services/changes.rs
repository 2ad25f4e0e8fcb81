//! Describes a service that has not converged yet, and says how long that may take.

use fizz_cluster::state::{ContainerRecord, Stage};
use fizz_model::{ContainerState, Millis, ServiceKey, ServiceName, spec::DependencyCondition};
use fizz_node::Activity;
use fizz_wire::AlertKind;

use super::Service;
use crate::{
    assessment::{Deadline, Verdict},
    condition::{COPY_TIME_MAX, STEP_TIME_MAX},
};

impl Service<'_> {
    pub(super) fn changing(&self) -> Verdict {
        let is_update = self.record.previous.is_some();
        let change = match self.record.rollout.stage {
            _ if !self.should_run() => "stopping",
            _ if self.is_moving() => "moving with its data",
            Stage::Canary if self.unready().next().is_none() => {
                return self.waiting_for_person("its canaries wait for", "rollout promote");
            }
            // That is a problem already.
            Stage::Paused if self.failed_rollout().is_some() => {
                return Verdict::Changing("its rollout is paused".to_owned(), None);
            }
            Stage::Paused => {
                return self.waiting_for_person("its rollout is paused until", "rollout resume");
            }
            Stage::RollingBack => "rolling back",
            Stage::Progressing | Stage::Canary if is_update => "updating",
            Stage::Done if self.is_restarting_in_turns() => "restarting",
            Stage::Done if self.live.iter().any(|it| it.is_healthy()) => "rescheduling",
            Stage::Progressing | Stage::Canary | Stage::Done => "starting",
        };
        let summary = match self.reported_wait().or_else(|| self.obstacle()) {
            Some(obstacle) => format!("{change}: {obstacle}"),
            None => change.to_owned(),
        };
        let limit = self.step_time_max();
        let (kind, title) = if self.is_job() {
            (AlertKind::JobFailed, "does not finish")
        } else {
            (AlertKind::ServiceStuck, "is stuck")
        };
        let overdue = self
            .problem(kind, self.topic(), title)
            .critical_if(self.should_run() && !self.is_job() && self.working_count() == 0)
            .because(
                format!("{summary}; nothing has changed for {limit}"),
                self.command("explain"),
            );
        let deployed = self.view.state.deployments().get(&self.key.project).map(|it| it.updated);
        let last_step = self.live.iter().map(|it| it.state_since).chain(deployed).max();
        let progress = (last_step.unwrap_or_default(), self.live.len());
        Verdict::changing(summary, Deadline { limit, progress, overdue })
    }

    fn waiting_for_person(&self, what: &str, command: &str) -> Verdict {
        let command = self.command(command);
        let summary = format!("{what} `{command}`");
        let overdue = self
            .problem(AlertKind::ServiceStuck, "rollout wait", "has an unfinished rollout")
            .because(format!("{summary}; nothing has changed for {COPY_TIME_MAX}"), command);
        let deployed = self.view.state.deployments().get(&self.key.project).map(|it| it.updated);
        let progress = (deployed.unwrap_or_default(), 0);
        Verdict::changing(summary, Deadline { limit: COPY_TIME_MAX, progress, overdue })
    }

    /// How long the next step may take, with the waits that the Compose file asks for.
    fn step_time_max(&self) -> Millis {
        let Some(spec) = self.spec else { return STEP_TIME_MAX };
        let project = self.view.projects.get(&self.key.project);
        let makes_snapshot = self.record.rollout.stage == Stage::Progressing
            && project.is_some_and(|it| it.services.values().any(|spec| spec.x_fizz.snapshot));
        let runs_job = self.is_job() && self.live.iter().any(|it| it.state.is_up());
        if self.should_run()
            && (self.is_moving()
                || makes_snapshot
                || runs_job
                || self.view.is_migration_running(self.key)
                || self.awaited_dependency().is_some())
        {
            return COPY_TIME_MAX;
        }
        let update = self.record.update_spec(&spec.deploy);
        let drain = spec.x_fizz.ingress.as_ref().and_then(|ingress| ingress.drain);
        let waits = [spec.container.stop_grace, drain, Some(update.delay), Some(update.monitor)];
        waits.into_iter().flatten().fold(STEP_TIME_MAX, |sum, wait| sum + wait)
    }

    /// Why a container counts as stuck, if one has been starting for too long.
    pub(super) fn slow_start(&self) -> Option<String> {
        let mut slow = self
            .unready()
            .filter(|it| self.time_in_state(it) > STEP_TIME_MAX && !self.awaits_predecessor(it));
        let first = slow.next()?;
        let container = slow.find(|it| it.node == self.view.me).unwrap_or(first);
        Some(format!("for more than {STEP_TIME_MAX}, {}", self.why_unready(container)))
    }

    /// Whether a container waits for the end of the one that it replaces, which may take the whole `stop_grace_period`.
    fn awaits_predecessor(&self, container: &ContainerRecord) -> bool {
        let is_global = self.spec.is_some_and(|spec| spec.deploy.mode.is_global());
        self.live.iter().any(|old| container.awaits_end_of(old, is_global))
    }

    /// Whether this node knows more than the others about why the service is not ready.
    pub(super) fn knows_why_unready(&self) -> bool {
        let is_own = |container: &ContainerRecord| container.node == self.view.me;
        self.missing_replica.is_some()
            || self.waiting_containers().any(|(container, _)| is_own(container))
            || self.unready().any(|it| is_own(it) && self.own_reason(it).is_some())
    }

    fn unready(&self) -> impl Iterator<Item = &ContainerRecord> {
        self.live
            .iter()
            .copied()
            .filter(|it| it.state == ContainerState::Pending || it.is_starting())
    }

    /// Whether a running replica is yet to be restarted by itself.
    fn is_restarting_in_turns(&self) -> bool {
        let requests = self.view.state.replica_requests().get(self.key);
        requests.is_some_and(|it| self.live.iter().any(|own| it.restarts.contains_key(&own.run())))
    }

    /// The wait that the node reports for a replica. A replica that is starting says more about the cause.
    fn reported_wait(&self) -> Option<String> {
        if let Some(reason) = self.missing_replica {
            return Some(reason.to_owned());
        }
        if self.unready().any(ContainerRecord::is_starting) {
            return None;
        }
        let (container, awaited) = self.waiting_containers().next()?;
        Some(format!("{} waits for {awaited}", self.name_and_node(container)))
    }

    /// The containers that wait to be stopped or started again, each with what it waits for.
    fn waiting_containers(&self) -> impl Iterator<Item = (&ContainerRecord, &str)> {
        let started = self.live.iter().filter(|it| it.state != ContainerState::Pending);
        started.filter_map(|container| {
            let Activity::Waiting(awaited) = self.view.activities.get(&container.id)? else {
                return None;
            };
            Some((*container, &**awaited))
        })
    }

    /// What the change waits for now.
    fn obstacle(&self) -> Option<String> {
        if self.should_run()
            && let Some(container) = self.unready().max_by_key(|it| it.node == self.view.me)
        {
            return Some(self.why_unready(container));
        }
        let leaving = self.live.iter().find(|it| it.is_terminating() || !self.should_run());
        if let Some(container) = leaving {
            return Some(format!("{} has not ended yet", self.name_and_node(container)));
        }
        Some(format!("it waits for {}", self.awaited_dependency()?))
    }

    fn why_unready(&self, container: &ContainerRecord) -> String {
        let why = self.own_reason(container).unwrap_or_else(|| match container.reason.as_deref() {
            _ if container.is_starting() => "has not passed its first check".to_owned(),
            Some(reason) => format!("can't start: {reason}"),
            None => match self.awaited_dependency() {
                Some(name) => format!("is waiting for {name}"),
                None => "is being created".to_owned(),
            },
        });
        format!("{} {why}", self.name_and_node(container))
    }

    /// Only a container's node has its health checks and its operations. Other nodes know most of its holds.
    fn own_reason(&self, container: &ContainerRecord) -> Option<String> {
        if container.is_starting() {
            let check =
                self.view.checks.get(&container.id)?.last().filter(|check| !check.passed)?;
            return Some(format!("fails its check: {}", check.output.trim()));
        }
        if container.reason.is_some() {
            return None;
        }
        let activity = self.view.activities.get(&container.id)?;
        Some(match activity {
            Activity::Pulling => "is pulling its image".to_owned(),
            Activity::Creating => "is being created".to_owned(),
            Activity::Removing => "is being removed".to_owned(),
            Activity::Waiting(_)
            | Activity::Starting
            | Activity::Stopping
            | Activity::BackingOff(_) => {
                format!("is {}", activity.describe())
            }
        })
    }

    /// A dependency that is not ready, or is a job that still runs.
    fn awaited_dependency(&self) -> Option<&ServiceName> {
        let mut dependencies = self.spec?.depends_on.iter();
        let (name, _) = dependencies.find(|(name, dependency)| {
            let key = ServiceKey { project: self.key.project.clone(), service: (*name).clone() };
            let mut containers = self.cluster.containers.get(&key).into_iter().flatten();
            let is_unfinished = dependency.condition == DependencyCondition::Completed
                && containers.any(|it| !it.state.has_ended());
            is_unfinished
                || (self.view.state.services().get(&key).is_some()
                    && !self.view.ready.contains(&key))
        })?;
        Some(name)
    }
}

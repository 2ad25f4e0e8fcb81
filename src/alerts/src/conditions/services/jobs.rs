//! The states of jobs and schedules.

use fizz_cluster::state::ContainerRecord;
use fizz_model::{
    ContainerState, Millis, ScheduledTime, WallTime,
    spec::{ConcurrencyPolicy, CronSpec, ServiceSpec},
};
use fizz_wire::AlertKind;

use super::Service;
use crate::{Condition, assessment::Verdict, condition::COPY_TIME_MAX};

/// After this many retries a job counts as failed, even if it may be retried again.
const JOB_RETRIES_MAX: u32 = 3;

/// A run that is not recorded this long after its time was missed. Nodes start it up to a minute late.
const START_DELAY_MAX: Millis = Millis::from_secs(90);

/// A run hangs once this many further ones are due, or one has been due for this long.
const OVERTAKEN_RUNS_MAX: usize = 3;
const OVERTAKEN_TIME_MAX: Millis = Millis::from_secs(3_600);

impl Service<'_> {
    pub(super) fn failed_job(&self, spec: &ServiceSpec) -> Option<Condition> {
        if let Some(cause) = self.slow_start()
            && self.stuck_reason().is_none()
        {
            return Some(
                self.job_problem("does not start").because(cause, self.command("explain")),
            );
        }
        let failed_run = match spec.x_fizz.cron {
            // The slots of a schedule's runs are their times. A run that is retried has not succeeded yet.
            Some(_) => self
                .live
                .iter()
                .filter(|run| run.state.has_ended() || run.consecutive_restarts > 0)
                .max_by_key(|run| run.slot),
            None => self.live.iter().find(|run| run.consecutive_restarts >= JOB_RETRIES_MAX),
        };
        let failed_run = failed_run
            .filter(|run| run.state != ContainerState::Stopped && !run.stopped_on_request);
        let stuck_reason = self.stuck_reason().map(str::to_owned);
        match stuck_reason.or_else(|| failed_run.map(|run| describe_failed_run(run))) {
            Some(cause) => Some(self.job_problem("failed").because(cause, self.command("logs"))),
            None => self.endless_run(spec),
        }
    }

    /// A run that has no time limit of its own, and has lasted for a day.
    fn endless_run(&self, spec: &ServiceSpec) -> Option<Condition> {
        let has_timeout = spec.x_fizz.job.as_ref().is_some_and(|job| job.timeout.is_some());
        let mut runs = self.live.iter().filter(|run| run.state.is_up() && !has_timeout);
        let run = runs.find(|run| self.time_in_state(run) > COPY_TIME_MAX)?;
        Some(self.hanging_job(self.has_not_ended(run)))
    }

    fn has_not_ended(&self, run: &ContainerRecord) -> String {
        format!("{} has not ended since {}", self.name_and_node(run), run.created.utc())
    }

    fn hanging_job(&self, cause: String) -> Condition {
        let hint = format!("see `{}`, and set `x-fizz.job.timeout`", self.command("logs"));
        self.job_problem("hangs").because(cause, hint)
    }

    fn job_problem(&self, title: &str) -> Condition {
        self.problem(AlertKind::JobFailed, "job", title)
    }

    /// The state of a schedule, unless its last due run has started and none hangs.
    pub(super) fn irregular_schedule(&self, cron: &CronSpec) -> Option<Verdict> {
        let enabled = self.record.cron_start_time?;
        let Some(run) =
            self.live.iter().filter(|it| !it.state.has_ended()).min_by_key(|it| it.slot)
        else {
            return self.missed_run(cron, enabled).map(Verdict::from);
        };
        let started = ScheduledTime::from_slot(run.slot)?.max(enabled);
        let last_end = self.last_end().map_or(enabled, ScheduledTime::from_time).max(enabled);
        let hangs = self.has_not_ended(run);
        let (since, cause) = match cron.concurrency {
            ConcurrencyPolicy::Forbid => (started, format!("{hangs}, and blocks the next runs")),
            ConcurrencyPolicy::Allow => {
                (started.max(last_end), format!("{hangs}, and neither have the later runs"))
            }
            ConcurrencyPolicy::Replace => (
                cron.schedule.next_after(&cron.time_zone, last_end)?,
                "each run is replaced by the next one before it ends".to_owned(),
            ),
        };
        let next = |after: &ScheduledTime| cron.schedule.next_after(&cron.time_zone, *after);
        let due = std::iter::successors(next(&since), next).take_while(|it| it.time() <= self.now);
        let due: Vec<ScheduledTime> = due.take(OVERTAKEN_RUNS_MAX).collect();
        if due.len() == OVERTAKEN_RUNS_MAX || self.now > due.first()?.time() + OVERTAKEN_TIME_MAX {
            return Some(self.hanging_job(cause).into());
        }
        (cron.concurrency == ConcurrencyPolicy::Forbid).then_some(Verdict::Changing(cause, None))
    }

    /// When a run last ended by itself.
    fn last_end(&self) -> Option<WallTime> {
        let runs = self.live.iter().chain(&self.lost);
        runs.filter(|it| it.state.has_ended() && !it.is_withdrawn()).map(|it| it.state_since).max()
    }

    fn missed_run(&self, cron: &CronSpec, enabled: ScheduledTime) -> Option<Condition> {
        let until =
            ScheduledTime::from_time(WallTime(self.now.0.saturating_sub(START_DELAY_MAX.0)));
        let due = cron.schedule.last_until(&cron.time_zone, until)?;
        let runs = self.live.iter().chain(&self.lost);
        // A run that was skipped for one that has succeeded since is no problem any more.
        let covered = runs
            .filter_map(|run| ScheduledTime::from_slot(run.slot))
            .chain(self.last_end().map(ScheduledTime::from_time))
            .chain([enabled])
            .filter(|time| !time.time().is_far_ahead_of(self.now))
            .max()?;
        let cause = format!("no node was able to start it at {}", due.time().utc());
        let hint = "wait for the next run, or set `x-fizz.cron.missed: run_once` to catch up on missed ones";
        (covered < due).then(|| self.job_problem("missed its last run").because(cause, hint))
    }
}

fn describe_failed_run(run: &ContainerRecord) -> String {
    format!("{}: {}", run.name, run.reason.as_deref().unwrap_or("it is being retried"))
}

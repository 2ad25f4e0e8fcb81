//! The in-memory state of a container of this node. It is not stored on disk, as the runtime reports it again after a
//! restart.

use std::{net::Ipv4Addr, sync::Arc};

use fizz_model::{Millis, MonotonicTime, Now, RuntimeId, WallTime, spec::HealthSpec};

use super::primary_checker::PrimaryChecker;
use crate::{Activity, CheckResult, health::HealthChecker};

/// The number of health check results that are kept for each container.
const CHECK_RESULTS_MAX: usize = 5;

/// The first delay before a restart, as in Docker.
const BACKOFF_MIN: Millis = Millis(100);
/// The longest delay before a restart, as in Docker.
const BACKOFF_MAX: Millis = Millis::from_secs(60);
/// The first delay before the replacement of a container that has failed its liveness checks.
pub(super) const REPLACEMENT_BACKOFF_MIN: Millis = Millis::from_secs(1);
/// The run time after which a container's earlier restart attempts no longer count, as in Docker.
pub(super) const BACKOFF_RESET_TIME: Millis = Millis::from_secs(10);

/// The kind of operation that is in progress on a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    /// The container is created, and perhaps started.
    Launch,
    /// The container is started.
    Start,
    /// The container is connected to its networks again.
    Reconnect,
    /// The container is stopped.
    Stop,
    /// The container is removed.
    Remove,
}

/// The state of a container's connections to the runtime's networks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum NetworkConnection {
    /// The container is connected to all its networks, or does not run.
    #[default]
    Connected,
    /// The container was disconnected from a network, and must be connected again.
    Detached,
    /// The runtime could not connect the container again, so it must be replaced.
    ReconnectFailed,
}

/// A client's request to remove a container.
#[derive(Clone, Copy, Debug)]
pub(super) struct RemovalRequest {
    /// Whether the container's anonymous volumes are removed, too.
    pub(super) volumes: bool,
}

/// What a program has asked of the runtime for a container that does not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuntimeRequest {
    /// It has stopped the process that ended at this time.
    Stop(WallTime),
    /// It has tried to start the container, and failed.
    FailedStart,
}

/// How far a container of this node is with its [claim](super::claims).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    /// It takes the place of a container that was created at this time, and that all members know about.
    Inherited(WallTime),
    Open(OpenClaim),
    Confirmed,
}

/// A claim that not enough members are known to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OpenClaim {
    pub(super) since: MonotonicTime,
    /// When the record had been broadcast. Only acks of later pings count.
    pub(super) broadcast_at: Option<MonotonicTime>,
    pub(super) next_ping: MonotonicTime,
}

/// The in-memory state of a container of this node.
#[derive(Clone, Debug, Default)]
pub(super) struct LocalContainer {
    /// The operation in progress.
    pub(super) operation: Option<Operation>,
    /// What is being done with the container, as users see it: pulling, starting, waiting.
    pub(super) activity: Option<Activity>,
    /// The container's mesh address, if it has one.
    pub(super) address: Option<Ipv4Addr>,
    /// Whether the runtime connects it to none of its own networks, as with every container in the mesh.
    pub(super) is_outside_runtime_networks: bool,
    /// Whether its process is alive.
    pub(super) alive: bool,
    /// Whether its process is paused, as by `docker pause`.
    pub(super) paused: bool,
    /// Why its restart policy began this run. A pause or a delayed start replaces that reason in the record for a while.
    pub(super) restart_reason: Option<Arc<str>>,
    /// When this node first saw the process alive, on the monotonic clock.
    pub(super) alive_since: MonotonicTime,
    /// When the process was started, as the runtime reports it. This distinguishes a new run from a late report.
    pub(super) started_at: WallTime,
    /// The containers whose namespaces it shares.
    pub(super) namespace_owners: Vec<RuntimeId>,
    /// Whether it can write to volumes, including those that its image declares.
    pub(super) writes_volumes: bool,
    /// The state of its connections to the runtime's networks.
    pub(super) network_connection: NetworkConnection,
    /// When the last process ended, as the runtime reports it.
    pub(super) ended_at: WallTime,
    /// The time in a report that contradicts `started_at` or `ended_at`. If it is repeated, the report was not late,
    /// but the clock was set back.
    pub(super) contradicting_report: Option<WallTime>,
    /// The schedule and the failure count of its health checks.
    pub(super) health_checker: Option<HealthChecker>,
    /// Whether a health check is in progress, perhaps for a previous checker.
    pub(super) is_probing: bool,
    /// The schedule and the failure count of its primary checks.
    pub(super) primary_checker: Option<PrimaryChecker>,
    /// Whether a primary check is in progress, perhaps for a previous checker.
    pub(super) is_probing_primary: bool,
    /// The health check that its image defines.
    pub(super) image_health: Option<HealthSpec>,
    /// The results of its last health checks, the newest last. Snapshots of the node share them.
    pub(super) checks: Arc<[CheckResult]>,
    /// For a job with a timeout: the deadline of the run, and the timeout.
    pub(super) run_deadline: Option<(MonotonicTime, Millis)>,
    /// For a job whose run has exceeded its timeout and must stop: the timeout.
    pub(super) exceeded_timeout: Option<Millis>,
    /// The container is not restarted before this time.
    pub(super) backoff_until: Option<MonotonicTime>,
    /// No operation is started before this time, because the last one failed or no mesh address was free.
    pub(super) operation_backoff_until: Option<MonotonicTime>,
    /// The number of consecutive failed operations.
    pub(super) operation_failures: u32,
    /// Whether the container was asked to stop, so that its end is not a crash.
    pub(super) stop_requested: bool,
    /// The last known request to the runtime, by whichever program.
    pub(super) runtime_request: Option<RuntimeRequest>,
    /// The removal that follows the operation in progress. It is retried until it succeeds.
    pub(super) removal_request: Option<RemovalRequest>,
    /// Whether the container was removed. Its record exists until the rest of its project is removed, too.
    pub(super) is_removed: bool,
    /// Whether the container must not start before a client has attached to it.
    pub(super) waits_for_attach: bool,
    /// For a singleton: whether this node has held the quorum without a gap since the container last ran.
    pub(super) has_kept_quorum: bool,
    /// For a singleton or a worker: when this node lost its lease, so that the container must stop.
    pub(super) lease_lost_at: Option<MonotonicTime>,
    /// For a replica that must not run twice: whether the other nodes know about this container.
    pub(super) claim: Option<Claim>,
}

impl LocalContainer {
    /// Whether no operation may be started now.
    pub(super) fn is_busy(&self, now: MonotonicTime) -> bool {
        self.operation.is_some() || self.operation_backoff_until.is_some_and(|until| now < until)
    }

    /// Whether the runtime is removing the container.
    pub(super) fn is_being_removed(&self) -> bool {
        self.operation == Some(Operation::Remove)
    }

    /// Whether the container waits for its restart backoff.
    pub(super) fn is_backing_off(&self, now: MonotonicTime) -> bool {
        self.backoff_until.is_some_and(|until| now < until)
    }

    /// Whether health checks make sense now: the process is alive, not paused, and not asked to stop.
    pub(super) fn is_checkable(&self) -> bool {
        self.alive && !self.paused && !self.stop_requested
    }

    /// Delays the next restart. The delay doubles with each attempt, from `first_delay` or [`BACKOFF_MIN`].
    pub(super) fn back_off(
        &mut self,
        first_delay: Option<Millis>,
        attempts: u32,
        now: MonotonicTime,
    ) {
        let delay = backoff(first_delay.unwrap_or(BACKOFF_MIN), attempts);
        self.backoff_until = Some(now + delay);
        self.activity = Some(Activity::BackingOff(delay));
    }

    /// Delays the retry of a failed operation. The delay doubles with each consecutive failure.
    pub(super) fn delay_retry(&mut self, now: MonotonicTime) {
        self.operation_backoff_until = Some(now + backoff(Millis(500), self.operation_failures));
        self.operation_failures = self.operation_failures.saturating_add(1);
    }

    /// Forgets what belongs to the process of a container that is gone.
    pub(super) fn forget_process(&mut self) {
        self.alive = false;
        self.health_checker = None;
        self.run_deadline = None;
        self.namespace_owners.clear();
        self.network_connection = NetworkConnection::Connected;
    }

    /// Adds the result of a health check.
    pub(super) fn record_check(&mut self, passed: bool, output: Arc<str>, now: Now) {
        let kept =
            self.checks.iter().skip((self.checks.len() + 1).saturating_sub(CHECK_RESULTS_MAX));
        self.checks = kept.cloned().chain([CheckResult { at: now.wall, passed, output }]).collect();
    }

    /// When the next primary check is due.
    pub(super) fn primary_check_due(&self) -> Option<MonotonicTime> {
        let may_check = self.alive && !self.paused && !self.is_probing_primary;
        if may_check { self.primary_checker.as_ref()?.due } else { None }
    }

    /// When the next health check, retry or deadline is due.
    pub(super) fn due(&self) -> Option<MonotonicTime> {
        let may_check = self.is_checkable() && !self.is_probing;
        let check = if may_check {
            self.health_checker.as_ref().and_then(HealthChecker::due)
        } else {
            None
        };
        check.into_iter().chain(self.next_timeout()).min()
    }

    /// When the next backoff ends, or the run's deadline passes.
    pub(super) fn next_timeout(&self) -> Option<MonotonicTime> {
        let run_deadline = self.run_deadline.map(|(deadline, _)| deadline);
        [self.backoff_until, self.operation_backoff_until, run_deadline].into_iter().flatten().min()
    }

    /// Clears expired backoffs, and marks a job's run as timed out if its deadline has passed.
    pub(super) fn apply_timeouts(&mut self, now: MonotonicTime) {
        if self.backoff_until.is_some_and(|until| until <= now) {
            self.backoff_until = None;
            if matches!(self.activity, Some(Activity::BackingOff(_))) {
                self.activity = None;
            }
        }
        if self.operation_backoff_until.is_some_and(|until| until <= now) {
            self.operation_backoff_until = None;
        }
        if let Some((_, timeout)) = self.run_deadline.filter(|(deadline, _)| *deadline <= now) {
            self.run_deadline = None;
            self.exceeded_timeout = Some(timeout);
        }
    }
}

/// The delay after a number of attempts. It doubles with each, up to [`BACKOFF_MAX`].
fn backoff(first_delay: Millis, attempts: u32) -> Millis {
    let factor = 1_u64.checked_shl(attempts.min(32)).unwrap_or(u64::MAX);
    Millis(first_delay.0.saturating_mul(factor).min(BACKOFF_MAX.0.max(first_delay.0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_a_minute() {
        assert_eq!(backoff(BACKOFF_MIN, 0), Millis(100));
        assert_eq!(backoff(BACKOFF_MIN, 3), Millis(800));
        assert_eq!(backoff(BACKOFF_MIN, 40), BACKOFF_MAX);
        assert_eq!(backoff(Millis(90_000), 5), Millis(90_000));
    }
}

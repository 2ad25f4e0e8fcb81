//! Health checks: one checker for each container that runs.
//!
//! The rules are those of Compose's `healthcheck`: after `retries` failures in a row a container is
//! unhealthy; failures in the start period do not count, and the first success ends that period.
//! Fizz adds a limit: after `failed_after` failures in a row (twice `retries` by default), the container
//! has failed, and is replaced if its [nature](crate::nature) allows that.

use fizz_model::{
    Millis, MonotonicTime,
    spec::{HealthSpec, HealthTest, HttpRoute, TcpCheck},
};

// Defaults for what neither the service nor the image sets.
const INTERVAL: Millis = Millis::from_secs(30);
const TIMEOUT: Millis = Millis::from_secs(30);
const START_INTERVAL: Millis = Millis::from_secs(5);
const RETRIES: u32 = 3;

/// How long a container may take to pass its first check before it can fail, unless its file sets `failed_after`. Many programs
/// migrate a database before they listen.
const START_DEADLINE: Millis = Millis::from_secs(600);

/// The delay before the first early check, and the shortest one before each further one.
const EARLY_DELAY: Millis = Millis(50);

// The check of a routed port.
const PORT_START_PERIOD: Millis = Millis::from_secs(120);
const PORT_START_INTERVAL: Millis = Millis(250);
const PORT_INTERVAL: Millis = Millis::from_secs(2);

/// What the results of a check decide.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Whether the container is healthy, as long as it runs.
    Health,
    /// When the container is ready. There are no more checks after that, and it is never replaced.
    Readiness,
    /// The same, but the port may be a wrong guess, so the container also counts as ready after the start period.
    ReadinessHint,
}

/// A health check in which the defaults are filled in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthCheck {
    /// The test to run.
    pub test: HealthTest,
    /// The time between the end of one check and the next.
    pub interval: Millis,
    /// The time after which a test without a result has failed.
    pub timeout: Millis,
    /// The number of failures in a row after which the container is unhealthy.
    pub retries: u32,
    /// The number of failures in a row after which the container has failed and is replaced.
    pub failed_after: u32,
    /// The time after the start in which a container that has never passed a check does not fail.
    pub start_deadline: Millis,
    /// The time after the start in which failures do not count.
    pub start_period: Millis,
    /// The time between checks in the start period.
    pub start_interval: Millis,
    /// What its results decide.
    pub purpose: Purpose,
}

/// What the result of a check means for the container's health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The state does not change: the container is starting, or has not failed often enough.
    Undecided,
    /// The container is healthy.
    Passed,
    /// The container has become unhealthy.
    BecameUnhealthy,
    /// The container was unhealthy for too long: it has failed and is replaced.
    LivenessFailed,
}

/// The state of a running container's health checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthChecker {
    check: HealthCheck,
    /// Whether the container has not passed a check yet.
    is_starting: bool,
    start_period_end: MonotonicTime,
    /// The time before which the container does not fail. `None` once it has passed a check of this checker.
    start_deadline: Option<MonotonicTime>,
    /// When the process started and when its first regular check is due, if it is checked early.
    early_checks: Option<(MonotonicTime, MonotonicTime)>,
    /// The number of failures in a row.
    failures: u32,
    /// When the next check is due; `None` while one runs.
    due: Option<MonotonicTime>,
    has_verdict: bool,
    /// Whether no more checks are needed.
    is_finished: bool,
}

impl HealthCheck {
    /// The health check of a container: the service's settings, then the image's, then the defaults.
    /// `None` if neither has a test, or the test is disabled.
    #[must_use]
    pub fn new(
        service: Option<&HealthSpec>,
        image: Option<&HealthSpec>,
        failed_after: Option<u32>,
    ) -> Option<Self> {
        let test_of = |spec: Option<&HealthSpec>| spec.and_then(|check| check.test.clone());
        let test = match test_of(service).or_else(|| test_of(image))? {
            HealthTest::Disabled => return None,
            test @ (HealthTest::Command(_)
            | HealthTest::Shell(_)
            | HealthTest::Http(_)
            | HealthTest::Tcp(_)) => test,
        };
        // In Compose and in images, 0 means not set.
        let duration = |field: fn(&HealthSpec) -> Option<Millis>, default: Millis| {
            let duration_of =
                |spec: Option<&HealthSpec>| spec.and_then(field).filter(|time| *time != Millis(0));
            duration_of(service).or_else(|| duration_of(image)).unwrap_or(default)
        };
        let retries_of = |spec: Option<&HealthSpec>| {
            spec.and_then(|check| check.retries).filter(|number| *number != 0)
        };
        let retries = retries_of(service).or_else(|| retries_of(image)).unwrap_or(RETRIES);
        Some(Self {
            test,
            interval: duration(|spec| spec.interval, INTERVAL),
            timeout: duration(|spec| spec.timeout, TIMEOUT),
            retries,
            failed_after: failed_after.unwrap_or(retries.saturating_mul(2)).max(retries),
            start_deadline: if failed_after.is_some() { Millis(0) } else { START_DEADLINE },
            start_period: duration(|spec| spec.start_period, Millis(0)),
            start_interval: duration(|spec| spec.start_interval, START_INTERVAL),
            purpose: Purpose::Health,
        })
    }

    /// The check of a container that has no other: it is ready when the port of its HTTP route accepts connections.
    #[must_use]
    pub fn of_route(route: &HttpRoute) -> Self {
        Self {
            test: HealthTest::Tcp(TcpCheck { port: route.port }),
            interval: PORT_INTERVAL,
            timeout: PORT_INTERVAL,
            retries: 1,
            failed_after: u32::MAX,
            start_deadline: START_DEADLINE,
            start_period: PORT_START_PERIOD,
            start_interval: PORT_START_INTERVAL,
            purpose: if route.source.is_some() {
                Purpose::ReadinessHint
            } else {
                Purpose::Readiness
            },
        }
    }
}

impl HealthChecker {
    /// A checker for a container whose process has started at this time.
    #[must_use]
    pub fn new(check: HealthCheck, started: MonotonicTime) -> Self {
        let start_period_end = started + check.start_period;
        let mut checker = Self {
            start_deadline: Some(started + check.start_deadline),
            check,
            is_starting: true,
            start_period_end,
            early_checks: None,
            failures: 0,
            due: None,
            has_verdict: false,
            is_finished: false,
        };
        checker.due = Some(started + checker.interval(started));
        checker
    }

    /// Also checks the container before its first regular check is due, with delays that double. These checks can only
    /// make it healthy earlier: their failures do not count, and the regular check keeps its time.
    #[must_use]
    pub fn with_early_checks(mut self, started: MonotonicTime) -> Self {
        self.early_checks = self.due.map(|regular| (started, regular));
        self.due = Some(self.next_due(started));
        self
    }

    /// A checker for a container that has run for `uptime`, for instance under an earlier daemon. Its first
    /// check is due at once. `is_starting` if the container has not passed a check yet.
    #[must_use]
    pub fn resumed(
        check: HealthCheck,
        is_starting: bool,
        uptime: Millis,
        now: MonotonicTime,
    ) -> Self {
        let start_period_end = now + Millis(check.start_period.0.saturating_sub(uptime.0));
        Self {
            start_deadline: Some(now + Millis(check.start_deadline.0.saturating_sub(uptime.0))),
            check,
            is_starting,
            start_period_end,
            early_checks: None,
            failures: 0,
            due: Some(now),
            has_verdict: false,
            is_finished: false,
        }
    }

    /// The health check that is run.
    #[must_use]
    pub fn check(&self) -> &HealthCheck {
        &self.check
    }

    /// Whether a result has decided if the container is healthy.
    #[must_use]
    pub fn has_verdict(&self) -> bool {
        self.has_verdict
    }

    /// When the next check is due; `None` while one runs, and if no more are needed.
    #[must_use]
    pub fn due(&self) -> Option<MonotonicTime> {
        if self.is_finished { None } else { self.due }
    }

    /// Whether the check that is due or runs is an [early one](Self::with_early_checks).
    #[must_use]
    pub fn is_early(&self) -> bool {
        self.early_checks.is_some()
    }

    /// The time limit of a check that starts now. An early one ends before the first regular one is due.
    #[must_use]
    pub fn timeout(&self, now: MonotonicTime) -> Millis {
        let time_left = self.early_checks.map(|(_, regular)| (regular - now).max(EARLY_DELAY));
        time_left.map_or(self.check.timeout, |left| left.min(self.check.timeout))
    }

    /// Marks a check as running.
    pub fn start_check(&mut self) {
        self.due = None;
    }

    /// Ends a check without a result. The next one is due after the usual interval.
    pub fn skip_check(&mut self, now: MonotonicTime) {
        self.due = Some(self.next_due(now));
    }

    /// Ends a check with a result.
    pub fn record_result(&mut self, passed: bool, now: MonotonicTime) -> Verdict {
        let is_in_start_period = self.is_in_start_period(now);
        let passed =
            passed || (self.check.purpose == Purpose::ReadinessHint && !is_in_start_period);
        let verdict = if passed {
            self.is_starting = false;
            self.start_deadline = None;
            self.failures = 0;
            self.early_checks = None;
            Verdict::Passed
        } else if is_in_start_period || self.is_early() {
            Verdict::Undecided
        } else {
            self.failures = self.failures.saturating_add(1);
            let is_over_limit =
                self.failures >= self.check.failed_after && self.failures > self.check.retries;
            if is_over_limit && self.start_deadline.is_none_or(|deadline| deadline <= now) {
                Verdict::LivenessFailed
            } else if self.failures >= self.check.retries {
                Verdict::BecameUnhealthy
            } else {
                Verdict::Undecided
            }
        };
        self.due = Some(self.next_due(now));
        self.is_finished = passed && self.check.purpose != Purpose::Health;
        self.has_verdict |= verdict != Verdict::Undecided;
        verdict
    }

    fn is_in_start_period(&self, now: MonotonicTime) -> bool {
        self.is_starting && now < self.start_period_end
    }

    /// When the next check is due. Ends the early checks if it is a regular one.
    fn next_due(&mut self, now: MonotonicTime) -> MonotonicTime {
        let Some((started, regular)) = self.early_checks else { return now + self.interval(now) };
        let early = now + (now - started).max(EARLY_DELAY);
        if regular <= early {
            self.early_checks = None;
        }
        early.min(regular)
    }

    /// The time until the next check.
    fn interval(&self, now: MonotonicTime) -> Millis {
        if self.is_in_start_period(now) {
            self.check.start_interval.min(self.check.interval)
        } else {
            self.check.interval
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check() -> HealthCheck {
        let spec = HealthSpec {
            test: Some(HealthTest::Shell("true".into())),
            interval: Some(Millis(100)),
            timeout: None,
            retries: Some(2),
            start_period: None,
            start_interval: None,
        };
        HealthCheck::new(Some(&spec), None, None).unwrap()
    }

    #[test]
    fn a_container_is_unhealthy_after_its_retries_and_fails_after_twice_as_many() {
        let mut checker = HealthChecker::new(check(), MonotonicTime(0));
        assert_eq!(checker.record_result(true, MonotonicTime(0)), Verdict::Passed);
        let verdicts: Vec<Verdict> = (1..=4)
            .map(|number| checker.record_result(false, MonotonicTime(number * 100)))
            .collect();
        let undecided = Verdict::Undecided;
        let unhealthy = Verdict::BecameUnhealthy;
        assert_eq!(verdicts, [undecided, unhealthy, unhealthy, Verdict::LivenessFailed]);
    }

    #[test]
    fn a_container_that_has_never_passed_fails_only_at_the_start_deadline() {
        let started = HealthChecker::new(check(), MonotonicTime(0));
        let resumed = HealthChecker::resumed(check(), false, Millis(50), MonotonicTime(50));
        for mut checker in [started, resumed] {
            for millis in (100..START_DEADLINE.0).step_by(100) {
                let verdict = checker.record_result(false, MonotonicTime(millis));
                assert_ne!(verdict, Verdict::LivenessFailed);
            }
            let verdict = checker.record_result(false, MonotonicTime(START_DEADLINE.0));
            assert_eq!(verdict, Verdict::LivenessFailed);
        }
    }

    #[test]
    fn one_success_resets_the_count_of_failures() {
        let mut checker = HealthChecker::new(check(), MonotonicTime(0));
        assert_eq!(checker.record_result(false, MonotonicTime(100)), Verdict::Undecided);
        assert_eq!(checker.record_result(true, MonotonicTime(200)), Verdict::Passed);
        assert_eq!(checker.record_result(false, MonotonicTime(300)), Verdict::Undecided);
    }

    #[test]
    fn failures_in_the_start_period_do_not_count_until_the_first_success() {
        let check =
            HealthCheck { start_period: Millis(1000), start_interval: Millis(10), ..check() };
        let mut checker = HealthChecker::new(check, MonotonicTime(0));
        assert_eq!(checker.due(), Some(MonotonicTime(10)));
        for millis in [10, 20, 30] {
            assert_eq!(checker.record_result(false, MonotonicTime(millis)), Verdict::Undecided);
        }
        assert_eq!(checker.record_result(true, MonotonicTime(40)), Verdict::Passed);
        assert_eq!(checker.due(), Some(MonotonicTime(140)));
        assert_eq!(checker.record_result(false, MonotonicTime(140)), Verdict::Undecided);
        assert_eq!(checker.record_result(false, MonotonicTime(240)), Verdict::BecameUnhealthy);
    }

    #[test]
    fn only_the_passes_of_early_checks_count() {
        let check = HealthCheck { interval: Millis(1000), ..check() };
        let mut checker =
            HealthChecker::new(check, MonotonicTime(0)).with_early_checks(MonotonicTime(0));
        let mut early = checker.clone();
        assert_eq!(early.timeout(MonotonicTime(50)), Millis(950));
        let mut times = vec![];
        while !checker.has_verdict() {
            let now = checker.due().unwrap();
            times.push(now.0);
            checker.record_result(false, now);
        }
        assert_eq!(times, [50, 100, 200, 400, 800, 1000, 2000]);
        assert_eq!(early.record_result(true, MonotonicTime(60)), Verdict::Passed);
        assert_eq!(early.due(), Some(MonotonicTime(1060)));
    }

    #[test]
    fn a_resumed_checker_keeps_the_rest_of_the_start_period() {
        let check = HealthCheck { start_period: Millis(1000), ..check() };
        let mut resumed =
            HealthChecker::resumed(check.clone(), true, Millis(400), MonotonicTime(5000));
        assert_eq!(resumed.due(), Some(MonotonicTime(5000)));
        assert_eq!(resumed.record_result(false, MonotonicTime(5599)), Verdict::Undecided);
        assert_eq!(resumed.record_result(false, MonotonicTime(5600)), Verdict::Undecided);
        assert_eq!(resumed.record_result(false, MonotonicTime(5601)), Verdict::BecameUnhealthy);
        let mut resumed = HealthChecker::resumed(check, false, Millis(400), MonotonicTime(5000));
        assert_eq!(resumed.record_result(false, MonotonicTime(5000)), Verdict::Undecided);
        assert_eq!(resumed.record_result(false, MonotonicTime(5001)), Verdict::BecameUnhealthy);
    }

    fn spec_with(test: Option<HealthTest>) -> HealthSpec {
        HealthSpec {
            test,
            interval: None,
            timeout: None,
            retries: Some(7),
            start_period: None,
            start_interval: None,
        }
    }

    #[test]
    fn the_service_overrides_the_image_and_can_switch_its_check_off() {
        let image = HealthSpec {
            interval: Some(Millis(5)),
            ..spec_with(Some(HealthTest::Shell("image".into())))
        };
        let merged = HealthCheck::new(Some(&spec_with(None)), Some(&image), None).unwrap();
        assert_eq!((merged.test, merged.interval.0), (HealthTest::Shell("image".into()), 5));
        assert_eq!(merged.retries, 7);
        let disabled = spec_with(Some(HealthTest::Disabled));
        assert_eq!(HealthCheck::new(Some(&disabled), Some(&image), None), None);
        assert_eq!(HealthCheck::new(None, None, None), None);
    }
}

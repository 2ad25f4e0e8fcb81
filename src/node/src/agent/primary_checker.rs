//! The schedule of a container's primary checks, and the count of their failures.

use fizz_model::{Millis, MonotonicTime, spec::PrimaryCheck};

/// The time until a primary that has failed the check is checked again, unless its interval is shorter.
const RETRY_DELAY: Millis = Millis(100);

/// The state of the primary checks of one run of a container.
#[derive(Clone, Debug)]
pub(super) struct PrimaryChecker {
    pub(super) check: PrimaryCheck,
    /// When the next check is due; `None` while one runs.
    pub(super) due: Option<MonotonicTime>,
    /// The number of failures in a row.
    pub(super) failures: u32,
}

impl PrimaryChecker {
    /// Ends a check, which may have no result. Returns whether the container is the primary now.
    pub(super) fn finish(
        &mut self,
        passed: Option<bool>,
        was_primary: bool,
        now: MonotonicTime,
    ) -> bool {
        self.failures = match passed {
            Some(true) => 0,
            Some(false) => self.failures.saturating_add(1),
            None => self.failures,
        };
        let is_primary =
            passed == Some(true) || (was_primary && self.failures < self.check.retries);
        let is_in_doubt = is_primary && passed == Some(false);
        let interval = self.check.interval;
        self.due = Some(now + if is_in_doubt { interval.min(RETRY_DELAY) } else { interval });
        is_primary
    }
}

#[cfg(test)]
mod tests {
    use fizz_model::spec::HealthTest;

    use super::*;

    #[test]
    fn a_primary_keeps_its_role_until_quick_retries_have_failed_too() {
        let test = HealthTest::Shell("true".into());
        let check = PrimaryCheck { test, interval: Millis(1000), timeout: Millis(1), retries: 2 };
        let mut checker = PrimaryChecker { check, due: None, failures: 0 };
        let mut is_primary = false;
        for (passed, expected) in [
            (Some(false), (false, 1000)),
            (Some(true), (true, 1000)),
            (Some(false), (true, 100)),
            (Some(true), (true, 1000)),
            (Some(false), (true, 100)),
            (None, (true, 1000)),
            (Some(false), (false, 1000)),
            (None, (false, 1000)),
        ] {
            is_primary = checker.finish(passed, is_primary, MonotonicTime(0));
            assert_eq!((is_primary, checker.due.unwrap().0), expected);
        }
    }
}

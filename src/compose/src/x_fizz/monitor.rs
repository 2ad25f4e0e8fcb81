//! Decodes `x-fizz.monitor`, the check whose failures are only reported.

use std::cell::RefCell;

use fizz_model::{Millis, spec::HealthTest};
use serde_json::Value;

use super::{
    checks::{command_test, positive_duration},
    keys::mapping_with_keys,
};
use crate::{decode::cursor::Cursor, json};

// The defaults are those of a health check.
const INTERVAL: Millis = Millis::from_secs(30);
const TIMEOUT: Millis = Millis::from_secs(30);
const RETRIES: u32 = 3;

/// `x-fizz.monitor` of a service. It is not part of the service's spec, so no decision about a container can depend on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Monitor {
    /// The command.
    pub test: HealthTest,
    /// The time between the end of a test and the start of the next.
    pub interval: Millis,
    /// How long a test may take before it counts as failed.
    pub timeout: Millis,
    /// The number of consecutive failures after which the output is a problem.
    pub retries: u32,
}

impl Monitor {
    /// The monitor in the JSON of a service's definition, which has been checked.
    #[must_use]
    pub fn of_definition(definition: &str) -> Option<Self> {
        // Most definitions need not be parsed.
        if !definition.contains(r#""monitor""#) {
            return None;
        }
        let definition: Value = definition.parse().ok()?;
        let tree = json::to_tree(definition.pointer("/x-fizz/monitor")?);
        decode(&Cursor::root(&tree, &RefCell::default()))
    }
}

/// Checks the monitor in a service's `x-fizz`. A key without a value is refused, as older nodes could not read it either.
pub(super) fn check(x_fizz: &Cursor<'_>) {
    let monitor = x_fizz.key("monitor");
    if x_fizz.has_key("monitor") && !monitor.is_set() {
        monitor.error("has no command; set `test`, or remove the monitor with `!reset null`");
    }
    decode(&monitor);
}

fn decode(cursor: &Cursor<'_>) -> Option<Monitor> {
    let cursor = mapping_with_keys(cursor, &["interval", "retries", "test", "timeout"]);
    cursor.node()?.as_map()?;
    let test = command_test(&cursor.key("test")).filter(|test| *test != HealthTest::Disabled);
    if test.is_none() {
        cursor.error("has no command; set `test` as in `healthcheck`");
    }
    Some(Monitor {
        interval: positive_duration(&cursor.key("interval")).unwrap_or(INTERVAL),
        timeout: positive_duration(&cursor.key("timeout")).unwrap_or(TIMEOUT),
        retries: cursor.key("retries").integer(1, u32::MAX.into()).unwrap_or(RETRIES),
        test: test?,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::problem::Problems;

    #[test]
    fn a_monitor_is_read_from_a_definition() {
        let definition = json!({"x-fizz": {"monitor": {"test": "check", "interval": "2s"}}});
        let test = HealthTest::Shell("check".into());
        let expected = Monitor { test, interval: Millis(2_000), timeout: TIMEOUT, retries: 3 };
        assert_eq!(Monitor::of_definition(&definition.to_string()), Some(expected));
        let other = json!({"deploy": {"update_config": {"monitor": "5s"}}});
        assert_eq!(Monitor::of_definition(&other.to_string()), None);
    }

    #[test]
    fn an_invalid_monitor_is_refused() {
        for (monitor, error) in [
            (json!({}), "has no command"),
            (json!(null), "has no command"),
            (json!({"test": ["NONE"]}), "has no command"),
            (json!({"test": "a", "interval": "0s"}), "is not a duration of more than 0"),
            (json!({"test": "a", "start_period": "1s"}), "unknown key"),
            (json!(true), "it must be a mapping"),
        ] {
            let service = json!({"image": "db", "x-fizz": {"monitor": monitor}});
            let model = json::to_tree(&json!({"name": "shop", "services": {"db": service}}));
            let mut problems = Problems::default();
            assert!(crate::decode::project(&model, &mut problems).is_none());
            assert!(problems.to_string().contains(error), "{problems}");
        }
    }
}

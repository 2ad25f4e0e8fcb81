//! Decodes the health check of a container from `healthcheck` and `x-fizz.health`.

use fizz_model::{
    Millis,
    spec::{HealthSpec, HealthTest},
};

use super::{cursor::Cursor, text};
use crate::x_fizz::checks;

pub(super) fn decode(service: &Cursor<'_>) -> Option<HealthSpec> {
    let cursor = service.key("healthcheck");
    let fizz_settings = service.key("x-fizz");
    let x_fizz_health = fizz_settings.key("health");
    if !cursor.is_set() && !x_fizz_health.is_set() {
        return None;
    }
    // An HTTP or TCP probe.
    let network_test = checks::network_test(&x_fizz_health);
    if network_test.is_some() && cursor.key("test").is_set() {
        x_fizz_health.error(
            "a service can have only one health check; remove `healthcheck.test`, or `http` and `tcp` here",
        );
    }
    let is_disabled = cursor.key("disable").flag().unwrap_or(false);
    if network_test.is_some() && is_disabled {
        x_fizz_health.error("`healthcheck.disable` conflicts with `http` and `tcp`; remove one");
    }
    let test = if is_disabled {
        Some(HealthTest::Disabled)
    } else {
        checks::command_test(&cursor.key("test"))
    };
    Some(HealthSpec {
        test: test.or(network_test),
        interval: duration(&cursor, &x_fizz_health, "interval"),
        timeout: duration(&cursor, &x_fizz_health, "timeout"),
        retries: timing_key(&cursor, &x_fizz_health, "retries")
            .integer(0, u32::MAX.into())
            .filter(|n| *n != 0),
        start_period: duration(&cursor, &x_fizz_health, "start_period"),
        start_interval: duration(&cursor, &x_fizz_health, "start_interval"),
    })
}

/// A timing; 0 means the default, as in Docker.
fn duration(cursor: &Cursor<'_>, x_fizz_health: &Cursor<'_>, key: &str) -> Option<Millis> {
    let cursor = timing_key(cursor, x_fizz_health, key);
    cursor.parse("a duration such as `10s`", text::duration).filter(|time| *time != Millis(0))
}

/// The cursor for a timing, which either `healthcheck` or `x-fizz.health` can set, but not both.
fn timing_key<'a>(
    cursor: &'a Cursor<'a>,
    x_fizz_health: &'a Cursor<'a>,
    key: &'a str,
) -> Cursor<'a> {
    let cursor = cursor.key(key);
    let x_fizz_health = x_fizz_health.key(key);
    if cursor.is_set() && x_fizz_health.is_set() {
        x_fizz_health.error(format!("is also set in `healthcheck.{key}`; remove one of the two"));
    }
    if cursor.is_set() { cursor } else { x_fizz_health }
}

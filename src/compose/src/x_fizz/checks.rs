//! Decodes what health checks, primary checks and monitors have in common.

use fizz_model::{
    Millis,
    spec::{HealthTest, HttpCheck, TcpCheck},
};

use super::keys::mapping_with_keys;
use crate::decode::{cursor::Cursor, text};

/// The test of a `test` key: a command line, or a list in Docker's form.
pub(crate) fn command_test(cursor: &Cursor<'_>) -> Option<HealthTest> {
    if cursor.node()?.as_text().is_some() {
        return cursor.string().map(HealthTest::Shell);
    }
    let words = cursor.strings();
    if words.is_empty() {
        return None;
    }
    let test = HealthTest::from_list(&words);
    if test.is_none() {
        cursor.error(
            "must be [\"NONE\"], [\"CMD\", program, argument...], [\"CMD-SHELL\", command, argument...] or a string",
        );
    }
    test
}

/// The test of `http` or `tcp` in `x-fizz.health` or `x-fizz.primary`.
pub(crate) fn network_test(health: &Cursor<'_>) -> Option<HealthTest> {
    let http = mapping_with_keys(&health.key("http"), &["host", "path", "port", "status"]);
    let tcp = mapping_with_keys(&health.key("tcp"), &["port"]);
    if http.is_set() && tcp.is_set() {
        tcp.error("a service can have only one health check; keep `http` or `tcp`");
    }
    if tcp.is_set() && !http.is_set() {
        return port(&tcp).map(|port| HealthTest::Tcp(TcpCheck { port }));
    }
    if !http.is_set() {
        return None;
    }
    let parse_visible =
        |text: &str| text.bytes().all(|b| b.is_ascii_graphic()).then(|| text.to_owned());
    let parse_path = |text: &str| parse_visible(text).filter(|path| path.starts_with('/'));
    let check = HttpCheck {
        port: port(&http)?,
        path: http
            .key("path")
            .parse("a path; it must begin with `/` and contain no spaces", parse_path)
            .unwrap_or_else(|| "/".to_owned()),
        status: http.key("status").integer(100, 599),
        host: http.key("host").parse("a host name without spaces", parse_visible),
    };
    Some(HealthTest::Http(check))
}

/// The `interval` or the `timeout` of a check.
pub(super) fn positive_duration(cursor: &Cursor<'_>) -> Option<Millis> {
    cursor.parse("a duration of more than 0, such as `1s`", |text| {
        text::duration(text).filter(|time| *time != Millis(0))
    })
}

fn port(cursor: &Cursor<'_>) -> Option<u16> {
    let port = cursor.key("port");
    if !port.is_set() {
        cursor.error("has no port; set `port` to the port that the container listens on");
    }
    port.integer(1, u16::MAX.into())
}

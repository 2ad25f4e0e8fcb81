//! Classifies the errors of an ACME authority (RFC 8555, section 6.7) by what the user must do about them.

use fizz_cluster::state::{OrderError, OrderProblem};
use fizz_model::{Millis, WallTime};
use instant_acme::{Error, Problem};
use jiff::fmt::rfc2822::DateTimeParser;

use super::http_client::Unreachable;

/// The error of an order. `retry_after` is the header of the response that had the error.
pub(super) fn order_error(error: &Error, retry_after: Option<&str>, now: WallTime) -> OrderError {
    if let Error::Api(problem) = error {
        let mut error = from_problem(problem);
        if error.problem == OrderProblem::RateLimited {
            error.retry_at = retry_after.and_then(|header| retry_time(header, now));
        }
        return error;
    }
    let is_unreachable = matches!(error, Error::Other(cause) if cause.is::<Unreachable>());
    OrderError::new(
        if is_unreachable { OrderProblem::AuthorityUnreachable } else { OrderProblem::Other },
        error,
    )
}

/// The error for a problem document.
pub(super) fn from_problem(problem: &Problem) -> OrderError {
    let kind = problem.r#type.as_deref().unwrap_or_default();
    let kind = kind.strip_prefix("urn:ietf:params:acme:error:").unwrap_or(kind);
    let detail = problem.detail.as_deref().unwrap_or(kind);
    let problem = match kind {
        // Pebble, the ACME test server of Let's Encrypt, uses other types for these two.
        _ if detail.to_lowercase().contains("could not resolve") => OrderProblem::NoAddress,
        _ if detail.starts_with("Failed to connect") => OrderProblem::PortClosed,
        "dns" => OrderProblem::NoAddress,
        "connection" => OrderProblem::PortClosed,
        "unauthorized" | "incorrectResponse" | "tls" => OrderProblem::WrongServer,
        "rateLimited" => OrderProblem::RateLimited,
        "caa" | "rejectedIdentifier" | "unsupportedIdentifier" => OrderProblem::NameRefused,
        _ => OrderProblem::Other,
    };
    OrderError::new(problem, detail)
}

/// The time in a `Retry-After` header: a number of seconds, or a date (RFC 9110, section 10.2.3).
fn retry_time(header: &str, now: WallTime) -> Option<WallTime> {
    if let Ok(seconds) = header.parse() {
        return Some(now + Millis::from_secs(seconds));
    }
    let time = DateTimeParser::new().parse_timestamp(header).ok()?;
    u64::try_from(time.as_millisecond()).ok().map(WallTime)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error_of(kind: &str, retry_after: Option<&str>) -> OrderError {
        let document = serde_json::json!({"type": format!("urn:ietf:params:acme:error:{kind}"), "detail": "no"});
        order_error(
            &Error::Api(serde_json::from_value(document).unwrap()),
            retry_after,
            WallTime(1000),
        )
    }

    #[test]
    fn a_rate_limit_lasts_as_long_as_the_authority_says() {
        let retry_at = |header| error_of("rateLimited", header).retry_at;
        assert_eq!(retry_at(Some("120")), Some(WallTime(121_000)));
        assert_eq!(retry_at(Some("Thu, 01 Jan 1970 01:00:00 GMT")), Some(WallTime(3_600_000)));
        assert_eq!((retry_at(Some("soon")), retry_at(None)), (None, None));
        assert_eq!(error_of("connection", Some("120")).retry_at, None);
    }

    #[test]
    fn an_unknown_problem_keeps_the_words_of_the_authority() {
        assert_eq!(error_of("serverInternal", None), OrderError::other("no"));
    }
}

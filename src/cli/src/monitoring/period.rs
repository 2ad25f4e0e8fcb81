//! The period of `--since` and `--until`, and the warnings and errors of requests for the history.

use fizz_client::Period;

use crate::{
    error::CliError,
    output::{
        Output,
        format::{now, parse_time},
    },
};

/// Parses the values of `--since` and `--until`.
pub(crate) fn parse_period(since: Option<&str>, until: Option<&str>) -> Result<Period, CliError> {
    let now = now();
    let [since, until] =
        [since, until].map(|text| text.map(|text| parse_time(text, now)).transpose());
    match (since?, until?) {
        (Some(since), Some(until)) if until < since => Err(CliError::Usage(
            "--since is later than --until; a duration such as 2h means that long ago".to_owned(),
        )),
        (since, until) => Ok(Period { since, until }),
    }
}

/// Prints the warnings about nodes whose part of the history is missing, unless they are in `warned` already.
pub(crate) fn warn_once(output: &Output, warnings: Vec<String>, warned: &mut Vec<String>) {
    for warning in warnings {
        if !warned.contains(&warning) {
            output.warn(&warning);
            warned.push(warning);
        }
    }
}

/// Whether an error says that the daemon is of a release without a history.
pub(crate) fn lacks_history(error: &CliError) -> bool {
    matches!(error, CliError::Refused(problem) if problem.kind == fizz_wire::ProblemKind::NoRoute)
}

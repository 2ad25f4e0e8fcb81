//! The period of `--since` and `--until`, and requests for the history.

use fizz_client::Route;
use fizz_model::WallTime;
use serde::de::DeserializeOwned;

use crate::{
    error::CliError,
    invocation::Invocation,
    output::format::{now, parse_time},
};

/// A period. A missing end is open.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Period {
    pub(crate) since: Option<WallTime>,
    pub(crate) until: Option<WallTime>,
}

impl Period {
    /// Parses the values of the options.
    pub(crate) fn parse(since: Option<&str>, until: Option<&str>) -> Result<Self, CliError> {
        let now = now();
        let [since, until] =
            [since, until].map(|text| text.map(|text| parse_time(text, now)).transpose());
        match (since?, until?) {
            (Some(since), Some(until)) if until < since => Err(CliError::Usage(
                "--since is later than --until; a duration such as 2h means that long ago"
                    .to_owned(),
            )),
            (since, until) => Ok(Self { since, until }),
        }
    }

    /// Requests the part of the history in this period. Prints a warning for each node whose part is missing, unless it is
    /// in `warned` already.
    pub(crate) async fn get<T: DeserializeOwned>(
        self,
        invocation: &Invocation,
        route: Route,
        warned: &mut Vec<String>,
    ) -> Result<T, CliError> {
        let route = route
            .with_optional("since_ms", self.since.map(|time| time.0))
            .with_optional("until_ms", self.until.map(|time| time.0));
        let (document, warnings) = invocation.client.get_with_warnings(&route).await?;
        for warning in warnings {
            if !warned.contains(&warning) {
                invocation.output.warn(&warning);
                warned.push(warning);
            }
        }
        Ok(document)
    }
}

/// Whether an error says that the daemon is of a release without a history.
pub(crate) fn lacks_history(error: &CliError) -> bool {
    matches!(error, CliError::Refused(problem) if problem.kind == fizz_wire::ProblemKind::NoRoute)
}

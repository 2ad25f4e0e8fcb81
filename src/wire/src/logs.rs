//! Container logs.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::text_enum::text_enum;

text_enum! {
    /// The stream of a log line.
    pub enum LogStream {
        /// Standard output.
        Stdout = "stdout",
        /// Standard error.
        Stderr = "stderr",
        /// Not container output: `line` says why the node `name` did not respond.
        Warning = "warning",
    }
}

/// A line of a container's log. The response has one JSON document per line (`application/x-ndjson`).
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct LogLine {
    /// The container's id.
    pub container: String,
    /// Its name.
    pub name: String,
    /// Its service.
    pub service: String,
    /// The stream that the line is from.
    pub stream: LogStream,
    /// When the line was written, in nanoseconds since the Unix epoch. It is text, as JSON numbers are exact only up to
    /// 2^53.
    pub at_ns: String,
    /// The line; bytes that are not UTF-8 are replaced.
    pub line: String,
    /// Whether the line is incomplete. It continues in the container's next document with the same `stream` and
    /// `at_ns`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
}

//! The errors of the client, and their messages.

use std::io;

use fizz_compose::problem::{Problems, Severity};
use fizz_wire::{self as wire, ProblemKind};

/// The error that ended an operation.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The options, the environment or a configuration file are invalid.
    #[error("{0}")]
    Usage(String),
    /// The daemon refused the request with a problem document (RFC 9457).
    #[error("{}", problem_text(.0))]
    Refused(Box<wire::Problem>),
    /// The daemon cannot be reached, or the response is not from a Fizz daemon.
    #[error("{message}\n  hint: {hint}")]
    Daemon {
        /// What failed, and at which address.
        message: String,
        /// How the user can solve it.
        hint: String,
    },
    /// The Compose files have errors.
    #[error("{}", problem_lines(.0))]
    Compose(Box<Problems>),
    /// There is no Compose file.
    #[error("{0}")]
    NoComposeFile(String),
    /// An operation on a file, a directory, a terminal or a process failed.
    #[error("{message}: {error}")]
    Io {
        /// The operation that failed: "can't read ./Dockerfile".
        message: String,
        /// The error of the operating system.
        error: io::Error,
    },
    /// Any other failure, such as a condition that did not occur in time.
    #[error("{0}")]
    Failed(String),
    /// The program exits with this status and prints no further message. Only callers of this crate create it.
    #[error("exit status {0}")]
    Exit(u8),
    /// The user interrupted the operation.
    #[error("interrupted")]
    Interrupted,
    /// The reader of standard output has closed its end. Only callers of this crate create it.
    #[error("the output pipe was closed")]
    BrokenPipe,
}

impl Error {
    /// Makes an [`io::Error`] an [`Error::Io`] with this message.
    pub fn io(message: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Io { message: message.into(), error }
    }

    /// Whether the connection to the daemon may have ended before the operation was done.
    #[must_use]
    pub fn may_be_lost_connection(&self) -> bool {
        matches!(self, Self::Daemon { .. } | Self::Io { .. } | Self::Failed(_))
    }

    /// Whether the daemon refused the request with a problem of this kind.
    #[must_use]
    pub fn is_kind(&self, kind: &ProblemKind) -> bool {
        matches!(self, Self::Refused(problem) if problem.kind == *kind)
    }

    /// Whether the daemon has no such resource (status 404).
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused(problem) if problem.status == 404)
    }
}

/// A problem as lines of text: the detail, each single problem, and the hint.
#[must_use]
pub fn problem_text(problem: &wire::Problem) -> String {
    let mut text =
        if problem.detail.is_empty() { problem.title.clone() } else { problem.detail.clone() };
    for line in &problem.problems {
        text.push_str(&format!("\n  {line}"));
    }
    // The daemon's hint is for people who call the API themselves.
    if problem.kind == wire::ProblemKind::NoRoute {
        text.push_str("\n  hint: the node runs a version of Fizz without this feature; see `fizz version` and `fizz cluster upgrade`");
    } else if !problem.hint.is_empty() {
        text.push_str(&format!("\n  hint: {}", problem.hint));
    }
    text
}

/// The problems of Compose files, one per line. Warnings are marked.
#[must_use]
pub fn problem_lines(problems: &Problems) -> String {
    let lines = problems.sorted().into_iter().map(|problem| match problem.severity {
        Severity::Error => problems.format_line(problem),
        Severity::Warning => format!("warning: {}", problems.format_line(problem)),
    });
    let mut lines: Vec<String> = lines.collect();
    lines.extend(problems.omitted_count().map(|number| format!("and {number} more problems")));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_printed_with_its_detail_its_problems_and_its_hint() {
        let problem = wire::Problem {
            kind: "urn:fizz:invalid".into(),
            title: "the model is not valid".into(),
            status: 422,
            detail: "2 services can't be read".into(),
            hint: "correct the Compose file".into(),
            problems: vec!["services.a: x".into(), "services.b: y".into()],
        };
        assert_eq!(
            problem_text(&problem),
            "2 services can't be read\n  services.a: x\n  services.b: y\n  hint: correct the Compose file"
        );
    }
}

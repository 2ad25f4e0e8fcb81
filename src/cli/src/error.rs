//! The errors of commands: their messages and exit statuses.

use std::io;

use fizz_compose::problem::{Problems, Severity};
use fizz_wire::{self as wire, ProblemKind};

/// The exit status of a command that the user interrupted: 128 plus the number of SIGINT.
pub(super) const EXIT_INTERRUPTED: u8 = 130;

/// The exit status of a command that writes to a closed pipe: 128 plus the number of SIGPIPE.
const EXIT_BROKEN_PIPE: u8 = 141;

/// The error that ended a command.
#[derive(Debug, thiserror::Error)]
pub(super) enum CliError {
    /// The arguments, the environment or a configuration file of the command are invalid.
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
    /// The command exits with this status and prints no further message.
    #[error("exit status {0}")]
    Exit(u8),
    /// The user interrupted the command.
    #[error("interrupted")]
    Interrupted,
    /// The reader of standard output has closed its end.
    #[error("the output pipe was closed")]
    BrokenPipe,
}

impl CliError {
    /// Makes an [`io::Error`] a [`CliError::Io`] with this message.
    pub(super) fn io(message: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Io { message: message.into(), error }
    }

    /// The command's exit status, the same as that of `docker compose`.
    #[must_use]
    pub(super) fn status(&self) -> u8 {
        match self {
            Self::Exit(status) => *status,
            Self::Interrupted => EXIT_INTERRUPTED,
            Self::BrokenPipe => EXIT_BROKEN_PIPE,
            Self::Usage(_)
            | Self::Refused(_)
            | Self::Daemon { .. }
            | Self::Compose(_)
            | Self::NoComposeFile(_)
            | Self::Io { .. }
            | Self::Failed(_) => 1,
        }
    }

    /// The message for standard error, if there is one.
    #[must_use]
    pub(super) fn message(&self) -> Option<String> {
        match self {
            Self::Exit(_) | Self::Interrupted | Self::BrokenPipe => None,
            Self::Usage(_)
            | Self::Refused(_)
            | Self::Daemon { .. }
            | Self::Compose(_)
            | Self::NoComposeFile(_)
            | Self::Io { .. }
            | Self::Failed(_) => Some(self.to_string()),
        }
    }

    /// Whether the connection to the daemon may have ended before the command was done.
    #[must_use]
    pub(super) fn may_be_lost_connection(&self) -> bool {
        matches!(self, Self::Daemon { .. } | Self::Io { .. } | Self::Failed(_))
    }

    /// Whether the daemon refused the request with a problem of this kind.
    #[must_use]
    pub(super) fn is_kind(&self, kind: &ProblemKind) -> bool {
        matches!(self, Self::Refused(problem) if problem.kind == *kind)
    }

    /// Whether the daemon has no such resource (status 404).
    #[must_use]
    pub(super) fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused(problem) if problem.status == 404)
    }
}

/// A problem as lines of text: the detail, each single problem, and the hint.
#[must_use]
pub(super) fn problem_text(problem: &wire::Problem) -> String {
    let mut text = match problem.detail.is_empty() {
        true => problem.title.clone(),
        false => problem.detail.clone(),
    };
    for line in &problem.problems {
        text.push_str(&format!("\n  {line}"));
    }
    if !problem.hint.is_empty() {
        text.push_str(&format!("\n  hint: {}", problem.hint));
    }
    text
}

/// The problems of Compose files, one per line. Warnings are marked.
#[must_use]
pub(super) fn problem_lines(problems: &Problems) -> String {
    let lines = problems.sorted().into_iter().map(|problem| match problem.severity {
        Severity::Error => problems.format_line(problem),
        Severity::Warning => format!("warning: {}", problems.format_line(problem)),
    });
    let mut lines: Vec<String> = lines.collect();
    lines.extend(problems.omitted_count().map(|number| format!("and {number} more problems")));
    lines.join("\n")
}

/// The exit status of a process as a shell sees it: eight bits.
#[must_use]
pub(super) fn shell_status(exit_code: i64) -> u8 {
    u8::try_from(exit_code).unwrap_or(if exit_code == 0 { 0 } else { 255 })
}

/// The result of a command that exits with the status of a process.
pub(super) fn exit_with(exit_code: i64) -> Result<(), CliError> {
    if exit_code == 0 { Ok(()) } else { Err(CliError::Exit(shell_status(exit_code))) }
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
            hint: "mend them".into(),
            problems: vec!["services.a: x".into(), "services.b: y".into()],
        };
        assert_eq!(
            problem_text(&problem),
            "2 services can't be read\n  services.a: x\n  services.b: y\n  hint: mend them"
        );
    }

    #[test]
    fn an_exit_code_beyond_eight_bits_is_still_a_failure() {
        assert_eq!(shell_status(0), 0);
        assert_eq!(shell_status(137), 137);
        assert_eq!(shell_status(256), 255);
        assert_eq!(shell_status(-1), 255);
    }
}

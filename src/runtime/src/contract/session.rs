//! The logs of containers, and exec and attach sessions with their processes.

use bytes::Bytes;
use fizz_model::WallTime;
use futures_util::stream::BoxStream;
use tokio::sync::mpsc;

use super::error::{Reply, RuntimeError};

/// The selection of log lines to read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogsRequest {
    /// Whether to follow the log.
    pub follow: bool,
    /// How many of the last lines to read; all when not set.
    pub tail: Option<u64>,
    /// Only lines from this time on.
    pub since: Option<WallTime>,
    /// Only lines up to this time.
    pub until: Option<WallTime>,
}

/// A line of a container's output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLine {
    /// The output that the process wrote it to.
    pub stream: StreamKind,
    /// When the runtime received the line, in nanoseconds since the Unix epoch.
    pub at_ns: u64,
    /// The line without its line feed. It may not be UTF-8.
    pub line: Bytes,
    /// Whether this is only a part of the line. The next [`LogLine`] of this stream continues it, and has the same
    /// time.
    pub partial: bool,
}

/// One of a process's output streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamKind {
    /// Standard output, or all output of a terminal.
    Stdout,
    /// Standard error.
    Stderr,
}

/// The request to run a command in a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExecRequest {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The user that the command runs as.
    pub user: Option<String>,
    /// The working directory.
    pub working_dir: Option<String>,
    /// Additional environment variables: `NAME=value`.
    pub environment: Vec<String>,
    /// The columns and rows of its terminal; `None` runs it without one.
    pub tty: Option<(u16, u16)>,
    /// Whether it gets standard input.
    pub stdin: bool,
    /// Whether it runs with all privileges.
    pub privileged: bool,
    /// Whether to return once the command runs, without its output and its exit status.
    pub detach: bool,
}

/// The request to attach to a container's main process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AttachRequest {
    /// Whether to attach standard input.
    pub stdin: bool,
    /// Whether the container has a terminal.
    pub tty: bool,
}

/// The input and output of a process.
pub struct Session {
    /// The output of the process. It ends when the process ends.
    pub output: BoxStream<'static, Result<SessionOutput, RuntimeError>>,
    /// The input of the process. Dropping it closes the process's standard input.
    pub input: mpsc::Sender<SessionInput>,
}

/// A running command in a container.
pub struct ExecSession {
    /// The command's input and output; no output when detached.
    pub session: Session,
    /// The command's exit status once it has ended; `None` when detached.
    pub exit_code: Reply<'static, Option<i64>>,
    /// Kills the command and its child processes. Dropping the session alone does not end them.
    pub kill: Reply<'static, ()>,
}

/// A piece of a process's output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionOutput {
    /// The output that the process wrote to.
    pub stream: StreamKind,
    /// The bytes that it wrote.
    pub bytes: Bytes,
}

/// Input for a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionInput {
    /// Bytes for its standard input.
    Bytes(Bytes),
    /// The new size of its terminal: columns and rows.
    Resize(u16, u16),
}

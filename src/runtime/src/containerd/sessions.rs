//! Exec and attach sessions: the input and output of commands that run in containers, and of containers' main
//! processes.
//!
//! The input and output of a command are named pipes of the node. The output of a container's main process is read from
//! its log, so that sessions can begin and end without any effect on the process.

use std::{future::ready, path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use containerd_client::{
    services::v1::{
        CloseIoRequest, DeleteProcessRequest, ExecProcessRequest, KillRequest, ResizePtyRequest,
        StartRequest, WaitRequest,
    },
    types::v1::Status,
};
use futures_util::{
    FutureExt, StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use nix::sys::{signal::Signal, stat::Mode};
use prost_types::Any;
use serde_json::{Value, json};
use tokio::{
    io::AsyncWriteExt,
    net::unix::pipe::{OpenOptions, Receiver, Sender},
    runtime::Handle,
    sync::mpsc,
};
use tokio_util::io::ReaderStream;

use super::{
    connect::Connection,
    errors::{CallError, ErrorContext, error_context, unsupported},
    ids::random_id,
    lifecycle,
    log::{self, EntryReader, EntryTag},
    metadata, rootfs, spec, users,
};
use crate::{
    AttachRequest, ExecRequest, ExecSession, RuntimeError, RuntimeId, Session, SessionInput,
    SessionOutput, StreamKind, kill::kill_group, terminal::StartedCommand,
};

/// The maximum number of inputs that wait for the process.
const QUEUED_INPUTS_MAX: usize = 64;

/// The type URL of the specs of processes in containerd.
const PROCESS_TYPE_URL: &str = "types.containerd.io/opencontainers/runtime-spec/1/Process";

/// The timeout for the end of a command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30 * 24 * 3600);

/// The exit code of a killed command, as in a shell.
const KILLED_EXIT_CODE: i64 = 137;

/// The interval between checks whether a container has started.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// More reads of 4 KiB than it takes to empty a pipe of the largest default size, 1 MiB.
const PIPE_READS_MAX: usize = 257;

/// The directory with the named pipes of a command. Dropping this removes it.
struct Pipes(PathBuf);

impl Pipes {
    fn create(path: PathBuf) -> std::io::Result<Self> {
        std::fs::create_dir_all(&path)?;
        let pipes = Self(path);
        for name in [log::STDIN_PIPE, log::STDOUT_PIPE, log::STDERR_PIPE] {
            nix::unistd::mkfifo(&pipes.0.join(name), Mode::S_IRUSR | Mode::S_IWUSR)?;
        }
        Ok(pipes)
    }

    fn path(&self, name: &str, is_wanted: bool) -> String {
        if is_wanted { self.0.join(name).display().to_string() } else { String::new() }
    }

    fn receiver(&self, name: &str) -> std::io::Result<Receiver> {
        OpenOptions::new().open_receiver(self.0.join(name))
    }
}

impl Drop for Pipes {
    fn drop(&mut self) {
        // The remaining output is read and dropped, because otherwise the command would block on its writes.
        let receivers = [log::STDOUT_PIPE, log::STDERR_PIPE].map(|name| self.receiver(name));
        if let Ok(runtime) = Handle::try_current() {
            for mut pipe in receivers.into_iter().flatten().filter(has_writer) {
                runtime
                    .spawn(async move { tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await });
            }
        }
        // If this fails, the pipes remain in the data directory.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Whether a pipe has a writer; drops the output that it reads for that. A pipe that had no writer when it was opened
/// never becomes readable (fifo(7)), so a task that waits for its end would stay for ever, with its file descriptor.
fn has_writer(pipe: &Receiver) -> bool {
    let mut buffer = [0; 4096];
    let reads = (0..PIPE_READS_MAX).map(|_| nix::unistd::read(pipe, &mut buffer));
    !reads.map_while(Result::ok).any(|bytes| bytes == 0)
}

/// The process of a session: a container's main process, or a command in it.
#[derive(Clone)]
struct Process {
    connection: Arc<Connection>,
    container_id: String,
    /// The command's id; empty for the main process.
    exec_id: String,
}

pub(super) async fn exec(
    connection: Arc<Connection>,
    id: &RuntimeId,
    request: ExecRequest,
) -> Result<StartedCommand, RuntimeError> {
    let context = error_context("run a command in", "container", &*id.0);
    let process = Process {
        container_id: id.0.to_string(),
        exec_id: format!("fizz-{}", random_id()),
        connection: connection.clone(),
    };
    let spec = exec_spec(&connection, &id.0, &request, &context).await?;
    let is_attached = !request.detach;
    let tty = request.tty.is_some();
    let pipes = Pipes::create(connection.temporary_directory().join(&process.exec_id));
    let pipes = pipes.map_err(|error| context.failed(error))?;
    let stdin = request.stdin && is_attached;
    let call = ExecProcessRequest {
        container_id: process.container_id.clone(),
        stdin: pipes.path(log::STDIN_PIPE, stdin),
        stdout: pipes.path(log::STDOUT_PIPE, is_attached),
        stderr: pipes.path(log::STDERR_PIPE, is_attached && !tty),
        terminal: tty,
        spec: Some(Any {
            type_url: PROCESS_TYPE_URL.to_owned(),
            value: spec.to_string().into_bytes(),
        }),
        exec_id: process.exec_id.clone(),
    };
    connection
        .call_with_long_timeout(call)
        .await
        .map_err(|error| connection.error(error, &context))?;
    // The pipes are open before the command starts, so that no output is lost.
    let receivers = [log::STDOUT_PIPE, log::STDERR_PIPE].map(|name| pipes.receiver(name));
    let [stdout, stderr] = receivers;
    let stdout = stdout.map_err(|error| context.failed(error))?;
    let stderr = stderr.map_err(|error| context.failed(error))?;
    let start = StartRequest {
        container_id: process.container_id.clone(),
        exec_id: process.exec_id.clone(),
    };
    let pid = match connection.call_with_long_timeout(start).await {
        Ok(started) => started.pid,
        Err(error) => {
            process.delete().await;
            return start_failed(&connection, error, is_attached, &context);
        }
    };
    if !is_attached {
        return Ok(finished_session(empty_session(), None));
    }
    if let Some((columns, rows)) = request.tty {
        process.resize(columns, rows).await;
    }
    let writer = if stdin {
        let open = OpenOptions::new().read_write(true).open_sender(pipes.0.join(log::STDIN_PIPE));
        Some(open.map_err(|error| context.failed(error))?)
    } else {
        None
    };
    let to_runtime_error = {
        let context = context.clone();
        move |error: std::io::Error| context.failed(error)
    };
    let stderr = if tty { stream::empty().boxed() } else { read_pipe(stderr, StreamKind::Stderr) };
    let output =
        stream::select(read_pipe(stdout, StreamKind::Stdout), stderr).map_err(to_runtime_error);
    // This keeps the pipes as long as the output is read.
    let output = output.inspect(move |_| _ = &pipes);
    let session = session(process.clone(), output.boxed(), writer, true);
    let kill = kill(process.clone(), pid, context.clone()).boxed();
    let session = ExecSession { session, exit_code: exit_code(process, context).boxed(), kill };
    Ok(StartedCommand { session, pid: ready(Ok(Some(pid.into()))).boxed() })
}

/// Handles a command that could not start. Its session has an error message and an exit code as in a shell. If it is
/// detached, this is an error.
fn start_failed(
    connection: &Connection,
    error: CallError,
    is_attached: bool,
    context: &ErrorContext,
) -> Result<StartedCommand, RuntimeError> {
    let message = error.to_string();
    let exit_code = if message.contains("permission denied") {
        126
    } else if ["not found", "no such file"].iter().any(|text| message.contains(text)) {
        127
    } else {
        return Err(connection.error(error, context));
    };
    if !is_attached {
        return Err(context.failed(message));
    }
    let (input, _) = mpsc::channel(1);
    let output = SessionOutput { stream: StreamKind::Stderr, bytes: Bytes::from(message + "\n") };
    let session = Session { output: stream::iter([Ok(output)]).boxed(), input };
    Ok(finished_session(session, Some(exit_code)))
}

/// The session of a command that has ended, or that is detached.
fn finished_session(session: Session, code: Option<i64>) -> StartedCommand {
    let session =
        ExecSession { session, exit_code: ready(Ok(code)).boxed(), kill: ready(Ok(())).boxed() };
    StartedCommand { session, pid: ready(Ok(None)).boxed() }
}

fn empty_session() -> Session {
    let (input, _) = mpsc::channel(1);
    Session { output: stream::empty().boxed(), input }
}

/// The spec of a command's process: that of the container's main process, with the settings of the request.
async fn exec_spec(
    connection: &Connection,
    id: &str,
    request: &ExecRequest,
    context: &ErrorContext,
) -> Result<Value, RuntimeError> {
    let (container, _) = metadata::must_find(connection, id, "run a command in").await?;
    let task = metadata::task(connection, id).await?;
    let pid = match task.as_ref().map(|process| (process.status(), process.pid)) {
        Some((Status::Running, pid)) => pid,
        Some((Status::Paused | Status::Pausing, _)) => {
            return Err(context.conflict("it is paused; resume it first"));
        }
        Some((Status::Stopped | Status::Created | Status::Unknown, _)) | None => {
            return Err(context.conflict("it is not running"));
        }
    };
    let mut process = lifecycle::read_spec(&container, context)?["process"].take();
    process["args"] = json!(request.command);
    process["terminal"] = json!(request.tty.is_some());
    if let Some((columns, rows)) = request.tty {
        process["consoleSize"] = json!({ "width": columns, "height": rows });
    }
    if let Some(directory) = &request.working_dir {
        process["cwd"] = json!(directory);
    }
    let name = |text: &str| text.split('=').next().unwrap_or_default().to_owned();
    let mut variables: Vec<String> =
        serde_json::from_value(process["env"].take()).unwrap_or_default();
    variables.retain(|variable| {
        !request.environment.iter().any(|requested| name(requested) == name(variable))
    });
    let requested = request.environment.iter().filter(|variable| variable.contains('='));
    variables.extend(requested.cloned());
    if request.tty.is_some() && !variables.iter().any(|variable| variable.starts_with("TERM=")) {
        variables.push("TERM=xterm".to_owned());
    }
    process["env"] = json!(variables);
    if let Some(user) = &request.user {
        let root = PathBuf::from(format!("/proc/{pid}/root"));
        let read = |path: &str| rootfs::text(&root, path).map_err(|error| context.failed(error));
        let user = users::resolve_user(user, &[], &read("/etc/passwd")?, &read("/etc/group")?);
        let user = user.map_err(|why| context.failed(why))?;
        process["user"] =
            json!({ "uid": user.uid, "gid": user.gid, "additionalGids": user.groups });
        // The container's home directory is not that of another user.
        if !request.environment.iter().any(|variable| variable.starts_with("HOME="))
            && let Some(variables) = process["env"].as_array_mut()
        {
            variables
                .retain(|variable| variable.as_str().is_none_or(|text| !text.starts_with("HOME=")));
        }
    }
    if request.privileged {
        let capabilities = spec::all_capabilities(connection.bounding_set());
        process["capabilities"] = json!({ "bounding": capabilities, "effective": capabilities, "permitted": capabilities });
    }
    Ok(process)
}

/// Kills a command and its child processes, and deletes its process from containerd.
async fn kill(process: Process, pid: u32, context: ErrorContext) -> Result<(), RuntimeError> {
    if let Err(error) = kill_group(&process.container_id, pid.into()) {
        tracing::debug!(%error, "can't kill a command's child processes; they run until the container stops");
    }
    let call = KillRequest {
        container_id: process.container_id.clone(),
        exec_id: process.exec_id.clone(),
        signal: Signal::SIGKILL as u32,
        all: false,
    };
    match process.connection.call_with_long_timeout(call).await {
        Ok(_) | Err(CallError::NotFound(_)) => exit_code(process, context).await.map(drop),
        Err(error) => Err(process.connection.error(error, &context)),
    }
}

/// Waits for the end of a command, and returns its exit code.
async fn exit_code(process: Process, context: ErrorContext) -> Result<Option<i64>, RuntimeError> {
    let call = WaitRequest {
        container_id: process.container_id.clone(),
        exec_id: process.exec_id.clone(),
    };
    let result = process.connection.call_with_timeout(call, COMMAND_TIMEOUT, None).await;
    let result = match result {
        Ok(result) => result,
        Err(error) => {
            // The end of a container kills its commands. Their exit status is then no longer available.
            return match metadata::pid(&process.connection, &process.container_id).await? {
                None => Ok(Some(KILLED_EXIT_CODE)),
                Some(_) => Err(process.connection.error(error, &context)),
            };
        }
    };
    process.delete().await;
    Ok(Some(i64::from(result.exit_status)))
}

impl Process {
    /// Deletes the process of a command that has ended. If that fails, it is deleted with its container.
    async fn delete(&self) {
        let call = DeleteProcessRequest {
            container_id: self.container_id.clone(),
            exec_id: self.exec_id.clone(),
        };
        if let Err(error) = self.connection.call_with_long_timeout(call).await {
            tracing::debug!(%error, "can't delete an exec process; it is deleted with its container");
        }
    }

    /// Sets the terminal's size. A process that has ended has no terminal any more, so errors are ignored.
    async fn resize(&self, columns: u16, rows: u16) {
        let call = ResizePtyRequest {
            container_id: self.container_id.clone(),
            exec_id: self.exec_id.clone(),
            width: columns.into(),
            height: rows.into(),
        };
        if let Err(error) = self.connection.call(call).await {
            tracing::debug!(%error, "can't resize a terminal");
        }
    }

    async fn close_input(&self) {
        let call = CloseIoRequest {
            container_id: self.container_id.clone(),
            exec_id: self.exec_id.clone(),
            stdin: true,
        };
        if let Err(error) = self.connection.call(call).await {
            tracing::debug!(%error, "can't close a process's stdin");
        }
    }
}

fn read_pipe(
    pipe: Receiver,
    stream: StreamKind,
) -> BoxStream<'static, Result<SessionOutput, std::io::Error>> {
    ReaderStream::new(pipe).map_ok(move |bytes| SessionOutput { stream, bytes }).boxed()
}

/// Creates a session. Reading its output also sends its input. So a session needs no task, and ends when it is dropped.
/// `closes_stdin`: whether the end of the input closes the process's standard input.
fn session(
    process: Process,
    output: BoxStream<'static, Result<SessionOutput, RuntimeError>>,
    writer: Option<Sender>,
    closes_stdin: bool,
) -> Session {
    let (input, input_receiver) = mpsc::channel(QUEUED_INPUTS_MAX);
    let forwarding = stream::once(forward_input(process, writer, input_receiver, closes_stdin))
        .filter_map(|()| ready(None));
    let output = output.map(Some).chain(stream::iter([None]));
    // The `None` at the end of the output ends the combined stream.
    let output = stream::select(output, forwarding).scan((), |(), item| ready(item));
    Session { output: output.boxed(), input }
}

/// Sends input to the process until its sender is dropped.
async fn forward_input(
    process: Process,
    mut writer: Option<Sender>,
    mut input_receiver: mpsc::Receiver<SessionInput>,
    closes_stdin: bool,
) {
    while let Some(input) = input_receiver.recv().await {
        match input {
            SessionInput::Bytes(bytes) => {
                // This error is not reported, because the end of the process is.
                if let Some(writer) = &mut writer
                    && writer.write_all(&bytes).await.is_err()
                {
                    return;
                }
            }
            SessionInput::Resize(columns, rows) => process.resize(columns, rows).await,
        }
    }
    if !closes_stdin {
        return;
    }
    let Some(writer) = writer else { return };
    // The input would be lost if the pipe were closed before the container's main process has opened it.
    while matches!(metadata::pid(&process.connection, &process.container_id).await, Ok(None)) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    drop(writer);
    process.close_input().await;
}

pub(super) async fn attach(
    connection: Arc<Connection>,
    id: &RuntimeId,
    request: AttachRequest,
) -> Result<Session, RuntimeError> {
    let context = error_context("attach to", "container", &*id.0);
    let (container, metadata) = metadata::must_find(&connection, &id.0, "attach to").await?;
    if !metadata.log.is_kept {
        let instead = "use a `logging.driver` other than `none`";
        return Err(unsupported(format!("output of container {id} to attach to"), instead));
    }
    let directory = connection.container_directory(&id.0);
    let entries = EntryReader::open_at_end(connection.clone(), &id.0).await;
    let entries = entries.map_err(|error| context.failed(error))?;
    let writer = if request.stdin && metadata.stdin {
        let open = OpenOptions::new().read_write(true).open_sender(directory.join(log::STDIN_PIPE));
        Some(open.map_err(|error| context.failed(error))?)
    } else {
        None
    };
    let is_running = metadata::pid(&connection, &container.id).await?.is_some();
    let process = Process {
        connection: connection.clone(),
        container_id: container.id,
        exec_id: String::new(),
    };
    let output = output(directory, entries, is_running, context);
    Ok(session(process, output, writer, metadata.stdin_once))
}

/// The new output of a container, from its log. If the container has not started yet, this waits until it has.
fn output(
    directory: PathBuf,
    entries: EntryReader,
    is_running: bool,
    context: ErrorContext,
) -> BoxStream<'static, Result<SessionOutput, RuntimeError>> {
    let started = async move {
        while !is_running && !log::has_writer(&directory) {
            if !directory.exists() {
                return Err(context.missing());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok((entries, context))
    };
    stream::once(started)
        .flat_map(|started| match started {
            Ok((entries, context)) => stream::unfold(Some((entries, context)), async |state| {
                let (mut entries, context) = state?;
                match entries.next().await {
                    Ok(Some(entry)) => {
                        let mut text = entry.text.to_vec();
                        match entry.tag {
                            EntryTag::Full => text.push(b'\n'),
                            EntryTag::Partial | EntryTag::EndOfOutput => {}
                        }
                        let output =
                            SessionOutput { stream: entry.stream, bytes: Bytes::from(text) };
                        Some((Ok(output), Some((entries, context))))
                    }
                    Ok(None) => None,
                    Err(error) => Some((Err(context.failed(error)), None)),
                }
            })
            .boxed(),
            Err(error) => stream::iter([Err(error)]).boxed(),
        })
        .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_pipes_that_a_command_still_writes_to_are_drained() {
        let task_count = || Handle::current().metrics().num_alive_tasks();
        let path = std::env::temp_dir().join(format!("fizz-pipes-{}", std::process::id()));
        drop(Pipes::create(path.clone()).unwrap());
        assert_eq!(task_count(), 0);

        let pipes = Pipes::create(path.clone()).unwrap();
        let stdout = OpenOptions::new().read_write(true).open_sender(path.join(log::STDOUT_PIPE));
        drop(pipes);
        assert_eq!(task_count(), 1);
        drop(stdout.unwrap());
        while task_count() != 0 {
            tokio::task::yield_now().await;
        }
    }
}

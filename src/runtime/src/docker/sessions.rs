//! Exec and attach sessions: the input and output of commands that run in containers, and of containers' main
//! processes.
//!
//! Reading a session's output also sends its input. So a session needs no task, and ends when it is dropped.

use std::{future::ready, sync::Arc, time::Duration};

use bollard::{
    exec::StartExecOptions,
    models::ExecConfig,
    query_parameters::{ResizeContainerTTYOptions, ResizeExecOptions},
};
use bytes::Bytes;
use futures_util::{
    FutureExt, StreamExt, TryStreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt},
    sync::mpsc,
};
use tokio_util::io::ReaderStream;

use super::{
    connect::{ApiVersion, Engine, QUERY_TIMEOUT},
    errors::{CallError, ErrorContext, error_context},
    flavour::Flavour,
    frames::FrameDecoder,
    http_client,
};
use crate::{
    AttachRequest, ExecRequest, ExecSession, RuntimeError, RuntimeId, Session, SessionInput,
    SessionOutput, StreamKind, kill::kill_group, terminal::StartedCommand,
};

/// The maximum number of inputs that wait for the process.
const QUEUED_INPUTS_MAX: usize = 64;

/// The first and the longest interval between checks whether a command has started or ended.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(5);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// Podman is sent a terminal's last size a second time after this delay. If its conmon (up to 2.1.6) reads two
/// sizes at once, it applies the first one twice, and never the second.
const RESIZE_REPEAT_DELAY: Duration = Duration::from_millis(200);

/// The process of a session.
#[derive(Clone)]
enum Process {
    /// A command in a container, by its id.
    Exec(Arc<str>),
    /// A container's main process.
    Container(RuntimeId),
}

pub(super) async fn exec(
    engine: Arc<Engine>,
    id: &RuntimeId,
    request: ExecRequest,
) -> Result<StartedCommand, RuntimeError> {
    let error_context = || error_context("run a command in", "container", &*id.0);
    let tty = request.tty.is_some();
    let is_attached = !request.detach;
    let supports_console_size = engine.supports(ApiVersion(1, 42));
    let console_size = if supports_console_size {
        request.tty.map(|(columns, rows)| [rows, columns])
    } else {
        None
    };
    let config = ExecConfig {
        attach_stdin: Some(request.stdin && is_attached),
        attach_stdout: Some(is_attached),
        attach_stderr: Some(is_attached),
        console_size: console_size.map(|size| size.map(usize::from).to_vec()),
        tty: Some(tty),
        env: Some(request.environment),
        cmd: Some(request.command),
        privileged: Some(request.privileged),
        user: request.user,
        working_dir: request.working_dir,
        ..ExecConfig::default()
    };
    let created =
        engine.with_timeout(QUERY_TIMEOUT, engine.client.create_exec(&id.0, config)).await;
    let exec: Arc<str> = created.map_err(|error| engine.error(error, error_context()))?.id.into();
    if !is_attached {
        let options = StartExecOptions { detach: true, tty, output_capacity: None };
        let started = engine
            .with_timeout(QUERY_TIMEOUT, engine.client.start_exec(&exec, Some(options)))
            .await;
        started.map_err(|error| engine.error(error, error_context()))?;
        let (input, _) = mpsc::channel(1);
        let session = Session { output: stream::empty().boxed(), input };
        let exit_code = ready(Ok(None)).boxed();
        let kill = ready(Ok(())).boxed();
        let session = ExecSession { session, exit_code, kill };
        return Ok(StartedCommand { session, pid: ready(Ok(None)).boxed() });
    }
    let body = serde_json::json!({
        "Detach": false,
        "Tty": tty,
        "ConsoleSize": console_size,
    });
    let path = format!("/v{}/exec/{exec}/start", engine.api);
    let connection = connect(&engine, &path, body.to_string().into()).await;
    let connection = connection.map_err(|error| engine.error(error, error_context()))?;
    let process = Process::Exec(exec.clone());
    let session = session(engine.clone(), connection, process.clone(), tty, error_context());
    // Other engines accept the size only once the command runs.
    if !supports_console_size && let Some((columns, rows)) = request.tty {
        // The queue is empty, so there is room.
        let _ = session.input.try_send(SessionInput::Resize(columns, rows));
    }
    let kill = kill(engine.clone(), id.clone(), exec.clone(), error_context()).boxed();
    let pid = pid(engine.clone(), exec.clone(), error_context()).boxed();
    let exit_code = exit_code(engine, exec, error_context());
    Ok(StartedCommand { session: ExecSession { session, exit_code, kill }, pid })
}

pub(super) async fn attach(
    engine: Arc<Engine>,
    id: &RuntimeId,
    request: AttachRequest,
) -> Result<Session, RuntimeError> {
    let error_context = error_context("attach to", "container", &*id.0);
    let stdin = u8::from(request.stdin);
    let path =
        format!("/v{}/containers/{id}/attach?stream=1&stdout=1&stderr=1&stdin={stdin}", engine.api);
    let connection = connect(&engine, &path, Bytes::new()).await;
    let connection = connection.map_err(|error| engine.error(error, error_context.clone()))?;
    Ok(session(engine, connection, Process::Container(id.clone()), request.tty, error_context))
}

async fn connect(
    engine: &Engine,
    path: &str,
    body: Bytes,
) -> Result<impl AsyncRead + AsyncWrite + Send + Unpin + 'static + use<>, CallError> {
    let result = tokio::time::timeout(
        QUERY_TIMEOUT,
        http_client::upgrade(&engine.socket, path, &[("Upgrade", "tcp")], body),
    )
    .await;
    result.unwrap_or_else(|_| {
        Err(CallError::Unavailable(
            "the runtime did not respond to the request to attach".to_owned(),
        ))
    })
}

fn session(
    engine: Arc<Engine>,
    connection: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    process: Process,
    tty: bool,
    error_context: ErrorContext,
) -> Session {
    let (reader, writer) = tokio::io::split(connection);
    let (input, input_receiver) = mpsc::channel(QUEUED_INPUTS_MAX);
    let forwarding = stream::once(forward_input(engine.clone(), writer, input_receiver, process))
        .filter_map(|()| ready(None));
    let output = output(reader, tty)
        .map_err(move |error| engine.error(error, error_context.clone()))
        .map(Some)
        .chain(stream::iter([None]));
    // The `None` at the end of the output ends the combined stream.
    let output = stream::select(output, forwarding).scan((), |(), item| ready(item));
    Session { output: output.boxed(), input }
}

fn output(
    reader: impl AsyncRead + Send + 'static,
    tty: bool,
) -> BoxStream<'static, Result<SessionOutput, CallError>> {
    let bytes =
        ReaderStream::new(reader).map_err(|error| CallError::Unavailable(error.to_string()));
    if tty {
        let stream = StreamKind::Stdout;
        return bytes.map_ok(move |bytes| SessionOutput { stream, bytes }).boxed();
    }
    let mut frames = FrameDecoder::new();
    bytes
        .map(move |bytes| frames.decode(bytes?))
        .map_ok(|chunks| {
            stream::iter(
                chunks
                    .into_iter()
                    .map(|chunk| Ok(SessionOutput { stream: chunk.stream, bytes: chunk.bytes })),
            )
        })
        .try_flatten()
        .boxed()
}

/// Sends input to the process until its sender is dropped, then closes the process's standard input.
async fn forward_input(
    engine: Arc<Engine>,
    mut writer: impl AsyncWrite + Unpin,
    mut input_receiver: mpsc::Receiver<SessionInput>,
    process: Process,
) {
    let mut size_to_repeat = None;
    loop {
        let input = match size_to_repeat {
            Some(_) => tokio::time::timeout(RESIZE_REPEAT_DELAY, input_receiver.recv()).await,
            None => Ok(input_receiver.recv().await),
        };
        match input {
            Ok(Some(SessionInput::Bytes(bytes))) => {
                // This error is not reported, because the end of the process is.
                if writer.write_all(&bytes).await.is_err() || writer.flush().await.is_err() {
                    return;
                }
            }
            Ok(Some(SessionInput::Resize(columns, rows))) => {
                resize(&engine, &process, (columns, rows)).await;
                size_to_repeat = (engine.flavour == Flavour::Podman).then_some((columns, rows));
            }
            Ok(None) => break,
            Err(_) => {
                if let Some(size) = size_to_repeat.take() {
                    resize(&engine, &process, size).await;
                }
            }
        }
    }
    let _ = writer.shutdown().await;
}

/// Sets a terminal's size. Errors are ignored: the process may have ended.
async fn resize(engine: &Engine, process: &Process, (columns, rows): (u16, u16)) {
    let h = i32::from(rows);
    let w = i32::from(columns);
    let _ = match process {
        Process::Exec(id) => {
            engine
                .with_timeout(
                    QUERY_TIMEOUT,
                    engine.client.resize_exec(id, ResizeExecOptions { h, w }),
                )
                .await
        }
        Process::Container(id) => {
            let options = ResizeContainerTTYOptions { h, w };
            engine
                .with_timeout(QUERY_TIMEOUT, engine.client.resize_container_tty(&id.0, options))
                .await
        }
    };
}

/// Kills a command by its process id, because the engine has no call for that.
async fn kill(
    engine: Arc<Engine>,
    container: RuntimeId,
    exec: Arc<str>,
    error_context: ErrorContext,
) -> Result<(), RuntimeError> {
    let Some(pid) = pid(engine.clone(), exec, error_context.clone()).await? else {
        return Ok(());
    };
    let result = kill_group(&container.0, pid);
    result.map_err(|error| {
        engine.error(CallError::failed(format!("kill it: {error}")), error_context)
    })
}

/// A command's process id, or `None` if it has ended.
async fn pid(
    engine: Arc<Engine>,
    exec: Arc<str>,
    error_context: ErrorContext,
) -> Result<Option<i64>, RuntimeError> {
    let pid = engine.with_timeout(QUERY_TIMEOUT, running_pid(&engine, &exec)).await;
    pid.map_err(|error| engine.error(error, error_context))
}

/// Waits until a command runs or has ended. The engine opens the session before it starts the process.
async fn running_pid(engine: &Engine, exec: &str) -> Result<Option<i64>, bollard::errors::Error> {
    let mut interval = POLL_INTERVAL_MIN;
    loop {
        let exec_state = engine.client.inspect_exec(exec).await?;
        match (exec_state.running == Some(true), exec_state.pid, exec_state.exit_code) {
            (true, Some(pid @ 1..), _) => return Ok(Some(pid)),
            (false, _, Some(_)) => return Ok(None),
            _ => tokio::time::sleep(interval).await,
        }
        interval = (interval * 2).min(POLL_INTERVAL_MAX);
    }
}

/// Waits for a command's exit status. The engine knows it only shortly after the end of the command's output.
fn exit_code(
    engine: Arc<Engine>,
    exec: Arc<str>,
    error_context: ErrorContext,
) -> BoxFuture<'static, Result<Option<i64>, RuntimeError>> {
    async move {
        let mut interval = POLL_INTERVAL_MIN;
        loop {
            let exec_state =
                engine.with_timeout(QUERY_TIMEOUT, engine.client.inspect_exec(&exec)).await;
            let exec_state =
                exec_state.map_err(|error| engine.error(error, error_context.clone()))?;
            if exec_state.running != Some(true) {
                return Ok(exec_state.exit_code);
            }
            tokio::time::sleep(interval).await;
            interval = (interval * 2).min(POLL_INTERVAL_MAX);
        }
    }
    .boxed()
}

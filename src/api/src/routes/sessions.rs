//! Exec and attach: sessions with a process in a container, over an upgraded connection (see [`wire::frame`]).
//!
//! A client keeps its side of the connection open until it has received the last frame. If it closes the connection
//! earlier, the session ends. Input and output are forwarded concurrently, so there is no deadlock if client and
//! process both write before they read.
//!
//! When the session of a command with a terminal ends, the terminal is hung up, unless the client has detached. The
//! session holds a [`HangUp`] for that, as it is simply dropped when its access token becomes invalid.

use std::{sync::Arc, time::Duration};

use axum::{
    Extension,
    body::Body,
    extract::{FromRequestParts, State},
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use fizz_cluster::state::ContainerRecord;
use fizz_model::{ContainerState, RuntimeId, RuntimeState};
use fizz_node::Request;
use fizz_runtime::{
    AttachRequest, ExecRequest, ExecSession, HangUpGuard, Reply, RuntimeError, Session,
    SessionInput, StreamKind, Terminal,
};
use fizz_wire::{self as wire, frame};
use futures_util::{StreamExt, future::BoxFuture};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt},
    sync::{mpsc, oneshot},
    time::{Instant, sleep},
};
use tokio_util::{codec::FramedRead, sync::CancellationToken};
use tracing::debug;
use utoipa::IntoParams;

use super::{containers::wait_for_exit, hang_up::HangUp};
use crate::{
    app::{App, StreamPermit},
    extract::{self, PathParams, QueryParams},
    lookup,
    problem::{ApiError, ApiResult},
    render,
    server::connection::{AfterResponse, Peer},
    streams::{
        detach::{DetachBy, SessionEnd},
        frames::{ClientFrame, ClientFrames, FrameError, encode},
    },
};

/// How long a command waits for the end of a pause. A standby copy pauses containers for at most this long.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(30);
const PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Resolves with the process's exit code once it has ended.
type ExitCode = BoxFuture<'static, ApiResult<i64>>;

/// The upgrade that a request asks for, if any.
pub(super) struct Upgrade {
    upgrade: Option<OnUpgrade>,
    after_response: Option<AfterResponse>,
}

impl FromRequestParts<App> for Upgrade {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &App) -> Result<Self, ApiError> {
        let is_upgrade = has_token(&parts.headers, header::CONNECTION, "upgrade")
            && has_token(&parts.headers, header::UPGRADE, frame::PROTOCOL);
        let upgrade = if is_upgrade { parts.extensions.remove::<OnUpgrade>() } else { None };
        Ok(Self { upgrade, after_response: parts.extensions.remove::<AfterResponse>() })
    }
}

/// Whether a header that is a list, separated by commas, has this item.
fn has_token(headers: &HeaderMap, name: HeaderName, expected: &str) -> bool {
    let values = headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
    let mut tokens = values.flat_map(|text| text.split(','));
    tokens.any(|token| token.trim().eq_ignore_ascii_case(expected))
}

impl Upgrade {
    /// Fails if the client did not ask for the upgrade. To be called before anything is started.
    pub(super) fn require(self) -> ApiResult<(OnUpgrade, AfterResponse)> {
        self.upgrade.zip(self.after_response).ok_or(ApiError::NeedsUpgrade)
    }
}

/// The response that upgrades the connection.
pub(super) fn switching_protocols() -> Response {
    let headers = [
        (header::CONNECTION, HeaderValue::from_static("Upgrade")),
        (header::UPGRADE, HeaderValue::from_static(frame::PROTOCOL)),
    ];
    (StatusCode::SWITCHING_PROTOCOLS, headers, Body::empty()).into_response()
}

pub(super) async fn exec(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    Extension(peer): Extension<Peer>,
    headers: HeaderMap,
    upgrade: Upgrade,
    extract::Json(exec): extract::Json<wire::Exec>,
) -> ApiResult<Response> {
    let Some(program) = exec.command.first().cloned() else {
        return Err(ApiError::Invalid(vec!["command: must not be empty".to_owned()]));
    };
    let detach_by = DetachBy::of_request(&headers)?;
    let permit = app.stream_permit()?;
    let (record, id) = lookup::created_container(&app, &id)?;
    if !record.state.is_up() {
        let why = format!("`{}` is {}, so it can't run a command", record.name, record.state);
        return Err(ApiError::Conflict(why));
    }
    let detach = exec.detach;
    let stdin = exec.stdin;
    let upgrade = if detach { None } else { Some(upgrade.require()?) };
    let (terminal, guard) =
        (exec.tty && !detach).then(|| Terminal::new(app.hang_ups.clone())).unzip();
    let project = &record.service.project;
    let hang_up = guard.clone().map(|guard| HangUp::new(&app, guard, peer, detach_by, project));
    let process = exec_after_pause(&app, &record, &id, exec_request(exec), terminal).await?;
    let Some((upgrade, after_response)) = upgrade else {
        return Ok(StatusCode::NO_CONTENT.into_response());
    };
    let process = process.explaining_failed_start(program);
    let exit_code = Box::pin(wait_for_command(process.exit_code, guard));
    let session = PendingSession { streams: process.session, stdin, exit_code, hang_up, permit };
    Ok(session.start(upgrade, &after_response, app.shutdown.clone()))
}

/// Waits for the exit code of a command, which then needs no hang-up.
async fn wait_for_command(
    exit_code: Reply<'static, Option<i64>>,
    hang_up: Option<HangUpGuard>,
) -> ApiResult<i64> {
    let missing = || ApiError::Conflict("the runtime did not report an exit code".to_owned());
    let exit_code = exit_code.await?.ok_or_else(missing)?;
    if let Some(hang_up) = hang_up {
        hang_up.release();
    }
    Ok(exit_code)
}

/// Starts a command. Fizz pauses containers for a moment to copy their data, which must not make it fail.
async fn exec_after_pause(
    app: &App,
    record: &ContainerRecord,
    id: &RuntimeId,
    request: ExecRequest,
    terminal: Option<Terminal>,
) -> ApiResult<ExecSession> {
    let runtime = &app.backend.runtime;
    let deadline = Instant::now() + PAUSE_TIMEOUT;
    let mut was_paused = true;
    loop {
        let result = match terminal.clone() {
            Some(terminal) => runtime.exec_in_terminal(id, request.clone(), terminal).await,
            None => runtime.exec(id, request.clone()).await,
        };
        let may_be_paused = matches!(result, Err(RuntimeError::Conflict(_)));
        if !may_be_paused || !was_paused {
            return Ok(result?);
        }
        if Instant::now() >= deadline {
            return Err(ApiError::Conflict(format!(
                "`{}` is paused, so it can't run a command; unless Fizz is copying its data, resume it with `fizz unpause`",
                record.name
            )));
        }
        // If it is not paused now, the pause may just have ended, so there is one more attempt.
        let state = runtime.observe(id).await?.map(|container| container.state);
        was_paused = matches!(state, Some(RuntimeState::Running { paused: true, .. }));
        if was_paused {
            sleep(PAUSE_POLL_INTERVAL).await;
        }
    }
}

fn exec_request(exec: wire::Exec) -> ExecRequest {
    ExecRequest {
        command: exec.command,
        user: exec.user,
        working_dir: exec.working_dir,
        environment: exec.environment,
        tty: exec.tty.then_some((exec.columns, exec.rows)),
        stdin: exec.stdin,
        privileged: exec.privileged,
        detach: exec.detach,
    }
}

/// How to attach to a container.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct AttachQuery {
    /// Attach standard input, too.
    #[serde(default)]
    stdin: bool,
}

pub(super) async fn attach(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    QueryParams(AttachQuery { stdin }): QueryParams<AttachQuery>,
    upgrade: Upgrade,
) -> ApiResult<Response> {
    let (upgrade, after_response) = upgrade.require()?;
    let permit = app.stream_permit()?;
    // Subscribes before the process starts, so that the exit event of a short process is not missed.
    let events = app.backend.events.subscribe(None);
    let (record, runtime_id) = wait_until_created(&app, &id).await?;
    let tty = render::definition(&app.backend.view(), &record)["tty"] == true;
    let streams = app.backend.runtime.attach(&runtime_id, AttachRequest { stdin, tty }).await?;
    if record.one_off.is_some() && record.state == ContainerState::Pending {
        app.send_request(Request::StartAttached(record.id)).await?;
    }
    let id = record.id;
    let app_handle = app.clone();
    let exit_code = async move { wait_for_exit(&app_handle, id, events).await };
    let session =
        PendingSession { streams, stdin, exit_code: Box::pin(exit_code), hang_up: None, permit };
    Ok(session.start(upgrade, &after_response, app.shutdown.clone()))
}

/// Waits until the runtime has created a container, which may include pulling its image.
async fn wait_until_created(app: &App, text: &str) -> ApiResult<(Arc<ContainerRecord>, RuntimeId)> {
    let mut views = app.backend.views.subscribe();
    let id = lookup::container(&app.backend.view(), text)?.id.to_string();
    loop {
        let view = views.borrow_and_update().clone();
        let record = lookup::container(&view, &id)?;
        lookup::require_local(&view, &record)?;
        if record.state.has_ended() {
            let reason = record.reason.as_deref().unwrap_or("it has exited");
            return Err(ApiError::Conflict(format!(
                "`{}` is {}: {reason}",
                record.name, record.state
            )));
        }
        if let Some(runtime_id) = record.runtime_id.clone() {
            return Ok((record, runtime_id));
        }
        tokio::select! {
            changed = views.changed() => changed.map_err(|_| ApiError::NodeStopping)?,
            () = app.shutdown.cancelled() => return Err(ApiError::DaemonStopping),
        }
    }
}

/// A session that starts once the connection is upgraded.
struct PendingSession {
    streams: Session,
    stdin: bool,
    exit_code: ExitCode,
    /// Present for a command with a terminal. A container's main process is never hung up.
    hang_up: Option<HangUp>,
    permit: StreamPermit,
}

impl PendingSession {
    /// Responds with the upgrade. The connection's task then runs the session.
    fn start(
        self,
        upgrade: OnUpgrade,
        after_response: &AfterResponse,
        shutdown: CancellationToken,
    ) -> Response {
        after_response.set(Box::pin(async move {
            match upgrade.await {
                Ok(io) => self.run(TokioIo::new(io), shutdown).await,
                Err(why) => debug!(%why, "a session's connection was not upgraded"),
            }
        }));
        switching_protocols()
    }

    /// Forwards input and output until the process has ended, the client disconnects, or the server stops. Dropping the
    /// session then closes the runtime's streams.
    async fn run(self, io: impl AsyncRead + AsyncWrite + Send, shutdown: CancellationToken) {
        let _permit = self.permit;
        let (reader, mut writer) = tokio::io::split(io);
        let (error_sender, error_receiver) = oneshot::channel();
        let input = async {
            let result = tokio::select! {
                result = forward_input(reader, self.streams.input, self.stdin) => result,
                () = shutdown.cancelled() => Err(ApiError::DaemonStopping),
            };
            match result {
                Ok(end) => end,
                Err(why) => {
                    // `forward_output` sends the error to the client.
                    drop(error_sender.send(why));
                    std::future::pending().await
                }
            }
        };
        let output = async {
            let runtime_output = self.streams.output;
            match forward_output(&mut writer, runtime_output, self.exit_code, error_receiver).await
            {
                Ok(()) => SessionEnd::Other,
                Err(why) => {
                    debug!(%why, "a session's client disconnected");
                    SessionEnd::of_error(&why)
                }
            }
        };
        let end = tokio::select! {
            end = input => end,
            end = output => end,
        };
        debug!(?end, "a session has ended");
        if let Some(hang_up) = self.hang_up {
            hang_up.decide(end).await;
        }
    }
}

/// Forwards the client's frames to the process, until the client disconnects or detaches, or an error ends the session.
async fn forward_input(
    reader: impl AsyncRead + Unpin,
    input: mpsc::Sender<SessionInput>,
    stdin: bool,
) -> ApiResult<SessionEnd> {
    let mut input = Some(input);
    let mut frames = FramedRead::new(reader, ClientFrames);
    while let Some(frame) = frames.next().await {
        let event = match frame {
            Ok(ClientFrame::Stdin(_) | ClientFrame::StdinEnd) if !stdin => {
                return Err(ApiError::Frame("standard input was not requested".to_owned()));
            }
            Ok(ClientFrame::Stdin(bytes)) => SessionInput::Bytes(bytes),
            Ok(ClientFrame::Resize(columns, rows)) => SessionInput::Resize(columns, rows),
            Ok(ClientFrame::StdinEnd) => {
                input = None;
                continue;
            }
            Ok(ClientFrame::Detach) => return Ok(SessionEnd::DetachFrame),
            Err(FrameError::Io(why)) => {
                debug!(%why, "a session's connection failed");
                return Ok(SessionEnd::of_error(&why));
            }
            Err(why) => return Err(ApiError::Frame(why.to_string())),
        };
        // The output continues after a process has closed its input.
        if let Some(sender) = &input
            && sender.send(event).await.is_err()
        {
            input = None;
        }
    }
    Ok(SessionEnd::EndOfStream)
}

/// Forwards the process's output to the client, and then sends its exit code, or the error that ended the session.
async fn forward_output(
    writer: &mut (impl AsyncWrite + Unpin),
    mut output: futures_util::stream::BoxStream<
        'static,
        Result<fizz_runtime::SessionOutput, fizz_runtime::RuntimeError>,
    >,
    exit_code: ExitCode,
    mut error_receiver: oneshot::Receiver<ApiError>,
) -> std::io::Result<()> {
    let failure = loop {
        let item = tokio::select! {
            biased;
            Ok(why) = &mut error_receiver => break Some(why),
            item = output.next() => item,
        };
        match item {
            Some(Ok(chunk)) => {
                let kind = match chunk.stream {
                    StreamKind::Stdout => frame::STDOUT,
                    StreamKind::Stderr => frame::STDERR,
                };
                for payload in chunk.bytes.chunks(frame::BYTES_MAX) {
                    writer.write_all(&encode(kind, payload)).await?;
                }
                writer.flush().await?;
            }
            Some(Err(why)) => break Some(ApiError::Runtime(why)),
            None => break None,
        }
    };
    let result = match failure {
        Some(why) => Err(why),
        None => tokio::select! {
            Ok(why) = &mut error_receiver => Err(why),
            result = exit_code => result,
        },
    };
    let last_frame = match result {
        Ok(exit_code) => encode(frame::EXIT, &exit_code.to_be_bytes()),
        Err(why) => encode(frame::ERROR, &error_payload(&why)),
    };
    writer.write_all(&last_frame).await?;
    writer.shutdown().await
}

/// The payload of an error frame. A long text from the runtime is truncated to fit into the frame.
fn error_payload(why: &ApiError) -> Vec<u8> {
    let mut problem = why.problem();
    if problem.detail.len() > frame::BYTES_MAX / 8 {
        problem.detail = problem.detail.chars().take(frame::BYTES_MAX / 32).collect();
    }
    problem.problems.clear();
    serde_json::to_vec(&problem).unwrap_or_default()
}

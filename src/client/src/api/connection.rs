//! One HTTP/1.1 exchange with a daemon.
//!
//! Each request has its own connection. The future that awaits a response or its body also polls the connection. So an
//! exchange needs no task, and ends when it is dropped.

use std::{future::poll_fn, io, pin::Pin, task::Context};

use bytes::Bytes;
use fizz_io::early_response::ClientStream;
use http_body_util::{BodyExt, Full, combinators::UnsyncBoxBody};
use hyper::{
    Request, StatusCode,
    body::{Body, Incoming},
    client::conn::http1::{self, SendRequest},
    upgrade::Upgraded,
};
use hyper_util::rt::TokioIo;

use super::daemon::{Daemon, Stream};
use crate::error::Error as CliError;

/// The body of a request.
pub type RequestBody = UnsyncBoxBody<Bytes, io::Error>;

/// A body of bytes that are all in memory.
pub fn full_body(bytes: impl Into<Bytes>) -> RequestBody {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync()
}

/// The future that does the input and output of a connection.
type Driver = Pin<Box<dyn Future<Output = hyper::Result<()>> + Send>>;

/// A response whose body is still to be read.
pub struct HttpResponse {
    /// The HTTP status.
    pub status: StatusCode,
    /// The `Content-Type` header, or an empty string.
    pub content_type: String,
    response: hyper::Response<Incoming>,
    /// `None` once the connection has ended.
    driver: Option<Driver>,
    // Hyper closes the connection when the sender is dropped.
    _sender: SendRequest<RequestBody>,
    daemon: Daemon,
}

impl std::fmt::Debug for HttpResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "HttpResponse({}, {})", self.status, self.content_type)
    }
}

/// Sends a request on a new connection, and waits for the status and the headers of the response.
pub(crate) async fn exchange(
    daemon: &Daemon,
    stream: Box<dyn Stream>,
    mut request: Request<RequestBody>,
) -> Result<HttpResponse, CliError> {
    daemon.authorize(request.headers_mut());
    let to_cli_error = |error: hyper::Error| not_a_daemon(daemon, &error);
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(ClientStream::new(stream))).await.map_err(to_cli_error)?;
    let mut driver: Option<Driver> = Some(Box::pin(connection.with_upgrades()));
    let response = {
        let mut pending_response = Box::pin(sender.send_request(request));
        poll_fn(|cx| {
            drive(&mut driver, cx);
            pending_response.as_mut().poll(cx)
        })
        .await
        .map_err(to_cli_error)?
    };
    let content_type = response.headers().get(hyper::header::CONTENT_TYPE);
    Ok(HttpResponse {
        status: response.status(),
        content_type: content_type
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
            .to_owned(),
        response,
        driver,
        _sender: sender,
        daemon: daemon.clone(),
    })
}

/// Polls the connection. Its errors are also those of the request, which reports them.
fn drive(driver: &mut Option<Driver>, cx: &mut Context<'_>) {
    if driver.as_mut().is_some_and(|driver| driver.as_mut().poll(cx).is_ready()) {
        *driver = None;
    }
}

impl HttpResponse {
    /// The values of a header.
    pub fn headers(&self, name: &str) -> Vec<String> {
        let values = self.response.headers().get_all(name).iter();
        values.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()).collect()
    }

    /// The next chunk of the body; `None` at its end.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, CliError> {
        loop {
            let frame = poll_fn(|cx| {
                drive(&mut self.driver, cx);
                Pin::new(self.response.body_mut()).poll_frame(cx)
            })
            .await;
            match frame {
                None => return Ok(None),
                Some(Err(error)) => return Err(connection_lost(&self.daemon, &error)),
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        return Ok(Some(data));
                    }
                }
            }
        }
    }

    /// Reads the whole body. A body longer than `bytes_max` is an error.
    pub async fn read_body(&mut self, bytes_max: usize) -> Result<Vec<u8>, CliError> {
        let mut body = Vec::new();
        while let Some(chunk) = self.chunk().await? {
            if body.len() + chunk.len() > bytes_max {
                return Err(CliError::Daemon {
                    message: format!("the daemon's response is larger than {bytes_max} bytes"),
                    hint: "limit the request to one project, service or container".into(),
                });
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }

    /// The upgraded connection, after `101 Switching Protocols`.
    pub(crate) async fn upgraded(mut self) -> Result<TokioIo<Upgraded>, CliError> {
        let mut upgrade = Box::pin(hyper::upgrade::on(&mut self.response));
        let driver = &mut self.driver;
        let upgraded = poll_fn(|cx| {
            drive(driver, cx);
            upgrade.as_mut().poll(cx)
        })
        .await;
        upgraded.map(TokioIo::new).map_err(|error| not_a_daemon(&self.daemon, &error))
    }
}

/// The error for a server that does not respond as Fizz does.
pub(crate) fn not_a_daemon(daemon: &Daemon, error: &dyn std::fmt::Display) -> CliError {
    daemon.probe_before_next_use();
    CliError::Daemon {
        message: format!("the server at {daemon} is not a Fizz daemon, or disconnected: {error}"),
        hint: format!(
            "check that this is {}, and check the daemon's log (`{}`)",
            daemon.expected_address(),
            daemon.command_on_daemon_host("journalctl -u fizz")
        ),
    }
}

fn connection_lost(daemon: &Daemon, error: &hyper::Error) -> CliError {
    daemon.probe_before_next_use();
    CliError::Daemon {
        message: format!("the daemon at {daemon} disconnected during a response: {error}"),
        hint: format!(
            "check whether it stopped or restarted: `{}`",
            daemon.command_on_daemon_host("journalctl -u fizz")
        ),
    }
}

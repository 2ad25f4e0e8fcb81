//! One HTTP/1.1 exchange with a daemon.
//!
//! Each request has its own connection. The future that awaits a response or its body also polls the connection. So an
//! exchange needs no task, and ends when it is dropped.

use std::io;

use bytes::Bytes;
use fizz_io::{
    early_response::ClientStream,
    http_client::{self, ResponseBody},
};
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full, combinators::UnsyncBoxBody};
use hyper::{Request, StatusCode, upgrade::Upgraded};
use hyper_util::rt::TokioIo;

use super::daemon::Daemon;
use crate::{context::local::Stream, error::Error as CliError};

/// The body of a request.
pub type RequestBody = UnsyncBoxBody<Bytes, io::Error>;

/// A body of bytes that are all in memory.
pub fn full_body(bytes: impl Into<Bytes>) -> RequestBody {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync()
}

/// A response whose body is still to be read.
pub struct HttpResponse {
    /// The HTTP status.
    pub status: StatusCode,
    /// The `Content-Type` header, or an empty string.
    pub content_type: String,
    pub(super) response: hyper::Response<ResponseBody>,
    daemon: Daemon,
}

impl std::fmt::Debug for HttpResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "HttpResponse({}, {})", self.status, self.content_type)
    }
}

/// Sends a request on a new connection, and waits for the status and the headers of the response.
#[inline(never)]
pub(crate) fn exchange(
    daemon: &Daemon,
    stream: Box<dyn Stream>,
    mut request: Request<RequestBody>,
) -> BoxFuture<'_, Result<HttpResponse, CliError>> {
    Box::pin(async move {
        daemon.authorize(request.headers_mut());
        let response = http_client::send(ClientStream::new(stream), request).await;
        let response = response.map_err(|error| not_a_daemon(daemon, &error))?;
        let content_type = response.headers().get(hyper::header::CONTENT_TYPE);
        Ok(HttpResponse {
            status: response.status(),
            content_type: content_type
                .and_then(|value| value.to_str().ok())
                .unwrap_or_default()
                .to_owned(),
            response,
            daemon: daemon.clone(),
        })
    })
}

impl HttpResponse {
    /// The values of a header.
    pub fn headers(&self, name: &str) -> Vec<String> {
        let values = self.response.headers().get_all(name).iter();
        values.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()).collect()
    }

    /// The next chunk of the body; `None` at its end.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, CliError> {
        while let Some(frame) = self.response.body_mut().frame().await {
            let frame = frame.map_err(|error| connection_lost(&self.daemon, &error))?;
            if let Ok(data) = frame.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    /// Reads the whole body. A body longer than `bytes_max` is an error.
    pub async fn read_body(&mut self, bytes_max: usize) -> Result<Vec<u8>, CliError> {
        self.read_body_boxed(bytes_max).await
    }

    #[inline(never)]
    fn read_body_boxed(&mut self, bytes_max: usize) -> BoxFuture<'_, Result<Vec<u8>, CliError>> {
        Box::pin(async move {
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
        })
    }

    /// The upgraded connection, after `101 Switching Protocols`.
    pub(crate) async fn upgraded(self) -> Result<TokioIo<Upgraded>, CliError> {
        http_client::upgrade(self.response)
            .await
            .map_err(|error| not_a_daemon(&self.daemon, &error))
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

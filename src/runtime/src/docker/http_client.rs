//! A small HTTP client for requests whose responses are streams: logs, attach, exec, pushes, and builds by BuildKit.
//!
//! `bollard`, the Docker client crate, is not used for these. It buffers a terminal's line of any length until it ends,
//! and may take a terminal's control characters for frame headers. Here every buffer has a bound. Reading a stream also
//! drives its connection, so no task outlives the stream.

use std::{io, path::Path};

use bytes::Bytes;
use fizz_io::early_response::ClientStream;
use fizz_model::with_causes;
use futures_util::{
    FutureExt, Stream, StreamExt, TryStreamExt,
    future::{BoxFuture, Fuse},
    stream::{self, BoxStream},
};
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use hyper::{
    HeaderMap, Method, Request, Response, StatusCode,
    body::{Body, Frame, Incoming},
    client::conn::http1,
};
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::UnixStream,
};
use tokio_util::{
    codec::{FramedRead, LinesCodec},
    io::StreamReader,
};

use super::errors::CallError;

/// The longest response that is read as a whole, in bytes.
const RESPONSE_BYTES_MAX: usize = 1024 * 1024;

/// The longest JSON document of a stream, in bytes. The output of a build is split into several.
const DOCUMENT_BYTES_MAX: usize = 16 << 20;

/// The connection of a response. It must be polled while the response is read.
type Driver = Fuse<BoxFuture<'static, Result<(), hyper::Error>>>;

/// Sends a GET request, and returns the body of the response.
pub(super) async fn get(socket: &Path, path: &str) -> Result<Bytes, CallError> {
    let (response, mut driver) = send(socket, Method::GET, path, &[], empty()).await?;
    collect(response, &mut driver).await
}

/// Pings an engine, and returns the headers of the response, which describe the engine.
pub(super) async fn ping(socket: &Path) -> Result<HeaderMap, CallError> {
    let (response, _) = send(socket, Method::GET, "/_ping", &[], empty()).await?;
    Ok(response.into_parts().0.headers)
}

/// Sends a DELETE request.
pub(super) async fn delete(socket: &Path, path: &str) -> Result<(), CallError> {
    let (response, mut driver) = send(socket, Method::DELETE, path, &[], empty()).await?;
    collect(response, &mut driver).await.map(drop)
}

/// Sends a GET request, and returns the body of the response as it arrives.
pub(super) async fn stream(
    socket: &Path,
    path: &str,
) -> Result<impl Stream<Item = Result<Bytes, CallError>> + Send + use<>, CallError> {
    let (response, driver) = send(socket, Method::GET, path, &[], empty()).await?;
    Ok(body_stream(response, driver))
}

/// Sends a POST request, and returns the JSON documents of the response, one a line. They may arrive before the whole
/// request is sent.
pub(super) async fn post<T: DeserializeOwned + Send + 'static>(
    socket: &Path,
    path: &str,
    headers: &[(&str, &str)],
    body: BoxStream<'static, io::Result<Bytes>>,
) -> Result<BoxStream<'static, Result<T, CallError>>, CallError> {
    let body = StreamBody::new(body.map_ok(Frame::data));
    let (response, driver) = send(socket, Method::POST, path, headers, body).await?;
    let bytes = body_stream(response, driver);
    let bytes = bytes.map_err(|error| io::Error::other(error.message().to_owned()));
    let lines = LinesCodec::new_with_max_length(DOCUMENT_BYTES_MAX);
    let lines = FramedRead::new(StreamReader::new(bytes.boxed()), lines);
    let lines = lines.filter(|line| {
        let is_empty = line.as_ref().is_ok_and(|line| line.trim().is_empty());
        std::future::ready(!is_empty)
    });
    let documents = lines.map(|line| {
        let line = line.map_err(|error| CallError::Unavailable(error.to_string()))?;
        serde_json::from_str(&line)
            .map_err(|error| CallError::failed(format!("invalid response: {error}")))
    });
    Ok(documents.boxed())
}

fn body_stream(
    response: Response<Incoming>,
    mut driver: Driver,
) -> impl Stream<Item = Result<Bytes, CallError>> + Send + use<> {
    let mut body = response.into_body().into_data_stream();
    let chunks = stream::poll_fn(move |context| {
        // Errors of the connection reach the reader through the body.
        let _ = driver.poll_unpin(context);
        body.poll_next_unpin(context)
    });
    chunks.map(|item| item.map_err(|error| unavailable(&error)))
}

/// Sends a POST request that upgrades the connection to the protocol in the headers.
pub(super) async fn upgrade(
    socket: &Path,
    path: &str,
    headers: &[(&str, &str)],
    body: Bytes,
) -> Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>, CallError> {
    let headers = [&[("Connection", "Upgrade")], headers].concat();
    let (response, mut driver) =
        send(socket, Method::POST, path, &headers, Full::new(body)).await?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Err(CallError::failed(format!(
            "the engine returned {} instead of a stream",
            response.status()
        )));
    }
    let mut upgraded = std::pin::pin!(hyper::upgrade::on(response));
    let upgraded = loop {
        tokio::select! {
            upgraded = &mut upgraded => break upgraded,
            _ = &mut driver => {}
        }
    };
    Ok(TokioIo::new(upgraded.map_err(|error| unavailable(&error))?))
}

fn empty() -> Full<Bytes> {
    Full::default()
}

async fn send<B>(
    socket: &Path,
    method: Method,
    path: &str,
    headers: &[(&str, &str)],
    body: B,
) -> Result<(Response<Incoming>, Driver), CallError>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + Send + 'static,
{
    let stream = UnixStream::connect(socket).await.map_err(|error| unavailable(&error))?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(ClientStream::new(stream)))
        .await
        .map_err(|error| unavailable(&error))?;
    let mut driver = connection.with_upgrades().boxed().fuse();
    let mut request = Request::builder().method(method).uri(path).header("Host", "docker");
    if !headers.iter().any(|(name, _)| *name == "Content-Type") {
        request = request.header("Content-Type", "application/json");
    }
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(body).map_err(|error| CallError::failed(error.to_string()))?;
    let mut sent = std::pin::pin!(sender.send_request(request));
    let response = loop {
        tokio::select! {
            response = &mut sent => break response.map_err(|error| unavailable(&error))?,
            _ = &mut driver => {}
        }
    };
    let status = response.status();
    if status.is_success() || status == StatusCode::SWITCHING_PROTOCOLS {
        return Ok((response, driver));
    }
    let body = collect(response, &mut driver).await?;
    Err(CallError::Failed { status: status.as_u16(), message: error_message(&body) })
}

async fn collect(response: Response<Incoming>, driver: &mut Driver) -> Result<Bytes, CallError> {
    let mut body = std::pin::pin!(Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect());
    loop {
        tokio::select! {
            body = &mut body => {
                return body.map(|body| body.to_bytes()).map_err(|error| unavailable(error.as_ref()));
            }
            _ = &mut *driver => {}
        }
    }
}

/// The message in the engine's error document, or the document itself.
fn error_message(body: &[u8]) -> String {
    let document: Option<serde_json::Value> = serde_json::from_slice(body).ok();
    let message =
        document.as_ref().and_then(|value| value.get("message")).and_then(|text| text.as_str());
    message.map_or_else(|| String::from_utf8_lossy(body).trim().to_owned(), str::to_owned)
}

fn unavailable(error: &dyn std::error::Error) -> CallError {
    CallError::Unavailable(with_causes(error))
}

//! A small HTTP client for requests whose responses are streams: logs, attach, exec, pushes, and builds by BuildKit.
//!
//! `bollard`, the Docker client crate, is not used for these. It buffers a terminal's line of any length until it ends,
//! and may take a terminal's control characters for frame headers. Here every buffer has a bound. Reading a stream also
//! drives its connection, so no task outlives the stream.

use std::{io, path::Path};

use bytes::Bytes;
use fizz_io::{
    early_response::ClientStream,
    http_client::{self, ResponseBody},
};
use fizz_model::with_causes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream::BoxStream};
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use hyper::{
    HeaderMap, Method, Request, Response, StatusCode,
    body::{Body, Frame},
};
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

/// Sends a GET request, and returns the body of the response.
pub(super) async fn get(socket: &Path, path: &str) -> Result<Bytes, CallError> {
    let response = send(socket, Method::GET, path, &[], empty()).await?;
    collect(response).await
}

/// Pings an engine, and returns the headers of the response, which describe the engine.
pub(super) async fn ping(socket: &Path) -> Result<HeaderMap, CallError> {
    let response = send(socket, Method::GET, "/_ping", &[], empty()).await?;
    Ok(response.into_parts().0.headers)
}

/// Sends a DELETE request.
pub(super) async fn delete(socket: &Path, path: &str) -> Result<(), CallError> {
    let response = send(socket, Method::DELETE, path, &[], empty()).await?;
    collect(response).await.map(drop)
}

/// Sends a GET request, and returns the body of the response as it arrives.
pub(super) async fn stream(
    socket: &Path,
    path: &str,
) -> Result<impl Stream<Item = Result<Bytes, CallError>> + Send + use<>, CallError> {
    let response = send(socket, Method::GET, path, &[], empty()).await?;
    Ok(body_stream(response))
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
    let response = send(socket, Method::POST, path, headers, body).await?;
    let bytes = body_stream(response);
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
    response: Response<ResponseBody>,
) -> impl Stream<Item = Result<Bytes, CallError>> + Send + use<> {
    response.into_body().into_data_stream().map_err(|error| unavailable(&error))
}

/// Sends a POST request that upgrades the connection to the protocol in the headers.
pub(super) async fn upgrade(
    socket: &Path,
    path: &str,
    headers: &[(&str, &str)],
    body: Bytes,
) -> Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>, CallError> {
    let headers = [&[("Connection", "Upgrade")], headers].concat();
    let response = send(socket, Method::POST, path, &headers, Full::new(body)).await?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Err(CallError::failed(format!(
            "the engine returned {} instead of a stream",
            response.status()
        )));
    }
    http_client::upgrade(response).await.map_err(|error| unavailable(&error))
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
) -> Result<Response<ResponseBody>, CallError>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + Send + 'static,
{
    let stream = UnixStream::connect(socket).await.map_err(|error| unavailable(&error))?;
    let mut request = Request::builder().method(method).uri(path).header("Host", "docker");
    if !headers.iter().any(|(name, _)| *name == "Content-Type") {
        request = request.header("Content-Type", "application/json");
    }
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(body).map_err(|error| CallError::failed(error.to_string()))?;
    let response = http_client::send(ClientStream::new(stream), request).await;
    let response = response.map_err(|error| unavailable(&error))?;
    let status = response.status();
    if status.is_success() || status == StatusCode::SWITCHING_PROTOCOLS {
        return Ok(response);
    }
    let body = collect(response).await?;
    Err(CallError::Failed { status: status.as_u16(), message: error_message(&body) })
}

async fn collect(response: Response<ResponseBody>) -> Result<Bytes, CallError> {
    let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await;
    body.map(|body| body.to_bytes()).map_err(|error| unavailable(error.as_ref()))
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

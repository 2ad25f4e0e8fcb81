//! Extractors for handlers. Each of them rejects a request with an [`ApiError`], never with plain text.

use std::io;

use axum::{
    body::{Body, HttpBody},
    extract::{FromRequest, FromRequestParts, Path, Query, Request},
    http::{HeaderMap, header, request::Parts},
};
use bytes::Bytes;
use fizz_wire as wire;
use futures_util::{StreamExt, stream::BoxStream};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, Error},
};
use tokio::time::timeout;

use super::{app::App, problem::ApiError};

/// The content type of JSON.
pub(super) const JSON: &str = "application/json";

/// The content type of tar streams.
pub(super) const TAR: &str = "application/x-tar";

/// The content type of streams of JSON documents, one a line.
pub(super) const NDJSON: &str = "application/x-ndjson";

/// The content type of arbitrary bytes.
pub(super) const OCTETS: &str = "application/octet-stream";

/// The parameters in the path.
pub(super) struct PathParams<T>(pub(super) T);

impl<T: DeserializeOwned + Send> FromRequestParts<App> for PathParams<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, ApiError> {
        let path = Path::from_request_parts(parts, app).await;
        path.map(|Path(params)| Self(params)).map_err(|why| ApiError::Query(why.body_text()))
    }
}

/// The parameters in the query.
pub(super) struct QueryParams<T>(pub(super) T);

impl<T: DeserializeOwned> FromRequestParts<App> for QueryParams<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &App) -> Result<Self, ApiError> {
        let query = Query::try_from_uri(&parts.uri);
        query.map(|Query(params)| Self(params)).map_err(|why| ApiError::Query(why.body_text()))
    }
}

/// Deserializes a parameter that is passed on to the runtime, which would report an empty one as its own failure.
pub(super) fn non_empty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let text = String::deserialize(deserializer)?;
    if text.is_empty() { Err(D::Error::custom("must not be empty")) } else { Ok(text) }
}

/// A JSON body, limited in size and time.
pub(super) struct Json<T>(pub(super) T);

impl<T: DeserializeOwned> FromRequest<App> for Json<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, app: &App) -> Result<Self, ApiError> {
        let bytes = read_json(request, app, app.limits.json_bytes_max).await?;
        serde_json::from_slice(&bytes).map(Self).map_err(|why| ApiError::Body(why.to_string()))
    }
}

/// A backup of the cluster as the body. It contains all projects, and so may be larger than other bodies.
pub(super) struct Backup(pub(super) wire::Backup);

impl FromRequest<App> for Backup {
    type Rejection = ApiError;

    async fn from_request(request: Request, app: &App) -> Result<Self, ApiError> {
        let bytes = read_json(request, app, app.limits.backup_bytes_max).await?;
        wire::Backup::read(&bytes).map(Self).map_err(|why| ApiError::Body(why.to_string()))
    }
}

/// Reads a JSON body, limited in size and time.
async fn read_json(request: Request, app: &App, bytes_max: usize) -> Result<Bytes, ApiError> {
    require_content_type(request.headers(), JSON)?;
    read_body(request.into_body(), app, bytes_max).await
}

/// Reads a body, limited in size and time.
pub(super) async fn read_body(body: Body, app: &App, bytes_max: usize) -> Result<Bytes, ApiError> {
    // This is the `Content-Length`, if the request has one.
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(ApiError::TooLarge(bytes_max));
    }
    let limits = &app.limits;
    let collected = Limited::new(body, bytes_max).collect();
    match timeout(limits.body_timeout, collected).await {
        Err(_) => Err(ApiError::TooSlow(limits.body_timeout.as_secs())),
        Ok(Err(why)) if why.is::<LengthLimitError>() => Err(ApiError::TooLarge(bytes_max)),
        Ok(Err(why)) => Err(ApiError::IncompleteBody(why.to_string())),
        Ok(Ok(body)) => Ok(body.to_bytes()),
    }
}

/// A tar stream of any length as the body. It is passed on chunk by chunk, as fast as its reader reads it. The stream
/// fails if the client sends nothing for too long.
pub(super) struct Tar(pub(super) BoxStream<'static, io::Result<Bytes>>);

impl FromRequest<App> for Tar {
    type Rejection = ApiError;

    async fn from_request(request: Request, app: &App) -> Result<Self, ApiError> {
        require_content_type(request.headers(), TAR)?;
        Ok(Self(body_chunks(request, app)))
    }
}

/// Arbitrary bytes as the body, with the same limits as a [`Tar`] stream.
pub(super) struct Octets(pub(super) BoxStream<'static, io::Result<Bytes>>);

impl FromRequest<App> for Octets {
    type Rejection = ApiError;

    async fn from_request(request: Request, app: &App) -> Result<Self, ApiError> {
        require_content_type(request.headers(), OCTETS)?;
        Ok(Self(body_chunks(request, app)))
    }
}

fn body_chunks(request: Request, app: &App) -> BoxStream<'static, io::Result<Bytes>> {
    let idle_timeout = app.limits.transfer_idle_timeout;
    let chunks = Box::pin(request.into_body().into_data_stream());
    let limited = futures_util::stream::unfold(Some(chunks), move |chunks| async move {
        let mut chunks = chunks?;
        match timeout(idle_timeout, chunks.next()).await {
            Ok(Some(Ok(chunk))) => Some((Ok(chunk), Some(chunks))),
            Ok(Some(Err(why))) => Some((Err(io::Error::other(why)), None)),
            Ok(None) => None,
            Err(_) => Some((Err(io::Error::new(io::ErrorKind::TimedOut, CLIENT_STALLED)), None)),
        }
    });
    limited.boxed()
}

const CLIENT_STALLED: &str = "timed out waiting for data from the client";

/// Checks the body's content type, without parameters such as `charset`.
fn require_content_type(headers: &HeaderMap, expected: &'static str) -> Result<(), ApiError> {
    let actual = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media_type = actual.and_then(|value| value.split(';').next()).map(str::trim);
    if media_type.is_some_and(|media_type| media_type.eq_ignore_ascii_case(expected)) {
        return Ok(());
    }
    let actual = actual.map_or_else(|| "missing".to_owned(), |value| format!("`{value}`"));
    Err(ApiError::ContentType { expected, actual })
}

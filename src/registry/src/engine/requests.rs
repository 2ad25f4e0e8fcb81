//! Answers the requests of a container engine in the OCI distribution protocol: pulls and pushes of blobs and
//! manifests.

use std::{sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{Method, Request, StatusCode, request::Parts},
    response::Response,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::{Bytes, BytesMut};
use fizz_model::registry::is_tag;
use futures_util::stream;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use subtle::ConstantTimeEq;
use tokio::time::{Instant, timeout};

use super::{
    pushed::PushedTags,
    response::{Refusal, respond},
    route::{Route, byte_range, query_value, unescape},
    sessions::{Session, Sessions},
};
use crate::{
    Digest,
    error::RegistryError,
    manifest::{MANIFEST_BYTES_MAX, parse_manifest},
    store::{BlobReader, CHUNK_BYTES, Store},
};

/// How long a request's body may pause. An engine compresses a layer while it sends it.
const BODY_TIMEOUT: Duration = Duration::from_secs(300);

const DIGEST_HEADER: &str = "docker-content-digest";

type Answer = Result<Response, Refusal>;

pub(super) struct Handler {
    store: Store,
    pushed: Arc<PushedTags>,
    sessions: Sessions,
    /// The hash of `user:password`, so that a comparison does not even tell the length.
    credentials: Digest,
}

impl Handler {
    pub(super) fn new(store: Store, pushed: Arc<PushedTags>, password: &str) -> Self {
        let credentials = Digest::of(format!("fizz:{password}").as_bytes());
        Self { store, pushed, sessions: Sessions::default(), credentials }
    }

    /// Removes abandoned uploads and tags.
    pub(super) fn expire(&self) {
        self.sessions.expire();
        self.pushed.expire();
    }

    pub(super) async fn handle(&self, request: Request<Incoming>) -> Response {
        let (head, body) = request.into_parts();
        self.dispatch(&head, body).await.unwrap_or_else(Refusal::into_response)
    }

    async fn dispatch(&self, head: &Parts, body: Incoming) -> Answer {
        if !self.is_authorized(head) {
            return Err(Refusal::new(StatusCode::UNAUTHORIZED, "UNAUTHORIZED", "log in first")
                .with_header("www-authenticate", r#"Basic realm="fizz""#)
                .with_header("connection", "close"));
        }
        let route = Route::parse(head.uri.path())
            .ok_or_else(|| Refusal::new(StatusCode::NOT_FOUND, "UNSUPPORTED", "no such route"))?;
        match (route, &head.method) {
            (Route::Base, &Method::GET | &Method::HEAD) => {
                let headers = [("content-type", "application/json; charset=utf-8")];
                Ok(respond(StatusCode::OK, &headers, "{}".into()))
            }
            (Route::Manifest { reference, .. }, &Method::GET | &Method::HEAD) => {
                self.get_manifest(reference).await
            }
            (Route::Manifest { repository, reference }, &Method::PUT) => {
                self.put_manifest(repository, reference, body).await
            }
            (Route::Blob { digest }, &Method::GET | &Method::HEAD) => {
                self.get_blob(head, &parse_digest(digest)?).await
            }
            (Route::Uploads { repository }, &Method::POST) => {
                self.start_upload(head, repository, body).await
            }
            (Route::Upload { repository, id }, _) => self.upload(head, repository, id, body).await,
            _ => Err(method_not_allowed()),
        }
    }

    fn is_authorized(&self, head: &Parts) -> bool {
        let credentials = header(head, "authorization")
            .and_then(|value| value.split_once(' '))
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"))
            .and_then(|(_, encoded)| STANDARD.decode(encoded).ok());
        credentials.is_some_and(|given| Digest::of(&given).0.0.ct_eq(&self.credentials.0.0).into())
    }

    async fn get_manifest(&self, reference: &str) -> Answer {
        let unknown =
            || Refusal::new(StatusCode::NOT_FOUND, "MANIFEST_UNKNOWN", "manifest unknown");
        let digest = if is_tag(reference) {
            Digest::from_hex(reference).ok_or_else(unknown)?
        } else {
            parse_digest(reference)?
        };
        let text = digest.to_string();
        let bytes = match self.store.run(move |store| store.blobs.read_document(&digest)).await {
            Err(RegistryError::InvalidManifest(_)) => None,
            result => result?,
        };
        let bytes = bytes.ok_or_else(unknown)?;
        let headers = [
            ("content-type", parse_manifest(&bytes).map_err(|_| unknown())?.media_type),
            ("content-length", &bytes.len().to_string()),
            (DIGEST_HEADER, &text),
            ("etag", &format!("\"{text}\"")),
        ];
        Ok(respond(StatusCode::OK, &headers, bytes.into()))
    }

    async fn put_manifest(&self, repository: &str, reference: &str, mut body: Incoming) -> Answer {
        let mut bytes = Vec::new();
        while let Some(data) = next_data(&mut body).await? {
            bytes.extend_from_slice(&data);
            if bytes.len() as u64 > MANIFEST_BYTES_MAX {
                let message =
                    format!("the manifest is larger than {} MiB", MANIFEST_BYTES_MAX >> 20);
                return Err(Refusal::new(
                    StatusCode::PAYLOAD_TOO_LARGE,
                    "MANIFEST_INVALID",
                    message,
                ));
            }
        }
        let digest = Digest::of(&bytes);
        if !is_tag(reference) && parse_digest(reference)? != digest {
            return Err(RegistryError::DigestMismatch(parse_digest(reference)?).into());
        }
        let stored = self.store.run(move |store| {
            parse_manifest(&bytes)?;
            let pin = store.blobs.put(&bytes)?;
            store.blobs.pins.settle(&store.add(pin.digest())?);
            Ok(pin)
        });
        let pin = stored.await?;
        if !is_tag(reference) {
            // An index may follow.
            self.store.blobs.pins.lease(&digest);
        } else if reference != digest.hex() {
            self.pushed.insert(reference, pin);
        }
        Ok(created(repository, "manifests", &digest))
    }

    async fn get_blob(&self, head: &Parts, digest: &Digest) -> Answer {
        let reader = if head.method == Method::HEAD {
            self.find_for_push(digest).await?
        } else {
            BlobReader::open(&self.store.blobs, digest).await?
        };
        let reader = reader
            .ok_or_else(|| Refusal::new(StatusCode::NOT_FOUND, "BLOB_UNKNOWN", "blob unknown"))?;
        let size = reader.size();
        let asked = header(head, "range").and_then(|header| byte_range(header, size));
        if asked.as_ref().is_some_and(|range| range.is_empty()) {
            let status = StatusCode::RANGE_NOT_SATISFIABLE;
            return Err(Refusal::new(status, "RANGE_INVALID", "the range is outside of the blob")
                .with_header("content-range", format!("bytes */{size}")));
        }
        let range = asked.clone().unwrap_or(0..size);
        let text = digest.to_string();
        let length = (range.end - range.start).to_string();
        let etag = format!("\"{text}\"");
        let mut headers = vec![
            ("content-type", "application/octet-stream"),
            ("content-length", &length),
            ("accept-ranges", "bytes"),
            (DIGEST_HEADER, &text),
            ("etag", &etag),
        ];
        let part = asked.map(|range| format!("bytes {}-{}/{size}", range.start, range.end - 1));
        headers.extend(part.as_deref().map(|part| ("content-range", part)));
        let status = if part.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
        let chunks = stream::try_unfold(reader.with_range(range), |mut reader| async move {
            Ok::<_, RegistryError>(reader.next().await?.map(|chunk| (chunk, reader)))
        });
        Ok(respond(status, &headers, Body::from_stream(chunks)))
    }

    /// Opens a blob and leases it, which protects it from garbage collection for a while. A push skips a blob that is
    /// present, so the blob must stay until the manifest comes.
    async fn find_for_push(&self, digest: &Digest) -> Result<Option<BlobReader>, Refusal> {
        let _pin = self.store.blobs.pins.pin(digest);
        let reader = BlobReader::open(&self.store.blobs, digest).await?;
        Ok(reader.inspect(|_| self.store.blobs.pins.lease(digest)))
    }

    async fn start_upload(&self, head: &Parts, repository: &str, body: Incoming) -> Answer {
        let mount = query_value(head.uri.query(), "mount");
        if let Some(digest) = mount.and_then(|digest| parse_digest(digest).ok())
            && self.find_for_push(&digest).await?.is_some()
        {
            return Ok(created(repository, "blobs", &digest));
        }
        let mut session = Session::start(&self.store).await?;
        if let Some(digest) = query_value(head.uri.query(), "digest") {
            let digest = parse_digest(digest)?;
            append(&mut session, head, body).await?;
            return self.commit(&session, repository, &digest).await;
        }
        Ok(upload_status(StatusCode::ACCEPTED, repository, &self.sessions.insert(session)?, 0))
    }

    async fn upload(&self, head: &Parts, repository: &str, id: &str, body: Incoming) -> Answer {
        let mut session = self.sessions.get(id).await?;
        let status = match head.method {
            Method::GET | Method::HEAD => StatusCode::NO_CONTENT,
            Method::PATCH => {
                append(&mut session, head, body).await?;
                StatusCode::ACCEPTED
            }
            Method::PUT => {
                let digest = parse_digest(query_value(head.uri.query(), "digest").unwrap_or(""))?;
                append(&mut session, head, body).await?;
                self.sessions.remove(id);
                return self.commit(&session, repository, &digest).await;
            }
            Method::DELETE => {
                self.sessions.remove(id);
                let headers = [("docker-upload-uuid", id)];
                return Ok(respond(StatusCode::NO_CONTENT, &headers, Body::empty()));
            }
            _ => return Err(method_not_allowed()),
        };
        Ok(upload_status(status, repository, id, session.partial.size().await))
    }

    async fn commit(&self, session: &Session, repository: &str, digest: &Digest) -> Answer {
        let _pin = session.partial.commit(digest).await?;
        self.store.blobs.pins.lease(digest);
        Ok(created(repository, "blobs", digest))
    }
}

/// Appends the body of a request to an upload. A chunk that names its range must start at the upload's end.
async fn append(session: &mut Session, head: &Parts, mut body: Incoming) -> Result<(), Refusal> {
    let size = session.partial.size().await;
    if let Some(range) = header(head, "content-range") {
        let start = range.trim_start_matches("bytes ").split('-').next();
        if start.and_then(|start| start.parse().ok()) != Some(size) {
            let message = format!("the next chunk starts at byte {size}");
            return Err(Refusal::new(StatusCode::RANGE_NOT_SATISFIABLE, "RANGE_INVALID", message)
                .with_header("range", upload_range(size)));
        }
    }
    let mut chunk = BytesMut::new();
    while let Some(data) = next_data(&mut body).await? {
        chunk.extend_from_slice(&data);
        if chunk.len() >= CHUNK_BYTES {
            session.partial.append(chunk.split().freeze()).await?;
        }
    }
    session.last_used = Instant::now();
    Ok(session.partial.append(chunk.freeze()).await?)
}

async fn next_data(body: &mut Incoming) -> Result<Option<Bytes>, Refusal> {
    let broken = |why: String| Refusal::bad_request("BLOB_UPLOAD_INVALID", why);
    let frame = timeout(BODY_TIMEOUT, body.frame()).await.map_err(|why| broken(why.to_string()))?;
    let frame = frame.transpose().map_err(|why| broken(why.to_string()))?;
    Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
}

fn header<'a>(head: &'a Parts, name: &str) -> Option<&'a str> {
    head.headers.get(name)?.to_str().ok()
}

fn parse_digest(text: &str) -> Result<Digest, Refusal> {
    unescape(text).parse().map_err(|why| Refusal::bad_request("DIGEST_INVALID", why))
}

fn method_not_allowed() -> Refusal {
    Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "UNSUPPORTED", "the method is not supported")
}

fn created(repository: &str, kind: &str, digest: &Digest) -> Response {
    let location = format!("/v2/{repository}/{kind}/{digest}");
    let headers = [("location", location.as_str()), (DIGEST_HEADER, &digest.to_string())];
    respond(StatusCode::CREATED, &headers, Body::empty())
}

fn upload_status(status: StatusCode, repository: &str, id: &str, size: u64) -> Response {
    let location = format!("/v2/{repository}/blobs/uploads/{id}");
    let range = upload_range(size);
    let headers = [("location", location.as_str()), ("range", &range), ("docker-upload-uuid", id)];
    respond(status, &headers, Body::empty())
}

/// The first and the last byte of an upload. An empty one is `0-0`, too.
fn upload_range(size: u64) -> String {
    format!("0-{}", size.saturating_sub(1))
}

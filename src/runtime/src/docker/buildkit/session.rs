//! The session by which BuildKit requests the credentials of registries from the client of a build
//! (`session/auth/auth.proto` in its repository). Fizz opens the connection, but BuildKit is the gRPC client on it.

use std::{
    convert::Infallible,
    sync::{Arc, Mutex, PoisonError},
    vec,
};

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::stream;
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::{
    HeaderMap, Request, Response,
    body::{Frame, Incoming},
    header::{CONTENT_TYPE, HeaderValue},
    rt::Executor,
    server::conn::http2,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use prost::Message;
use rand_core::{OsRng, RngCore};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    task::JoinSet,
};
use tracing::debug;

use super::super::{
    connect::{Engine, QUERY_TIMEOUT},
    errors::CallError,
    http_client, images,
};
use crate::Credentials;

/// The method by which BuildKit requests credentials.
const CREDENTIALS_METHOD: &str = "/moby.filesync.v1.Auth/Credentials";

/// The method by which BuildKit checks every second whether the session is alive (gRPC's health checking protocol).
const HEALTH_METHOD: &str = "/grpc.health.v1.Health/Check";
const SERVING: i32 = 1;

/// gRPC's status codes.
const OK: &str = "0";
const UNIMPLEMENTED: &str = "12";

/// The length of a message's prefix: one byte for compression, and four for the message's length.
const PREFIX_BYTES: usize = 5;

/// The longest request that is read, in bytes.
const REQUEST_BYTES_MAX: usize = 64 << 10;

/// The host by which BuildKit requests Docker Hub's credentials.
const DOCKER_HUB_HOST: &str = "registry-1.docker.io";

/// A request for the credentials of a registry.
#[derive(Clone, PartialEq, Message)]
struct CredentialsRequest {
    #[prost(string, tag = "1")]
    host: String,
}

/// The credentials for a registry. Without a user name, the secret is a token.
#[derive(Clone, PartialEq, Message)]
struct CredentialsResponse {
    #[prost(string, tag = "1")]
    username: String,
    #[prost(string, tag = "2")]
    secret: String,
}

/// The response to a health check.
#[derive(Clone, PartialEq, Message)]
struct HealthResponse {
    #[prost(int32, tag = "1")]
    status: i32,
}

/// An open session.
pub(super) struct Session<C> {
    /// The id by which a build names the session.
    pub(super) id: String,
    connection: C,
    credentials: Vec<Credentials>,
}

impl Session<()> {
    pub(super) async fn open(
        engine: &Engine,
        credentials: Vec<Credentials>,
    ) -> Result<Session<impl AsyncRead + AsyncWrite + Send + Unpin + use<>>, CallError> {
        let id = format!("{:016x}{:016x}", OsRng.next_u64(), OsRng.next_u64());
        let headers = [
            ("Upgrade", "h2c"),
            ("X-Docker-Expose-Session-Uuid", id.as_str()),
            ("X-Docker-Expose-Session-Name", "fizz"),
            ("X-Docker-Expose-Session-Grpc-Method", CREDENTIALS_METHOD),
        ];
        let path = format!("/v{}/session", engine.api);
        let opened = http_client::upgrade(&engine.socket, &path, &headers, Bytes::new());
        let opened = tokio::time::timeout(QUERY_TIMEOUT, opened).await;
        let connection = opened.unwrap_or_else(|_| {
            Err(CallError::Unavailable(format!("no response in {} s", QUERY_TIMEOUT.as_secs())))
        })?;
        Ok(Session { id, connection, credentials })
    }
}

impl<C: AsyncRead + AsyncWrite + Send + Unpin + 'static> Session<C> {
    /// Handles requests until this future is dropped. If the connection ends early, the build fails with an error, too.
    pub(super) async fn serve(self) -> Infallible {
        let credentials = Arc::new(self.credentials);
        let service = service_fn(move |request| handle_request(request, Arc::clone(&credentials)));
        let server = http2::Builder::new(RequestTasks::default());
        let result = server.serve_connection(TokioIo::new(self.connection), service).await;
        debug!(?result, "the BuildKit session ended");
        std::future::pending().await
    }
}

/// The tasks that handle requests. They end with the connection.
#[derive(Clone, Default)]
struct RequestTasks(Arc<Mutex<JoinSet<()>>>);

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for RequestTasks {
    fn execute(&self, task: F) {
        let mut tasks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        while tasks.try_join_next().is_some() {}
        tasks.spawn(task);
    }
}

type Body = StreamBody<stream::Iter<vec::IntoIter<Result<Frame<Bytes>, Infallible>>>>;

async fn handle_request(
    request: Request<Incoming>,
    credentials: Arc<Vec<Credentials>>,
) -> Result<Response<Body>, Infallible> {
    let path = request.uri().path().to_owned();
    let body = Limited::new(request.into_body(), REQUEST_BYTES_MAX).collect().await;
    let body = body.map(|body| body.to_bytes()).unwrap_or_default();
    Ok(match path.as_str() {
        HEALTH_METHOD => grpc_response(OK, Some(&HealthResponse { status: SERVING })),
        CREDENTIALS_METHOD => {
            let body = body.get(PREFIX_BYTES..).unwrap_or_default();
            let host = CredentialsRequest::decode(body).unwrap_or_default().host;
            grpc_response(OK, Some(&credentials_for(&host, &credentials)))
        }
        // Without a token from here, BuildKit requests one from the registry itself, with these credentials.
        _ => grpc_response(UNIMPLEMENTED, None::<&HealthResponse>),
    })
}

/// The credentials for a host; empty if there are none.
fn credentials_for(host: &str, credentials: &[Credentials]) -> CredentialsResponse {
    let registry = if host == DOCKER_HUB_HOST { "docker.io" } else { host };
    let found = credentials.iter().find(|credentials| {
        images::server_address(&credentials.registry) == images::server_address(registry)
    });
    let Some(found) = found else { return CredentialsResponse::default() };
    match found.identity_token.as_str() {
        "" => {
            CredentialsResponse { username: found.username.clone(), secret: found.password.clone() }
        }
        token => CredentialsResponse { username: String::new(), secret: token.to_owned() },
    }
}

fn grpc_response(status: &'static str, message: Option<&impl Message>) -> Response<Body> {
    let mut frames = Vec::new();
    if let Some(message) = message {
        let mut bytes = BytesMut::with_capacity(PREFIX_BYTES + message.encoded_len());
        bytes.put_u8(0);
        bytes.put_u32(u32::try_from(message.encoded_len()).unwrap_or(u32::MAX));
        bytes.put_slice(&message.encode_to_vec());
        frames.push(Ok(Frame::data(bytes.freeze())));
    }
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from_static(status));
    frames.push(Ok(Frame::trailers(trailers)));
    let mut response = Response::new(StreamBody::new(stream::iter(frames)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_gets_the_credentials_of_its_registry_only() {
        let credentials = |registry: &str, username: &str, token: &str| Credentials {
            registry: registry.to_owned(),
            username: username.to_owned(),
            password: "secret".to_owned(),
            identity_token: token.to_owned(),
        };
        let all = [credentials("docker.io", "hub", ""), credentials("r.example:5000", "", "token")];
        let found = |host| {
            let CredentialsResponse { username, secret } = credentials_for(host, &all);
            (username, secret)
        };
        assert_eq!(found(DOCKER_HUB_HOST), ("hub".to_owned(), "secret".to_owned()));
        assert_eq!(found("r.example:5000"), (String::new(), "token".to_owned()));
        assert_eq!(found("r.example"), (String::new(), String::new()));
    }
}

//! A client of the HTTP API.
#![allow(clippy::unwrap_used, reason = "a test may panic")]
#![allow(dead_code, reason = "each test binary uses only a part")]

use std::{path::PathBuf, time::Duration};

use bytes::{BufMut, Bytes, BytesMut};
use fizz_wire::{self as wire, frame};
use http_body_util::{BodyExt, Full};
use hyper::{HeaderMap, Method, Request, StatusCode, body::Incoming, upgrade::Upgraded};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::UnixStream,
    task::JoinSet,
    time::timeout,
};

/// Longest time that a test waits for an answer. Even on a busy machine, answers take far less.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(300);

/// A client of an API server at a Unix socket.
pub(crate) struct Client {
    socket: PathBuf,
    connections: JoinSet<()>,
}

/// The response to a request, with its whole body.
pub(crate) struct HttpResponse {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl HttpResponse {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|error| panic!("{error}: {:?}", self.body))
    }

    /// Expects a problem (RFC 9457) of this kind, with all fields.
    #[track_caller]
    pub(crate) fn expect_problem(&self, status: u16, kind: &str) -> wire::Problem {
        assert_eq!(self.headers["content-type"], "application/problem+json", "{:?}", self.body);
        let problem: wire::Problem = serde_json::from_slice(&self.body).unwrap();
        assert_eq!((self.status.as_u16(), problem.status), (status, status), "{problem:?}");
        assert_eq!(problem.kind.as_str(), format!("urn:fizz:{kind}"), "{problem:?}");
        assert!(!problem.title.is_empty() && !problem.detail.is_empty());
        assert!(kind == "conflict" || !problem.hint.is_empty(), "{problem:?}");
        problem
    }
}

impl Client {
    pub(crate) fn new(socket: PathBuf) -> Self {
        Self { socket, connections: JoinSet::new() }
    }

    pub(crate) async fn connect(&self) -> UnixStream {
        UnixStream::connect(&self.socket).await.unwrap()
    }

    /// Sends a request and reads the whole response.
    pub(crate) async fn send(&self, request: Request<Full<Bytes>>) -> HttpResponse {
        exchange(self.connect().await, request).await
    }

    pub(crate) async fn get(&self, path: &str) -> HttpResponse {
        self.send(request(Method::GET, path, None)).await
    }

    pub(crate) async fn post(&self, path: &str, body: Value) -> HttpResponse {
        self.send(request(Method::POST, path, Some(body))).await
    }

    pub(crate) async fn delete(&self, path: &str) -> HttpResponse {
        self.send(request(Method::DELETE, path, None)).await
    }

    /// Sends bytes unchanged, and reads until the server closes the connection.
    pub(crate) async fn send_raw(&self, bytes: &[u8]) -> String {
        let mut stream = self.connect().await;
        let mut response = Vec::new();
        let exchange = async {
            // Both may fail: the server may close the connection before it has read everything.
            drop(stream.write_all(bytes).await);
            drop(stream.read_to_end(&mut response).await);
        };
        timeout(TIMEOUT, exchange).await.unwrap();
        String::from_utf8_lossy(&response).into_owned()
    }

    /// Opens a stream of lines. Expects status 200.
    pub(crate) async fn open_stream(&mut self, request: Request<Full<Bytes>>) -> Lines {
        let stream = self.connect().await;
        self.open_stream_on(stream, request).await
    }

    /// Opens a stream of lines on this connection.
    pub(crate) async fn open_stream_on(
        &mut self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        request: Request<Full<Bytes>>,
    ) -> Lines {
        let io = TokioIo::new(stream);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(io).await.unwrap();
        self.connections.spawn(async {
            drop(connection.await);
        });
        let response = timeout(TIMEOUT, sender.send_request(request)).await.unwrap().unwrap();
        assert_eq!(response.status(), 200);
        Lines { body: response.into_body(), buffer: Vec::new(), _sender: sender }
    }

    /// Opens a stream of events. `last_event_id` is the header by which a client resumes.
    pub(crate) async fn open_events(&mut self, path: &str, last_event_id: Option<u64>) -> Lines {
        let mut request = request(Method::GET, path, None);
        if let Some(last_event_id) = last_event_id {
            request.headers_mut().insert("last-event-id", last_event_id.into());
        }
        self.open_stream(request).await
    }

    /// Opens a session. Panics if the server does not upgrade the connection.
    pub(crate) async fn open_session(&mut self, path: &str, body: Option<Value>) -> Session {
        let io = TokioIo::new(self.connect().await);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(io).await.unwrap();
        let connection = connection.with_upgrades();
        self.connections.spawn(async {
            drop(connection.await);
        });
        let mut request = request(Method::POST, path, body);
        request.headers_mut().insert("connection", "Upgrade".parse().unwrap());
        request.headers_mut().insert("upgrade", frame::PROTOCOL.parse().unwrap());
        let response = timeout(TIMEOUT, sender.send_request(request)).await.unwrap().unwrap();
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            let body = response.into_body().collect().await.unwrap().to_bytes();
            panic!("no session: {body:?}");
        }
        Session(TokioIo::new(hyper::upgrade::on(response).await.unwrap()))
    }

    /// Expects that the server answers.
    pub(crate) async fn expect_healthy(&self) {
        let response = self.get("/healthz").await;
        assert_eq!(response.status, 200);
    }
}

/// Sends a request and reads the response. If the connection breaks off, the body is what came until then.
pub(crate) async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: Request<Full<Bytes>>,
) -> HttpResponse {
    let io = TokioIo::new(stream);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(io).await.unwrap();
    let exchange = async move {
        let response = sender.send_request(request).await.unwrap();
        let (head, mut incoming) = response.into_parts();
        let mut body = BytesMut::new();
        while let Some(Ok(frame)) = incoming.frame().await {
            body.extend(frame.into_data());
        }
        HttpResponse { status: head.status, headers: head.headers, body: body.freeze() }
    };
    let connection_and_exchange = async { tokio::join!(connection, exchange).1 };
    timeout(TIMEOUT, connection_and_exchange).await.unwrap()
}

/// A request, with its body as JSON.
pub(crate) fn request(method: Method, path: &str, body: Option<Value>) -> Request<Full<Bytes>> {
    let mut request = Request::builder().method(method).uri(path).header("host", "fizz");
    if body.is_some() {
        request = request.header("content-type", "application/json");
    }
    let body = body.map(|body| body.to_string().into_bytes()).unwrap_or_default();
    request.body(Full::new(body.into())).unwrap()
}

/// The body of a response, line by line.
pub(crate) struct Lines {
    body: Incoming,
    buffer: Vec<u8>,
    _sender: hyper::client::conn::http1::SendRequest<Full<Bytes>>,
}

impl Lines {
    /// The next line, or `None` at the end.
    pub(crate) async fn next(&mut self) -> Option<String> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.buffer.drain(..=end).collect();
                return Some(String::from_utf8(line).unwrap().trim_end().to_owned());
            }
            let frame = timeout(TIMEOUT, self.body.frame()).await.unwrap()?;
            if let Ok(data) = frame.ok()?.into_data() {
                self.buffer.extend_from_slice(&data);
            }
        }
    }

    /// Reads to the end. Returns whether the body ended with an error.
    pub(crate) async fn ends_with_error(&mut self) -> bool {
        while let Some(frame) = timeout(TIMEOUT, self.body.frame()).await.unwrap() {
            if frame.is_err() {
                return true;
            }
        }
        false
    }

    /// The id, kind and data of the next server-sent event.
    pub(crate) async fn event(&mut self) -> (u64, String, Value) {
        let (mut id, mut kind, mut data) = (0, String::new(), Value::Null);
        loop {
            let line = self.next().await.expect("the stream has ended");
            match line.split_once(": ") {
                Some(("id", value)) => id = value.parse().unwrap(),
                Some(("event", value)) => kind = value.to_owned(),
                Some(("data", value)) => data = serde_json::from_str(value).unwrap(),
                Some(_) => {}
                None if line.is_empty() && !data.is_null() => return (id, kind, data),
                None => {}
            }
        }
    }
}

/// A session with a process in a container.
pub(crate) struct Session(pub(crate) TokioIo<Upgraded>);

impl Session {
    /// Sends a frame.
    pub(crate) async fn send(&mut self, kind: u8, payload: &[u8]) {
        let mut bytes = BytesMut::new();
        bytes.put_u8(kind);
        bytes.put_u32(u32::try_from(payload.len()).unwrap());
        bytes.put_slice(payload);
        self.0.write_all(&bytes).await.unwrap();
        self.0.flush().await.unwrap();
    }

    /// The next frame, or `None` at the end.
    pub(crate) async fn receive(&mut self) -> Option<(u8, Vec<u8>)> {
        let frame = async {
            let kind = self.0.read_u8().await.ok()?;
            let length = self.0.read_u32().await.unwrap() as usize;
            assert!(length <= frame::BYTES_MAX, "{length}");
            let mut payload = vec![0; length];
            self.0.read_exact(&mut payload).await.unwrap();
            Some((kind, payload))
        };
        timeout(TIMEOUT, frame).await.unwrap()
    }

    /// Everything until the session ends: standard output, standard error, and the last frame.
    pub(crate) async fn read_to_end(&mut self) -> (String, String, (u8, Vec<u8>)) {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        loop {
            match self.receive().await.expect("a last frame") {
                (frame::STDOUT, bytes) => out.extend(bytes),
                (frame::STDERR, bytes) => err.extend(bytes),
                last => {
                    assert_eq!(self.receive().await, None, "a frame after the last");
                    let string = |bytes| String::from_utf8(bytes).unwrap();
                    return (string(out), string(err), last);
                }
            }
        }
    }

    /// Waits until the process exits. Returns standard output, standard error, and the exit code.
    pub(crate) async fn wait_for_exit(mut self) -> (String, String, i64) {
        let (out, err, (kind, payload)) = self.read_to_end().await;
        assert_eq!(kind, frame::EXIT, "{}", String::from_utf8_lossy(&payload));
        (out, err, i64::from_be_bytes(payload.try_into().unwrap()))
    }

    /// Waits until the server ends the session with an error.
    pub(crate) async fn wait_for_error(mut self) -> wire::Problem {
        let (.., (kind, payload)) = self.read_to_end().await;
        assert_eq!(kind, frame::ERROR);
        serde_json::from_slice(&payload).unwrap()
    }
}

//! A backend that answers with what it has received.
//!
//! | Path | Response |
//! |---|---|
//! | `/echo` | The request's body as it arrives, with its trailers |
//! | `/upgrade` | Status 101, and then all bytes that arrive |
//! | `/hang` | None |
//! | `/close` | None; the connection is closed |
//! | `/auth` | With the cookie `session=ann`, status 200 and the user in headers. Otherwise like the others, as a redirect |
//! | `/only/PORT` | Like the others, with status 404 unless the backend has that port |
//! | others | The request line, the headers, an empty line and the body |

use std::{
    fmt::Write,
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

use http_body_util::BodyExt;
use hyper::{
    Request, Response,
    body::Incoming,
    server::conn::{http1, http2},
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpListener;

use crate::client::{Body, full};

#[derive(Default)]
pub(crate) struct Counts {
    pub(crate) accepted: AtomicUsize,
    pub(crate) open: AtomicUsize,
    pub(crate) requests: AtomicUsize,
}

pub(crate) struct Backend {
    pub(crate) address: SocketAddr,
    pub(crate) counts: Arc<Counts>,
}

impl Backend {
    /// Starts a backend that speaks HTTP/1.1, and HTTP/2 with prior knowledge.
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let backend = Self { address: listener.local_addr().unwrap(), counts: Arc::default() };
        let counts = Arc::clone(&backend.counts);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, Arc::clone(&counts)));
            }
        });
        backend
    }

    pub(crate) fn requests(&self) -> usize {
        self.counts.requests.load(SeqCst)
    }
}

async fn serve(stream: tokio::net::TcpStream, counts: Arc<Counts>) {
    counts.accepted.fetch_add(1, SeqCst);
    counts.open.fetch_add(1, SeqCst);
    let mut start = [0; 3];
    let _ = (stream.set_nodelay(true), stream.peek(&mut start).await);
    let port = stream.local_addr().unwrap().port();
    let service = service_fn(|request| {
        counts.requests.fetch_add(1, SeqCst);
        respond(request, port)
    });
    let io = TokioIo::new(stream);
    let _ = if start == *b"PRI" {
        http2::Builder::new(TokioExecutor::new()).serve_connection(io, service).await
    } else {
        http1::Builder::new().serve_connection(io, service).with_upgrades().await
    };
    counts.open.fetch_sub(1, SeqCst);
}

async fn respond(request: Request<Incoming>, port: u16) -> io::Result<Response<Body>> {
    let response = Response::builder().header("server", "backend").header("x-backend", port);
    let response = response.header("keep-alive", "timeout=5");
    let has_session = request.headers().get("cookie").is_some_and(|cookie| cookie == "session=ann");
    let response = match request.uri().path() {
        "/echo" => response.body(Body(request.into_body().boxed())),
        "/upgrade" => {
            tokio::spawn(async move {
                let stream = TokioIo::new(hyper::upgrade::on(request).await.ok()?);
                let (mut reader, mut writer) = tokio::io::split(stream);
                tokio::io::copy(&mut reader, &mut writer).await.ok()
            });
            let response = response.status(101).header("connection", "upgrade");
            response.header("upgrade", "websocket").body(full(""))
        }
        "/unavailable" => response.status(503).body(full("the application's own")),
        "/hang" => std::future::pending().await,
        "/close" => return Err(io::ErrorKind::ConnectionAborted.into()),
        "/auth" if has_session => {
            let response = response
                .header("set-cookie", "session=new; Path=/")
                .header("set-cookie", "private=1");
            response.header("remote-user", "ann").header("x-forwarded-user", "ann").body(full(""))
        }
        path => {
            let response = if path == "/auth" {
                response.status(302).header("location", "/login")
            } else if path.strip_prefix("/only/").is_some_and(|only| only != port.to_string()) {
                response.status(404)
            } else {
                response
            };
            let (head, body) = request.into_parts();
            let mut text = format!("{} {} {:?}\n", head.method, head.uri, head.version);
            for (name, value) in &head.headers {
                writeln!(text, "{name}: {}", String::from_utf8_lossy(value.as_bytes())).unwrap();
            }
            let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
            response.body(full(format!("{text}\n{}", String::from_utf8_lossy(&body))))
        }
    };
    Ok(response.unwrap())
}

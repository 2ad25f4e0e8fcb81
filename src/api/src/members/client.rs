//! A client for the API of other members. Both nodes of a stream are authenticated.
//!
//! A connection has no task of its own: it is polled by the future or body that depends on it, and closed when that is
//! dropped. So when a client disconnects, the requests to other members on its behalf end, too.

use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    task::{Context, Poll},
    time::Duration,
};

use axum::body::Body;
use bytes::Bytes;
use fizz_io::{
    early_response::ClientStream,
    http_client::{self, ResponseBody},
};
use fizz_model::{NodeId, NodeState};
use fizz_node::NodeView;
use fizz_wire as wire;
use futures_util::{
    FutureExt,
    future::{BoxFuture, Fuse},
};
use http_body_util::BodyExt;
use hyper::{
    Request, Response, StatusCode,
    body::{Body as HttpBody, Frame, SizeHint},
    client::conn::http1,
    header,
};
use hyper_util::rt::TokioIo;
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::timeout;

use crate::{
    app::{App, StreamPermit},
    backend::MemberStream,
    extract::JSON,
};

/// The `Host` header of requests between members.
pub(crate) const HOST: &str = "member";

/// The longest response that is buffered.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// How long it may take to open a stream to another member.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// A future that resolves with the reason once a member can no longer be expected to respond.
pub(crate) type MemberLost = BoxFuture<'static, String>;

/// The body of a member's response, which is read as it arrives. It owns the connection.
pub(crate) struct StreamingBody {
    body: ResponseBody,
    member_lost: MemberLost,
    _permit: Option<StreamPermit>,
}

/// Opens a stream to another member.
pub(crate) async fn dial(app: &App, node: NodeId) -> Result<MemberStream, String> {
    let mut member_lost = member_lost(app, node);
    let stream = tokio::select! {
        biased;
        why = &mut member_lost => return Err(why),
        stream = timeout(DIAL_TIMEOUT, app.backend.cluster.dial(node)) => stream,
    };
    stream.unwrap_or_else(|_| Err(format!("no response within {} s", DIAL_TIMEOUT.as_secs())))
}

/// Resolves with the reason when a member is lost, or when this daemon stops.
pub(crate) fn member_lost(app: &App, node: NodeId) -> MemberLost {
    let mut views = app.backend.views.subscribe();
    let shutdown = app.shutdown.clone();
    let stopping = || "this daemon is stopping".to_owned();
    Box::pin(async move {
        let member_lost = async {
            loop {
                if let Some(why) = loss_reason(&views.borrow_and_update(), node) {
                    return why;
                }
                if views.changed().await.is_err() {
                    return stopping();
                }
            }
        };
        tokio::select! {
            why = member_lost => why,
            () = shutdown.cancelled() => stopping(),
        }
    })
}

/// Why a member is lost, if this snapshot of the node's state says so. A member that the failure detector only suspects
/// may still respond.
fn loss_reason(view: &NodeView, node: NodeId) -> Option<String> {
    let member = view.cluster.as_ref().and_then(|cluster| cluster.members.get(&node));
    match member.map(|member| member.state) {
        Some(state @ (NodeState::Dead | NodeState::Left | NodeState::JoinFailed)) => {
            Some(format!("it is {state}"))
        }
        Some(NodeState::Joining | NodeState::Alive | NodeState::Unreachable) | None => None,
    }
}

/// Sends a request, and waits for the response's status and headers.
pub(crate) async fn exchange(
    stream: MemberStream,
    request: Request<Body>,
    mut member_lost: MemberLost,
    permit: Option<StreamPermit>,
) -> Result<Response<StreamingBody>, String> {
    let response = http_client::send(ClientStream::new(stream), request);
    let response = unless_lost(response, &mut member_lost).await?;
    let response = response.map_err(|error| error.to_string())?;
    Ok(response.map(|body| StreamingBody { body, member_lost, _permit: permit }))
}

/// Waits for a future. Fails if the member is lost first.
async fn unless_lost<T>(
    future: impl Future<Output = T>,
    member_lost: &mut MemberLost,
) -> Result<T, String> {
    tokio::select! {
        biased;
        output = future => Ok(output),
        why = member_lost => Err(why),
    }
}

impl StreamingBody {
    /// Waits for a future that depends on the connection. Fails if the member is lost.
    pub(crate) async fn wait_for<T>(
        &mut self,
        future: impl Future<Output = T>,
    ) -> Result<T, String> {
        unless_lost(self.body.drive(future), &mut self.member_lost).await
    }
}

impl HttpBody for StreamingBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, io::Error>>> {
        match Pin::new(&mut self.body).poll_frame(cx) {
            Poll::Ready(frame) => Poll::Ready(frame.map(|frame| frame.map_err(io::Error::other))),
            Poll::Pending => {
                self.member_lost.as_mut().poll(cx).map(|why| Some(Err(io::Error::other(why))))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Builds a request without a body.
pub(crate) fn empty_request(method: &str, path: &str) -> Result<Request<Body>, String> {
    let request = Request::builder().method(method).uri(path).header(header::HOST, HOST);
    let request = request.header(header::CONNECTION, "close").body(Body::empty());
    request.map_err(|error| error.to_string())
}

/// Builds a request that posts a JSON document.
pub(crate) fn json_request(path: &str, document: &impl Serialize) -> Result<Request<Body>, String> {
    let body = serde_json::to_vec(document).map_err(|error| error.to_string())?;
    let mut request = empty_request("POST", path)?.map(|_| Body::from(body));
    request.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static(JSON));
    Ok(request)
}

/// The body of a successful response. The error is the reason in a response that reports a problem.
pub(crate) async fn successful_body(
    response: Response<StreamingBody>,
) -> Result<StreamingBody, String> {
    let status = response.status();
    let body = response.into_body();
    if status.is_success() {
        return Ok(body);
    }
    let body = http_body_util::Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
    let body = body.map(|body| body.to_bytes()).unwrap_or_default();
    Err(failure_reason(status, &body))
}

/// The reason in a response that reports a problem.
fn failure_reason(status: StatusCode, body: &[u8]) -> String {
    let problem: Option<wire::Problem> = serde_json::from_slice(body).ok();
    problem.map_or_else(|| status.to_string(), |problem| problem.detail)
}

/// Sends a request, and returns the body of a successful response.
async fn send(stream: MemberStream, request: Request<Body>) -> Result<StreamingBody, String> {
    let never: MemberLost = Box::pin(std::future::pending());
    successful_body(exchange(stream, request, never, None).await?).await
}

/// Requests a JSON document from another member.
pub async fn get_from_member<T: DeserializeOwned>(
    stream: MemberStream,
    path: &str,
) -> Result<T, String> {
    parse_json(&fetch(stream, empty_request("GET", path)?).await?)
}

/// Sends bytes to another member, and reads the JSON document of its response.
pub async fn post_bytes_to_member<T: DeserializeOwned>(
    stream: MemberStream,
    path: &str,
    bytes: Vec<u8>,
) -> Result<T, String> {
    let request = empty_request("POST", path)?.map(|_| Body::from(bytes));
    parse_json(&fetch(stream, request).await?)
}

/// Sends a JSON document to another member, and reads that of its response.
pub async fn post_to_member<T: DeserializeOwned>(
    stream: MemberStream,
    path: &str,
    document: &(impl Serialize + Sync),
) -> Result<T, String> {
    parse_json(&fetch(stream, json_request(path, document)?).await?)
}

/// Sends a request, and reads the whole body of a successful response.
async fn fetch(stream: MemberStream, request: Request<Body>) -> Result<Bytes, String> {
    read_body(send(stream, request).await?, RESPONSE_BYTES_MAX).await
}

/// Reads a whole body. Fails if it is longer than `bytes_max`.
pub(crate) async fn read_body(body: StreamingBody, bytes_max: usize) -> Result<Bytes, String> {
    let body = http_body_util::Limited::new(body, bytes_max).collect().await;
    Ok(body.map_err(|error| error.to_string())?.to_bytes())
}

/// Parses a JSON document that a member has sent.
pub(crate) fn parse_json<T: DeserializeOwned>(json: &[u8]) -> Result<T, String> {
    serde_json::from_slice(json).map_err(|why| format!("invalid response: {why}"))
}

/// Sends a request without a body to another member. The response's body is ignored if the request succeeds.
pub async fn request_member(stream: MemberStream, method: &str, path: &str) -> Result<(), String> {
    send(stream, empty_request(method, path)?).await.map(drop)
}

/// A connection to another member for several requests in a row. It must be dropped after a request that has failed or
/// was cancelled.
pub struct MemberConnection {
    sender: http1::SendRequest<Body>,
    /// Reads and writes the stream. It is only polled during a request.
    driver: Fuse<BoxFuture<'static, hyper::Result<()>>>,
}

impl MemberConnection {
    /// Begins HTTP on a stream.
    pub async fn open(stream: MemberStream) -> Result<Self, String> {
        let handshake = http1::handshake::<_, Body>(TokioIo::new(ClientStream::new(stream)));
        let (sender, connection) = handshake.await.map_err(|error| error.to_string())?;
        Ok(Self { sender, driver: FutureExt::boxed(connection).fuse() })
    }

    /// Sends bytes, and reads the JSON document of the response.
    pub async fn post_bytes<T: DeserializeOwned>(
        &mut self,
        path: &str,
        bytes: Bytes,
    ) -> Result<T, String> {
        let mut request = empty_request("POST", path)?.map(|_| Body::from(bytes));
        request.headers_mut().remove(header::CONNECTION);
        let Self { sender, driver } = self;
        let mut fetched = pin!(fetch_with(sender, request));
        let body = poll_fn(|cx| {
            // A failure of the connection also fails the request.
            let _ = driver.poll_unpin(cx);
            fetched.as_mut().poll(cx)
        });
        parse_json(&body.await?)
    }
}

/// Like [`fetch`], on a connection that the caller polls.
async fn fetch_with(
    sender: &mut http1::SendRequest<Body>,
    request: Request<Body>,
) -> Result<Bytes, String> {
    sender.ready().await.map_err(|error| error.to_string())?;
    let response = sender.send_request(request).await.map_err(|error| error.to_string())?;
    let status = response.status();
    let body = http_body_util::Limited::new(response.into_body(), RESPONSE_BYTES_MAX);
    let body = body.collect().await.map_err(|error| error.to_string())?.to_bytes();
    if status.is_success() { Ok(body) } else { Err(failure_reason(status, &body)) }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn a_connection_carries_requests_until_the_member_closes_it() {
        let (client, mut server) = duplex(1024);
        let serve = async move {
            for number in 1..=2 {
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\nbatch") {
                    request.push(server.read_u8().await.unwrap());
                }
                assert!(!String::from_utf8(request).unwrap().contains("close"));
                let response = format!("HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n{number}");
                server.write_all(response.as_bytes()).await.unwrap();
            }
        };
        let post = async {
            let mut connection = MemberConnection::open(Box::new(client)).await.unwrap();
            for expected in [Some(1), Some(2), None] {
                let answer = connection.post_bytes::<u32>("/", Bytes::from_static(b"batch")).await;
                assert_eq!(answer.ok(), expected);
            }
        };
        tokio::join!(serve, post);
    }
}

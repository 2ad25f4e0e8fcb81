//! Carries a stream or a session of the API over a WebSocket (RFC 6455). Browsers can't use the API's own upgrade, and
//! open only six HTTP/1.1 connections to a host.
//!
//! The browser's first message is an [`Opening`]. The server answers with a text message: `{}`, or a problem document.
//! Binary messages then carry the response's body, or a session's bytes in both directions. The close code is 1000 if
//! the stream is complete.

use std::{error::Error, net::IpAddr, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use bytes::{Bytes, BytesMut};
use fizz_io::http_client;
use futures_util::{SinkExt, StreamExt};
use http_body_util::{BodyExt, Limited};
use hyper::{HeaderMap, Method, StatusCode, header, upgrade::Upgraded};
use hyper_util::rt::TokioIo;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use serde::Deserialize;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{sleep, timeout},
};
use tokio_websockets::{CloseCode, Limits, Message, ServerBuilder, WebSocketStream};
use tracing::debug;

use crate::{
    gateway::{ApiResponse, Call, Gateway},
    response::{Refusal, Response, document},
};

/// RFC 6455, section 1.3.
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

const MESSAGE_BYTES_MAX: usize = 128 << 10;

/// How long a browser may take to send its first message, and to confirm the end.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// After this time without data, a ping keeps load balancers from closing the connection.
const PING_INTERVAL: Duration = Duration::from_secs(25);

type Socket = WebSocketStream<TokioIo<Upgraded>>;
type Outcome = Result<(), Box<dyn Error + Send + Sync>>;

/// The request that a WebSocket stands for.
#[derive(Deserialize)]
struct Opening {
    token: String,
    path: String,
    /// The body of the `POST` that opens a session. Without it, the request is a `GET`.
    session: Option<serde_json::Value>,
}

/// The response that upgrades a connection.
pub(crate) fn accept(headers: &HeaderMap) -> Result<Response, Refusal> {
    let is_websocket =
        headers.get(header::SEC_WEBSOCKET_VERSION).is_some_and(|version| version == "13");
    if !is_websocket {
        return Err(Refusal::Malformed);
    }
    let key = headers.get(header::SEC_WEBSOCKET_KEY).ok_or(Refusal::Malformed)?;
    let proof =
        BASE64.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key.as_bytes(), KEY_SUFFIX].concat()));
    let mut response = document(StatusCode::SWITCHING_PROTOCOLS, "text/plain", "");
    let fields = [
        (header::CONNECTION, "Upgrade"),
        (header::UPGRADE, "websocket"),
        (header::SEC_WEBSOCKET_ACCEPT, &proof),
    ];
    for (name, value) in fields {
        response.headers_mut().insert(name, value.parse().map_err(|_| Refusal::Malformed)?);
    }
    Ok(response)
}

/// Serves an upgraded connection until either side ends it.
pub(crate) async fn run(gateway: Gateway<'_>, connection: TokioIo<Upgraded>, browser: IpAddr) {
    let limits = Limits::default().max_payload_len(Some(MESSAGE_BYTES_MAX));
    let mut socket = ServerBuilder::new().limits(limits).serve(connection);
    match forward(gateway, &mut socket, browser).await {
        Ok(()) => {
            let close = async {
                socket.send(Message::close(Some(CloseCode::NORMAL_CLOSURE), "")).await?;
                socket.close().await
            };
            drop(timeout(HANDSHAKE_TIMEOUT, close).await);
        }
        Err(why) => debug!(%why, "a stream of the console was interrupted"),
    }
}

async fn forward(gateway: Gateway<'_>, socket: &mut Socket, browser: IpAddr) -> Outcome {
    let Some(first) = timeout(HANDSHAKE_TIMEOUT, socket.next()).await? else { return Ok(()) };
    let Opening { token, path, session } = serde_json::from_slice(first?.as_payload())?;
    let is_session = session.is_some();
    let method = if is_session { Method::POST } else { Method::GET };
    let body = session.map(|body| body.to_string()).unwrap_or_default().into();
    let call =
        Call { credential: &token, method, path: &path, body, is_session, has_consent: false };
    let problem = match gateway.call(call, browser).await {
        Ok(response) if response.status() == StatusCode::SWITCHING_PROTOCOLS => {
            return forward_session(socket, http_client::upgrade(response).await?).await;
        }
        Ok(response) if response.status().is_success() => {
            return forward_body(socket, response).await;
        }
        Ok(response) => {
            let body = Limited::new(response.into_body(), MESSAGE_BYTES_MAX).collect().await?;
            String::from_utf8(body.to_bytes().into())?
        }
        Err(refusal) => serde_json::to_string(&refusal.problem())?,
    };
    Ok(socket.send(Message::text(problem)).await?)
}

async fn forward_body(socket: &mut Socket, mut response: ApiResponse) -> Outcome {
    socket.send(Message::text("{}")).await?;
    loop {
        let message = tokio::select! {
            frame = response.body_mut().frame() => match frame {
                Some(frame) => Message::binary(frame?.into_data().unwrap_or_default()),
                None => return Ok(()),
            },
            received = socket.next() => match received.transpose()? {
                Some(_) => continue,
                None => return Ok(()),
            },
            () = sleep(PING_INTERVAL) => Message::ping(Bytes::new()),
        };
        socket.send(message).await?;
    }
}

/// Both directions run concurrently, as a process may write before it reads.
async fn forward_session(socket: &mut Socket, session: TokioIo<Upgraded>) -> Outcome {
    socket.send(Message::text("{}")).await?;
    let (mut to_browser, mut from_browser) = socket.split();
    let (mut reader, mut writer) = tokio::io::split(session);
    let input = async {
        while let Some(message) = from_browser.next().await.transpose()? {
            if message.is_binary() {
                writer.write_all(message.as_payload()).await?;
                writer.flush().await?;
            }
        }
        Ok(())
    };
    let output = async {
        loop {
            let mut buffer = BytesMut::with_capacity(16 << 10);
            let message = match timeout(PING_INTERVAL, reader.read_buf(&mut buffer))
                .await
                .ok()
                .transpose()?
            {
                Some(0) => return Ok(()),
                Some(_) => Message::binary(buffer),
                None => Message::ping(Bytes::new()),
            };
            to_browser.send(message).await?;
        }
    };
    tokio::select! {
        outcome = input => outcome,
        outcome = output => outcome,
    }
}

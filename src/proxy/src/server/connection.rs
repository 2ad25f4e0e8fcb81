//! The connection of a client, from the handshake to its graceful close.
//!
//! A connection has one timer for all its timeouts. Requests only record their [`Activity`]. When the timer fires, it
//! checks which timeout has expired.

use std::{io, net::SocketAddr, pin::Pin, sync::Arc};

use fizz_io::early_response::linger;
use hyper::server::conn::{http1, http2};
use hyper_util::rt::TokioExecutor;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{Instant, sleep_until, timeout},
};

use super::{
    downstream::{Activity, ConnectionPermit, Downstream},
    handler::Handler,
    proxy_protocol,
    state::Server,
    tls::{ALPN_ACME, ALPN_HTTP2},
    transport::{self, Io},
};
use crate::{
    config::Scheme,
    limits::{
        BUFFER_BYTES_MAX, CLOSE_TIMEOUT, CONNECTION_WINDOW_BYTES, DRAIN_IDLE_TIMEOUT,
        FIRST_REQUEST_TIMEOUT, HANDSHAKE_TIMEOUT, HEAD_BYTES_MAX, IDLE_TIMEOUT, LINGER_TIMEOUT,
        PENDING_RESETS_MAX, STALL_TIMEOUT, STREAM_ERRORS_MAX, STREAM_WINDOW_BYTES, STREAMS_MAX,
    },
};

/// How much is read to find the protocol of a connection without TLS. Most requests fit, and so take one read.
const FIRST_READ_BYTES: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Http1,
    Http2,
}

/// Serves a connection on the current worker. Its errors are the client's, and are not reported.
pub(crate) async fn serve_connection(
    server: &'static Server,
    permit: ConnectionPermit,
    scheme: Scheme,
    stream: std::net::TcpStream,
    mut peer: SocketAddr,
) {
    let Ok(local) = stream.local_addr() else { return };
    let handshake = timeout(HANDSHAKE_TIMEOUT, handshake(server, scheme, stream, &mut peer));
    let Ok(Ok(Some((io, protocol)))) = handshake.await else { return };
    let downstream = Arc::new(Downstream::new(permit, scheme, peer, local));
    match protocol {
        Protocol::Http1 => serve_http1(server, &downstream, io).await,
        Protocol::Http2 => Box::pin(serve_http2(server, &downstream, io)).await,
    }
}

/// Returns `None` after an ACME TLS-ALPN-01 challenge, which ends with the handshake. If the peer is a load balancer that
/// uses the PROXY protocol, its client becomes the peer.
async fn handshake(
    server: &Server,
    scheme: Scheme,
    stream: std::net::TcpStream,
    peer: &mut SocketAddr,
) -> io::Result<Option<(Io, Protocol)>> {
    let mut stream = TcpStream::from_std(stream)?;
    if server.router.load().expects_proxy_header(peer.ip().to_canonical()) {
        *peer = Box::pin(proxy_protocol::read_source(&mut stream)).await?.unwrap_or(*peer);
    }
    if scheme == Scheme::Http {
        // The preface of HTTP/2 looks like a request with this reserved method (RFC 9113, section 3.4).
        let mut start = Vec::with_capacity(FIRST_READ_BYTES);
        stream.read_buf(&mut start).await?;
        let protocol = if start.starts_with(b"PRI ") { Protocol::Http2 } else { Protocol::Http1 };
        return Ok(Some((transport::resumed(start.into(), stream), protocol)));
    }
    let mut stream = Box::pin(server.acceptor.accept(stream)).await?;
    let protocol = match stream.get_ref().1.alpn_protocol() {
        Some(ALPN_ACME) => return stream.shutdown().await.map(|()| None),
        Some(ALPN_HTTP2) => Protocol::Http2,
        Some(_) | None => Protocol::Http1,
    };
    Ok(Some((transport::boxed(stream), protocol)))
}

async fn serve_http1(server: &'static Server, downstream: &Arc<Downstream>, io: Io) {
    let service = Handler { server, downstream: Arc::clone(downstream) };
    let mut connection = http1::Builder::new()
        .header_read_timeout(None)
        .max_header_size(HEAD_BYTES_MAX as usize)
        .max_buf_size(BUFFER_BYTES_MAX)
        .serve_connection(io, service)
        .with_upgrades();
    let watchdog = Watchdog { server, downstream, protocol: Protocol::Http1 };
    let result = watchdog.run(&mut connection, |connection| connection.graceful_shutdown()).await;
    let may_be_sending = result
        .is_some_and(|result| result.is_err() || downstream.activity().had_body == Some(true));
    if may_be_sending && let Some(parts) = connection.into_parts() {
        let _ = timeout(LINGER_TIMEOUT, linger(parts.io.into_inner())).await;
    }
}

async fn serve_http2(server: &'static Server, downstream: &Arc<Downstream>, io: Io) {
    let service = Handler { server, downstream: Arc::clone(downstream) };
    let mut connection = http2::Builder::new(TokioExecutor::new())
        .max_concurrent_streams(STREAMS_MAX)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .max_local_error_reset_streams(STREAM_ERRORS_MAX)
        .max_header_list_size(HEAD_BYTES_MAX)
        .max_send_buf_size(BUFFER_BYTES_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .serve_connection(io, service);
    let watchdog = Watchdog { server, downstream, protocol: Protocol::Http2 };
    watchdog.run(&mut connection, |connection| connection.graceful_shutdown()).await;
}

/// Ends a connection that is idle or stalled, or whose proxy drains.
struct Watchdog<'a> {
    server: &'a Server,
    downstream: &'a Downstream,
    protocol: Protocol,
}

enum Action {
    /// Lets hyper finish what it has begun, and close.
    Shutdown,
    Abort,
}

impl Watchdog<'_> {
    /// Drives a connection. Returns its result, or `None` if it is to be aborted.
    async fn run<C: Future + Unpin>(
        &self,
        connection: &mut C,
        shutdown: fn(Pin<&mut C>),
    ) -> Option<C::Output> {
        let drain_signal = &self.server.drain_signals[self.downstream.worker()];
        let mut shutdown_at = None;
        loop {
            let now = Instant::now();
            let draining_since = self.server.draining_since.get().copied();
            let (due, action) = self.next(self.downstream.activity(), draining_since, shutdown_at);
            if due <= now {
                match action {
                    Action::Shutdown => shutdown(Pin::new(connection)),
                    Action::Abort => return None,
                }
                shutdown_at = Some(now);
                continue;
            }
            // The end of a request does not wake this loop, so check again before the idle timeout can expire.
            let recheck = if draining_since.is_some() { DRAIN_IDLE_TIMEOUT } else { IDLE_TIMEOUT };
            tokio::select! {
                biased;
                result = &mut *connection => return Some(result),
                () = sleep_until(due.min(now + recheck)) => {}
                () = drain_signal.cancelled(), if draining_since.is_none() => {}
            }
        }
    }

    /// What happens to the connection if it stays as it is, and when.
    fn next(
        &self,
        activity: Activity,
        draining_since: Option<Instant>,
        shutdown_at: Option<Instant>,
    ) -> (Instant, Action) {
        let last = activity.last;
        match (shutdown_at, draining_since) {
            // GOAWAY tells the client which requests were taken, so it is safe at any time. HTTP/1 has nothing like it.
            (None, Some(since)) if self.protocol == Protocol::Http2 => (since, Action::Shutdown),
            _ if activity.open_requests > 0 => (last + STALL_TIMEOUT, Action::Abort),
            (Some(since), _) => (last.max(since) + CLOSE_TIMEOUT, Action::Abort),
            // HTTP/2 is exempt, as gRPC clients connect long before their first call.
            (None, _) if activity.had_body.is_none() && self.protocol == Protocol::Http1 => {
                (last + FIRST_REQUEST_TIMEOUT, Action::Abort)
            }
            (None, Some(since)) => (last.max(since) + DRAIN_IDLE_TIMEOUT, Action::Shutdown),
            (None, None) => (last + IDLE_TIMEOUT, Action::Shutdown),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::{
        io::{AsyncReadExt, DuplexStream},
        sync::Semaphore,
        time::sleep,
    };

    use super::*;
    use crate::sync::spawn;

    const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: a\r\n\r\n";

    /// Connects through memory to a proxy without routes, so that the tests can pause the clock.
    fn connect(protocol: Protocol) -> (&'static Server, DuplexStream) {
        let server = &*Box::leak(Box::new(Server::new(1).unwrap()));
        let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        let permit = ConnectionPermit::new(0, permit, Arc::default());
        let address = ([127, 0, 0, 1], 80).into();
        let downstream = Arc::new(Downstream::new(permit, Scheme::Http, address, address));
        let (client, stream) = tokio::io::duplex(4_096);
        spawn(async move {
            match protocol {
                Protocol::Http1 => serve_http1(server, &downstream, transport::boxed(stream)).await,
                Protocol::Http2 => serve_http2(server, &downstream, transport::boxed(stream)).await,
            }
        });
        (server, client)
    }

    /// All that the proxy sends, and the time until it closes.
    async fn read_to_end(client: &mut DuplexStream) -> (String, Duration) {
        let start = Instant::now();
        let mut bytes = vec![];
        client.read_to_end(&mut bytes).await.unwrap();
        (String::from_utf8_lossy(&bytes).into_owned(), start.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_head_gains_no_time_by_trickling() {
        let (_, mut client) = connect(Protocol::Http1);
        client.write_all(&REQUEST[..10]).await.unwrap();
        sleep(FIRST_REQUEST_TIMEOUT / 2).await;
        client.write_all(&REQUEST[10..20]).await.unwrap();
        assert_eq!(read_to_end(&mut client).await, (String::new(), FIRST_REQUEST_TIMEOUT / 2));
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_is_closed() {
        let (_, mut client) = connect(Protocol::Http1);
        client.write_all(REQUEST).await.unwrap();
        let (response, time) = read_to_end(&mut client).await;
        assert!(response.starts_with("HTTP/1.1 404"), "{response}");
        assert_eq!(time, IDLE_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_of_http2_that_ignores_goaway_is_disconnected() {
        let (_, mut client) = connect(Protocol::Http2);
        client.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
        assert_eq!(read_to_end(&mut client).await.1, IDLE_TIMEOUT + CLOSE_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn a_draining_proxy_answers_a_request_on_its_way_and_closes_idle_connections_later() {
        for sends_again in [true, false] {
            let (server, mut client) = connect(Protocol::Http1);
            client.write_all(REQUEST).await.unwrap();
            sleep(IDLE_TIMEOUT / 3).await;
            server.drain();
            sleep(DRAIN_IDLE_TIMEOUT / 2).await;
            if sends_again {
                client.write_all(REQUEST).await.unwrap();
            }
            let (responses, time) = read_to_end(&mut client).await;
            assert_eq!(responses.contains("connection: close"), sends_again, "{responses}");
            assert_eq!(time, if sends_again { Duration::ZERO } else { DRAIN_IDLE_TIMEOUT / 2 });
        }
    }
}

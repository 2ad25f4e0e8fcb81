//! The open sockets to backends, so that those to a dead node can be closed. A host that loses power resets nothing, and
//! the kernel's timeout for tunnels and uploads is minutes long.
//!
//! A backend that only leaves its route is not affected: it finishes its requests, and closes its own connections.

use std::{
    io::{self, IoSlice},
    net::IpAddr,
    pin::Pin,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use fizz_io::lock;
use futures_util::task::AtomicWaker;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

use super::auth::Ranges;

#[derive(Debug, Default)]
pub(super) struct BackendSockets {
    open: Mutex<Vec<Weak<Abort>>>,
    dead_ranges: Mutex<Vec<String>>,
}

/// The signal that makes one socket fail. One task reads and writes the socket, so one waker is enough.
#[derive(Debug)]
struct Abort {
    backend: IpAddr,
    is_set: AtomicBool,
    waker: AtomicWaker,
}

/// A socket whose reads and writes fail once its backend's node has died.
pub(super) struct BackendSocket {
    stream: TcpStream,
    abort: Arc<Abort>,
}

impl BackendSockets {
    pub(super) fn add(&self, stream: TcpStream, backend: IpAddr) -> BackendSocket {
        let abort = Arc::new(Abort { backend, is_set: false.into(), waker: AtomicWaker::new() });
        let mut open = lock(&self.open);
        if open.len() == open.capacity() {
            open.retain(|abort| abort.strong_count() > 0);
            // With room for as many again, the cost of this pass is constant for each socket.
            let count = open.len();
            open.reserve(count);
        }
        open.push(Arc::downgrade(&abort));
        BackendSocket { stream, abort }
    }

    /// Closes the sockets to the nodes that have died since the last call. Later sockets stay open: a node also counts
    /// as dead while only its daemon is down, and its replicas are then the last resort of their routes.
    pub(super) fn set_dead_ranges(&self, ranges: &[String]) {
        let known = std::mem::replace(&mut *lock(&self.dead_ranges), ranges.to_vec());
        let new: Vec<String> = ranges.iter().filter(|it| !known.contains(it)).cloned().collect();
        if new.is_empty() {
            return;
        }
        let new = Ranges::parse(&new);
        let open = lock(&self.open);
        for abort in open.iter().filter_map(Weak::upgrade).filter(|it| new.contains(it.backend)) {
            abort.is_set.store(true, Ordering::Release);
            abort.waker.wake();
        }
    }
}

impl BackendSocket {
    fn poll_stream<T>(
        &mut self,
        context: &mut Context<'_>,
        poll: impl FnOnce(Pin<&mut TcpStream>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        self.abort.waker.register(context.waker());
        if self.abort.is_set.load(Ordering::Acquire) {
            let kind = io::ErrorKind::HostUnreachable;
            return Poll::Ready(Err(io::Error::new(kind, "the replica's node is dead")));
        }
        poll(Pin::new(&mut self.stream), context)
    }
}

impl AsyncRead for BackendSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_stream(context, |stream, context| stream.poll_read(context, buffer))
    }
}

impl AsyncWrite for BackendSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_stream(context, |stream, context| stream.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_stream(context, |stream, context| stream.poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

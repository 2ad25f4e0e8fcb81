//! The threads that serve connections, and the tasks that accept connections for them.
//!
//! As in nginx and Envoy, each worker has its own event loop and its own connections to backends, and a connection
//! stays with its worker. So a request wakes no other thread, which a work-stealing runtime does all the time.

use std::{
    future::pending,
    io,
    net::{SocketAddr, TcpListener, TcpStream},
    os::fd::OwnedFd,
    sync::Arc,
    thread,
    time::Duration,
};

use fizz_subprocess::Acceptors;
use nix::libc::{SOCK_CLOEXEC, SOCK_NONBLOCK};
use socket2::SockRef;
use tokio::{
    io::{Interest, unix::AsyncFd},
    runtime::{self, Handle},
    sync::{Semaphore, mpsc},
    time::{sleep, timeout},
};

use crate::{
    config::Scheme,
    server::{ConnectionPermit, Server, serve_connection},
    sync::spawn,
};

/// The pause after `accept` has failed, as it does while descriptors or memory are short.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// How long a worker counts as busy after a new connection. It is shorter than the timeouts of connections.
const BUSY_PERIOD: Duration = Duration::from_secs(1);

pub(super) struct Workers {
    /// At least one.
    workers: Vec<Worker>,
    /// One permit for each client connection that may still be accepted.
    capacity: Arc<Semaphore>,
    connections_max: u32,
}

struct Worker {
    runtime: Handle,
    /// The connections that the worker has yet to take. Unlike a spawn from another thread, sending wakes it only once for
    /// all that arrive in the meantime.
    accepted: mpsc::Sender<Accepted>,
    /// Each of the worker's connections holds a clone, so the reference count is its load.
    load: Arc<()>,
}

type Accepted = (ConnectionPermit, Scheme, TcpStream, SocketAddr);

impl Worker {
    fn start(server: &'static Server, index: usize, connections_max: u32) -> io::Result<Self> {
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let (accepted, queue) = mpsc::channel(connections_max as usize);
        runtime.spawn(serve_accepted(server, queue));
        let worker = Self { runtime: runtime.handle().clone(), accepted, load: Arc::default() };
        let thread = thread::Builder::new().name(format!("http-worker-{index}"));
        thread.spawn(move || runtime.block_on(pending::<()>()))?;
        Ok(worker)
    }

    fn connections(&self) -> usize {
        Arc::strong_count(&self.load) - 1
    }
}

/// Starts a task for each connection that a worker gets.
async fn serve_accepted(server: &'static Server, mut queue: mpsc::Receiver<Accepted>) {
    loop {
        // Tokio makes a system call for each new timer that is due before all others. While the worker is busy, this one is.
        let next = match timeout(BUSY_PERIOD, queue.recv()).await {
            Ok(next) => next,
            Err(_) => queue.recv().await,
        };
        let Some((permit, scheme, stream, peer)) = next else { return };
        spawn(serve_connection(server, permit, scheme, stream, peer));
    }
}

impl Workers {
    pub(super) fn start(server: &'static Server, connections_max: u32) -> io::Result<Self> {
        let workers = (0..server.workers())
            .map(|index| Worker::start(server, index, connections_max))
            .collect::<io::Result<_>>()?;
        let capacity = Arc::new(Semaphore::new(connections_max as usize));
        Ok(Self { workers, capacity, connections_max })
    }

    pub(super) fn connections(&self) -> u64 {
        self.workers.iter().map(|worker| worker.connections() as u64).sum()
    }

    /// Returns once each worker has run a task.
    pub(super) async fn ping(&self) {
        for worker in &self.workers {
            let _ = worker.runtime.spawn(async {}).await;
        }
    }

    /// Returns once all connections have ended. No listener may be left.
    pub(super) async fn wait_until_idle(&self) {
        let _ = self.capacity.acquire_many(self.connections_max).await;
    }

    /// Accepts connections at sockets. The first worker does that, so that a proxy with little load uses one thread only.
    pub(super) fn listen(
        &'static self,
        acceptors: &mut Acceptors,
        sockets: Vec<OwnedFd>,
        schemes: Vec<Scheme>,
    ) -> io::Result<()> {
        let _context = self.workers[0].runtime.enter();
        for (socket, scheme) in sockets.into_iter().zip(schemes) {
            let listener = Arc::new(TcpListener::from(socket));
            // SAFETY: the `Arc` keeps the one descriptor of the listener open for as long as it is registered.
            let registered = unsafe {
                AsyncFd::register_with_interest(Arc::clone(&listener), Interest::READABLE)
            }?;
            acceptors.add(listener, self.accept(registered, scheme));
        }
        Ok(())
    }

    async fn accept(&self, listener: AsyncFd<Arc<TcpListener>>, scheme: Scheme) {
        // At the limit, connections wait in the kernel's queue.
        while let Ok(permit) = Arc::clone(&self.capacity).acquire_owned().await {
            let accepted = listener.async_io(Interest::READABLE, |listener| accept(listener));
            let Ok((stream, peer)) = accepted.await else {
                sleep(ACCEPT_BACKOFF).await;
                continue;
            };
            let indices = 0..self.workers.len();
            let index = indices.min_by_key(|index| self.workers[*index].connections()).unwrap_or(0);
            let worker = &self.workers[index];
            let permit = ConnectionPermit::new(index, permit, Arc::clone(&worker.load));
            // The queue has room for all permits.
            drop(worker.accepted.try_send((permit, scheme, stream, peer)));
        }
    }
}

/// Accepts a connection without registering it with this thread's event loop, which tokio's listener would do.
fn accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    let (socket, peer) = SockRef::from(listener).accept4(SOCK_NONBLOCK | SOCK_CLOEXEC)?;
    Ok((socket.into(), peer.as_socket().ok_or(io::ErrorKind::InvalidData)?))
}

//! The connection of a client (the downstream, in Envoy's terms), as its requests see it: its addresses, and what it
//! has been doing.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use fizz_io::lock;
use hyper::header::HeaderValue;
use tokio::{sync::OwnedSemaphorePermit, time::Instant};

use crate::config::Scheme;

/// A guard that counts a connection towards the limit on connections, and towards the load of a worker.
#[derive(Debug)]
pub(crate) struct ConnectionPermit {
    worker: usize,
    _load: Arc<()>,
    _permit: OwnedSemaphorePermit,
}

impl ConnectionPermit {
    pub(crate) fn new(worker: usize, permit: OwnedSemaphorePermit, load: Arc<()>) -> Self {
        Self { worker, _load: load, _permit: permit }
    }
}

#[derive(Debug)]
pub(super) struct Downstream {
    pub(super) scheme: Scheme,
    pub(super) peer: SocketAddr,
    pub(super) local: SocketAddr,
    /// The peer's IP address, formatted once for all requests.
    pub(super) peer_header: HeaderValue,
    activity: Mutex<Activity>,
    permit: ConnectionPermit,
}

/// What the timeouts of a connection depend on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Activity {
    pub(super) open_requests: u32,
    /// When the connection began, a request began or ended, or a part of a body was forwarded.
    pub(super) last: Instant,
    /// Whether the last request had a body. `None` before the first request.
    pub(super) had_body: Option<bool>,
}

impl Downstream {
    pub(super) fn new(
        permit: ConnectionPermit,
        scheme: Scheme,
        peer: SocketAddr,
        local: SocketAddr,
    ) -> Self {
        // A socket of both families reports IPv4 addresses as IPv6 addresses.
        let [peer, local] = [peer, local]
            .map(|address| SocketAddr::new(address.ip().to_canonical(), address.port()));
        let peer_header =
            HeaderValue::try_from(peer.ip().to_string()).expect("an IP address is printable");
        let activity = Activity { open_requests: 0, last: Instant::now(), had_body: None };
        Self { scheme, peer, local, peer_header, activity: Mutex::new(activity), permit }
    }

    /// The index of the worker that serves the connection.
    pub(super) fn worker(&self) -> usize {
        self.permit.worker
    }

    pub(super) fn activity(&self) -> Activity {
        *lock(&self.activity)
    }

    pub(super) fn record_progress(&self) {
        lock(&self.activity).last = Instant::now();
    }
}

/// A request whose response has not ended yet.
#[derive(Debug)]
pub(super) struct OpenRequest(Arc<Downstream>);

impl OpenRequest {
    pub(super) fn new(downstream: Arc<Downstream>, has_body: bool, now: Instant) -> Self {
        {
            let mut activity = lock(&downstream.activity);
            let open_requests = activity.open_requests + 1;
            *activity = Activity { open_requests, last: now, had_body: Some(has_body) };
        }
        Self(downstream)
    }

    pub(super) fn downstream(&self) -> &Arc<Downstream> {
        &self.0
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        let mut activity = lock(&self.0.activity);
        activity.open_requests -= 1;
        activity.last = Instant::now();
    }
}

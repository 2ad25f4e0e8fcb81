//! What all connections of the proxy share, and how the daemon changes and reads it.

use std::{
    io,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use fizz_io::lock;
use tokio::time::Instant;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tokio_util::sync::CancellationToken;

use super::{
    auth::Authenticator,
    backend_sockets::BackendSockets,
    router::Router,
    telemetry::{AccessLog, Record},
    tls::{self, CertificateStore},
};
use crate::{
    config::{Certificates, Routes},
    control::LogPage,
    report::Stats,
    sync::Swap,
};

pub(crate) struct Server {
    pub(super) router: Swap<Router>,
    pub(super) certificates: Arc<Swap<CertificateStore>>,
    pub(super) acceptor: TlsAcceptor,
    pub(super) connector: TlsConnector,
    pub(super) backend_sockets: BackendSockets,
    pub(super) authenticator: Authenticator,
    /// When the proxy began to drain.
    pub(super) draining_since: OnceLock<Instant>,
    /// Cancelled at that time. Each worker has its own, as each poll of a connection locks it.
    pub(super) drain_signals: Vec<CancellationToken>,
    log: Mutex<AccessLog>,
    unrouted: AtomicU64,
}

impl Server {
    pub(crate) fn new(workers: usize) -> io::Result<Self> {
        let certificates = Arc::default();
        Ok(Self {
            router: Swap::default(),
            acceptor: tls::acceptor(Arc::clone(&certificates)).map_err(io::Error::other)?,
            connector: tls::connector().map_err(io::Error::other)?,
            certificates,
            backend_sockets: BackendSockets::default(),
            authenticator: Authenticator::new()?,
            draining_since: OnceLock::new(),
            drain_signals: (0..workers).map(|_| CancellationToken::new()).collect(),
            log: Mutex::default(),
            unrouted: AtomicU64::new(0),
        })
    }

    pub(crate) fn workers(&self) -> usize {
        self.drain_signals.len()
    }

    pub(crate) fn set_routes(&self, mut routes: Routes) {
        let dead_ranges = std::mem::take(&mut routes.dead_ranges);
        let previous =
            self.router.replace(Router::new(routes, &self.router.load(), self.workers()));
        let current = self.router.load();
        for (endpoint, upstream) in &previous.upstreams {
            if !current.upstreams.contains_key(endpoint) {
                upstream.retire();
            }
        }
        // The requests that this interrupts are retried with the new routes.
        self.backend_sockets.set_dead_ranges(&dead_ranges);
    }

    pub(crate) fn set_certificates(&self, certificates: Certificates) {
        self.certificates.replace(CertificateStore::new(certificates, &self.certificates.load()));
    }

    pub(crate) fn export_certificates(&self) -> serde_json::Result<String> {
        serde_json::to_string(&self.certificates.load().config)
    }

    pub(crate) fn close_expired_connections(&self) {
        let now = Instant::now();
        for upstream in self.router.load().upstreams.values() {
            upstream.close_expired_connections(now);
        }
    }

    /// Asks all clients to reconnect. Stops pooling connections to backends, as a draining proxy gets no more updates.
    pub(crate) fn drain(&self) {
        self.draining_since.get_or_init(Instant::now);
        self.drain_signals.iter().for_each(CancellationToken::cancel);
        self.router.load().upstreams.values().for_each(|upstream| upstream.retire());
    }

    pub(crate) fn stats(&self, connections: u64) -> Stats {
        let routes = self.router.load().counters.values().map(|counters| counters.read()).collect();
        Stats { connections, unrouted: self.unrouted.load(Relaxed), routes }
    }

    pub(crate) fn read_log(&self, from: u64, count: usize) -> LogPage {
        lock(&self.log).read(from, count)
    }

    /// Counts and logs a request.
    pub(super) fn record(&self, record: Record, host: &str, path: &str) {
        if let Some(counters) = &record.route {
            counters.count_response(record.status, record.duration);
        } else if record.error.is_some() {
            self.unrouted.fetch_add(1, Relaxed);
        }
        lock(&self.log).push(record, host, path);
    }
}

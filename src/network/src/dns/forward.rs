//! Forwards queries to upstream resolvers, with a cache and limits.

use std::{
    collections::BTreeSet,
    net::IpAddr,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use fizz_cluster::topology::zone::{DnsName, Resolvers};
use fizz_io::lock;
use fizz_model::MonotonicTime;
use hickory_resolver::{
    net::{DnsError, NetError},
    proto::{
        op::ResponseCode,
        rr::{RData, Record},
    },
};
use tokio::time::{Instant, timeout};
use tracing::debug;

use super::{
    cache::Cache,
    limits::{Limits, Refusal},
    message::{Request, Response},
    upstreams::{LoopingResolvers, Upstreams},
};

/// How long a query waits for upstream resolvers: less than the 5 s after which most clients repeat it.
const FORWARD_SECONDS_MAX: u64 = 4;

/// Forwards queries to upstream resolvers.
#[derive(Debug)]
pub(super) struct Forwarder {
    upstreams: Upstreams,
    cache: Mutex<Cache>,
    limits: Mutex<Limits>,
    started: Instant,
}

/// The permission to forward a query. It counts against the client's limit until it is dropped.
pub(super) struct ForwardPermit<'a> {
    client: IpAddr,
    forwarder: &'a Forwarder,
}

impl Drop for ForwardPermit<'_> {
    fn drop(&mut self) {
        lock(&self.forwarder.limits).release(self.client);
    }
}

impl Forwarder {
    /// The resolvers that forward queries back to this server.
    pub(super) fn looping_resolvers(&self) -> LoopingResolvers {
        self.upstreams.looping_resolvers()
    }

    /// `server_addresses`: those of this server, which are never used as upstreams.
    pub(super) fn new(resolv_conf: PathBuf, server_addresses: BTreeSet<IpAddr>) -> Self {
        Self {
            upstreams: Upstreams::new(resolv_conf, server_addresses),
            cache: Mutex::default(),
            limits: Mutex::default(),
            started: Instant::now(),
        }
    }

    /// Follows changes of the host's list of resolvers, without end.
    pub(super) async fn follow_resolv_conf(&self) {
        loop {
            self.upstreams.wait_for_change().await;
            lock(&self.cache).clear();
        }
    }

    /// Whether a query is a loop probe: one that this server has sent to detect a forwarding loop, and that an upstream
    /// has forwarded back.
    pub(super) fn is_own_probe(&self, name: &DnsName) -> bool {
        self.upstreams.is_own_probe(name)
    }

    /// The cached answer, if there is one.
    pub(super) fn cached(&self, request: &Request, resolvers: &Resolvers) -> Option<Response> {
        lock(&self.cache).get(request, resolvers, self.now())
    }

    /// Admits a query for forwarding, or returns the response code that refuses it.
    pub(super) fn admit(&self, client: IpAddr) -> Result<ForwardPermit<'_>, ResponseCode> {
        match lock(&self.limits).acquire(client, self.now()) {
            Ok(()) => Ok(ForwardPermit { client, forwarder: self }),
            Err(Refusal::ClientLimit) => Err(ResponseCode::Refused),
            Err(Refusal::TotalLimit) => Err(ResponseCode::ServFail),
        }
    }

    /// Forwards a query to these resolvers, and caches the answer.
    pub(super) async fn forward(&self, request: &Request, resolvers: &Resolvers) -> Response {
        let mut name = request.query.name().clone();
        name.set_fqdn(true);
        let lookup = self.upstreams.resolve(resolvers, &name, request.query.query_type());
        let deadline = Duration::from_secs(FORWARD_SECONDS_MAX);
        let response = match timeout(deadline, lookup).await {
            Ok(Ok(lookup)) => {
                let answers = lookup.answers();
                let authorities = lookup.authorities();
                Response {
                    answers: answers.to_vec(),
                    authorities: authorities.to_vec(),
                    ..Response::empty(ResponseCode::NoError)
                }
            }
            Ok(Err(NetError::Dns(DnsError::NoRecordsFound(no_records)))) => {
                let soa = no_records.soa.map(|soa| {
                    // The TTL of a negative answer (RFC 2308, 3).
                    let ttl = soa.ttl.min(soa.data.minimum);
                    Record::from_rdata(soa.name, ttl, RData::SOA(soa.data))
                });
                let authorities = soa.into_iter().collect();
                Response { authorities, ..Response::empty(no_records.response_code) }
            }
            Ok(Err(NetError::Dns(DnsError::ResponseCode(code)))) => Response::empty(code),
            Ok(Err(error)) => {
                debug!(%error, "a forwarded query got no answer");
                Response::empty(ResponseCode::ServFail)
            }
            Err(_) => Response::empty(ResponseCode::ServFail),
        };
        let is_cacheable = matches!(response.code, ResponseCode::NoError | ResponseCode::NXDomain);
        if is_cacheable {
            lock(&self.cache).insert(request, resolvers, response.clone(), self.now());
        }
        response
    }

    /// The search domains of the host.
    pub(super) fn search_domains(&self) -> Arc<[DnsName]> {
        self.upstreams.search_domains()
    }

    pub(super) fn now(&self) -> MonotonicTime {
        MonotonicTime(u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX))
    }
}

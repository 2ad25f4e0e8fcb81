//! Obtains and renews certificates, and manages the ACME [account]. Each node waits for its own delay
//! ([`NodeView::order_delay`]) before it starts an order that is due, so that usually only one node does.

mod account;
mod context;
mod dns_hook;
mod maintenance;
mod order;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

pub(super) use context::CertificateContext;
use fizz_cluster::state::CertificateKind;
use fizz_model::{HostName, Millis, MonotonicTime, Now, WallTime};
use fizz_node::{CertificateSource, HttpsHost, NodeView};
use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tokio::{sync::watch::error::RecvError, time::sleep};

/// How many orders and checks run at the same time.
const JOBS_MAX: usize = 4;

/// How long to wait for further changes of the state.
const DEBOUNCE: Duration = Duration::from_millis(200);

/// The interval of looking for orders that have become due.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The interval of a certificate's [maintenance]. RFC 9773 recommends asking its authority this often.
const MAINTENANCE_INTERVAL: Millis = Millis::from_secs(6 * 3600);

/// Starts the orders and checks that are due.
pub(super) struct CertificateManager {
    context: Arc<CertificateContext>,
    /// The running orders and checks. Each returns its host, and a host has at most one.
    jobs: FuturesUnordered<BoxFuture<'static, HostName>>,
    busy_hosts: BTreeSet<HostName>,
    /// For each due order: when this node first saw that it is due, on the monotonic clock.
    due_since: BTreeMap<HostName, MonotonicTime>,
    /// For each managed certificate (one that the cluster orders itself): the end of its validity, and when it was last
    /// maintained.
    maintained: BTreeMap<HostName, (Option<WallTime>, MonotonicTime)>,
}

impl CertificateManager {
    pub(super) fn new(context: Arc<CertificateContext>) -> Self {
        let (jobs, busy_hosts, due_since, maintained) = <_>::default();
        Self { context, jobs, busy_hosts, due_since, maintained }
    }

    /// Runs until the daemon stops.
    pub(super) async fn run(mut self) {
        let mut views = self.context.views.clone();
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            let now = self.context.clock.now();
            let needs = view.certificate_needs(now.wall);
            if view.can_order() {
                self.start_orders(&view, &needs, now);
                self.start_maintenance(&view, &needs, now);
            }
            let has_work = !needs.is_empty() || !self.maintained.is_empty();
            drop((view, needs));
            let next_view = async {
                views.changed().await?;
                sleep(DEBOUNCE).await;
                Ok::<_, RecvError>(())
            };
            tokio::select! {
                changed = next_view => if changed.is_err() {
                    return;
                },
                Some(host) = self.jobs.next() => drop(self.busy_hosts.remove(&host)),
                () = sleep(CHECK_INTERVAL), if has_work => {}
            }
        }
    }

    fn start_orders(&mut self, view: &NodeView, needs: &BTreeMap<HostName, HttpsHost>, now: Now) {
        let due_before = std::mem::take(&mut self.due_since);
        let mut ready_orders = vec![];
        for (host, need) in needs {
            let CertificateSource::Ordered(issuer) = &need.source else { continue };
            let Some(delay) = view.order_delay(host, now.wall) else { continue };
            let since = due_before.get(host).copied().unwrap_or(now.monotonic);
            self.due_since.insert(host.clone(), since);
            ready_orders.extend((since + delay <= now.monotonic).then_some((since, host, issuer)));
        }
        // The longest wait comes first, so that many slow orders of one project do not hold back the others for ever.
        ready_orders.sort_by_key(|(since, ..)| *since);
        for (_, host, issuer) in ready_orders {
            if self.has_capacity_for(host) {
                self.start(
                    host,
                    order::run(Arc::clone(&self.context), host.clone(), issuer.clone()),
                );
            }
        }
    }

    fn start_maintenance(
        &mut self,
        view: &NodeView,
        needs: &BTreeMap<HostName, HttpsHost>,
        now: Now,
    ) {
        let mut before = std::mem::take(&mut self.maintained);
        let records = view.state.certificates().iter();
        for (key, record) in records.filter(|(key, _)| key.kind == CertificateKind::Managed) {
            let (host, not_after) =
                (&key.name, record.issued.as_ref().map(|issued| issued.not_after));
            let is_recent = |(end, at): &(_, MonotonicTime)| {
                *end == not_after && now.monotonic < *at + MAINTENANCE_INTERVAL
            };
            if let Some(last) = before.remove(host).filter(is_recent) {
                self.maintained.insert(host.clone(), last);
            } else if self.has_capacity_for(host) {
                self.maintained.insert(host.clone(), (not_after, now.monotonic));
                if view.maintains_certificate(host) {
                    let source = needs.get(host).map(|need| need.source.clone());
                    let context = Arc::clone(&self.context);
                    self.start(
                        host,
                        maintenance::run(context, key.clone(), Arc::clone(record), source),
                    );
                }
            }
        }
    }

    fn has_capacity_for(&self, host: &HostName) -> bool {
        self.jobs.len() < JOBS_MAX && !self.busy_hosts.contains(host)
    }

    fn start(&mut self, host: &HostName, job: impl Future<Output = ()> + Send + 'static) {
        let host = host.clone();
        self.busy_hosts.insert(host.clone());
        self.jobs.push(job.map(|()| host).boxed());
    }
}

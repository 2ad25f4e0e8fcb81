//! Reports on this node's HTTP proxy, for the API, for alerts and for `fizz doctor`.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use fizz_alerts::RequestCounts;
use fizz_api as api;
use fizz_model::{Millis, ServiceKey};
use fizz_proxy::{DURATION_BOUNDS_MS, LogEntry, RouteStats};
use fizz_wire::{self as wire, HttpListenerState};
use futures_util::{StreamExt, future::BoxFuture, stream::BoxStream};
use tokio::time::timeout;

use super::{HttpController, ProxyState, listeners};
use crate::tasks;

/// A client may have given up on a request that took longer.
const SLOW_REQUEST_MS: u64 = 1_000;

/// How long the proxy may take to send its counters.
const STATS_TIMEOUT: Duration = Duration::from_secs(5);

impl HttpController {
    /// Why the proxy does not listen where it should. A port that a service publishes is left to that service.
    pub(crate) fn listener_failure(&self) -> Option<String> {
        let listeners = self.0.state().listeners;
        let failed = listeners
            .iter()
            .filter(|it| [HttpListenerState::Taken, HttpListenerState::Failed].contains(&it.state));
        let summaries: Vec<String> = failed.map(wire::HttpListener::summary).collect();
        (!summaries.is_empty()).then(|| summaries.join("; "))
    }

    /// The counters of each route, with its service and its name. `None` if the proxy does not answer.
    pub(crate) async fn request_counts(&self) -> Option<Vec<(ServiceKey, String, RequestCounts)>> {
        if self.0.state().process.is_none() {
            return Some(vec![]);
        }
        let routes = timeout(STATS_TIMEOUT, self.0.client.stats()).await.ok()?.ok()?.routes;
        let fast_buckets = DURATION_BOUNDS_MS.partition_point(|bound| *bound <= SLOW_REQUEST_MS);
        let counts = routes.into_iter().filter_map(|route| {
            let (project, service) = route.service.split_once('/')?;
            let key = ServiceKey { project: project.parse().ok()?, service: service.parse().ok()? };
            let [.., client_errors, server_errors] = route.responses;
            let total = route.responses.iter().sum();
            let slow = route.duration_buckets.iter().skip(fast_buckets).sum();
            let duration = Millis(route.duration_sum_us / 1_000);
            let counts = RequestCounts { total, server_errors, client_errors, slow, duration };
            Some((key, route.name, counts))
        });
        Some(counts.collect())
    }
}

impl api::Http for HttpController {
    fn addresses(&self) -> Vec<SocketAddr> {
        let settings = &self.0.settings;
        if settings.enabled { vec![settings.listen, settings.listen_tls] } else { vec![] }
    }

    fn addresses_used_by_others(&self) -> BoxFuture<'_, Vec<wire::HttpListener>> {
        let inner = Arc::clone(&self.0);
        Box::pin(async move {
            tasks::blocking(move || listeners::taken(&inner.settings)).await.unwrap_or_default()
        })
    }

    fn status(&self) -> BoxFuture<'_, wire::HttpProxy> {
        Box::pin(async move {
            let ProxyState { process, listeners, error, unreachable_services, .. } = self.0.state();
            let mut status = wire::HttpProxy {
                node: self.0.me.to_string(),
                node_name: self.0.name.to_string(),
                enabled: self.0.settings.enabled,
                process,
                listeners,
                error,
                unreachable_services: unreachable_services.into_iter().collect(),
                ..wire::HttpProxy::default()
            };
            if process.is_some() {
                match self.0.client.stats().await {
                    Ok(stats) => {
                        status.connections = stats.connections;
                        status.unrouted = stats.unrouted;
                        status.routes = stats.routes.into_iter().map(traffic).collect();
                    }
                    Err(error) => status.error = Some(format!("it is not responding: {error}")),
                }
            }
            status
        })
    }

    fn log(
        &self,
        tail: usize,
        follow: bool,
    ) -> BoxFuture<'_, Option<BoxStream<'static, wire::HttpLogEntry>>> {
        Box::pin(async move {
            let node = self.0.name.to_string();
            let entries = self.0.client.log(tail, follow).await.ok()?;
            Some(entries.map(move |entry| log_entry(&node, entry)).boxed())
        })
    }
}

fn traffic(stats: RouteStats) -> wire::HttpTraffic {
    let bounds = DURATION_BOUNDS_MS.iter().copied().map(Some).chain([None]);
    let buckets = bounds.zip(stats.duration_buckets);
    wire::HttpTraffic {
        route: stats.name,
        service: stats.service,
        responses: stats.responses.to_vec(),
        retries: stats.retries,
        durations: buckets
            .map(|(up_to_ms, requests)| wire::DurationBucket { up_to_ms, requests })
            .collect(),
        duration_sum_us: stats.duration_sum_us,
    }
}

fn log_entry(node: &str, entry: LogEntry) -> wire::HttpLogEntry {
    let request = wire::HttpRequest {
        at_ms: entry.time_ms,
        client: entry.client.to_string(),
        scheme: entry.scheme.into(),
        version: entry.version,
        method: entry.method,
        host: entry.host,
        path: entry.path,
        status: entry.status,
        duration_us: entry.duration_us,
        service: entry.service,
        backend: entry.backend.map(|address| address.to_string()),
        error: entry.error,
    };
    wire::HttpLogEntry { node: node.to_owned(), request: Some(request), warning: None }
}

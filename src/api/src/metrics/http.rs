//! Metrics of this node's HTTP proxy, and of the cluster's certificates.

use std::{
    fmt,
    sync::{Mutex, PoisonError, atomic::Ordering},
};

use fizz_wire::{Certificate, CertificateState, HttpListenerState, HttpProxy, HttpTraffic};
use prometheus_client::{
    encoding::{EncodeLabelSet, EncodeMetric, MetricEncoder, NoLabelSet},
    metrics::{MetricType, TypedMetric, counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};

/// The metrics of the HTTP proxy. Its counters start from zero when its process is replaced.
#[derive(Debug, Default)]
pub(super) struct HttpMetrics {
    listening: Family<SchemeLabel, Gauge>,
    connections: Gauge,
    unrouted: Counter,
    requests: Family<ResponseLabel, Counter>,
    retries: Family<RouteLabel, Counter>,
    durations: Family<RouteLabel, Durations>,
    certificate_expiry: Family<CertificateLabel, Gauge>,
    certificate_failing: Family<CertificateLabel, Gauge>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, EncodeLabelSet)]
struct SchemeLabel {
    scheme: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RouteLabel {
    service: String,
    route: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ResponseLabel {
    service: String,
    route: String,
    status: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CertificateLabel {
    service: String,
    name: String,
    kind: String,
}

/// A histogram that the proxy has counted.
#[derive(Debug, Default)]
struct Durations(Mutex<HttpTraffic>);

impl TypedMetric for Durations {
    const TYPE: MetricType = MetricType::Histogram;
}

impl EncodeMetric for Durations {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        let traffic = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut buckets = Vec::new();
        for bucket in &traffic.durations {
            let seconds = bucket.up_to_ms.map_or(f64::INFINITY, |millis| millis as f64 / 1e3);
            buckets.push((seconds, bucket.requests));
        }
        let count = buckets.iter().map(|(_, requests)| requests).sum();
        encoder.encode_histogram::<NoLabelSet>(
            traffic.duration_sum_us as f64 / 1e6,
            count,
            &buckets,
            None,
        )
    }

    fn metric_type(&self) -> MetricType {
        Self::TYPE
    }
}

impl HttpMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "Whether the HTTP proxy is listening, if there are routes";
        registry.register("http_listening", help, self.listening.clone());
        let help = "Open client connections to the HTTP proxy";
        registry.register("http_connections", help, self.connections.clone());
        let help = "HTTP requests that matched no route";
        registry.register("http_unrouted_requests", help, self.unrouted.clone());
        let help = "HTTP requests for a route through this node, by status class";
        registry.register("http_requests", help, self.requests.clone());
        let help = "HTTP requests that were retried on a replica";
        registry.register("http_retries", help, self.retries.clone());
        let help = "Duration of a route's HTTP requests";
        registry.register("http_request_duration_seconds", help, self.durations.clone());
        let help =
            "The expiry time of a certificate that routes use, or 0 if it has not been issued yet";
        registry.register(
            "certificate_expiry_timestamp_seconds",
            help,
            self.certificate_expiry.clone(),
        );
        let help = "Whether the last order for a certificate failed";
        registry.register("certificate_failing", help, self.certificate_failing.clone());
    }

    /// Creates a sample of each metric with labels, as the text omits metrics without samples.
    #[cfg(test)]
    pub(super) fn create_samples(&self) {
        drop(self.listening.get_or_create(&SchemeLabel::default()));
        drop(self.requests.get_or_create(&ResponseLabel::default()));
        drop(self.retries.get_or_create(&RouteLabel::default()));
        drop(self.durations.get_or_create(&RouteLabel::default()));
        for family in [&self.certificate_expiry, &self.certificate_failing] {
            drop(family.get_or_create(&CertificateLabel::default()));
        }
    }

    pub(super) fn update(&self, proxy: &HttpProxy, certificates: &[Certificate]) {
        // Without this, removed routes and certificates would keep their last values.
        self.listening.clear();
        self.requests.clear();
        self.retries.clear();
        self.durations.clear();
        self.certificate_expiry.clear();
        self.certificate_failing.clear();
        for listener in &proxy.listeners {
            let is_listening =
                listener.state == HttpListenerState::Listening && proxy.process.is_some();
            self.listening
                .get_or_create(&SchemeLabel { scheme: listener.scheme.to_string() })
                .set(is_listening.into());
        }
        self.connections.set(i64::try_from(proxy.connections).unwrap_or(i64::MAX));
        self.unrouted.inner().store(proxy.unrouted, Ordering::Relaxed);
        for traffic in &proxy.routes {
            self.update_route(traffic);
        }
        for certificate in
            certificates.iter().filter(|certificate| !certificate.services.is_empty())
        {
            let service = certificate.services.join(",");
            let name = certificate.name.clone();
            let label = CertificateLabel { service, name, kind: certificate.kind.to_string() };
            let expiry_seconds = certificate.not_after_ms.unwrap_or(0) / 1000;
            self.certificate_expiry
                .get_or_create(&label)
                .set(i64::try_from(expiry_seconds).unwrap_or(i64::MAX));
            self.certificate_failing
                .get_or_create(&label)
                .set((certificate.state == CertificateState::Failed).into());
        }
    }

    fn update_route(&self, traffic: &HttpTraffic) {
        // The library writes the values of labels as they are, and a path is the user's text.
        let route = traffic.route.replace('\\', "\\\\").replace('"', "\\\"");
        let label = RouteLabel { service: traffic.service.clone(), route };
        for (class, responses) in
            (1..).zip(&traffic.responses).filter(|(_, responses)| **responses != 0)
        {
            let RouteLabel { service, route } = label.clone();
            self.requests
                .get_or_create(&ResponseLabel { service, route, status: format!("{class}xx") })
                .inc_by(*responses);
        }
        self.retries.get_or_create(&label).inc_by(traffic.retries);
        self.durations
            .get_or_create(&label)
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone_from(traffic);
    }
}

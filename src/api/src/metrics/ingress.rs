//! Metrics of the published ports: connections through this node to each replica.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use fizz_wire::{IngressCarrier, IngressReplicaState, NodeIngress};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};

/// The metrics of the published ports. All are zero where nftables rules forward the ports instead of eBPF programs, as
/// the rules count nothing.
#[derive(Debug, Default)]
pub(super) struct IngressMetrics {
    uses_ebpf: Gauge,
    backends: Family<PortLabel, Gauge>,
    open_connections: Family<ReplicaLabel, Gauge>,
    connections: Family<ReplicaLabel, Counter>,
    refused: Family<ReplicaLabel, Counter>,
    unanswered: Family<ReplicaLabel, Counter>,
    resets: Family<ReplicaLabel, Counter>,
    answer_seconds: Family<ReplicaLabel, Gauge<f64, AtomicU64>>,
    ejected: Family<ReplicaLabel, Gauge>,
    dropped: Family<ReasonLabel, Counter>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PortLabel {
    port: u16,
    protocol: String,
    service: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReplicaLabel {
    port: u16,
    protocol: String,
    service: String,
    replica: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReasonLabel {
    reason: String,
}

impl IngressMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "Whether eBPF programs forward the published ports";
        registry.register("ingress_programs", help, self.uses_ebpf.clone());
        let help = "Replicas that accept new connections on a published port";
        registry.register("ingress_backends", help, self.backends.clone());
        let help = "Open connections to a replica through this node";
        registry.register("ingress_open_connections", help, self.open_connections.clone());
        let help = "Connections that this node routed to a replica";
        registry.register("ingress_connections", help, self.connections.clone());
        let help = "Connections that a replica refused";
        registry.register("ingress_refused", help, self.refused.clone());
        let help = "Connection attempts to a replica that timed out";
        registry.register("ingress_silent", help, self.unanswered.clone());
        let help = "Open connections that a replica reset";
        registry.register("ingress_resets", help, self.resets.clone());
        let help = "Smoothed time that a replica takes to respond to a connection's first packet";
        registry.register("ingress_answer_seconds", help, self.answer_seconds.clone());
        let help =
            "Whether a replica is ejected from load balancing because a connection to it failed";
        registry.register("ingress_ejected", help, self.ejected.clone());
        let help = "The former name of fizz_ingress_ejected";
        registry.register("ingress_left_out", help, self.ejected.clone());
        let help = "Packets to published ports that were dropped, by reason";
        registry.register("ingress_dropped_packets", help, self.dropped.clone());
    }

    /// Creates a sample of each metric with labels, as the text omits metrics without samples.
    #[cfg(test)]
    pub(super) fn create_samples(&self) {
        let protocol = String::new();
        let service = String::new();
        let replica = String::new();
        let port = PortLabel { port: 0, protocol: protocol.clone(), service: service.clone() };
        drop(self.backends.get_or_create(&port));
        let label = ReplicaLabel { port: 0, protocol, service, replica };
        for family in [&self.open_connections, &self.ejected] {
            drop(family.get_or_create(&label));
        }
        for family in [&self.connections, &self.refused, &self.unanswered, &self.resets] {
            drop(family.get_or_create(&label));
        }
        drop(self.answer_seconds.get_or_create(&label));
        drop(self.dropped.get_or_create(&ReasonLabel { reason: String::new() }));
    }

    pub(super) fn update(&self, node: &NodeIngress) {
        self.uses_ebpf.set(i64::from(node.carried_by == IngressCarrier::Programs));
        // Without this, removed replicas would keep their last values.
        self.backends.clear();
        for family in [&self.open_connections, &self.ejected] {
            family.clear();
        }
        self.answer_seconds.clear();
        for family in [&self.connections, &self.refused, &self.unanswered, &self.resets] {
            family.clear();
        }
        for port in &node.ports {
            let label = PortLabel {
                port: port.port,
                protocol: port.protocol.to_string(),
                service: port.services.join(","),
            };
            let backends =
                port.replicas.iter().filter(|replica| replica.state == IngressReplicaState::Open);
            // Added, as a port may be published at several addresses.
            let backends = i64::try_from(backends.count()).unwrap_or(i64::MAX);
            self.backends.get_or_create(&label).inc_by(backends);
            for replica in &port.replicas {
                let label = ReplicaLabel {
                    port: port.port,
                    protocol: port.protocol.to_string(),
                    service: port.services.join(","),
                    replica: replica.name.clone(),
                };
                let open = i64::try_from(replica.open).unwrap_or(i64::MAX);
                self.open_connections.get_or_create(&label).set(open);
                let is_ejected = match replica.state {
                    IngressReplicaState::Refused | IngressReplicaState::Silent => true,
                    IngressReplicaState::Open
                    | IngressReplicaState::Closed
                    | IngressReplicaState::Other(_) => false,
                };
                self.ejected.get_or_create(&label).set(i64::from(is_ejected));
                if replica.answered_in_us > 0 {
                    let seconds = Duration::from_micros(replica.answered_in_us).as_secs_f64();
                    self.answer_seconds.get_or_create(&label).set(seconds);
                }
                for (family, count) in [
                    (&self.connections, replica.taken),
                    (&self.refused, replica.refused),
                    (&self.unanswered, replica.silent),
                    (&self.resets, replica.resets),
                ] {
                    family.get_or_create(&label).inner().store(count, Ordering::Relaxed);
                }
            }
        }
        for (reason, count) in &node.dropped {
            let label = ReasonLabel { reason: reason.to_string() };
            self.dropped.get_or_create(&label).inner().store(*count, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text;

    use super::*;

    #[test]
    fn the_metric_for_ejected_replicas_also_has_its_former_name() {
        let metrics = IngressMetrics::default();
        let mut registry = Registry::with_prefix("fizz");
        metrics.register(&mut registry);
        let label = ReplicaLabel {
            port: 80,
            protocol: "tcp".to_owned(),
            service: "shop/web".to_owned(),
            replica: "shop-web-1".to_owned(),
        };
        metrics.ejected.get_or_create(&label).set(1);
        let mut samples = String::new();
        text::encode(&mut samples, &registry).unwrap();
        assert!(samples.contains("\nfizz_ingress_ejected{port=\"80\""), "{samples}");
        assert!(samples.contains("\nfizz_ingress_left_out{port=\"80\""), "{samples}");
    }
}

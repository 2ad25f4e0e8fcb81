//! Metrics of the links to other clusters, and of this node as a gateway.

use std::sync::atomic::AtomicU64;

use fizz_wire::{Federation, LinkState};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};

#[derive(Debug, Default)]
pub(super) struct FederationMetrics {
    link_up: Family<NeighbourLabel, Gauge>,
    import_up: Family<ImportLabel, Gauge>,
    round_trip: Family<NeighbourLabel, Gauge<f64, AtomicU64>>,
    open: Family<DirectionLabel, Gauge<u64, AtomicU64>>,
    connected: Family<DirectionLabel, Counter>,
    failed: Family<DirectionLabel, Counter>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, EncodeLabelSet)]
struct NeighbourLabel {
    neighbour: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ImportLabel {
    service: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, EncodeLabelSet)]
struct DirectionLabel {
    neighbour: String,
    direction: &'static str,
}

impl FederationMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("federation");
        registry.register(
            "link_up",
            "Whether any gateway is connected to a neighbour",
            self.link_up.clone(),
        );
        registry.register(
            "import_up",
            "Whether any cluster takes the connections of an import",
            self.import_up.clone(),
        );
        let help = "The shortest round trip from this gateway to a neighbour";
        registry.register("round_trip_seconds", help, self.round_trip.clone());
        let help = "Open connections through this gateway, of imports and of exports";
        registry.register("open_connections", help, self.open.clone());
        let help = "Connections through this gateway that reached a replica";
        registry.register("connections", help, self.connected.clone());
        let help = "Connections through this gateway that reached no replica";
        registry.register("failed_connections", help, self.failed.clone());
    }

    /// Creates a sample of each metric with labels, as the text omits metrics without samples.
    #[cfg(test)]
    pub(super) fn create_samples(&self) {
        drop(self.link_up.get_or_create(&NeighbourLabel::default()));
        drop(self.import_up.get_or_create(&ImportLabel::default()));
        drop(self.round_trip.get_or_create(&NeighbourLabel::default()));
        drop(self.open.get_or_create(&DirectionLabel::default()));
        drop(self.connected.get_or_create(&DirectionLabel::default()));
        drop(self.failed.get_or_create(&DirectionLabel::default()));
    }

    /// `federation` has at most one gateway: this node.
    pub(super) fn update(&self, federation: &Federation) {
        // Without this, removed neighbours and imports would keep their last values.
        self.link_up.clear();
        self.import_up.clear();
        self.round_trip.clear();
        self.open.clear();
        self.connected.clear();
        self.failed.clear();
        for neighbour in federation.neighbours.iter().filter(|it| it.expires_ms.is_none()) {
            let label = NeighbourLabel { neighbour: neighbour.name.clone() };
            self.link_up.get_or_create(&label).set((neighbour.state == LinkState::Up).into());
            if let Some(millis) = neighbour.round_trip_ms {
                self.round_trip.get_or_create(&label).set(millis as f64 / 1e3);
            }
        }
        for import in &federation.imports {
            let label = ImportLabel { service: import.name.clone() };
            self.import_up.get_or_create(&label).set(import.source.is_some().into());
        }
        for link in federation.gateways.iter().flat_map(|gateway| &gateway.links) {
            for (direction, connections) in [("import", link.imported), ("export", link.exported)] {
                let label = DirectionLabel { neighbour: link.neighbour.clone(), direction };
                self.open.get_or_create(&label).set(connections.open);
                self.connected.get_or_create(&label).inc_by(connections.connected);
                self.failed.get_or_create(&label).inc_by(connections.failed);
            }
        }
    }
}

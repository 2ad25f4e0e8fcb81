//! Metrics of floating addresses.

use std::sync::atomic::AtomicU64;

use fizz_node::NodeView;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};

#[derive(Debug, Default)]
pub(super) struct AddressMetrics {
    held: Family<AddressLabel, Gauge>,
    candidates: Family<AddressLabel, Gauge<u64, AtomicU64>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, EncodeLabelSet)]
struct AddressLabel {
    address: String,
}

impl AddressMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("address");
        registry.register("held", "Whether this node holds a floating address", self.held.clone());
        let help = "The nodes that could hold a floating address, including its holder";
        registry.register("candidates", help, self.candidates.clone());
    }

    /// Creates a sample of each metric with labels, as the text omits metrics without samples.
    #[cfg(test)]
    pub(super) fn create_samples(&self) {
        drop(self.held.get_or_create(&AddressLabel::default()));
        drop(self.candidates.get_or_create(&AddressLabel::default()));
    }

    pub(super) fn update(&self, view: &NodeView) {
        // Without this, removed addresses would keep their last values.
        self.held.clear();
        self.candidates.clear();
        for floating in view.all_floating() {
            let label = AddressLabel { address: floating.address.to_string() };
            let is_held = floating.claim(view.me).is_some_and(|claim| claim.stage.holds());
            self.held.get_or_create(&label).set(is_held.into());
            self.candidates.get_or_create(&label).set(floating.candidates().len() as u64);
        }
    }
}

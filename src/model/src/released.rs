//! Methods that the library has released, and that the binary does not use.

use crate::{Device, ENGINE_NETWORKS_MAX};

/// The kind of the device that stands for a network of a node's container engine.
const ENGINE_NETWORK_KIND: &str = "fizz.internal/network";

#[doc(hidden)]
impl Device {
    /// The most networks of its container engine that a node advertises.
    pub const ENGINE_NETWORKS_MAX: usize = ENGINE_NETWORKS_MAX;

    /// The device that stands for a network of the node's container engine.
    #[must_use]
    pub fn of_engine_network(name: &str) -> Self {
        Self { kind: ENGINE_NETWORK_KIND.to_owned(), name: name.to_owned(), aliases: vec![] }
    }

    /// The name of the engine's network that it stands for, if it does.
    #[must_use]
    pub fn engine_network(&self) -> Option<&str> {
        (self.kind == ENGINE_NETWORK_KIND).then_some(&self.name)
    }
}

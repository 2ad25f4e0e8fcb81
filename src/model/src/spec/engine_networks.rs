//! *Engine networks*: the external networks of a service that its containers join in their node's container engine, in
//! addition to the mesh. A service lists them in `x-fizz.engine_networks`.

use super::{ContainerSpec, NetworkAttachment, NetworkMode, NetworkSpec, ProjectSpec};

/// The driver option that marks the attachment to an engine network. No engine gets it.
const MARK: &str = "fizz.engine-network";

impl NetworkAttachment {
    /// Whether the container joins this network in its engine even if its project is in the mesh.
    #[must_use]
    #[doc(hidden)]
    pub fn is_in_engine(&self) -> bool {
        self.driver_options.contains_key(MARK)
    }

    /// Sets [`Self::is_in_engine`].
    #[doc(hidden)]
    pub fn set_in_engine(&mut self, is_in_engine: bool) {
        if is_in_engine {
            self.driver_options.insert(MARK.to_owned(), String::new());
        } else {
            self.driver_options.remove(MARK);
        }
    }

    /// Its `ipv4_address` and its `ipv6_address`.
    #[doc(hidden)]
    pub fn fixed_addresses(&self) -> impl Iterator<Item = std::net::IpAddr> {
        self.ipv4.into_iter().chain(self.ipv6)
    }
}

impl ContainerSpec {
    /// The project's networks that it joins, by their keys in the Compose file.
    #[doc(hidden)]
    pub fn attachments(&self) -> impl Iterator<Item = (&String, &NetworkAttachment)> {
        let attachments = if let NetworkMode::Networks(attachments) = &self.network {
            Some(attachments)
        } else {
            None
        };
        attachments.into_iter().flatten()
    }

    /// The keys of its engine networks.
    #[doc(hidden)]
    pub fn engine_network_keys(&self) -> impl Iterator<Item = &String> {
        self.attachments().filter(|(_, attachment)| attachment.is_in_engine()).map(|(key, _)| key)
    }

    /// Its engine networks.
    #[doc(hidden)]
    pub fn engine_networks<'a>(
        &'a self,
        project: &'a ProjectSpec,
    ) -> impl Iterator<Item = &'a NetworkSpec> {
        self.engine_network_keys().filter_map(|key| project.networks.get(key))
    }

    /// Whether it has a fixed address on an engine network, which only one container can have at a time.
    #[must_use]
    #[doc(hidden)]
    pub fn has_fixed_engine_address(&self) -> bool {
        self.attachments().any(|(_, attachment)| {
            attachment.is_in_engine() && attachment.fixed_addresses().next().is_some()
        })
    }
}

//! Methods that the library has released, and that tell a service's engine networks from its spec alone.
//!
//! They read a mark among the driver options of an attachment. The binary decides by [`ServiceExtension::engine_networks`].
//! It only sets the mark when it decodes a service, and removes it from the requests for an engine.

use super::{
    ContainerSpec, NetworkAttachment, NetworkMode, NetworkSpec, ProjectSpec, ServiceExtension,
};

/// The driver option that marks the attachment to an engine network.
const MARK: &str = "fizz.engine-network";

impl ServiceExtension {
    /// Marks a container's attachments to the engine networks, and no others, whatever their `driver_opts` have.
    pub fn mark_for_released_methods(&self, container: &mut ContainerSpec) {
        if let NetworkMode::Networks(attachments) = &mut container.network {
            for (key, attachment) in attachments {
                attachment.set_in_engine(self.engine_networks.contains(key.as_str()));
            }
        }
    }

    /// The extension for a spec that a program passes to a released function.
    #[must_use]
    pub fn from_marks(container: &ContainerSpec) -> Self {
        let engine_networks = container.engine_network_keys().cloned().collect();
        Self { engine_networks, ..Self::default() }
    }
}

#[doc(hidden)]
impl NetworkAttachment {
    /// Whether the container joins this network in its engine even if its project is in the mesh.
    #[must_use]
    pub fn is_in_engine(&self) -> bool {
        self.driver_options.contains_key(MARK)
    }

    /// Sets [`Self::is_in_engine`].
    pub fn set_in_engine(&mut self, is_in_engine: bool) {
        if is_in_engine {
            self.driver_options.insert(MARK.to_owned(), String::new());
        } else {
            self.driver_options.remove(MARK);
        }
    }
}

#[doc(hidden)]
impl ContainerSpec {
    /// The keys of its engine networks.
    pub fn engine_network_keys(&self) -> impl Iterator<Item = &String> {
        self.attachments().filter(|(_, attachment)| attachment.is_in_engine()).map(|(key, _)| key)
    }

    /// Its engine networks.
    pub fn engine_networks<'a>(
        &'a self,
        project: &'a ProjectSpec,
    ) -> impl Iterator<Item = &'a NetworkSpec> {
        self.engine_network_keys().filter_map(|key| project.networks.get(key))
    }

    /// Whether it has a fixed address on an engine network, which only one container can have at a time.
    #[must_use]
    pub fn has_fixed_engine_address(&self) -> bool {
        ServiceExtension::from_marks(self).has_fixed_engine_address(self)
    }
}

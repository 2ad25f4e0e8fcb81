//! The *extension* of a project: the Compose keys that have no field in its specs.
//!
//! The library has released the specs, so they can't get another field. The types of this module have no public path, and
//! change freely.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Deref,
    sync::{Arc, LazyLock},
};

use super::{ContainerSpec, Monitor, NetworkAttachment, NetworkSpec, ProjectSpec, ServiceSpec};
use crate::{Millis, ServiceName};

/// The keys of a service that have no field in its [`ServiceSpec`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ServiceExtension {
    /// `x-fizz.engine_networks`: the keys of the external networks that its containers join in their node's container
    /// engine, in addition to the mesh.
    pub engine_networks: BTreeSet<String>,
    /// `x-fizz.error_page`: the key of the config that the HTTP proxy serves while no replica can serve a request.
    pub error_page: Option<String>,
    /// `x-fizz.mask`.
    pub mask: Option<Mask>,
    /// `x-fizz.monitor`.
    pub monitor: Option<Monitor>,
    /// The variables for the `proxies` in the Docker configuration of whoever deployed it. They are no part of its
    /// template hash, and its own variables take precedence.
    pub proxy_variables: BTreeMap<String, String>,
    /// `x-fizz.primary.service_name`: whether the service's own name and its aliases lead only to its primary.
    pub is_name_of_primary: bool,
}

/// What happens to a copy of a service's data before a preview gets it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mask {
    /// Nothing: the data has nothing to hide.
    NotNeeded,
    /// A job changes it.
    Job(MaskJob),
}

/// A command that runs on a copy of a service's data, in a container like the service's, without a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MaskJob {
    /// The program and its arguments, which replace the image's entrypoint.
    pub command: Vec<String>,
    /// The user, if it is not that of the service.
    pub user: Option<String>,
    /// How long it may run.
    pub timeout: Millis,
}

impl ServiceExtension {
    /// The specs of its engine networks.
    pub fn engine_network_specs<'a>(
        &'a self,
        project: &'a ProjectSpec,
    ) -> impl Iterator<Item = &'a NetworkSpec> {
        self.engine_networks.iter().filter_map(|key| project.networks.get(key))
    }

    /// The attachments of the service's container to all other networks, by their keys.
    pub fn mesh_attachments<'a>(
        &'a self,
        container: &'a ContainerSpec,
    ) -> impl Iterator<Item = (&'a String, &'a NetworkAttachment)> {
        container.attachments().filter(|(key, _)| !self.engine_networks.contains(*key))
    }

    /// Whether the service's container has a fixed address on an engine network, which only one container can have at a
    /// time.
    #[must_use]
    pub fn has_fixed_engine_address(&self, container: &ContainerSpec) -> bool {
        container.attachments().any(|(key, attachment)| {
            self.engine_networks.contains(key) && attachment.fixed_addresses().next().is_some()
        })
    }
}

/// The keys of a project that have no field in its [`ProjectSpec`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProjectExtension {
    /// Those of its services. Versions of the project share the extensions of unchanged services.
    pub services: BTreeMap<ServiceName, Arc<ServiceExtension>>,
}

impl ProjectExtension {
    /// The extension of a service. An unknown service has the default.
    #[must_use]
    pub fn of(&self, service: &ServiceName) -> &ServiceExtension {
        static DEFAULT: LazyLock<ServiceExtension> = LazyLock::new(ServiceExtension::default);
        self.services.get(service).map_or(&DEFAULT, Arc::as_ref)
    }
}

/// The spec of a project with its extension. It dereferences to the spec, and is cheap to clone.
#[derive(Clone, Debug, PartialEq)]
pub struct ExtendedProject {
    /// The spec.
    pub base: Arc<ProjectSpec>,
    /// The keys that have no field in the spec.
    pub extension: Arc<ProjectExtension>,
}

/// The spec of a service with its extension, apart from its project.
#[derive(Clone, Debug)]
pub struct ExtendedService {
    /// The spec.
    pub base: Arc<ServiceSpec>,
    /// The keys that have no field in the spec.
    pub extension: Arc<ServiceExtension>,
}

impl ExtendedProject {
    /// One of its services, for use in another version of the project.
    #[must_use]
    pub fn service(&self, name: &ServiceName) -> Option<ExtendedService> {
        Some(ExtendedService {
            base: Arc::clone(self.base.services.get(name)?),
            extension: self.extension.services.get(name).cloned().unwrap_or_default(),
        })
    }

    /// A copy of the project that also has these services.
    #[must_use]
    pub fn with_services<'a>(
        &self,
        services: impl IntoIterator<Item = &'a ExtendedService>,
    ) -> Self {
        let mut base = ProjectSpec::clone(&self.base);
        let mut extension = ProjectExtension::clone(&self.extension);
        for service in services {
            let name = &service.base.name;
            base.services.insert(name.clone(), Arc::clone(&service.base));
            extension.services.insert(name.clone(), Arc::clone(&service.extension));
        }
        Self { base: Arc::new(base), extension: Arc::new(extension) }
    }
}

impl Deref for ExtendedProject {
    type Target = ProjectSpec;

    fn deref(&self) -> &ProjectSpec {
        &self.base
    }
}

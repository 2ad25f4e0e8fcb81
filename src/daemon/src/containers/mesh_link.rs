//! What a container's definition says about its link to the mesh.
//!
//! The container keeps these settings in a label, as they must outlast later versions of its service.

use std::{collections::BTreeSet, net::IpAddr};

use fizz_network::DefaultRoute;
use fizz_node::Launch;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The name of the link in a container. The engine numbers its own links from `eth0` on, whatever exists.
pub(crate) const ONLY_LINK: &str = "eth0";
pub(crate) const LINK_BESIDE_ENGINE: &str = "mesh0";

/// The settings of a container's link to the mesh.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MeshLink {
    /// Whether the container also joins networks of its engine.
    pub(crate) is_beside_engine: bool,
    /// Whether any of its other networks has access to the outside.
    has_outside_access: bool,
    /// Its fixed addresses on these other networks.
    pub(crate) fixed_addresses: BTreeSet<IpAddr>,
    /// Their subnets, in CIDR notation.
    subnets: BTreeSet<String>,
}

impl MeshLink {
    pub(crate) fn of(launch: &Launch) -> Self {
        let is_beside_engine = !launch.extension.engine_networks.is_empty();
        let mut link = Self { is_beside_engine, ..Self::default() };
        for (key, attachment) in launch.extension.mesh_attachments(&launch.spec) {
            let Some(network) = launch.project.networks.get(key) else { continue };
            link.has_outside_access |= is_beside_engine && !network.internal;
            link.fixed_addresses.extend(attachment.fixed_addresses());
            link.subnets.extend(network.ipam.pools.iter().filter_map(|pool| pool.subnet.clone()));
        }
        link
    }

    /// Reads a label. A container without one has the defaults.
    pub(crate) fn from_label(label: Option<&str>) -> Result<Self, String> {
        let Some(label) = label else { return Ok(Self::default()) };
        serde_json::from_str(label).map_err(|error| format!("invalid settings of a link: {error}"))
    }

    /// The label, unless these are the defaults.
    pub(crate) fn to_label(&self) -> Option<String> {
        if *self == Self::default() { None } else { serde_json::to_string(self).ok() }
    }

    /// The link's name in the container.
    pub(crate) fn name(&self) -> &'static str {
        if self.is_beside_engine { LINK_BESIDE_ENGINE } else { ONLY_LINK }
    }

    pub(crate) fn default_route(&self) -> DefaultRoute {
        if !self.is_beside_engine {
            DefaultRoute::Mesh
        } else if self.has_outside_access {
            DefaultRoute::EngineOrMesh
        } else {
            DefaultRoute::Engine
        }
    }

    /// The subnets in which other containers may have fixed addresses.
    pub(crate) fn subnets(&self) -> impl Iterator<Item = IpNet> {
        self.subnets.iter().filter_map(|subnet| subnet.parse().ok())
    }
}

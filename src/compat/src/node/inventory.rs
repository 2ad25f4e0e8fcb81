//! `NodeInventory`, which names the released `NodeDevices`.

use std::collections::BTreeSet;

use fizz_scheduler::TakenPortOrName;

use crate::{conversion::Released, scheduler::NodeDevices};

/// The volumes, images and other resources on this machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeInventory {
    pub project_volumes: BTreeSet<String>,
    pub external_volumes: BTreeSet<String>,
    pub images: BTreeSet<String>,
    pub missing: BTreeSet<String>,
    pub network_mounts: BTreeSet<String>,
    pub taken_ports_and_names: BTreeSet<TakenPortOrName>,
    pub devices: NodeDevices,
}

impl Released for NodeInventory {
    type Inner = fizz_node::NodeInventory;

    fn into_inner(self) -> fizz_node::NodeInventory {
        fizz_node::NodeInventory {
            project_volumes: self.project_volumes,
            external_volumes: self.external_volumes,
            images: self.images,
            missing: self.missing,
            network_mounts: self.network_mounts,
            taken_ports_and_names: self.taken_ports_and_names,
            devices: self.devices.into_inner(),
        }
    }

    fn from_inner(inner: fizz_node::NodeInventory) -> Option<Self> {
        Some(Self {
            project_volumes: inner.project_volumes,
            external_volumes: inner.external_volumes,
            images: inner.images,
            missing: inner.missing,
            network_mounts: inner.network_mounts,
            taken_ports_and_names: inner.taken_ports_and_names,
            devices: NodeDevices::from_resources(&inner.devices.to_resources().collect()),
        })
    }
}

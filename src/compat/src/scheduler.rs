//! `NodeDevices`, in which the networks of the container engine are among the devices.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::Device;
use fizz_scheduler::NodeDevices as Inner;

/// The devices and the generic resources of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeDevices {
    pub devices: Vec<Device>,
    pub generic: BTreeMap<String, u64>,
}

impl NodeDevices {
    #[must_use]
    pub fn is_resource(resource: &str) -> bool {
        Inner::is_resource(resource)
    }

    pub fn to_resources(&self) -> impl Iterator<Item = String> {
        // The device that stands for a network has the same string as the network, and keeps its position this way.
        let Self { devices, generic } = self.clone();
        let inner = Inner { devices, generic, ..Inner::default() };
        let resources: Vec<String> = inner.to_resources().collect();
        resources.into_iter()
    }

    #[must_use]
    #[doc(hidden)]
    pub fn has_engine_network(&self, name: &str) -> bool {
        self.devices.iter().any(|device| device.engine_network() == Some(name))
    }

    #[must_use]
    pub fn from_resources(resources: &BTreeSet<String>) -> Self {
        let mut all = Self::default();
        // Each string is read alone, so that devices and networks are in the order of the strings.
        for resource in resources {
            let found = Inner::from_resources(&BTreeSet::from([resource.clone()]));
            let networks = found.engine_networks.iter();
            all.devices.extend(networks.map(|name| Device::of_engine_network(name)));
            all.devices.extend(found.devices);
            all.generic.extend(found.generic);
        }
        all
    }

    pub(crate) fn into_inner(self) -> Inner {
        let mut inner = Inner { generic: self.generic, ..Inner::default() };
        for device in self.devices {
            if let Some(name) = device.engine_network() {
                inner.engine_networks.insert(name.to_owned());
            } else {
                inner.devices.push(device);
            }
        }
        inner
    }
}

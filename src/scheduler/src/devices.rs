//! Devices such as GPUs, and Compose's `generic_resources`: what nodes have, what containers ask for, and which devices
//! a new container gets.
//!
//! Replicas of one service share no device that they ask for by number. Different services do, as on a Docker host.
//! Generic resources are never shared.
//!
//! A node advertises both among its [local resources](LocalResource).

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use fizz_model::{
    Device, LocalResource,
    spec::{DeviceRequest, ResourceLimits},
};

/// The devices, the generic resources and the engine networks of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeDevices {
    /// The devices.
    pub devices: Vec<Device>,
    /// The number of each kind of generic resource.
    pub generic: BTreeMap<String, u64>,
    /// The names of the networks of its container engine that containers of the mesh can join.
    pub engine_networks: BTreeSet<String>,
}

impl NodeDevices {
    /// Whether a local resource is a device, a generic resource or an engine network.
    #[must_use]
    pub fn is_resource(resource: &str) -> bool {
        matches!(
            LocalResource::parse(resource),
            LocalResource::Device(_) | LocalResource::Generic(_) | LocalResource::EngineNetwork(_)
        )
    }

    /// The strings that a node publishes, such as `device/nvidia.com/gpu=0,ALIAS` and `generic/KIND=2`.
    pub fn to_resources(&self) -> impl Iterator<Item = String> {
        let devices = self.devices.iter().map(|device| {
            let names = device
                .aliases
                .iter()
                .fold(device.qualified_name(), |text, alias| text + "," + alias);
            LocalResource::Device(&names).to_string()
        });
        let generic = self.generic.iter().map(|(kind, number)| format!("{kind}={number}"));
        let networks = self.engine_networks.iter();
        devices
            .chain(networks.map(|name| LocalResource::EngineNetwork(name).to_string()))
            .chain(generic.map(|text| LocalResource::Generic(&text).to_string()))
    }

    /// Finds them among a node's local resources.
    #[must_use]
    pub fn from_resources(resources: &BTreeSet<String>) -> Self {
        let mut found = Self::default();
        for resource in resources.iter().map(|text| LocalResource::parse(text)) {
            if let LocalResource::Device(text) = resource
                && let Some((kind, names)) = text.rsplit_once('=')
            {
                let mut names = names.split(',').map(str::to_owned);
                let name = names.next().unwrap_or_default();
                found.devices.push(Device {
                    kind: kind.to_owned(),
                    name,
                    aliases: names.collect(),
                });
            } else if let LocalResource::Generic(text) = resource
                && let Some((kind, number)) = text.rsplit_once('=')
                && let Ok(number) = number.parse()
            {
                found.generic.insert(kind.to_owned(), number);
            } else if let LocalResource::EngineNetwork(name) = resource {
                found.engine_networks.insert(name.to_owned());
            }
        }
        found
    }
}

/// The devices and the generic resources that one container asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeviceClaim {
    pub(super) requests: Vec<DeviceRequest>,
    pub(super) generic: BTreeMap<String, u64>,
}

impl DeviceClaim {
    pub(super) fn new(limits: &ResourceLimits) -> Self {
        let generic = limits.generic.iter().filter(|(_, number)| **number > 0);
        Self {
            requests: limits.device_requests.iter().cloned().chain(limits.cdi_requests()).collect(),
            generic: generic.map(|(kind, number)| (kind.clone(), number.unsigned_abs())).collect(),
        }
    }

    /// Whether it asks for nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.requests.is_empty() && self.generic.is_empty()
    }

    /// The part that counts in placement: what any of the service's `allowed` nodes has. The runtime of a node may have
    /// devices that Fizz does not find. If there is only one machine, no replica waits for a device, as with Docker.
    pub(super) fn counted(&self, allowed: &[&NodeDevices], is_one_machine: bool) -> Self {
        let mut counted = self.clone();
        counted.requests.retain(|request| {
            !is_one_machine
                && allowed.iter().any(|node| !request.matching(&node.devices).is_empty())
        });
        counted
            .generic
            .retain(|kind, _| allowed.iter().any(|node| node.generic.contains_key(kind)));
        counted
    }

    /// The first request that a node cannot meet for one more replica. `replicas`: those that are there already.
    /// `others`: the claims of all containers there.
    pub(super) fn shortage<'a>(
        &self,
        node: &NodeDevices,
        replicas: u32,
        others: impl Iterator<Item = &'a Self> + Clone,
    ) -> Option<Shortage> {
        let devices = self.requests.iter().map(|request| {
            let number = request.number_to_choose().map(|number| number as u64);
            let total = request.matching(&node.devices).len() as u64;
            let free = total.saturating_sub(number.unwrap_or(0).saturating_mul(replicas.into()));
            Shortage { name: describe(request), requested: number.unwrap_or(1), free, total }
        });
        let generic = self.generic.iter().map(|(kind, requested)| {
            let total = node.generic.get(kind).copied().unwrap_or(0);
            let reserved = others.clone().filter_map(|claim| claim.generic.get(kind));
            let free = reserved.fold(total, |free, number| free.saturating_sub(*number));
            Shortage {
                name: format!("generic resource {kind}"),
                requested: *requested,
                free,
                total,
            }
        });
        let shortages =
            devices.chain(generic).filter(|shortage| shortage.free < shortage.requested);
        shortages.min_by_key(|shortage| !shortage.node_has_too_few())
    }

    /// Whether a container gets only devices that none of the `others` on the node uses.
    pub(super) fn has_unused_devices<'a>(
        &self,
        node: &NodeDevices,
        others: impl Iterator<Item = &'a Self> + Clone,
    ) -> bool {
        self.requests.iter().all(|request| {
            let matching = request.matching(&node.devices);
            let used = others.clone().flat_map(|claim| &claim.requests).map(|other| {
                let devices = other.matching(&node.devices).into_iter();
                let common = devices.filter(|device| matching.contains(device)).count();
                common.min(other.number_to_choose().unwrap_or(usize::MAX))
            });
            request.number_to_choose().unwrap_or(matching.len())
                <= matching.len().saturating_sub(used.sum())
        })
    }
}

/// A request as text for users: `nvidia gpu`, `gpu 0, 1`.
fn describe(request: &DeviceRequest) -> String {
    let driver = request.driver.as_deref().filter(|driver| *driver != "cdi");
    let class = request.capabilities.iter().find(|capability| *capability == "gpu");
    let class = class.or(request.capabilities.first()).map_or("device", String::as_str);
    let ids = request.device_ids.join(", ");
    [driver.unwrap_or_default(), class, &ids].join(" ").trim().to_owned()
}

/// Devices or generic resources of which a node has too few.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortage {
    /// What is asked for, as text for users.
    pub name: String,
    /// The number that one container needs.
    pub requested: u64,
    /// The number that is left for it.
    pub free: u64,
    /// The number that the node has.
    pub total: u64,
}

impl Shortage {
    /// Whether the node has too few even for one container.
    pub(super) fn node_has_too_few(&self) -> bool {
        self.total < self.requested
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self { name, total: 0, .. } => write!(f, "it has no {name}"),
            Self { name, requested, free, total } => {
                write!(f, "{requested} {name} requested, {free} free of {total}")
            }
        }
    }
}

/// How a container of a node is related to a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeviceHolderRelation {
    /// The new container replaces it.
    Predecessor,
    /// It is another replica of the same service.
    Sibling,
    /// It belongs to another service, or to `fizz run`.
    Unrelated,
}

/// A container that has devices of the node.
#[derive(Clone, Debug)]
pub struct DeviceHolder {
    /// Its relation to the new container.
    pub relation: DeviceHolderRelation,
    /// Whether it runs or is about to. One that has ended may start again.
    pub is_active: bool,
    /// The qualified names of its devices.
    pub devices: Vec<String>,
}

/// The devices that a new container gets for a request. `None` if the node has too few.
///
/// It avoids those of the service's other replicas first. Then it keeps those of the container that it replaces, so
/// that an update needs no spare device. Then it takes the least used.
#[must_use]
pub fn select_devices<'a>(
    request: &DeviceRequest,
    devices: &'a [Device],
    containers: &[DeviceHolder],
) -> Option<Vec<&'a Device>> {
    let mut matching = request.matching(devices);
    let number = request.number_to_choose().unwrap_or(matching.len());
    matching.sort_by_cached_key(|device| {
        let name = device.qualified_name();
        let users = |relation: DeviceHolderRelation| {
            let related = containers.iter().filter(|container| container.relation == relation);
            let users = related.filter(|container| container.devices.contains(&name));
            (users.clone().filter(|container| container.is_active).count(), users.count())
        };
        (
            users(DeviceHolderRelation::Sibling),
            users(DeviceHolderRelation::Predecessor).1 == 0,
            users(DeviceHolderRelation::Unrelated),
        )
    });
    matching.get(..number).filter(|selected| !selected.is_empty()).map(<[_]>::to_vec)
}

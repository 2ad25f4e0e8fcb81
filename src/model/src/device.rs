//! The devices of a node, such as GPUs, and which of them a service's request means.

use super::spec::DeviceRequest;

/// The kind of NVIDIA's GPUs.
pub const NVIDIA_GPU: &str = "nvidia.com/gpu";

/// The name that stands for all devices of a kind.
pub const ALL_DEVICES: &str = "all";

/// The capabilities, apart from `gpu`, that make Docker choose NVIDIA's driver.
const NVIDIA_CAPABILITIES: [&str; 7] =
    ["compat32", "compute", "display", "graphics", "nvidia", "utility", "video"];

/// A device, named as in the Container Device Interface (CDI).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Device {
    /// The vendor and the class: `nvidia.com/gpu`.
    pub kind: String,
    /// The name within the kind: `0`.
    pub name: String,
    /// Other names of the same device, such as its UUID.
    pub aliases: Vec<String>,
}

impl Device {
    /// The name with the kind: `nvidia.com/gpu=0`.
    #[must_use]
    pub fn qualified_name(&self) -> String {
        format!("{}={}", self.kind, self.name)
    }

    /// Whether an id names this device, with or without its kind.
    fn has_id(&self, id: &str) -> bool {
        let (kind, name) = id.split_once('=').unwrap_or((&self.kind, id));
        let is_alias = self.aliases.iter().any(|alias| alias == name);
        kind == self.kind && (name == self.name || name == ALL_DEVICES || is_alias)
    }

    /// Whether the driver is this device's vendor, and a capability its class.
    fn has_kind_of(&self, request: &DeviceRequest) -> bool {
        request.driver.as_deref().is_none_or(|driver| self.has_driver(driver))
            && request.capabilities.iter().any(|capability| self.has_capability(capability))
    }

    fn has_driver(&self, driver: &str) -> bool {
        let (vendor, _) = self.kind.split_once('/').unwrap_or_default();
        ["", "cdi", vendor].contains(&driver) || vendor.split('.').next() == Some(driver)
    }

    fn has_capability(&self, capability: &str) -> bool {
        let (_, class) = self.kind.split_once('/').unwrap_or_default();
        capability == class
            || (self.kind == NVIDIA_GPU && NVIDIA_CAPABILITIES.contains(&capability))
    }
}

impl DeviceRequest {
    /// The number of devices to choose. `None` if it asks for all, or names them.
    #[must_use]
    pub fn number_to_choose(&self) -> Option<usize> {
        if !self.device_ids.is_empty() {
            return None;
        }
        self.count?.try_into().ok()
    }

    /// The devices of a node that it may get: those that it names, or else all of one kind. None if one that it names is
    /// missing. Of several kinds NVIDIA's is taken, as by Docker, or else the first.
    #[must_use]
    pub fn matching<'a>(&self, devices: &'a [Device]) -> Vec<&'a Device> {
        let kinds = devices.iter().filter(|device| device.has_kind_of(self));
        let kind = kinds.map(|device| &device.kind).min_by_key(|kind| (*kind != NVIDIA_GPU, *kind));
        let has_kind = |device: &Device| Some(&device.kind) == kind;
        if self.device_ids.is_empty() {
            return devices
                .iter()
                .filter(|device| has_kind(device) && self.count != Some(0))
                .collect();
        }
        let names = |id: &String, device: &Device| {
            device.has_id(id) && (id.contains('=') || has_kind(device))
        };
        if !self.device_ids.iter().all(|id| devices.iter().any(|device| names(id, device))) {
            return Vec::new();
        }
        devices.iter().filter(|device| self.device_ids.iter().any(|id| names(id, device))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matching(driver: Option<&str>, capability: &str, ids: &[&str]) -> String {
        let device = |kind: &str, name: &str| Device {
            kind: kind.into(),
            name: name.into(),
            aliases: vec![format!("UUID-{name}")],
        };
        let devices = [
            device("google.com/tpu", "0"),
            device("intel.com/gpu", "card0"),
            device(NVIDIA_GPU, "0"),
            device(NVIDIA_GPU, "1"),
        ];
        let request = DeviceRequest {
            driver: driver.map(str::to_owned),
            count: ids.is_empty().then_some(1),
            device_ids: ids.iter().map(|id| (*id).to_owned()).collect(),
            capabilities: vec![capability.to_owned()],
            options: [].into(),
        };
        let names = request.matching(&devices).into_iter().map(Device::qualified_name);
        names.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_driver_is_the_vendor_and_a_capability_the_class() {
        let nvidia = "nvidia.com/gpu=0 nvidia.com/gpu=1";
        assert_eq!(matching(None, "gpu", &[]), nvidia);
        assert_eq!(matching(Some("nvidia"), "compute", &[]), nvidia);
        assert_eq!(matching(Some("intel"), "gpu", &[]), "intel.com/gpu=card0");
        assert_eq!(matching(Some("cdi"), "tpu", &[]), "google.com/tpu=0");
        assert_eq!(matching(Some("amd"), "gpu", &[]), "");
    }

    #[test]
    fn every_named_device_must_be_there() {
        assert_eq!(matching(None, "gpu", &["0"]), "nvidia.com/gpu=0");
        assert_eq!(matching(None, "gpu", &["UUID-1"]), "nvidia.com/gpu=1");
        assert_eq!(matching(Some("cdi"), "any", &["intel.com/gpu=all"]), "intel.com/gpu=card0");
        assert_eq!(matching(None, "gpu", &["0", "2"]), "");
    }
}

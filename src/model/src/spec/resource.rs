//! Networks, volumes, configs and secrets of a project.

use std::collections::BTreeMap;

use super::{Placeholder, VolumeFizzSettings, VolumeSharing};
use crate::{SecretVersion, Slot};

/// A network of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkSpec {
    /// Its name in the runtime.
    pub name: String,
    /// Whether it exists outside the project, which then neither creates nor removes it.
    pub external: bool,
    /// The driver. The default is `bridge`.
    pub driver: Option<String>,
    /// Options for the driver.
    pub driver_options: BTreeMap<String, String>,
    /// Whether its containers have no external connectivity.
    pub internal: bool,
    /// Whether containers outside the project may connect to it.
    pub attachable: bool,
    /// Whether its containers have IPv4 addresses.
    pub enable_ipv4: Option<bool>,
    /// Whether its containers have IPv6 addresses.
    pub enable_ipv6: Option<bool>,
    /// How its addresses are assigned.
    pub ipam: IpamSpec,
    /// The labels, by name.
    pub labels: BTreeMap<String, String>,
}

/// The IP address management of a network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IpamSpec {
    /// The driver. The default is `default`.
    pub driver: Option<String>,
    /// The subnets of the network.
    pub pools: Vec<IpamPool>,
    /// Options for the driver.
    pub options: BTreeMap<String, String>,
}

/// One subnet of a network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IpamPool {
    /// The subnet, in CIDR notation.
    pub subnet: Option<String>,
    /// The gateway's address.
    pub gateway: Option<String>,
    /// The part of the subnet that container addresses are assigned from, in CIDR notation.
    pub ip_range: Option<String>,
    /// Addresses that are not assigned to containers, by the names of their hosts.
    pub reserved: BTreeMap<String, String>,
}

/// The network and cluster file systems that a volume with the `local` driver can mount.
const NETWORK_FILE_SYSTEMS: [&str; 6] = ["nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs"];

/// Whether each node has its own data for a volume with this driver and these options.
#[must_use]
pub fn is_node_local_volume(driver: Option<&str>, options: &BTreeMap<String, String>) -> bool {
    let file_system = options.get("type").map(String::as_str);
    driver.is_none_or(|driver| driver == "local")
        && !file_system.is_some_and(|name| NETWORK_FILE_SYSTEMS.contains(&name))
}

/// The host path that a volume with these driver options bind-mounts, if it does.
#[must_use]
pub fn bind_source(options: &BTreeMap<String, String>) -> Option<&str> {
    let is_bind = options.get("o")?.split(',').any(|flag| matches!(flag, "bind" | "rbind"));
    if is_bind { options.get("device").map(String::as_str) } else { None }
}

/// A volume of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeSpec {
    /// Its name in the runtime.
    pub name: String,
    /// Whether it exists outside the project, which then neither creates nor removes it.
    pub external: bool,
    /// The driver. The default is `local`.
    pub driver: Option<String>,
    /// Options for the driver.
    pub driver_options: BTreeMap<String, String>,
    /// The labels, by name.
    pub labels: BTreeMap<String, String>,
    /// Fizz's own settings: the volume's `x-fizz` extension field.
    pub x_fizz: VolumeFizzSettings,
}

impl VolumeSpec {
    /// The host path that the volume bind-mounts. The options of an external volume are not known.
    #[must_use]
    pub fn bind_source(&self) -> Option<&str> {
        if self.external { None } else { bind_source(&self.driver_options) }
    }

    /// Whether the file gives it another driver than `local`.
    #[must_use]
    pub fn has_plugin(&self) -> bool {
        self.driver.as_deref().is_some_and(|driver| driver != "local")
    }

    /// Whether each replica has a volume of its own.
    #[must_use]
    pub fn is_per_replica(&self) -> bool {
        self.x_fizz.sharing == Some(VolumeSharing::PerReplica)
    }

    /// The replica whose own volume has this name in the runtime.
    #[must_use]
    pub fn replica_of(&self, name: &str) -> Option<Slot> {
        if self.is_per_replica() { replica_of_volume(&self.name, name) } else { None }
    }

    /// Whether this is its name in the runtime, for one replica or for all.
    #[must_use]
    pub fn has_name(&self, name: &str) -> bool {
        self.name == name || self.replica_of(name).is_some()
    }
}

/// The runtime's name of one replica's volume: `shop_data-2`. If the name has the placeholder for the number, that is
/// replaced instead. A container of `fizz run` has no number, and gets the volume of the first replica.
#[must_use]
pub fn replica_volume_name(volume: &str, slot: Slot) -> String {
    let number = slot.0.max(1);
    match volume.split_once(Placeholder::SLOT) {
        Some((before, after)) => format!("{before}{number}{after}"),
        None => format!("{volume}-{number}"),
    }
}

/// The replica for which [`replica_volume_name`] returns `name`.
#[must_use]
pub fn replica_of_volume(volume: &str, name: &str) -> Option<Slot> {
    let number = match volume.split_once(Placeholder::SLOT) {
        Some((before, after)) => name.strip_prefix(before)?.strip_suffix(after)?,
        None => name.strip_prefix(volume)?.strip_prefix('-')?,
    };
    let slot = Slot(number.parse().ok()?);
    (replica_volume_name(volume, slot) == name).then_some(slot)
}

/// A config of a project, which containers can mount as a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigSpec {
    /// Its name outside the Compose file.
    pub name: String,
    /// Its content. `fizz up` has read `file:` and `environment:`. `None`: the config is external.
    pub content: Option<Vec<u8>>,
    /// The labels, by name.
    pub labels: BTreeMap<String, String>,
}

/// A secret of a project, which containers can mount as a file. Its value is never part of the spec, and is sent
/// separately.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretSpec {
    /// Its name outside the Compose file.
    pub name: String,
    /// Whether it is a secret that users store in the cluster, and not one of the project.
    pub external: bool,
    /// The version of its value. `None`: the current one.
    pub version: Option<SecretVersion>,
    /// The labels, by name.
    pub labels: BTreeMap<String, String>,
}

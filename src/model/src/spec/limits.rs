//! The resources and devices that a container may use.

use std::collections::BTreeMap;

/// Limits and reservations, from the service's own keys and from `deploy.resources`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ResourceLimits {
    /// CPU limit in billionths of a core.
    pub nano_cpus: Option<u64>,
    /// CPU reservation in billionths of a core, for placement.
    pub reserved_nano_cpus: Option<u64>,
    /// Relative CPU weight.
    pub cpu_shares: Option<i64>,
    /// CFS period in microseconds.
    pub cpu_period_us: Option<i64>,
    /// CFS quota in microseconds.
    pub cpu_quota_us: Option<i64>,
    /// Real-time period in microseconds.
    pub cpu_rt_period_us: Option<i64>,
    /// Real-time runtime in microseconds.
    pub cpu_rt_runtime_us: Option<i64>,
    /// The CPU cores that it may use: `0-3,5`.
    pub cpuset: Option<String>,
    /// Memory limit in bytes.
    pub memory_bytes: Option<u64>,
    /// Memory reservation in bytes, for placement and as a soft limit.
    pub reserved_memory_bytes: Option<u64>,
    /// The limit of memory and swap together, in bytes. -1 is unlimited swap.
    pub memory_swap_bytes: Option<i64>,
    /// How readily the kernel swaps its memory, from 0 to 100.
    pub memory_swappiness: Option<u8>,
    /// The maximum number of processes. -1 is unlimited.
    pub pids: Option<i64>,
    /// The size of `/dev/shm` in bytes.
    pub shm_bytes: Option<u64>,
    /// Whether the out-of-memory killer spares it.
    pub oom_kill_disable: bool,
    /// The adjustment of its score for the out-of-memory killer, from -1000 to 1000.
    pub oom_score_adj: Option<i64>,
    /// The limits of setrlimit(2), by name.
    pub ulimits: BTreeMap<String, Ulimit>,
    /// Weights and limits of block I/O.
    pub blkio: Option<BlkioSpec>,
    /// Devices of the node that it may use.
    pub devices: Vec<DeviceSpec>,
    /// Rules for the device cgroup.
    pub device_cgroup_rules: Vec<String>,
    /// Devices that are requested by capability, such as GPUs.
    pub device_requests: Vec<DeviceRequest>,
    /// Generic resources of nodes, for placement: the number of each kind.
    pub generic: BTreeMap<String, i64>,
}

impl ResourceLimits {
    /// The `devices` that are given by their CDI (Container Device Interface) names, such as `vendor.com/gpu=all`.
    pub fn cdi_names(&self) -> impl Iterator<Item = &str> {
        self.devices.iter().filter(|device| device.is_cdi()).map(|device| device.source.as_str())
    }

    /// The devices of [`Self::cdi_names`], as device requests.
    pub fn cdi_requests(&self) -> impl Iterator<Item = DeviceRequest> {
        self.cdi_names().map(|name| DeviceRequest {
            driver: Some("cdi".to_owned()),
            count: None,
            device_ids: vec![name.to_owned()],
            capabilities: Vec::new(),
            options: BTreeMap::new(),
        })
    }
}

/// A limit of setrlimit(2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ulimit {
    /// The soft limit.
    pub soft: i64,
    /// The hard limit.
    pub hard: i64,
}

/// Weights and limits of block I/O.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BlkioSpec {
    /// The default weight, from 10 to 1000.
    pub weight: Option<u16>,
    /// The weight of each device.
    pub weight_device: Vec<IoWeight>,
    /// The limit of bytes read per second, for each device.
    pub read_bps: Vec<ByteRate>,
    /// The limit of bytes written per second, for each device.
    pub write_bps: Vec<ByteRate>,
    /// The limit of reads per second, for each device.
    pub read_iops: Vec<IoRate>,
    /// The limit of writes per second, for each device.
    pub write_iops: Vec<IoRate>,
}

/// The weight of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IoWeight {
    /// The device's path on the node.
    pub path: String,
    /// The weight, from 10 to 1000.
    pub weight: u16,
}

/// The byte rate of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ByteRate {
    /// The device's path on the node.
    pub path: String,
    /// Bytes per second.
    pub bytes: u64,
}

/// The operation rate of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IoRate {
    /// The device's path on the node.
    pub path: String,
    /// Operations per second.
    pub operations: u64,
}

/// A device of the node that the container may use. For a CDI device `source` is its name and `target` is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceSpec {
    /// The path on the node.
    pub source: String,
    /// The path in the container.
    pub target: String,
    /// Any of `r`, `w`, `m`.
    pub permissions: String,
}

impl DeviceSpec {
    /// Whether it is given by its CDI name.
    #[must_use]
    pub fn is_cdi(&self) -> bool {
        self.target.is_empty() && !self.source.starts_with('/')
    }
}

/// A request for devices by capability.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceRequest {
    /// The driver that provides the devices.
    pub driver: Option<String>,
    /// The number of devices. -1 is all.
    pub count: Option<i64>,
    /// The ids of the devices, instead of `count`.
    pub device_ids: Vec<String>,
    /// The capabilities that the devices must have.
    pub capabilities: Vec<String>,
    /// Options for the driver.
    pub options: BTreeMap<String, String>,
}

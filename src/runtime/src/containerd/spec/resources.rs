//! Converts resource limits and devices into the format of the OCI runtime specification.
//!
//! Reservations of CPU and of generic resources are used only for placement. The specification has no fields for them.

use std::{
    fs,
    os::unix::fs::{FileTypeExt, MetadataExt},
};

use fizz_model::spec::{BlkioSpec, ByteRate, IoRate, ResourceLimits};
use nix::sys::stat::{major, minor};
use serde_json::{Value, json};

use crate::RuntimeError;

/// The default period of the completely fair scheduler.
const CPU_PERIOD_US: u64 = 100_000;

/// The entries of `/dev` that are private to each container.
const CONTAINER_DEVICES: [&str; 5] =
    ["/dev/console", "/dev/fd", "/dev/mqueue", "/dev/pts", "/dev/shm"];

/// The field `linux.resources`.
pub(super) fn resources(limits: &ResourceLimits, privileged: bool) -> Result<Value, RuntimeError> {
    let mut resources = json!({
        "devices": device_rules(limits, privileged)?,
        "memory": without_nulls(json!({
            "limit": limits.memory_bytes,
            "reservation": limits.reserved_memory_bytes,
            "swap": swap(limits),
            "swappiness": limits.memory_swappiness,
            "disableOOMKiller": limits.oom_kill_disable.then_some(true),
        })),
        "cpu": without_nulls(cpu(limits)),
    });
    // -1 is no limit, and so is 0.
    if let Some(pids) = limits.pids.filter(|pid| *pid != 0) {
        resources["pids"] = json!({ "limit": pids });
    }
    if let Some(blkio) = &limits.blkio {
        resources["blockIO"] = block_io(blkio)?;
    }
    Ok(resources)
}

/// The limit of memory and swap together. The default is twice the memory limit, as in Docker.
fn swap(limits: &ResourceLimits) -> Option<i64> {
    limits
        .memory_swap_bytes
        .filter(|bytes| *bytes != 0)
        .or_else(|| limits.memory_bytes.and_then(|bytes| i64::try_from(bytes.checked_mul(2)?).ok()))
}

fn cpu(limits: &ResourceLimits) -> Value {
    let nano_cpus = limits.nano_cpus.filter(|nanos| *nanos > 0);
    let quota = nano_cpus.map(|nanos| i64::try_from(nanos / 10_000).unwrap_or(i64::MAX));
    json!({
        "shares": limits.cpu_shares.filter(|shares| *shares > 0),
        "quota": quota.or(limits.cpu_quota_us.filter(|quota| *quota != 0)),
        "period": nano_cpus.map(|_| CPU_PERIOD_US).or(positive(limits.cpu_period_us)),
        "realtimeRuntime": positive(limits.cpu_rt_runtime_us),
        "realtimePeriod": positive(limits.cpu_rt_period_us),
        "cpus": limits.cpuset.as_deref().filter(|cpus| !cpus.is_empty()),
    })
}

fn positive(value: Option<i64>) -> Option<u64> {
    value.and_then(|number| u64::try_from(number).ok()).filter(|n| *n > 0)
}

/// Removes fields without a value, because the specification does not allow null.
fn without_nulls(mut value: Value) -> Value {
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|_, field| !field.is_null());
    }
    value
}

fn block_io(blkio: &BlkioSpec) -> Result<Value, RuntimeError> {
    let bytes = |rates: &[ByteRate]| {
        rates
            .iter()
            .map(|rate| device_limit(&rate.path, "rate", rate.bytes))
            .collect::<Result<Vec<_>, _>>()
    };
    let operations = |rates: &[IoRate]| {
        let rates = rates.iter().map(|rate| device_limit(&rate.path, "rate", rate.operations));
        rates.collect::<Result<Vec<_>, _>>()
    };
    let weights = blkio.weight_device.iter();
    let weights =
        weights.map(|weight| device_limit(&weight.path, "weight", u64::from(weight.weight)));
    Ok(without_nulls(json!({
        "weight": blkio.weight,
        "weightDevice": weights.collect::<Result<Vec<_>, _>>()?,
        "throttleReadBpsDevice": bytes(&blkio.read_bps)?,
        "throttleWriteBpsDevice": bytes(&blkio.write_bps)?,
        "throttleReadIOPSDevice": operations(&blkio.read_iops)?,
        "throttleWriteIOPSDevice": operations(&blkio.write_iops)?,
    })))
}

fn device_limit(path: &str, key: &str, value: u64) -> Result<Value, RuntimeError> {
    let node = DeviceNode::at(path)?;
    Ok(json!({ "major": node.major, "minor": node.minor, key: value }))
}

/// A device file on the node.
pub(super) struct DeviceNode {
    pub(super) kind: char,
    pub(super) major: u64,
    pub(super) minor: u64,
    pub(super) mode: u32,
    pub(super) uid: u32,
    pub(super) gid: u32,
}

impl DeviceNode {
    pub(super) fn at(path: &str) -> Result<Self, RuntimeError> {
        let failed =
            |why: String| RuntimeError::Failed { operation: format!("find device {path}"), why };
        let metadata = fs::metadata(path).map_err(|error| failed(error.to_string()))?;
        let file_type = metadata.file_type();
        let kind = match (file_type.is_char_device(), file_type.is_block_device()) {
            (true, _) => 'c',
            (_, true) => 'b',
            (false, false) => {
                return Err(failed("not a device; use one in /dev".to_owned()));
            }
        };
        let major = major(metadata.rdev());
        let minor = minor(metadata.rdev());
        let mode = metadata.mode() & 0o777;
        Ok(Self { kind, major, minor, mode, uid: metadata.uid(), gid: metadata.gid() })
    }

    /// All devices in a folder and its subfolders, with their paths. Symbolic links and the entries that are
    /// private to each container are left out.
    fn in_folder(folder: &str) -> Vec<(Self, String)> {
        let mut devices = vec![];
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let path = entry.path().to_string_lossy().into_owned();
            let has_type =
                |kind: fn(&fs::FileType) -> bool| entry.file_type().is_ok_and(|t| kind(&t));
            if CONTAINER_DEVICES.contains(&path.as_str()) || has_type(fs::FileType::is_symlink) {
                continue;
            }
            if has_type(fs::FileType::is_dir) {
                devices.extend(Self::in_folder(&path));
            } else if let Ok(node) = Self::at(&path) {
                devices.push((node, path));
            }
        }
        devices
    }

    pub(super) fn as_device(&self, path: &str) -> Value {
        json!({
            "path": path, "type": self.kind, "major": self.major, "minor": self.minor,
            "fileMode": self.mode, "uid": self.uid, "gid": self.gid,
        })
    }

    pub(super) fn as_rule(&self, access: &str) -> Value {
        json!({
            "allow": true, "type": self.kind, "major": self.major, "minor": self.minor, "access": access,
        })
    }
}

/// The devices that are given by path, each with its path in the container and its permissions. A directory stands
/// for all devices in it.
fn requested_devices(
    limits: &ResourceLimits,
) -> Result<Vec<(DeviceNode, String, String)>, RuntimeError> {
    let mut devices = Vec::new();
    for device in limits.devices.iter().filter(|device| !device.is_cdi()) {
        let target = if device.target.is_empty() { &device.source } else { &device.target };
        let access = if device.permissions.is_empty() { "rwm" } else { &device.permissions };
        if !fs::metadata(&device.source).is_ok_and(|metadata| metadata.is_dir()) {
            devices.push((DeviceNode::at(&device.source)?, target.clone(), access.to_owned()));
            continue;
        }
        for (node, path) in DeviceNode::in_folder(&device.source) {
            let relative_path = path.strip_prefix(device.source.as_str()).unwrap_or(&path);
            devices.push((node, format!("{target}{relative_path}"), access.to_owned()));
        }
    }
    Ok(devices)
}

/// The field `linux.devices`.
pub(super) fn devices(
    limits: &ResourceLimits,
    privileged: bool,
) -> Result<Vec<Value>, RuntimeError> {
    let mut devices: Vec<_> =
        requested_devices(limits)?.iter().map(|(node, target, _)| node.as_device(target)).collect();
    if privileged {
        devices
            .extend(DeviceNode::in_folder("/dev").iter().map(|(node, path)| node.as_device(path)));
    }
    Ok(devices)
}

/// The field `linux.resources.devices`. The first rule denies all devices, or allows them if the container is
/// privileged. The others allow the requested devices.
fn device_rules(limits: &ResourceLimits, privileged: bool) -> Result<Vec<Value>, RuntimeError> {
    let mut rules = vec![json!({ "allow": privileged, "access": "rwm" })];
    for (node, _, access) in requested_devices(limits)? {
        rules.push(node.as_rule(&access));
    }
    for text in &limits.device_cgroup_rules {
        rules.push(parse_rule(text).ok_or_else(|| RuntimeError::Failed {
            operation: format!("read `device_cgroup_rules: {text}`"),
            why: "invalid rule; write it as `c 42:* rmw`".to_owned(),
        })?);
    }
    Ok(rules)
}

/// Parses a rule such as `c 42:* rmw`.
fn parse_rule(text: &str) -> Option<Value> {
    let mut fields = text.split_whitespace();
    let kind = fields.next()?;
    let numbers = fields.next()?;
    let access = fields.next()?;
    let (major, minor) = numbers.split_once(':')?;
    let number = |text: &str| match text {
        "*" => Some(-1),
        text => text.parse::<i64>().ok().filter(|n| *n >= 0),
    };
    let is_valid = matches!(kind, "a" | "b" | "c")
        && access.chars().all(|c| "rwm".contains(c))
        && fields.next().is_none();
    let rule = json!({
        "allow": true, "type": kind, "major": number(major)?, "minor": number(minor)?, "access": access,
    });
    is_valid.then_some(rule)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_for_devices_are_read_or_refused() {
        let rule = parse_rule("c 42:* rmw").unwrap();
        assert_eq!((&rule["major"], &rule["minor"]), (&json!(42), &json!(-1)));
        for invalid in ["", "c 42 rmw", "x 1:1 r", "c 1:1 q", "c 1:-5 r", "c 1:1 r more"] {
            assert_eq!(parse_rule(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn the_default_swap_limit_is_twice_the_memory_limit() {
        let limits = ResourceLimits { memory_bytes: Some(10), ..ResourceLimits::default() };
        assert_eq!(swap(&limits), Some(20));
        assert_eq!(swap(&ResourceLimits { memory_swap_bytes: Some(-1), ..limits }), Some(-1));
    }
}

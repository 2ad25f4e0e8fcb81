//! Converts resource limits and devices into the format of the engine.
//!
//! Reservations of CPU and of generic resources are used only for placement. The engine does not support them.

use bollard::models::{
    DeviceMapping, DeviceRequest as EngineDeviceRequest, HostConfig, ResourcesBlkioWeightDevice,
    ResourcesUlimits, ThrottleDevice,
};
use fizz_model::spec::{BlkioSpec, ByteRate, DeviceRequest, DeviceSpec, IoRate, ResourceLimits};

use super::super::{flavour::Flavour, podman_cdi};

/// The swap limit that is sent to Podman for "unlimited". Podman treats -1 as not set, and then allows twice the
/// memory.
const PODMAN_SWAP_UNLIMITED: i64 = 1 << 62;

pub(super) fn set(host: &mut HostConfig, flavour: Flavour, limits: &ResourceLimits) {
    host.nano_cpus = limits.nano_cpus.map(to_i64);
    host.cpu_shares = limits.cpu_shares;
    host.cpu_period = limits.cpu_period_us;
    host.cpu_quota = limits.cpu_quota_us;
    host.cpu_realtime_period = limits.cpu_rt_period_us;
    host.cpu_realtime_runtime = limits.cpu_rt_runtime_us;
    host.cpuset_cpus.clone_from(&limits.cpuset);
    host.memory = limits.memory_bytes.map(to_i64);
    host.memory_reservation = limits.reserved_memory_bytes.map(to_i64);
    host.memory_swap = match (flavour, limits.memory_swap_bytes) {
        (Flavour::Podman, Some(-1)) => Some(PODMAN_SWAP_UNLIMITED),
        (Flavour::Docker | Flavour::Podman, bytes) => bytes,
    };
    host.memory_swappiness = limits.memory_swappiness.map(i64::from);
    host.pids_limit = limits.pids;
    host.shm_size = limits.shm_bytes.map(to_i64);
    host.oom_kill_disable = limits.oom_kill_disable.then_some(true);
    host.oom_score_adj = limits.oom_score_adj;
    let ulimits = limits.ulimits.iter().map(|(name, ulimit)| ResourcesUlimits {
        name: Some(name.clone()),
        soft: Some(ulimit.soft),
        hard: Some(ulimit.hard),
    });
    host.ulimits = Some(ulimits.collect());
    if let Some(blkio) = &limits.blkio {
        set_blkio(host, blkio);
    }
    let mut devices: Vec<_> =
        limits.devices.iter().filter(|spec| !spec.is_cdi()).map(device).collect();
    let mut requests: Vec<_> = limits.device_requests.iter().map(device_request).collect();
    match flavour {
        Flavour::Docker if limits.cdi_names().next().is_none() => {}
        Flavour::Docker => requests.push(EngineDeviceRequest {
            driver: Some("cdi".to_owned()),
            device_ids: Some(limits.cdi_names().map(str::to_owned).collect()),
            ..EngineDeviceRequest::default()
        }),
        Flavour::Podman => devices.extend(limits.cdi_names().map(podman_cdi::device)),
    }
    host.devices = Some(devices);
    host.device_cgroup_rules = super::non_empty_list(&limits.device_cgroup_rules);
    host.device_requests = (!requests.is_empty()).then_some(requests);
}

fn set_blkio(host: &mut HostConfig, blkio: &BlkioSpec) {
    let bytes = |rates: &[ByteRate]| {
        Some(rates.iter().map(|rate| throttle(&rate.path, rate.bytes)).collect::<Vec<_>>())
    };
    let operations = |rates: &[IoRate]| {
        Some(rates.iter().map(|rate| throttle(&rate.path, rate.operations)).collect::<Vec<_>>())
    };
    let weights = blkio.weight_device.iter().map(|device| ResourcesBlkioWeightDevice {
        path: Some(device.path.clone()),
        weight: Some(usize::from(device.weight)),
    });
    host.blkio_weight = blkio.weight;
    host.blkio_weight_device = Some(weights.collect());
    host.blkio_device_read_bps = bytes(&blkio.read_bps);
    host.blkio_device_write_bps = bytes(&blkio.write_bps);
    host.blkio_device_read_iops = operations(&blkio.read_iops);
    host.blkio_device_write_iops = operations(&blkio.write_iops);
}

fn throttle(path: &str, rate: u64) -> ThrottleDevice {
    ThrottleDevice { path: Some(path.to_owned()), rate: Some(to_i64(rate)) }
}

fn device(device: &DeviceSpec) -> DeviceMapping {
    let target = if device.target.is_empty() { &device.source } else { &device.target };
    let permissions = if device.permissions.is_empty() { "rwm" } else { &device.permissions };
    DeviceMapping {
        path_on_host: Some(device.source.clone()),
        path_in_container: Some(target.clone()),
        cgroup_permissions: Some(permissions.to_owned()),
    }
}

fn device_request(request: &DeviceRequest) -> EngineDeviceRequest {
    EngineDeviceRequest {
        driver: request.driver.clone(),
        count: request.count,
        device_ids: super::non_empty_list(&request.device_ids),
        // All capabilities are needed together; Compose cannot name alternatives.
        capabilities: super::non_empty_list(&request.capabilities)
            .map(|capabilities| vec![capabilities]),
        options: super::non_empty_map(request.options.clone()),
    }
}

/// Converts a number for the engine, which uses signed ones.
fn to_i64(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

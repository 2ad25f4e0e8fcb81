//! Decodes the resource limits and devices of a container, from the service's keys and `deploy.resources`.

use std::collections::BTreeMap;

use fizz_model::spec::{
    BlkioSpec, ByteRate, DeviceRequest, DeviceSpec, IoRate, IoWeight, ResourceLimits, Ulimit,
};

use super::{cursor::Cursor, mount::size, text};
use crate::suggest;

pub(super) fn decode(service: &Cursor<'_>) -> ResourceLimits {
    let deploy = service.key("deploy");
    let resources = deploy.key("resources");
    let limits = resources.key("limits");
    let reservations = resources.key("reservations");
    let service_key = |key: &'static str| service.key(key);
    let number =
        |key: &'static str| service_key(key).integer(i64::MIN, i64::MAX).filter(|n| *n != 0);
    let pids = |cursor: &Cursor<'_>| cursor.integer(-1, i64::MAX).filter(|n| *n != 0);
    ResourceLimits {
        nano_cpus: matching_setting(&service_key("cpus"), &limits.key("cpus"), nano_cpus),
        reserved_nano_cpus: nano_cpus(&reservations.key("cpus")),
        cpu_shares: number("cpu_shares"),
        cpu_period_us: number("cpu_period"),
        cpu_quota_us: number("cpu_quota"),
        cpu_rt_period_us: number("cpu_rt_period"),
        cpu_rt_runtime_us: number("cpu_rt_runtime"),
        cpuset: service_key("cpuset").string(),
        memory_bytes: matching_setting(&service_key("mem_limit"), &limits.key("memory"), size),
        reserved_memory_bytes: matching_setting(
            &service_key("mem_reservation"),
            &reservations.key("memory"),
            size,
        ),
        memory_swap_bytes: service_key("memswap_limit").integer(-1, i64::MAX).filter(|n| *n != 0),
        memory_swappiness: service_key("mem_swappiness").integer(0, 100),
        pids: matching_setting(&service_key("pids_limit"), &limits.key("pids"), pids),
        shm_bytes: size(&service_key("shm_size")),
        oom_kill_disable: service_key("oom_kill_disable").flag().unwrap_or(false),
        oom_score_adj: service_key("oom_score_adj").integer(-1000, 1000),
        ulimits: ulimits(&service_key("ulimits")),
        blkio: blkio(&service_key("blkio_config")),
        devices: service_key("devices").items().iter().filter_map(device).collect(),
        device_cgroup_rules: device_rules(&service_key("device_cgroup_rules")),
        device_requests: device_requests(&service_key("gpus"), &reservations.key("devices")),
        generic: generic_resources(&reservations.key("generic_resources")),
    }
}

/// A setting that a service can have under two keys, whose values must then be equal.
fn matching_setting<T: PartialEq>(
    service_cursor: &Cursor<'_>,
    deploy_cursor: &Cursor<'_>,
    decode: impl Fn(&Cursor<'_>) -> Option<T>,
) -> Option<T> {
    let first = decode(service_cursor);
    let second = decode(deploy_cursor);
    if first.is_some() && second.is_some() && first != second {
        service_cursor
            .error("differs from the same setting under `deploy.resources`; keep only one");
    }
    second.or(first)
}

/// A number of CPUs, in billionths of a CPU; 0 means not set.
fn nano_cpus(cursor: &Cursor<'_>) -> Option<u64> {
    cursor.parse("a number of CPUs such as `1.5`", |text| text::fixed(text, 9)).filter(|n| *n != 0)
}

/// The resource limits of setrlimit(2), as container engines spell them.
const ULIMITS: [&str; 15] = [
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
];

fn ulimits(cursor: &Cursor<'_>) -> BTreeMap<String, Ulimit> {
    cursor.entries().iter().filter_map(|(name, cursor)| ulimit(name, cursor)).collect()
}

fn ulimit(name: &str, cursor: &Cursor<'_>) -> Option<(String, Ulimit)> {
    if !ULIMITS.contains(&name) {
        cursor.error(format!(
            "`{name}` is not a resource limit; {}",
            suggest::correction(name, &ULIMITS)
        ));
    }
    let limit = |cursor: &Cursor<'_>| cursor.integer::<i64>(-1, i64::MAX);
    let (soft, hard) = match cursor.node()?.as_map() {
        None => (limit(cursor)?, limit(cursor)?),
        Some(_) => {
            let soft = limit(&cursor.key("soft"));
            let hard = limit(&cursor.key("hard"));
            (soft.or(hard)?, hard.or(soft)?)
        }
    };
    let comparable = |number: i64| if number == -1 { i64::MAX } else { number };
    if comparable(soft) > comparable(hard) {
        cursor.error("the soft limit is above the hard limit");
    }
    Some((name.to_owned(), Ulimit { soft, hard }))
}

fn blkio(cursor: &Cursor<'_>) -> Option<BlkioSpec> {
    let weights = cursor.key("weight_device");
    let byte_rates = |key: &str| {
        let rate =
            |cursor: &Cursor<'_>| Some(ByteRate { path: path(cursor)?, bytes: rate(cursor)? });
        cursor.key(key).items().iter().filter_map(rate).collect()
    };
    let io_rates = |key: &str| {
        let rate =
            |cursor: &Cursor<'_>| Some(IoRate { path: path(cursor)?, operations: rate(cursor)? });
        cursor.key(key).items().iter().filter_map(rate).collect()
    };
    cursor.is_set().then(|| BlkioSpec {
        weight: weight(cursor),
        weight_device: weights
            .items()
            .iter()
            .filter_map(|cursor| Some(IoWeight { path: path(cursor)?, weight: weight(cursor)? }))
            .collect(),
        read_bps: byte_rates("device_read_bps"),
        write_bps: byte_rates("device_write_bps"),
        read_iops: io_rates("device_read_iops"),
        write_iops: io_rates("device_write_iops"),
    })
}

/// A weight from 10 to 1000, the range of the kernel; 0 means not set.
fn weight(cursor: &Cursor<'_>) -> Option<u16> {
    let weight = |text: &str| text.parse().ok().filter(|n| *n == 0 || (10..=1000).contains(n));
    cursor.key("weight").parse("a weight from 10 to 1000", weight).filter(|n| *n != 0)
}

fn rate(cursor: &Cursor<'_>) -> Option<u64> {
    let rate = cursor.key("rate").integer(0, i64::MAX);
    if !cursor.key("rate").is_set() {
        cursor.error("has no `rate`");
    }
    rate
}

fn path(cursor: &Cursor<'_>) -> Option<String> {
    let path = cursor.key("path").string();
    if path.is_none() {
        cursor.error("has no device; add its `path`");
    }
    path
}

fn device(cursor: &Cursor<'_>) -> Option<DeviceSpec> {
    let Some(source) = cursor.key("source").string() else {
        cursor.error("has no device; add its `source`");
        return None;
    };
    let target = cursor.key("target").string().unwrap_or_else(|| source.clone());
    // A CDI name: `vendor.com/class=device`.
    let is_cdi_name = !source.starts_with('/') && source.contains('/') && source.contains('=');
    let parse_permissions =
        |text: &str| text.bytes().all(|byte| b"rwm".contains(&byte)).then(|| text.to_owned());
    let permissions = cursor
        .key("permissions")
        .parse("a combination of the letters r, w and m", parse_permissions);
    Some(DeviceSpec {
        target: if is_cdi_name && target == source { String::new() } else { target },
        source,
        permissions: permissions.unwrap_or_else(|| "rwm".to_owned()),
    })
}

/// Device rules such as `c 1:3 mr`: a type, a major and a minor number, and permissions.
fn device_rules(cursor: &Cursor<'_>) -> Vec<String> {
    cursor.parse_items("a device rule such as `c 1:3 mr`", parse_device_rule)
}

fn parse_device_rule(text: &str) -> Option<String> {
    let is_number = |text: &str| text == "*" || text.parse::<u32>().is_ok();
    let words: Vec<&str> = text.split_whitespace().collect();
    let [kind, numbers, permissions] = words[..] else { return None };
    let (major, minor) = numbers.split_once(':')?;
    let is_valid = ["a", "b", "c"].contains(&kind)
        && is_number(major)
        && is_number(minor)
        && permissions.bytes().all(|byte| b"rwm".contains(&byte));
    is_valid.then(|| text.to_owned())
}

fn device_requests(gpus: &Cursor<'_>, reserved: &Cursor<'_>) -> Vec<DeviceRequest> {
    let mut requests = Vec::new();
    for item in gpus.items() {
        let mut request = device_request(&item);
        if !request.capabilities.iter().any(|capability| capability == "gpu") {
            request.capabilities.push("gpu".to_owned());
        }
        requests.push(request);
    }
    for item in reserved.items() {
        let request = device_request(&item);
        if request.capabilities.is_empty() {
            item.error("has no `capabilities`; list the required ones, such as [gpu]");
        }
        requests.push(request);
    }
    requests
}

fn device_request(cursor: &Cursor<'_>) -> DeviceRequest {
    let device_ids = cursor.key("device_ids").strings();
    let count = cursor.key("count");
    if count.is_set() && !device_ids.is_empty() {
        count.error("conflicts with `device_ids`; remove one of the two");
    }
    let number = count.parse("a number of devices or `all`", |text| match text {
        "all" => Some(-1),
        _ => text.parse().ok().filter(|n| *n >= -1),
    });
    DeviceRequest {
        driver: cursor.key("driver").string(),
        count: number.or_else(|| device_ids.is_empty().then_some(-1)),
        device_ids,
        capabilities: cursor.key("capabilities").strings(),
        options: cursor.key("options").pairs(),
    }
}

fn generic_resources(cursor: &Cursor<'_>) -> BTreeMap<String, i64> {
    cursor.items().iter().filter_map(generic_resource).collect()
}

fn generic_resource(cursor: &Cursor<'_>) -> Option<(String, i64)> {
    let cursor = cursor.key("discrete_resource_spec");
    Some((cursor.key("kind").string()?, cursor.key("value").integer(0, i64::MAX)?))
}

//! Resource limits and devices, inside the container or in the engine's API.

use std::{fs, path::Path, process};

use fizz_model::spec::{
    BlkioSpec, ByteRate, DeviceRequest, DeviceSpec, IoRate, LoggingSpec, Ulimit,
};
use fizz_runtime::CreateContainer;
use serde_json::json;

use crate::harness::Fixture;

/// Prints a file of the container's own cgroup: `$1` in version 1 of cgroups, `$2` in version 2.
const CGROUP: &str =
    "for file in /sys/fs/cgroup/$1 /sys/fs/cgroup/$2; do [ -f $file ] && cat $file && break; done";

async fn cgroup(fixture: &Fixture, id: &fizz_runtime::RuntimeId, v1: &str, v2: &str) -> String {
    fixture.sh(id, &format!("set -- {v1} {v2}; {CGROUP}")).await
}

/// Whether the machine has version 1 of cgroups, and a kernel that accepts a soft limit there without keeping it, as 7.3 does.
fn kernel_ignores_soft_limits() -> bool {
    let root = Path::new("/sys/fs/cgroup/memory");
    if !root.join("memory.soft_limit_in_bytes").exists() {
        return false;
    }
    let probe = root.join(format!("fizz-soft-limit-{}", process::id()));
    let file = probe.join("memory.soft_limit_in_bytes");
    fs::create_dir(&probe).unwrap();
    let kept = fs::write(&file, "1048576").and_then(|()| fs::read_to_string(&file));
    fs::remove_dir(&probe).unwrap();
    kept.unwrap().trim() != "1048576"
}

#[tokio::test]
async fn memory_and_processes_are_bounded() {
    let fixture = Fixture::new();
    let id = fixture
        .run_with(|request| {
            let limits = &mut request.spec.resources;
            limits.memory_bytes = Some(64 << 20);
            limits.reserved_memory_bytes = Some(32 << 20);
            limits.memory_swap_bytes = Some(64 << 20);
            limits.memory_swappiness = Some(7);
            limits.pids = Some(77);
            limits.shm_bytes = Some(3 << 20);
            limits.oom_score_adj = Some(321);
            limits.oom_kill_disable = true;
        })
        .await;
    assert_eq!(
        cgroup(&fixture, &id, "memory/memory.limit_in_bytes", "memory.max").await,
        "67108864"
    );
    assert_eq!(fixture.inspect_value(&id, "/HostConfig/MemoryReservation").await, 32 << 20);
    if !kernel_ignores_soft_limits() {
        let limit = cgroup(&fixture, &id, "memory/memory.soft_limit_in_bytes", "memory.low").await;
        assert_eq!(limit, "33554432");
    }
    assert_eq!(cgroup(&fixture, &id, "pids/pids.max", "pids.max").await, "77");
    assert_eq!(fixture.sh(&id, "cat /proc/1/oom_score_adj").await, "321");
    assert_eq!(fixture.sh(&id, "df -k /dev/shm | awk 'END{print $2}'").await, "3072");
    assert_eq!(fixture.inspect_value(&id, "/HostConfig/MemorySwap").await, 64 << 20);
    // Version 2 of cgroups has neither of these settings.
    if fixture.try_sh(&id, "test -f /sys/fs/cgroup/memory/memory.swappiness").await.1 == 0 {
        assert_eq!(fixture.inspect_value(&id, "/HostConfig/MemorySwappiness").await, 7);
        assert_eq!(fixture.inspect_value(&id, "/HostConfig/OomKillDisable").await, true);
    }
}

#[tokio::test]
async fn swap_is_unlimited_without_a_limit() {
    let fixture = Fixture::new();
    let id = fixture
        .run_with(|request| {
            let limits = &mut request.spec.resources;
            limits.memory_bytes = Some(64 << 20);
            limits.memory_swap_bytes = Some(-1);
        })
        .await;
    let limit =
        cgroup(&fixture, &id, "memory/memory.memsw.limit_in_bytes", "memory.swap.max").await;
    assert!(limit == "max" || limit.parse::<u64>().unwrap() > 1 << 60, "{limit}");
}

#[tokio::test]
async fn cpu_is_limited() {
    let fixture = Fixture::new();
    let id = fixture
        .run_with(|request| {
            let limits = &mut request.spec.resources;
            limits.nano_cpus = Some(250_000_000);
            limits.cpu_shares = Some(512);
            limits.cpuset = Some("0".to_owned());
        })
        .await;
    let quota = cgroup(&fixture, &id, "cpu/cpu.cfs_quota_us", "cpu.max").await;
    assert!(quota.starts_with("25000"), "{quota}");
    assert_eq!(fixture.inspect_value(&id, "/HostConfig/CpuShares").await, 512);
    assert_eq!(
        fixture.sh(&id, "grep Cpus_allowed_list /proc/self/status | awk '{print $2}'").await,
        "0"
    );
    let id = fixture
        .run_with(|request| {
            request.spec.resources.cpu_period_us = Some(50_000);
            request.spec.resources.cpu_quota_us = Some(20_000);
        })
        .await;
    assert_eq!(fixture.inspect_value(&id, "/HostConfig/CpuPeriod").await, 50_000);
    assert_eq!(fixture.inspect_value(&id, "/HostConfig/CpuQuota").await, 20_000);
}

#[tokio::test]
async fn real_time_scheduling_is_configured_or_refused() {
    let fixture = Fixture::new();
    let request = fixture.request_with(|request| {
        request.spec.resources.cpu_rt_period_us = Some(1_000_000);
        request.spec.resources.cpu_rt_runtime_us = Some(10_000);
    });
    match fixture.runtime.create(&request).await {
        Ok(id) => {
            assert_eq!(fixture.inspect_value(&id, "/HostConfig/CpuRealtimeRuntime").await, 10_000)
        }
        // Most kernels are built without it. The engine then refuses it.
        Err(error) => assert!(error.to_string().to_lowercase().contains("real-time"), "{error}"),
    }
}

#[tokio::test]
async fn ulimits_are_applied() {
    let fixture = Fixture::new();
    let id = fixture
        .run_with(|request| {
            request.spec.resources.ulimits = [
                ("nofile".to_owned(), Ulimit { soft: 111, hard: 222 }),
                ("core".to_owned(), Ulimit { soft: 0, hard: 0 }),
                // Podman has a default for this limit, which root can't set here.
                ("nproc".to_owned(), Ulimit { soft: 512, hard: 512 }),
            ]
            .into();
        })
        .await;
    assert_eq!(
        fixture.sh(&id, "grep 'open files' /proc/1/limits | awk '{print $4, $5}'").await,
        "111 222"
    );
    assert_eq!(
        fixture.sh(&id, "grep 'core file' /proc/1/limits | awk '{print $5, $6}'").await,
        "0 0"
    );
}

#[tokio::test]
async fn devices_have_their_permissions() {
    let fixture = Fixture::new();
    let id = fixture
        .run_with(|request| {
            request.spec.resources.devices = vec![DeviceSpec {
                source: "/dev/loop-control".to_owned(),
                target: "/dev/renamed".to_owned(),
                permissions: "r".to_owned(),
            }];
            if !fixture.is_podman() {
                request.spec.resources.device_cgroup_rules = vec!["c 42:* rmw".to_owned()];
            }
        })
        .await;
    fixture.sh(&id, ": < /dev/renamed").await;
    assert_ne!(fixture.try_sh(&id, ": > /dev/renamed").await.1, 0);
    if fixture.is_podman() {
        let rules = vec!["c 42:* rmw".to_owned()];
        super::expect_unsupported(&fixture, "device_cgroup_rules", |request| {
            request.spec.resources.device_cgroup_rules = rules;
        })
        .await;
    } else if fixture.is_containerd() {
        let rules = fixture.inspect_value(&id, "/spec/linux/resources/devices").await;
        assert!(rules.as_array().unwrap().iter().any(|rule| rule["major"] == 42), "{rules}");
    } else {
        let rules = fixture.inspect_value(&id, "/HostConfig/DeviceCgroupRules").await;
        assert_eq!(rules, json!(["c 42:* rmw"]));
    }
}

#[tokio::test]
async fn device_requests_reach_the_engine() {
    let fixture = Fixture::new();
    let change = |container: &mut CreateContainer| {
        container.spec.resources.device_requests = vec![DeviceRequest {
            driver: Some("acme".to_owned()),
            count: Some(-1),
            device_ids: Vec::new(),
            capabilities: vec!["gpu".to_owned()],
            options: [("a".to_owned(), "b".to_owned())].into(),
        }];
    };
    if fixture.is_podman() || fixture.is_containerd() {
        return super::expect_unsupported(&fixture, "gpus", change).await;
    }
    let id = fixture.runtime.create(&fixture.request_with(change)).await.unwrap();
    let expected = json!([{ "Driver": "acme", "Count": -1, "DeviceIDs": null, "Capabilities": [["gpu"]], "Options": { "a": "b" } }]);
    assert_eq!(fixture.inspect_value(&id, "/HostConfig/DeviceRequests").await, expected);
    // No driver here has such a device, so the container can't start.
    let error = fixture.runtime.start(&id).await.unwrap_err();
    assert!(error.to_string().contains("acme"), "{error}");
}

#[tokio::test]
async fn block_io_is_limited() {
    let fixture = Fixture::new();
    let device = fixture.engine.shell("ls /dev/vda /dev/sda /dev/nvme0n1 2>/dev/null | head -1");
    let rate = |bytes| vec![ByteRate { path: device.clone(), bytes }];
    let operations = |operations| vec![IoRate { path: device.clone(), operations }];
    let id = fixture
        .run_with(|request| {
            request.spec.resources.blkio = Some(BlkioSpec {
                read_bps: rate(1_000_001),
                write_bps: rate(1_000_002),
                read_iops: operations(1003),
                write_iops: operations(1004),
                ..BlkioSpec::default()
            });
        })
        .await;
    for (key, rate) in
        [("ReadBps", 1_000_001), ("WriteBps", 1_000_002), ("ReadIOps", 1003), ("WriteIOps", 1004)]
    {
        if fixture.is_containerd() {
            let pointer = format!(
                "/spec/linux/resources/blockIO/throttle{}Device/0/rate",
                key.replace("IOps", "IOPS")
            );
            assert_eq!(fixture.inspect_value(&id, &pointer).await, rate);
            continue;
        }
        let host_config = fixture.inspect_value(&id, "/HostConfig").await;
        assert_eq!(
            host_config[format!("BlkioDevice{key}")],
            json!([{ "Path": device, "Rate": rate }])
        );
    }
    let limits = cgroup(&fixture, &id, "blkio/blkio.throttle.write_bps_device", "io.max").await;
    assert!(limits.contains("1000002"), "{limits}");
}

#[tokio::test]
async fn the_logging_driver_and_its_options_are_applied() {
    let fixture = Fixture::new();
    let id = fixture
        .run_with(|request| {
            let options =
                [("max-size".to_owned(), "1m".to_owned()), ("max-file".to_owned(), "2".to_owned())]
                    .into();
            request.spec.logging =
                Some(LoggingSpec { driver: Some("json-file".to_owned()), options });
        })
        .await;
    if fixture.is_podman() {
        // Podman reports the limit in its own API, and keeps one file.
        return assert_eq!(fixture.inspect_libpod(&id, "/HostConfig/LogConfig/Size"), "1MB");
    }
    if fixture.is_containerd() {
        let expected = json!({ "kept": true, "bytes_max": 1 << 20, "files_max": 2 });
        return assert_eq!(fixture.inspect_value(&id, "/fizz/log").await, expected);
    }
    let expected = json!({ "Type": "json-file", "Config": { "max-file": "2", "max-size": "1m" } });
    assert_eq!(fixture.inspect_value(&id, "/HostConfig/LogConfig").await, expected);
}

#[tokio::test]
async fn a_log_is_rotated_by_default() {
    let fixture = Fixture::new();
    let id = fixture.run(&fixture.request("web")).await;
    if fixture.is_podman() {
        // Podman's own configuration decides.
        return assert_ne!(fixture.inspect_libpod(&id, "/HostConfig/LogConfig/Size"), "20MB");
    }
    if fixture.is_containerd() {
        let expected = json!({ "kept": true, "bytes_max": 20 << 20, "files_max": 5 });
        return assert_eq!(fixture.inspect_value(&id, "/fizz/log").await, expected);
    }
    let expected = json!({ "max-file": "5", "max-size": "20m" });
    assert_eq!(fixture.inspect_value(&id, "/HostConfig/LogConfig/Config").await, expected);
    let helper = format!("name=fizz-log-options-{}", fixture.node);
    assert_eq!(fixture.engine.docker(&["ps", "-aq", "--filter", &helper]), "");
}

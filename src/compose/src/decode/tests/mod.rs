//! Tests of decoding valid projects.

mod invalid_values;

use std::{net::IpAddr, sync::Arc};

use fizz_model::{
    Millis,
    spec::{
        CommandLine, Dependency, DependencyCondition, DeployMode, DeviceRequest, FailureAction,
        HealthTest, MountKind, NamespaceMode, NetworkMode, Protocol, PublishedPorts, PullPolicy,
        RestartCondition, RestartSpec, Ulimit, UpdateOrder, UpdateSpec,
    },
};
use serde_json::{Value, json};

use super::*;
use crate::{
    json::{from_tree, to_tree},
    load::load,
    request::LoadRequest,
};

fn decode_project(root: &Value) -> Result<ProjectSpec, String> {
    let mut problems = Problems::default();
    project(&to_tree(root), &mut problems).ok_or_else(|| problems.to_string())
}

/// Decodes a project with the service `web`, a second service `db`, and one resource of each kind. Returns `web`.
fn decode_web(mut service: Value) -> Result<ServiceSpec, String> {
    if service.get("image").is_none() && service.get("build").is_none() {
        service["image"] = json!("app");
    }
    let root = json!({
        "name": "p",
        "services": {"web": service, "db": {"image": "db"}},
        "networks": {"net": {"name": "p_net"}},
        "volumes": {"vol": {"name": "p_vol"}},
        "configs": {"conf": {"content": "x"}},
        "secrets": {"key": {"environment": "KEY"}},
    });
    let web = decode_project(&root)?.services.remove(&"web".parse().unwrap()).unwrap();
    Ok(Arc::unwrap_or_clone(web))
}

#[test]
fn missing_and_null_values_get_the_defaults() {
    let spec = decode_web(json!({"command": null, "healthcheck": null, "isolation": ""})).unwrap();
    assert_eq!(spec, decode_web(json!({})).unwrap());
    assert_eq!(spec.container.image, "app");
    assert_eq!(spec.container.command, CommandLine::Image);
    assert_eq!(spec.container.health, None);
    let mut deploy = fizz_model::spec::DeploySpec::default();
    deploy.update.order = UpdateOrder::StartFirstIfIndependent;
    deploy.rollback.order = UpdateOrder::StartFirstIfIndependent;
    assert_eq!(spec.deploy, deploy);
    assert!(spec.attach && !spec.has_build);
    assert_eq!(spec.pull, PullPolicy::Missing);
}

#[test]
fn a_built_service_has_the_default_image_name() {
    let spec = decode_web(json!({"build": {"context": "/src"}})).unwrap();
    assert_eq!((spec.container.image.as_str(), spec.has_build), ("p-web", true));
}

#[test]
fn an_empty_command_overrides_that_of_the_image() {
    let spec = decode_web(json!({"command": [], "entrypoint": ["/run", "a b"]})).unwrap();
    assert_eq!(spec.container.command, CommandLine::Words(Vec::new()));
    assert_eq!(spec.container.entrypoint, CommandLine::Words(vec!["/run".into(), "a b".into()]));
}

#[test]
fn a_published_port_can_be_a_range_or_any_port() {
    for (published, expected) in [
        (json!("8080"), PublishedPorts::One(8080)),
        (json!(8080), PublishedPorts::One(8080)),
        (json!("8080-8090"), PublishedPorts::Range(8080, 8090)),
        (json!("0"), PublishedPorts::Any),
        (json!(null), PublishedPorts::Any),
    ] {
        let spec = decode_web(json!({"ports": [{
            "target": 53, "published": published, "protocol": "udp", "mode": "host",
            "host_ip": "::1", "name": "dns", "app_protocol": "dns",
        }]}))
        .unwrap();
        let port = &spec.container.ports[0];
        assert_eq!(port.published, expected);
        assert_eq!((port.target, port.protocol, port.host_mode), (53, Protocol::Udp, true));
        assert_eq!(port.host_ip, "::1".parse::<IpAddr>().ok());
    }
}

#[test]
fn quantities_are_decoded_exactly() {
    let spec = decode_web(json!({
        "cpus": 0.1, "mem_limit": "536870912", "memswap_limit": "-1", "pids_limit": -1,
        "shm_size": "64k", "mem_swappiness": "0", "stop_grace_period": "1m30s",
        "deploy": {"resources": {
            "limits": {"cpus": "0.1"}, "reservations": {"cpus": 0.0001, "memory": "1024"},
        }},
    }))
    .unwrap();
    let resources = spec.container.resources;
    assert_eq!(resources.nano_cpus, Some(100_000_000));
    assert_eq!(resources.reserved_nano_cpus, Some(100_000));
    assert_eq!(resources.memory_bytes, Some(512 << 20));
    assert_eq!(resources.reserved_memory_bytes, Some(1024));
    assert_eq!(resources.memory_swap_bytes, Some(-1));
    assert_eq!(resources.memory_swappiness, Some(0));
    assert_eq!((resources.pids, resources.shm_bytes), (Some(-1), Some(65536)));
    assert_eq!(spec.container.stop_grace, Some(Millis(90_000)));
}

#[test]
fn a_ulimit_has_one_or_two_values() {
    let spec = decode_web(json!({"ulimits": {
        "nproc": 65535, "nofile": {"soft": 20, "hard": 40}, "memlock": {"soft": -1, "hard": -1},
    }}))
    .unwrap();
    let expected = [("memlock", -1, -1), ("nofile", 20, 40), ("nproc", 65535, 65535)]
        .map(|(name, soft, hard)| (name.to_owned(), Ulimit { soft, hard }));
    assert_eq!(spec.container.resources.ulimits, expected.into());
}

#[test]
fn the_restart_policy_of_deploy_has_priority() {
    let spec = |service| decode_web(service).unwrap().deploy.restart;
    let defaults = RestartSpec::default();
    for (text, condition, attempts_max) in [
        ("no", RestartCondition::Never, None),
        ("always", RestartCondition::Always, None),
        ("unless-stopped", RestartCondition::Always, None),
        ("on-failure", RestartCondition::OnFailure, None),
        ("on-failure:5", RestartCondition::OnFailure, Some(5)),
        ("", RestartCondition::Unset, None),
    ] {
        let unless_stopped = text == "unless-stopped";
        let expected = RestartSpec { condition, attempts_max, unless_stopped, ..defaults };
        assert_eq!(spec(json!({"restart": text})), expected, "{text}");
    }
    let policy = json!({
        "condition": "on-failure", "delay": "2s", "max_attempts": 3, "window": "1m",
    });
    let expected = RestartSpec {
        condition: RestartCondition::OnFailure,
        delay: Some(Millis(2000)),
        attempts_max: Some(3),
        window: Some(Millis(60_000)),
        unless_stopped: false,
    };
    let with_both = json!({"restart": "always", "deploy": {"restart_policy": policy}});
    assert_eq!(spec(with_both), expected);
    let with_empty_policy = spec(json!({"restart": "no", "deploy": {"restart_policy": {}}}));
    assert_eq!(with_empty_policy.condition, RestartCondition::Always);
}

#[test]
fn update_settings_have_the_defaults_of_the_specification() {
    let spec = decode_web(json!({"deploy": {
        "update_config": {
            "parallelism": 0, "delay": "10s", "failure_action": "rollback", "monitor": "1m0s",
            "max_failure_ratio": 0.3, "order": "start-first",
        },
        "rollback_config": {},
    }}))
    .unwrap();
    let expected = UpdateSpec {
        parallelism: 0,
        delay: Millis(10_000),
        failure_action: FailureAction::Rollback,
        monitor: Millis(60_000),
        failure_ratio_max_ppm: 300_000,
        order: UpdateOrder::StartFirst,
    };
    assert_eq!(spec.deploy.update, expected);
    let order = UpdateOrder::StartFirstIfIndependent;
    assert_eq!(spec.deploy.rollback, UpdateSpec { order, ..UpdateSpec::default() });
}

#[test]
fn deploy_modes_are_decoded() {
    for (service, mode) in [
        (json!({"scale": 3}), DeployMode::Replicated(3)),
        (json!({"scale": 0, "deploy": {"replicas": 0}}), DeployMode::Replicated(0)),
        (json!({"deploy": {"mode": "global"}}), DeployMode::Global),
        (
            json!({"deploy": {"mode": "replicated-job", "replicas": 2}}),
            DeployMode::ReplicatedJob(2),
        ),
        (json!({"deploy": {"mode": "global-job"}}), DeployMode::GlobalJob),
        (json!({"deploy": {"mode": "global"}, "x-fizz": {"job": {}}}), DeployMode::GlobalJob),
        (json!({"deploy": {"mode": "global"}, "x-fizz": {"job": null}}), DeployMode::Global),
    ] {
        assert_eq!(decode_web(service.clone()).unwrap().deploy.mode, mode, "{service}");
    }
}

#[test]
fn pull_policies_are_decoded() {
    for (service, policy) in [
        (json!({"pull_policy": "always"}), PullPolicy::Always),
        (json!({"pull_policy": "if_not_present"}), PullPolicy::Missing),
        (json!({"pull_policy": "never"}), PullPolicy::Never),
        (json!({"pull_policy": "build"}), PullPolicy::Build),
        (json!({"pull_policy": "daily"}), PullPolicy::OlderThanSeconds(86_400)),
        (json!({"pull_policy": "weekly"}), PullPolicy::OlderThanSeconds(604_800)),
        (json!({"pull_policy": "every_2d"}), PullPolicy::OlderThanSeconds(172_800)),
        (
            json!({"pull_policy": "refresh", "pull_refresh_after": "12h"}),
            PullPolicy::OlderThanSeconds(43_200),
        ),
    ] {
        assert_eq!(decode_web(service.clone()).unwrap().pull, policy, "{service}");
    }
}

#[test]
fn health_checks_are_decoded() {
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
    for (check, test) in [
        (json!({"test": ["NONE"]}), Some(HealthTest::Disabled)),
        (json!({"disable": true, "test": ["CMD", "a"]}), Some(HealthTest::Disabled)),
        (json!({"test": ["CMD", "a", "b"]}), Some(HealthTest::Command(words(&["a", "b"])))),
        (json!({"test": ["CMD-SHELL", "a || b"]}), Some(HealthTest::Shell("a || b".into()))),
        (
            json!({"test": ["CMD-SHELL", "test $0 /tmp", "-d", "shop"]}),
            Some(HealthTest::Command(words(&["/bin/sh", "-c", "test $0 /tmp", "-d", "shop"]))),
        ),
        (json!({"test": "a || b"}), Some(HealthTest::Shell("a || b".into()))),
        (json!({"interval": "1s"}), None),
    ] {
        let health =
            decode_web(json!({"healthcheck": check.clone()})).unwrap().container.health.unwrap();
        assert_eq!(health.test, test, "{check}");
    }
    let timings = json!({
        "interval": "10s", "timeout": "0s", "retries": 0, "start_period": "1m", "start_interval": "2s",
    });
    let health = decode_web(json!({"healthcheck": timings})).unwrap().container.health.unwrap();
    assert_eq!((health.interval, health.timeout), (Some(Millis(10_000)), None));
    assert_eq!((health.retries, health.start_interval), (None, Some(Millis(2000))));
}

#[test]
fn network_modes_and_namespaces_are_decoded() {
    let network = |mode: &str| decode_web(json!({"network_mode": mode})).unwrap().container.network;
    assert_eq!(network("none"), NetworkMode::None);
    assert_eq!(network("host"), NetworkMode::Host);
    assert_eq!(network("bridge"), NetworkMode::Bridge);
    assert_eq!(network("service:db"), NetworkMode::Service("db".parse().unwrap()));
    assert_eq!(network("container:abc"), NetworkMode::Container("abc".into()));
    assert_eq!(network("other"), NetworkMode::Named("other".into()));
    let spec = decode_web(json!({
        "ipc": "shareable", "pid": "service:db", "uts": "host",
        "networks": {"net": null},
    }))
    .unwrap();
    let security = spec.container.security;
    assert_eq!(security.ipc, Some(NamespaceMode::Other("shareable".into())));
    assert_eq!(security.pid, Some(NamespaceMode::Service("db".parse().unwrap())));
    assert!(security.uts_host);
    let NetworkMode::Networks(networks) = spec.container.network else { panic!("no networks") };
    assert_eq!(networks.into_keys().collect::<Vec<_>>(), ["net"]);
}

#[test]
fn configs_and_secrets_have_default_targets() {
    let spec = decode_web(json!({
        "configs": [{"source": "conf"}, {"source": "conf", "target": "etc/c", "mode": 288}],
        "secrets": [
            {"source": "key"},
            {"source": "key", "target": "k", "uid": "103", "gid": "104", "mode": "0440"},
            {"source": "key", "target": "/etc/k"},
        ],
    }))
    .unwrap();
    let container = spec.container;
    let targets = |files: &[fizz_model::spec::FileMount]| {
        files.iter().map(|mount| mount.target.clone()).collect::<Vec<_>>()
    };
    assert_eq!(targets(&container.configs), ["/conf", "/etc/c"]);
    assert_eq!(container.configs[1].mode, Some(0o440));
    assert_eq!(targets(&container.secrets), ["/run/secrets/key", "/run/secrets/k", "/etc/k"]);
    let file = &container.secrets[1];
    assert_eq!((file.uid, file.gid, file.mode), (Some(103), Some(104), Some(0o440)));
}

#[test]
fn all_types_of_mounts_are_decoded() {
    let spec = decode_web(json!({"volumes": [
        {"type": "volume", "source": "vol", "target": "/a", "volume": {"nocopy": true, "subpath": "s"}},
        {"type": "volume", "target": "/b", "read_only": true, "volume": {}},
        {"type": "bind", "source": "/src", "target": "/c", "bind": {}},
        {"type": "bind", "source": "/src", "target": "/d",
         "bind": {"create_host_path": false, "propagation": "rslave", "selinux": "Z"}},
        {"type": "tmpfs", "target": "/e", "tmpfs": {"size": "10000", "mode": "1777"}},
        {"type": "image", "source": "alpine", "target": "/f", "image": {"subpath": "/foo"}},
    ], "tmpfs": ["/g:size=64m,mode=1777", "/h"]}))
    .unwrap();
    let mounts = spec.container.mounts;
    let no_copy = |name: Option<&str>, no_copy, subpath: Option<&str>| MountKind::Volume {
        name: name.map(str::to_owned),
        no_copy,
        subpath: subpath.map(str::to_owned),
        labels: BTreeMap::new(),
    };
    assert_eq!(mounts[0].kind, no_copy(Some("vol"), true, Some("s")));
    assert_eq!(mounts[1].kind, no_copy(None, false, None));
    assert!(mounts[1].read_only);
    let MountKind::Bind(bind) = &mounts[2].kind else { panic!("no bind") };
    assert!(bind.create_host_path);
    let MountKind::Bind(bind) = &mounts[3].kind else { panic!("no bind") };
    assert_eq!((bind.create_host_path, bind.selinux), (false, Some('Z')));
    let tmpfs = MountKind::Tmpfs { size_bytes: Some(10_000), mode: Some(0o1777) };
    assert_eq!(mounts[4].kind, tmpfs);
    let image = MountKind::Image { image: "alpine".into(), subpath: Some("/foo".into()) };
    assert_eq!(mounts[5].kind, image);
    let expected = [("/g", "size=64m,mode=1777"), ("/h", "")];
    assert_eq!(spec.container.tmpfs, expected.map(|(a, b)| (a.to_owned(), b.to_owned())));
}

#[test]
fn devices_are_requested_by_path_name_or_capability() {
    let spec = decode_web(json!({
        "devices": [
            {"source": "/dev/fuse", "target": "/dev/fuse", "permissions": "rw"},
            {"source": "vendor.com/gpu=0", "target": "vendor.com/gpu=0", "permissions": "rwm"},
        ],
        "gpus": [{"driver": "nvidia", "count": "all"}],
        "deploy": {"resources": {"reservations": {"devices": [
            {"capabilities": ["tpu"], "device_ids": ["0"], "options": {"a": "b"}},
        ]}}},
    }))
    .unwrap();
    let resources = spec.container.resources;
    assert_eq!(
        (resources.devices[0].target.as_str(), resources.devices[0].permissions.as_str()),
        ("/dev/fuse", "rw")
    );
    assert_eq!(resources.devices[1].target, "");
    let gpu = DeviceRequest {
        driver: Some("nvidia".into()),
        count: Some(-1),
        device_ids: Vec::new(),
        capabilities: vec!["gpu".into()],
        options: BTreeMap::new(),
    };
    let tpu = DeviceRequest {
        driver: None,
        count: None,
        device_ids: vec!["0".into()],
        capabilities: vec!["tpu".into()],
        options: [("a".to_owned(), "b".to_owned())].into(),
    };
    assert_eq!(resources.device_requests, [gpu, tpu]);
}

#[test]
fn hosts_and_links_are_decoded() {
    let spec = decode_web(json!({
        "extra_hosts": ["a=1.2.3.4", "b=host-gateway", "c=::1", "d:5.6.7.8", "e=[::2]"],
        "links": ["db", "db:database"],
        "external_links": ["redis_1", "other_db_1:mysql"],
        "volumes_from": ["db:ro", "container:x"],
    }))
    .unwrap();
    let pairs = |list: &[(&str, &str)]| {
        list.iter().map(|(a, b)| ((*a).to_owned(), (*b).to_owned())).collect::<Vec<_>>()
    };
    let hosts =
        [("a", "1.2.3.4"), ("b", "host-gateway"), ("c", "::1"), ("d", "5.6.7.8"), ("e", "::2")];
    assert_eq!(spec.container.extra_hosts, pairs(&hosts));
    let aliases: Vec<&str> = spec.container.links.iter().map(|(_, text)| text.as_str()).collect();
    assert_eq!(aliases, ["db", "database"]);
    let external = [("redis_1", "redis_1"), ("other_db_1", "mysql")];
    assert_eq!(spec.container.external_links, pairs(&external));
    assert_eq!(spec.container.volumes_from, ["service:db:ro", "container:x"]);
}

#[test]
fn an_optional_dependency_may_be_missing() {
    let spec = decode_web(json!({"depends_on": {
        "db": {"condition": "service_healthy", "required": true, "restart": true},
        "cache": {"condition": "service_completed_successfully", "required": false},
    }}))
    .unwrap();
    let db = Dependency { condition: DependencyCondition::Healthy, restart: true, required: true };
    let cache =
        Dependency { condition: DependencyCondition::Completed, restart: false, required: false };
    let expected = [("cache", cache), ("db", db)]
        .map(|(name, dependency)| (name.parse().unwrap(), dependency));
    assert_eq!(spec.depends_on, expected.into());
}

#[test]
fn resources_are_decoded() {
    let project = decode_project(&json!({
        "name": "p",
        "networks": {
            "a": {"name": "real", "internal": true, "driver_opts": {"mtu": 1400}, "ipam": {
                "driver": "default",
                "config": [{"subnet": "10.1.0.0/24", "gateway": "10.1.0.1", "ip_range": "10.1.0.0/25",
                            "aux_addresses": {"h": "10.1.0.9"}}],
            }},
            "b": {"external": true},
        },
        "volumes": {"v": null, "w": {"driver": "nfs", "labels": {"l": ""}}},
        "configs": {"text": {"content": "a"}, "bytes": {"x-fizz-content-base64": "/wAB"}},
        "secrets": {"s": {"name": "real", "file": "/s"}},
    }))
    .unwrap();
    let network = &project.networks["a"];
    assert_eq!((network.name.as_str(), network.internal), ("real", true));
    assert_eq!(network.driver_options["mtu"], "1400");
    let pool = &network.ipam.pools[0];
    assert_eq!(
        (pool.gateway.as_deref(), pool.reserved["h"].as_str()),
        (Some("10.1.0.1"), "10.1.0.9")
    );
    assert_eq!((project.networks["b"].name.as_str(), project.networks["b"].external), ("b", true));
    assert_eq!(project.volumes["v"].name, "p_v");
    assert_eq!(project.volumes["w"].driver.as_deref(), Some("nfs"));
    assert_eq!(project.configs["text"].content.as_deref(), Some(&b"a"[..]));
    assert_eq!(project.configs["bytes"].content.as_deref(), Some(&[0xff, 0, 1][..]));
    assert_eq!(project.secrets["s"].name, "real");
}

#[test]
fn decoding_never_panics() {
    for value in
        [json!(null), json!(true), json!(-1), json!(1e300), json!("é:é/é=é-é"), json!([[]])]
    {
        for key in crate::support::keys().into_keys() {
            let root = key.rsplit('.').fold(value.clone(), |value, step| {
                step.strip_suffix("[]")
                    .map_or_else(|| json!({step: value}), |name| json!({name: [value]}))
            });
            let mut root = if root.is_object() { root } else { json!({}) };
            root["name"] = json!("p");
            let _ = decode_project(&root);
        }
    }
}

#[test]
fn a_model_decodes_the_same_from_yaml_and_from_json() {
    let text = "
name: shop
services:
  web:
    image: web
    cpus: 0.1
    ports: ['127.0.0.1:8080:80', '53:53/udp']
    blkio_config: {weight_device: [{path: /dev/sda, weight: 400}]}
    extra_hosts: ['a:1.2.3.4', 'b:::1']
    ulimits: {nofile: {soft: 20, hard: 40}, nproc: 65535}
    deploy: {update_config: {max_failure_ratio: 0.3, delay: 90s}}
    mem_limit: 50M
    gpus: all
    configs: [conf]
    secrets: [{source: key, mode: 0440}]
    volumes: ['data:/data', './src:/src:ro']
    x-fizz: {health: {http: {port: 80}}, placement: {affinity: [db]}}
  db:
    image: db
    healthcheck: {test: ready, interval: 1m30s}
    volumes: [{type: tmpfs, target: /t, tmpfs: {size: 1m, mode: 0o1777}}]
volumes: {data: }
configs: {conf: {file: ./conf}}
secrets: {key: {environment: KEY}}
";
    let files = [("/w/compose.yaml", text), ("/w/conf", "a: b")];
    let files = files.map(|(path, text)| (path.into(), text.as_bytes().to_vec()));
    let files = crate::files::MemoryFiles(files.into());
    let request = LoadRequest {
        working_dir: "/w".into(),
        environment: [("KEY".to_owned(), "secret".to_owned())].into(),
        ..LoadRequest::default()
    };
    let mut loaded = load(&request, &files).unwrap_or_else(|problems| panic!("{problems}"));
    let mut problems = loaded.problems;
    inline_config_contents(&mut loaded.model, &files, &loaded.content_variables, &mut problems);
    let secrets = secret_values(&loaded.model, &files, &loaded.content_variables, &mut problems);
    let project_spec =
        project(&loaded.model, &mut problems).unwrap_or_else(|| panic!("{problems}"));
    assert_eq!(Ok(&project_spec), decode_project(&from_tree(&loaded.model)).as_ref());

    assert_eq!(secrets, [("key".to_owned(), b"secret".to_vec())].into());
    assert_eq!(project_spec.configs["conf"].content.as_deref(), Some(&b"a: b"[..]));
    let web = &project_spec.services[&"web".parse().unwrap()];
    assert_eq!(web.container.resources.nano_cpus, Some(100_000_000));
    assert_eq!(web.container.resources.memory_bytes, Some(50 << 20));
    assert_eq!(web.container.resources.blkio.as_ref().unwrap().weight_device[0].weight, 400);
    assert_eq!(web.container.ports[0].published, PublishedPorts::One(8080));
    assert_eq!(web.container.extra_hosts[1], ("b".to_owned(), "::1".to_owned()));
    assert_eq!(web.container.secrets[0].mode, Some(0o440));
    assert_eq!(web.deploy.update.failure_ratio_max_ppm, 300_000);
    let tmpfs = MountKind::Tmpfs { size_bytes: Some(1 << 20), mode: Some(0o1777) };
    assert_eq!(project_spec.services[&"db".parse().unwrap()].container.mounts[0].kind, tmpfs);
}

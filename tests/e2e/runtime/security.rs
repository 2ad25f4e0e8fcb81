//! Capabilities, privileges and namespaces, as seen in the container.

use std::path::Path;

use fizz_model::spec::NamespaceMode;

use crate::harness::{Fixture, command_line};

/// Bits of the capabilities `CAP_NET_ADMIN` and `CAP_CHOWN`.
const NET_ADMIN: u64 = 1 << 12;
const CHOWN: u64 = 1;

/// The bounding set of a container's first process.
async fn capabilities(fixture: &Fixture, id: &fizz_runtime::RuntimeId) -> u64 {
    let bits = fixture.sh(id, "grep CapBnd /proc/1/status | awk '{print $2}'").await;
    u64::from_str_radix(&bits, 16).unwrap()
}

#[tokio::test]
async fn capabilities_are_added_and_dropped() {
    let fixture = Fixture::new();
    let default_id = fixture.run(&fixture.request("web")).await;
    let bits = capabilities(&fixture, &default_id).await;
    assert!(bits & NET_ADMIN == 0 && bits & CHOWN != 0, "{bits:x}");
    let id = fixture
        .run_with(|request| {
            request.spec.security.cap_add = vec!["NET_ADMIN".to_owned()];
            request.spec.security.cap_drop = vec!["CHOWN".to_owned()];
        })
        .await;
    let bits = capabilities(&fixture, &id).await;
    assert!(bits & NET_ADMIN != 0 && bits & CHOWN == 0, "{bits:x}");
}

#[tokio::test]
async fn a_privileged_container_has_more_capabilities() {
    let fixture = Fixture::new();
    let request = fixture.request_with(|request| request.spec.security.privileged = true);
    let id = fixture.runtime.create(&request).await.unwrap();
    if !fixture.is_containerd() {
        assert_eq!(fixture.inspect_value(&id, "/HostConfig/Privileged").await, true);
    }
    // If the engine itself lacks a capability, the container can't start.
    match fixture.runtime.start(&id).await {
        Ok(()) => assert!(capabilities(&fixture, &id).await & NET_ADMIN != 0),
        Err(error) => assert!(error.to_string().contains("start container"), "{error}"),
    }
}

#[tokio::test]
async fn a_read_only_root_file_system_has_writable_tmpfs_mounts() {
    let fixture = Fixture::new();
    let id = fixture
        .run_with(|request| {
            request.spec.security.read_only = true;
            request.spec.tmpfs = vec![("/scratch".to_owned(), "size=1m,mode=1700".to_owned())];
        })
        .await;
    assert_ne!(fixture.try_sh(&id, "echo x > /x").await.1, 0);
    fixture.sh(&id, "echo x > /scratch/x").await;
    assert_eq!(
        fixture.sh(&id, "df -k /scratch | awk 'END{print $2}'; stat -c %a /scratch").await,
        "1024\n1700"
    );
}

#[tokio::test]
async fn system_calls_are_filtered_unless_the_service_turns_that_off() {
    let fixture = Fixture::new();
    let filters = "awk '/^Seccomp:/ {print $2}' /proc/1/status /proc/self/status";
    let id = fixture.run(&fixture.request("web")).await;
    assert_eq!(fixture.sh(&id, filters).await, "2\n2");
    // A user namespace needs no capability, so only the filter prevents it. Podman's profile allows it.
    assert_eq!(fixture.try_sh(&id, "unshare -U true").await.1 == 0, fixture.is_podman());
    let unconfined = vec!["seccomp=unconfined".to_owned()];
    let id = fixture.run_with(|request| request.spec.security.options = unconfined).await;
    fixture.sh(&id, "unshare -U true").await;
}

#[tokio::test]
async fn security_options_are_applied() {
    let fixture = Fixture::new();
    let profile = fixture.engine.dir().join(format!("{}-seccomp.json", fixture.project));
    let rules = r#"{ "defaultAction": "SCMP_ACT_ALLOW",
        "syscalls": [{ "names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO" }] }"#;
    std::fs::write(&profile, rules).unwrap();
    let id = fixture
        .run_with(|request| {
            request.spec.security.options = vec![
                "no-new-privileges:true".to_owned(),
                format!("seccomp:{}", profile.display()),
                "systempaths=unconfined".to_owned(),
            ];
        })
        .await;
    assert_eq!(fixture.sh(&id, "grep NoNewPrivs /proc/1/status | awk '{print $2}'").await, "1");
    assert_ne!(fixture.try_sh(&id, "mkdir /tmp/x").await.1, 0);
    if fixture.is_podman() || fixture.is_containerd() {
        assert_eq!(fixture.sh(&id, "grep -c ' /proc/[a-z]' /proc/mounts || true").await, "0");
    } else {
        assert_eq!(
            fixture.inspect_value(&id, "/HostConfig/MaskedPaths").await,
            serde_json::json!([])
        );
    }
    let missing = fixture.request_with(|request| {
        request.spec.security.options = vec!["seccomp=/nowhere.json".to_owned()]
    });
    let error = fixture.runtime.create(&missing).await.unwrap_err();
    assert!(error.to_string().contains("/nowhere.json"), "{error}");
}

#[tokio::test]
async fn sysctls_apply_to_the_container_only() {
    let fixture = Fixture::new();
    let id = fixture
        .run_with(|request| {
            request.spec.security.sysctls =
                [("net.ipv4.ip_default_ttl".to_owned(), "44".to_owned())].into();
        })
        .await;
    assert_eq!(fixture.sh(&id, "cat /proc/sys/net/ipv4/ip_default_ttl").await, "44");
}

#[tokio::test]
async fn namespaces_are_shared_as_configured() {
    let fixture = Fixture::new();
    let mut first = fixture.request("db");
    first.spec.security.ipc = Some(NamespaceMode::Other("shareable".to_owned()));
    let first_id = fixture.run(&first).await;
    let id = fixture
        .run_with(|request| {
            request.service_containers = [("db".parse().unwrap(), first_id.clone())].into();
            request.spec.security.ipc = Some(NamespaceMode::Service("db".parse().unwrap()));
            request.spec.security.pid = Some(NamespaceMode::Container(first.name.to_string()));
        })
        .await;
    for namespace in ["ipc", "pid"] {
        let command = format!("readlink /proc/self/ns/{namespace}");
        assert_eq!(fixture.sh(&id, &command).await, fixture.sh(&first_id, &command).await);
    }
    let id = fixture
        .run_with(|request| {
            request.spec.security.pid = Some(NamespaceMode::Host);
            request.spec.security.ipc = Some(NamespaceMode::Host);
            request.spec.security.uts_host = true;
            request.spec.security.cgroup = (!fixture.is_podman()).then(|| "host".to_owned());
        })
        .await;
    for namespace in ["pid", "ipc", "uts"] {
        let command = format!("readlink /proc/self/ns/{namespace}");
        assert_eq!(fixture.sh(&id, &command).await, fixture.engine.shell(&command), "{namespace}");
    }
    // With Podman, the mode follows from the machine: see the next test.
    let print_namespace = "readlink /proc/self/ns/cgroup";
    if !fixture.is_podman() {
        assert_eq!(fixture.sh(&id, print_namespace).await, fixture.engine.shell(print_namespace));
    }
    let unknown_service = fixture.request_with(|request| {
        request.spec.security.pid = Some(NamespaceMode::Service("nobody".parse().unwrap()))
    });
    assert!(
        fixture.runtime.create(&unknown_service).await.unwrap_err().to_string().contains("nobody")
    );
}

#[tokio::test]
async fn the_cgroup_namespace_and_the_parent_cgroup_are_applied() {
    let fixture = Fixture::new();
    // Below the engine's own cgroup, so that it is removed with it.
    let parent = format!("/{}/parent", fixture.engine.dir().file_name().unwrap().to_str().unwrap());
    // Podman uses the machine's default: a private cgroup namespace under version 2, and the host's under version 1.
    let is_private = !fixture.is_podman() || !Path::new("/sys/fs/cgroup/memory").exists();
    let mode = |is_private| if is_private { "private" } else { "host" };
    if fixture.is_podman() {
        let other = Some(mode(!is_private).to_owned());
        super::expect_unsupported(&fixture, "cgroup", |request| {
            request.spec.security.cgroup = other
        })
        .await;
    }
    let id = fixture
        .run_with(|request| {
            request.spec.security.cgroup = Some(mode(is_private).to_owned());
            request.spec.security.cgroup_parent = Some(parent.clone());
        })
        .await;
    let pid = fixture.inspect_value(&id, "/State/Pid").await;
    let cgroups = fixture.engine.shell(&format!("cat /proc/{pid}/cgroup"));
    assert!(cgroups.contains("/parent/"), "{cgroups}");
    let print_namespace = "readlink /proc/self/ns/cgroup";
    assert_eq!(
        fixture.sh(&id, print_namespace).await != fixture.engine.shell(print_namespace),
        is_private
    );
}

#[tokio::test]
async fn unknown_modes_are_refused() {
    let fixture = Fixture::new();
    let isolated = fixture
        .request_with(|request| request.spec.security.isolation = Some("default".to_owned()));
    fixture.runtime.create(&isolated).await.unwrap();
    for change in [
        |security: &mut fizz_model::spec::Security| security.isolation = Some("vault".to_owned()),
        |security: &mut fizz_model::spec::Security| security.isolation = Some("hyperv".to_owned()),
        |security: &mut fizz_model::spec::Security| security.cgroup = Some("both".to_owned()),
        |security: &mut fizz_model::spec::Security| security.userns = Some("vault".to_owned()),
    ] {
        let request = fixture.request_with(|request| change(&mut request.spec.security));
        assert!(fixture.runtime.create(&request).await.is_err(), "{:?}", request.spec.security);
    }
    let host =
        fixture.request_with(|request| request.spec.security.userns = Some("host".to_owned()));
    let id = fixture.run(&host).await;
    let print_namespace = "readlink /proc/self/ns/user";
    assert_eq!(fixture.sh(&id, print_namespace).await, fixture.engine.shell(print_namespace));
}

#[tokio::test]
async fn storage_options_reach_the_engine_or_are_refused() {
    let fixture = Fixture::new();
    let request = fixture.request_with(|request| {
        request.spec.storage_options = [("size".to_owned(), "1G".to_owned())].into();
        request.spec.command = command_line(&["true"]);
    });
    match fixture.runtime.create(&request).await {
        Ok(id) => assert_eq!(fixture.inspect_value(&id, "/HostConfig/StorageOpt/size").await, "1G"),
        // Only some storage drivers support them.
        Err(error) => assert!(
            error.to_string().contains("storage-opt")
                || error.to_string().contains("`storage_opt`"),
            "{error}"
        ),
    }
}

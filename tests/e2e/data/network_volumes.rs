//! NFS and CIFS volumes whose servers are away, hang and return. The servers are NFS-Ganesha and Samba.
//!
//! Many kernels of test machines have neither file system. So the volumes have the option `bind`, with which the kernel
//! ignores the type and mounts a directory of the node. Everything before the mount is as without it.

use std::{fs, process::Stdio};

use serde_json::{Value, json};

use crate::{
    cluster::{TempFile, nodes::Nodes},
    harness::EngineKind,
};

/// Starts Ganesha on a port that clients know only from their options or from rpcbind.
const START_NFS: &str = r#"
cat > /run/files/ganesha.conf <<END
NFS_CORE_PARAM { Protocols = 3, 4; NFS_Port = 12049; Enable_NLM = false; Enable_RQUOTA = false; }
NFSV4 { Graceless = true; RecoveryRoot = /run/files; }
END
rpcbind
ganesha.nfsd -f /run/files/ganesha.conf -L /run/files/ganesha.log -p /run/files/ganesha.pid
"#;

/// Starts Samba, which needs a newer dialect than those that Fizz offers.
const START_SAMBA: &str = r#"
printf '[global]\nsmb ports = 445\nserver min protocol = SMB3_11\n' > /run/files/smb.conf
for key in 'private dir' 'lock directory' 'state directory' 'cache directory' 'pid directory' 'ncalrpc dir'; do
  echo "$key = /run/files/samba" >> /run/files/smb.conf
done
smbd -s /run/files/smb.conf -l /run/files
"#;

/// A project with one service for each volume.
fn compose_file(volumes: &[(&str, &str, &str)]) -> TempFile {
    let mut project = json!({"name": "shop"});
    for (name, kind, options) in volumes {
        project["services"][name] = json!({
            "image": "busybox", "command": ["sleep", "3600"], "network_mode": "none",
            "stop_grace_period": "100ms", "volumes": [format!("{name}:/data")],
        });
        let options = format!("bind,{options}");
        project["volumes"][name] =
            json!({"driver_opts": {"type": kind, "device": "/run/files/export", "o": options}});
    }
    let file = TempFile::new("compose.yaml");
    fs::write(&file.0, project.to_string()).unwrap();
    file
}

fn container(nodes: &Nodes, service: &str) -> Value {
    nodes.run_json("a", &["-p", "shop", "ps", "-a", service])[0].clone()
}

fn wait_for_reason(nodes: &Nodes, service: &str, reason: &str) {
    nodes.wait_until(reason, || {
        let container = container(nodes, service);
        container["state"] == "pending" && container["reason"] == reason
    });
}

fn wait_until_running(nodes: &Nodes, service: &str) {
    nodes
        .wait_until(&format!("{service} runs"), || container(nodes, service)["state"] == "running");
    assert_eq!(container(nodes, service)["reason"], Value::Null);
}

/// The faults of the doctor's check `volumes` that name a server.
fn server_faults(nodes: &Nodes) -> Vec<String> {
    let output = nodes.fizz("a", &["doctor", "-o", "json"]).output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let mut checks = report[0]["checks"].as_array().unwrap().iter();
    let check = checks.find(|check| check["check"] == "volumes").unwrap();
    let findings = check["findings"].as_array().unwrap().iter();
    let faults = findings.map(|finding| finding["fault"].as_str().unwrap().to_owned());
    faults.filter(|fault| fault.contains(" server ")).collect()
}

#[test]
fn containers_wait_for_their_file_servers_and_start_when_these_answer() {
    let nodes = Nodes::standalone_on(1, EngineKind::from_env());
    nodes.load_busybox(&["a".to_owned()]);
    nodes.shell(
        "a",
        "mkdir -p /run/files/export /run/files/samba; echo hi > /run/files/export/file",
    );
    let file = compose_file(&[
        ("v3", "nfs", "addr=127.0.0.1,vers=3"),
        ("v4", "nfs4", "addr=localhost,port=12049"),
        ("smb", "cifs", "addr=127.0.0.1,username=me,password=hunter2"),
    ]);
    let (log, refused) = (TempFile::new("up.log"), "connection refused");
    let mut up = nodes.fizz("a", &["-f", &file.0, "up", "-d"]);
    let mut up =
        up.stdout(Stdio::null()).stderr(fs::File::create(&log.0).unwrap()).spawn().unwrap();
    let v4 = "waiting for NFS server localhost:12049 of volume shop_v4";
    let smb = "waiting for CIFS server 127.0.0.1 of volume shop_smb";
    wait_for_reason(&nodes, "v4", &format!("{v4}: {refused}"));
    wait_for_reason(&nodes, "smb", &format!("{smb}: {refused}"));
    let table = nodes.run("a", &["-p", "shop", "ps"]);
    assert!(table.contains("Pending: waiting for NFS server localhost:12049"), "{table}");
    nodes.wait_until("`up` shows the reason", || fs::read_to_string(&log.0).unwrap().contains(v4));
    let away = ["NFS server 127.0.0.1", "NFS server localhost:12049", "CIFS server 127.0.0.1"];
    assert_eq!(server_faults(&nodes), away.map(|server| format!("{server} does not respond")));

    nodes.shell("a", &format!("({START_NFS}{START_SAMBA}) </dev/null >/run/files/log 2>&1"));
    for service in ["v3", "v4", "smb"] {
        wait_until_running(&nodes, service);
    }
    assert!(up.wait().unwrap().success());
    assert_eq!(nodes.retry_exec_in_service("a", "v4", "cat /data/file"), "hi");
    assert_eq!(server_faults(&nodes), [""; 0]);

    // The kernel still accepts connections for a server that hangs.
    let signal_servers = |signal: &str| {
        let pids = "$(cat /run/files/ganesha.pid) $(cat /run/files/samba/smbd*.pid)";
        nodes.shell("a", &format!("kill -{signal} {pids}"));
    };
    signal_servers("STOP");
    let mut restart = nodes.fizz("a", &["-p", "shop", "restart", "v4", "smb"]);
    let mut restart = restart.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    wait_for_reason(&nodes, "v4", &format!("{v4}: no response within 5 s"));
    wait_for_reason(&nodes, "smb", &format!("{smb}: no response within 5 s"));
    signal_servers("CONT");
    wait_until_running(&nodes, "v4");
    wait_until_running(&nodes, "smb");
    assert!(restart.wait().unwrap().success());

    let file = compose_file(&[("wrong", "nfs", "addr=127.0.0.1,port=111")]);
    // The new service mounts the same path as the old ones, so it only starts after they are removed.
    let up = ["-f", &file.0, "up", "-d", "--remove-orphans", "--wait", "--wait-timeout", "1"];
    let mut up = nodes.fizz("a", &up);
    assert!(!up.output().unwrap().status.success());
    let wrong = "waiting for NFS server 127.0.0.1:111 of volume shop_wrong";
    wait_for_reason(&nodes, "wrong", &format!("{wrong}: another service is using its port"));
    nodes.run("a", &["-p", "shop", "down", "--volumes"]);
}

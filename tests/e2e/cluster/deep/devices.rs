//! GPUs in a cluster of two nodes, of which `b` has two.
//!
//! Podman and containerd get a CDI spec whose devices are `/dev/zero` and `/dev/full`. Docker gets the files in which
//! NVIDIA's driver lists its GPUs, and `true` in place of NVIDIA's hook, which it needs to accept such requests.

use std::{fs, path::Path};

use serde_json::{Value, json};

use crate::{
    cluster::{TempFile, nodes::Nodes},
    harness::EngineKind,
};

const CDI_SPEC: &str = r#"
mkdir -p /run/specs; echo VERSION > /run/specs/driver-VERSION
cat > /run/specs/nvidia.yaml <<END
cdiVersion: 0.5.0
kind: nvidia.com/gpu
containerEdits:
  mounts: [{hostPath: /run/specs/driver-VERSION, containerPath: /driver, options: [ro, bind]}]
  hooks: [{hookName: createRuntime, path: /bin/sh, args: [sh, -c, ': > /run/specs/hook-ran']}]
devices:
- {name: "0", containerEdits: {env: [NVIDIA_VISIBLE_DEVICES=GPU-0], deviceNodes: [{path: /dev/nvidia0, hostPath: /dev/zero}]}}
- {name: "1", containerEdits: {env: [NVIDIA_VISIBLE_DEVICES=GPU-1], deviceNodes: [{path: /dev/nvidia1, hostPath: /dev/full}]}}
END
"#;

const DRIVER_FILES: &str = r"
for index in 0 1; do
  mkdir -p /run/gpus/0000:0$index:00.0
  printf 'Model: \t\t Test\nGPU UUID: \t GPU-%s\nGPU Excluded:\t No\n' $index > /run/gpus/0000:0$index:00.0/information
done
";

/// Prints the GPUs of a container. Docker and Podman set the variable only for its first process.
const VISIBLE_GPUS: &str =
    r"tr '\0' '\n' < /proc/1/environ | sed -n 's/^NVIDIA_VISIBLE_DEVICES=//p'";

fn restart_daemon_of_b(nodes: &Nodes) {
    nodes.restart_daemon("b");
    for node in ["a", "b"] {
        nodes.wait_for_members(node, &[("a", "alive"), ("b", "alive")]);
    }
}

/// Gives node `b` its GPUs.
fn add_gpus(nodes: &Nodes) {
    let config = fs::read_to_string(nodes.config_path("b")).unwrap();
    let devices =
        "devices: {cdi_dirs: /run/specs, nvidia_dir: /run/gpus, generic_resources: {licence: 1}}\n";
    fs::write(nodes.config_path("b"), config + devices).unwrap();
    match nodes.engine {
        EngineKind::Docker => nodes.shell("b", DRIVER_FILES),
        EngineKind::Podman | EngineKind::Containerd => {
            nodes.shell("b", &CDI_SPEC.replace("VERSION", "1"))
        }
    };
    restart_daemon_of_b(nodes);
    nodes.wait_until("a lists the GPUs of b", || {
        nodes.run("a", &["nodes"]).contains("2 nvidia.com/gpu, 1 licence")
    });
}

fn up(nodes: &Nodes, services: &Value) {
    let mut services = services.clone();
    for service in services.as_object_mut().unwrap().values_mut() {
        service["image"] = json!("busybox");
        service["command"] = json!(["sleep", "3600"]);
        service["network_mode"] = json!("none");
        service["stop_signal"] = json!("SIGKILL");
    }
    let file = TempFile::new("compose.yaml");
    fs::write(&file.0, json!({"name": "ai", "services": services}).to_string()).unwrap();
    nodes.run("a", &["-f", &file.0, "up", "--wait"]);
}

fn trainer(revision: &str, order: &str) -> Value {
    let devices = json!([{"driver": "nvidia", "count": 1, "capabilities": ["gpu"]}]);
    let deploy = json!({
        "replicas": 2, "resources": {"reservations": {"devices": devices}},
        "update_config": {"order": order, "monitor": "100ms"},
    });
    json!({"environment": {"REVISION": revision}, "deploy": deploy})
}

/// The output of a shell command in a replica.
fn exec(nodes: &Nodes, service: &str, slot: &str, script: &str) -> String {
    nodes.run("a", &["-p", "ai", "exec", "-T", "--index", slot, service, "sh", "-c", script])
}

fn gpus_of_trainers(nodes: &Nodes) -> [String; 2] {
    ["1", "2"].map(|slot| exec(nodes, "trainer", slot, VISIBLE_GPUS))
}

/// Expects that a replica has all edits of the spec, and those of a changed spec after its restart.
fn expect_cdi_edits(nodes: &Nodes) {
    let script = "head -c 1 /dev/nvidia? | wc -c; ls /dev/nvidia? | wc -l; cat /driver";
    assert_eq!(exec(nodes, "trainer", "1", script), "1\n1\n1");
    assert_eq!(exec(nodes, "chat", "1", "echo /dev/nvidia?"), "/dev/nvidia0 /dev/nvidia1");
    nodes.shell("b", "rm /run/specs/hook-ran /run/specs/driver-1; rm -rf /run/cdi");
    nodes.shell("b", &CDI_SPEC.replace("VERSION", "2"));
    nodes.run("a", &["-p", "ai", "restart", "trainer"]);
    assert_eq!(exec(nodes, "trainer", "1", script), "1\n1\n2");
    nodes.shell("b", "test -e /run/specs/hook-ran");
}

#[test]
fn replicas_run_where_gpus_are_left_and_keep_their_own() {
    let hook_dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("nvidia-hook");
    fs::create_dir_all(&hook_dir).unwrap();
    fs::copy("/bin/true", hook_dir.join("nvidia-container-runtime-hook")).unwrap();
    let nodes = Nodes::cluster_with_programs(2, EngineKind::from_env(), &hook_dir);
    nodes.load_busybox(&["a".to_owned(), "b".to_owned()]);
    add_gpus(&nodes);
    let node: Value = serde_json::from_str(&nodes.run("a", &["node", "inspect", "b"])).unwrap();
    assert_eq!(node[0]["devices"], json!(["nvidia.com/gpu=0", "nvidia.com/gpu=1"]));

    let chat = json!({"gpus": "all"});
    up(&nodes, &json!({"trainer": trainer("1", "start-first"), "chat": chat}));
    let gpus = gpus_of_trainers(&nodes);
    assert!(gpus == ["GPU-0", "GPU-1"] || gpus == ["GPU-1", "GPU-0"], "{gpus:?}");
    assert_eq!(nodes.running_containers("b", "chat").len(), 1);
    match nodes.engine {
        EngineKind::Docker => {
            assert_eq!(exec(&nodes, "chat", "1", VISIBLE_GPUS), "all")
        }
        EngineKind::Podman | EngineKind::Containerd => expect_cdi_edits(&nodes),
    }

    restart_daemon_of_b(&nodes);
    for (revision, order) in [("2", "start-first"), ("3", "stop-first")] {
        up(&nodes, &json!({"trainer": trainer(revision, order), "chat": chat}));
        assert_eq!(exec(&nodes, "trainer", "2", "echo $REVISION"), revision);
        assert_eq!(gpus_of_trainers(&nodes), gpus);
    }

    let error = nodes.expect_error("a", &["-p", "ai", "scale", "trainer=3"]);
    let explanation = nodes.run("a", &["-p", "ai", "explain", "trainer"]);
    let ps = nodes.fizz("a", &["-p", "ai", "ps"]).output().unwrap();
    let ps = String::from_utf8([ps.stdout, ps.stderr].concat()).unwrap();
    for text in [error, explanation, ps] {
        for reason in ["it has no nvidia gpu", "1 nvidia gpu requested, 0 free of 2"] {
            assert!(text.contains(reason), "{text}");
        }
    }
}

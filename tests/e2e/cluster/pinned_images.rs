//! All nodes run the image that a service is pinned to, whatever its name refers to in their engines.

use std::fs;

use serde_json::json;

use super::{TempFile, nodes::Nodes};
use crate::harness::{EngineKind, busybox_tar, oci_archive};

/// Nothing listens on that port of a node, so no registry has the image.
const IMAGE: &str = "127.0.0.1:9/app:1";

/// Gives a node's engine an image with a word in its variable `WORD`, as a user would without Fizz.
fn load(nodes: &Nodes, node: &str, word: &str) {
    let archive = TempFile::new("app.tar");
    let image = oci_archive(IMAGE, json!({"Env": [format!("WORD={word}"), "PATH=/bin"]}));
    let (bytes, command) = match nodes.engine {
        EngineKind::Docker => {
            (busybox_tar(), format!("docker import -c 'ENV WORD={word}' - {IMAGE}"))
        }
        EngineKind::Podman => (image, "docker load".to_owned()),
        EngineKind::Containerd => (image, "ctr images import -".to_owned()),
    };
    fs::write(&archive.0, bytes).unwrap();
    nodes.shell(node, &format!("{command} <{}", archive.0));
}

fn compose_file() -> TempFile {
    let file = TempFile::new("app.yaml");
    let web = format!(
        "{{image: '{IMAGE}', command: [sleep, '1000'], stop_signal: SIGKILL, deploy: {{mode: global}}}}"
    );
    fs::write(&file.0, format!("name: shop\nservices:\n  web: {web}\n")).unwrap();
    file
}

fn word_on(nodes: &Nodes, node: &str) -> String {
    nodes.retry_exec_in_service(node, "web", "echo $WORD")
}

/// Node b first lacks the image, and then has an older one of the same name.
fn expect_sharing(engine: EngineKind) {
    let nodes = Nodes::cluster_on(2, engine);
    let file = compose_file();
    let up = |node: &str| nodes.run_for_stderr(node, &["-f", &file.0, "up", "--wait"]);
    load(&nodes, "a", "one");
    assert!(up("a").contains("Shared"));
    assert_eq!(word_on(&nodes, "b"), "one");

    let containers = || ["a", "b"].map(|node| nodes.running_containers(node, "web"));
    let before = containers();
    for node in ["a", "b"] {
        assert!(!up(node).contains("Shar"));
    }
    assert_eq!(containers(), before);

    nodes.run("a", &["-f", &file.0, "down", "--rmi", "all"]);
    load(&nodes, "b", "old");
    load(&nodes, "a", "new");
    up("a");
    assert_eq!(word_on(&nodes, "b"), "new");
}

#[test]
fn an_image_that_only_one_docker_has_is_shared() {
    expect_sharing(EngineKind::Docker);
}

#[test]
fn a_replica_waits_rather_than_run_another_image_of_the_same_name() {
    let nodes = Nodes::cluster(2, "docker");
    let file = compose_file();
    load(&nodes, "b", "old");
    load(&nodes, "a", "new");
    // While b is away, the deployment sees no reason to share the image.
    nodes.lab("kill", &["b"]);
    nodes.wait_for_members("a", &[("a", "alive"), ("b", "dead")]);
    nodes.run("a", &["-f", &file.0, "up", "--wait"]);
    nodes.lab("start", &["b"]);
    for command in [&["-p", "shop", "ps", "--all"][..], &["status"]] {
        nodes.wait_until(
            &format!("{command:?} says why the replica waits, and what to do"),
            || {
                let output = nodes.fizz("a", command).output().unwrap();
                let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
                text.contains("is not the deployed image") && text.contains("fizz image push")
            },
        );
    }
    assert_eq!(nodes.running_containers("b", "web"), [""; 0]);

    let archive = TempFile::new("new.tar");
    nodes.shell("a", &format!("docker save -o {} {IMAGE}", archive.0));
    nodes.shell("b", &format!("docker load -i {}", archive.0));
    assert_eq!(word_on(&nodes, "b"), "new");
    let messages = nodes.run_for_stderr("a", &["-f", &file.0, "up", "--wait"]);
    assert!(!messages.contains("Shar"), "both nodes have the image: {messages}");
}

mod deep {
    use super::*;

    #[test]
    fn an_image_that_only_one_podman_has_is_shared() {
        expect_sharing(EngineKind::Podman);
    }

    #[test]
    fn an_image_that_only_one_containerd_has_is_shared() {
        expect_sharing(EngineKind::Containerd);
    }
}

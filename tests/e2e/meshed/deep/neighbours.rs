//! Two projects on one network of the mesh, and what is left on a node that leaves.

use std::fs;

use crate::cluster::{TempFile, nodes::Nodes};

const DATA: &str = r#"
name: data
services:
  postgres:
    image: busybox
    command: [sh, -c, "head -c 2000000 /dev/zero >/tmp/index.html; exec httpd -f -h /tmp"]
    stop_signal: SIGKILL
    networks: [backend]
networks: {backend: {name: backend}}
"#;

const APP: &str = r#"
name: app
services:
  web: {image: busybox, command: sleep 1000, stop_signal: SIGKILL, networks: [backend], deploy: {mode: global}}
networks: {backend: {external: true}}
"#;

#[test]
fn a_neighbour_has_its_plain_name_its_traffic_is_counted_and_a_node_leaves_nothing() {
    let nodes = Nodes::cluster(2, "docker");
    nodes.load_busybox(&["a".into(), "b".into()]);
    let file = TempFile::new("compose.yaml");
    for project in [DATA, APP] {
        fs::write(&file.0, project).unwrap();
        nodes.run("a", &["-f", &file.0, "up", "--wait"]);
    }
    nodes.wait_until("the other project's service answers by its name", || {
        let download = ["-p", "app", "exec", "web", "wget", "-q", "-O/dev/null", "postgres"];
        nodes.fizz("a", &download).output().unwrap().status.success()
    });
    let traffic = nodes.run("a", &["-p", "data", "stats", "--no-stream", "--format", "{{.NetIO}}"]);
    assert!(traffic.ends_with("MB"), "{traffic}");

    nodes.run("b", &["leave"]);
    let list = "docker ps -a --format '{{.Names}}'; docker images | grep fizz.internal; iptables -S | grep 'fizz\\|fz+'; true";
    nodes.wait_until("nothing of Fizz is left on b", || nodes.shell("b", list).is_empty());

    let labels = format!("--label fizz.node={:032x}", 7);
    nodes.shell("b", &format!("docker create --name shop-web-1 {labels} busybox"));
    nodes.wait_until("the doctor finds a container of another node", || {
        let report = nodes.fizz("b", &["doctor"]).output().unwrap();
        String::from_utf8_lossy(&report.stdout).contains("docker rm -f shop-web-1")
    });
}

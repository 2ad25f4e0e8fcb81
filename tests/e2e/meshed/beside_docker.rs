//! Containers of the mesh beside Docker's own networks and tools. With Docker 28.2 or later they run the hook, and
//! otherwise they have pause containers.

use std::fs;

use super::{cluster, deploy};
use crate::{
    cluster::{TempFile, nodes::Nodes},
    harness::EngineKind,
};

/// Each server answers with the name of its service.
const SHOP: &str = r#"
name: shop
x-server: &server
  image: busybox
  init: true
  restart: always
services:
  api:
    <<: *server
    command: ["sh", "-c", "echo api > /index.html; exec httpd -f -h /"]
    ports: ["8080:80"]
    networks: [default, proxy]
  db:
    <<: *server
    command: ["sh", "-c", "echo db > /index.html; exec httpd -f -p 172.30.7.10:80 -h /"]
    networks: {default: {ipv4_address: 172.30.7.10}}
    deploy: {placement: {constraints: [node.hostname == a]}}
  vpn:
    <<: *server
    # As OpenVPN does, it adds two routes that are more specific than the default route.
    command: ["sh", "-c", "ip route add 0.0.0.0/1 dev lo && ip route add 128.0.0.0/1 dev lo && exec sleep 1000"]
    cap_add: [NET_ADMIN]
networks:
  default: {ipam: {config: [{subnet: 172.30.7.0/24}]}}
  proxy: {external: true}
"#;

fn docker(nodes: &Nodes, node: &str, args: &[&str]) -> String {
    let output = nodes.docker(node, args).output().unwrap();
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// Waits until a container on any node gets a server's answer from a host.
fn wait_for_answer(nodes: &Nodes, container: &str, host: &str, server: &str) {
    let args = ["exec", container, "timeout", "3", "wget", "-qO-", &format!("http://{host}/")];
    nodes.wait_until(&format!("{container} reaches {server} at {host}"), || {
        ["a", "b"].iter().any(|node| {
            String::from_utf8_lossy(&nodes.docker(node, &args).output().unwrap().stdout).trim()
                == server
        })
    });
}

fn has_hook(nodes: &Nodes) -> bool {
    docker(nodes, "a", &["version", "-f", "{{.Server.APIVersion}}"]).as_str() >= "1.50"
}

fn expect_all_answers(nodes: &Nodes) {
    for (container, host, server) in [
        ("shop-api-1", "legacy", "legacy"),
        ("legacy", "api", "api"),
        ("shop-api-1", "db", "db"),
        ("shop-api-1", "172.30.7.10", "db"),
        ("shop-db-1", "db", "db"),
        ("shop-db-1", "api", "api"),
        ("shop-vpn-1", "api", "api"),
        ("shop-vpn-1", "172.30.7.10", "db"),
    ] {
        wait_for_answer(nodes, container, host, server);
    }
    let curl = format!("curl -sS -m 3 http://{}:8080/ || true", nodes.ip("a"));
    nodes.wait_until("the published port answers", || nodes.shell("a", &curl).trim() == "api");
}

/// Docker itself counts no traffic in the mesh.
fn expect_counted_traffic(nodes: &Nodes) {
    docker(nodes, "b", &["exec", "shop-api-1", "sh", "-c", "head -c 5000000 /dev/zero > /large"]);
    docker(nodes, "a", &["exec", "shop-db-1", "wget", "-qO", "/dev/null", "http://api/large"]);
    let format = "{{.Name}} {{.NetIO}}";
    let stats = nodes.run("a", &["-p", "shop", "stats", "--no-stream", "--format", format]);
    for container in ["shop-api-1", "shop-db-1"] {
        let line = stats.lines().find(|line| line.starts_with(container)).unwrap();
        assert_eq!(line.matches("MB").count(), 1, "{stats}");
    }
}

fn stop_from_outside(nodes: &Nodes, node: &str, container: &str) {
    docker(nodes, node, &["stop", container]);
    nodes.wait_until("the status names the stop", || {
        let status = nodes.fizz(node, &["status"]).output().unwrap().stdout;
        String::from_utf8_lossy(&status).contains("stopped outside Fizz")
    });
    assert_eq!(docker(nodes, node, &["inspect", "-f", "{{.State.Status}}", container]), "exited");
}

#[test]
fn containers_keep_what_they_have_under_docker() {
    let nodes = cluster(2, EngineKind::Docker);
    docker(&nodes, "b", &["network", "create", "proxy"]);
    let server = "echo legacy > /index.html; exec httpd -f -h /";
    let options = ["--name", "legacy", "--network", "proxy", "--init"];
    docker(&nodes, "b", &[&["run", "-d"], &options[..], &["busybox", "sh", "-c", server]].concat());
    let file = TempFile::new(&format!("{}-plan.yaml", nodes.name));
    fs::write(&file.0, SHOP).unwrap();
    nodes.wait_until("a knows the network of b", || {
        !nodes
            .run_for_stderr("a", &["-f", &file.0, "up", "--dry-run"])
            .contains("no node and no project")
    });
    deploy(&nodes, "a", SHOP);
    assert_eq!(nodes.running_containers("b", "api").len(), 1, "only b has the network");
    expect_all_answers(&nodes);
    expect_counted_traffic(&nodes);
    let names =
        ["a", "b"].map(|node| docker(&nodes, node, &["ps", "-a", "--format", "{{.Names}}"]));
    let pause_containers = names.join("\n").matches("fizz-net-").count();
    assert_eq!(pause_containers, if has_hook(&nodes) { 0 } else { 3 }, "{names:?}");

    stop_from_outside(&nodes, "b", "shop-api-1");
    docker(&nodes, "b", &["start", "shop-api-1"]);
    docker(&nodes, "a", &["restart", "shop-db-1"]);
    expect_all_answers(&nodes);

    // This start fails if it needs the daemon or the stopped pause container. Then the daemon repeats it.
    stop_from_outside(&nodes, "a", "shop-db-1");
    for pause in docker(&nodes, "a", &["ps", "-q", "-f", "label=fizz.sandbox-of"]).lines() {
        let mode =
            docker(&nodes, "a", &["inspect", "-f", "{{.HostConfig.NetworkMode}}", "shop-db-1"]);
        if mode.contains(pause) {
            docker(&nodes, "a", &["kill", pause]);
        }
    }
    nodes.without_daemon("a", || {
        assert!(!nodes.docker("a", &["start", "shop-db-1"]).output().unwrap().status.success());
    });
    expect_all_answers(&nodes);

    // Another project's `db` does not get the connections of `api`.
    docker(&nodes, "b", &["rename", "legacy", "db"]);
    wait_for_answer(&nodes, "db", "db", "legacy");
    assert_eq!(docker(&nodes, "b", &["exec", "shop-api-1", "wget", "-qO-", "http://db/"]), "db");
    nodes.run("a", &["-p", "shop", "down"]);
    assert_eq!(docker(&nodes, "b", &["ps", "-a", "--format", "{{.Names}}"]), "db");
    docker(&nodes, "b", &["network", "inspect", "proxy"]);
}

/// A Git source deploys from any node, and usually not from the one with the project's data.
#[test]
fn every_node_refuses_a_move_to_the_mesh_that_would_cut_off_another_container() {
    let shop =
        "{name: shop, services: {db: {image: busybox, command: [sleep, '1000'], init: true}}}";
    let nodes = Nodes::standalone_on(2, EngineKind::Docker);
    nodes.load_busybox(&["a", "b"].map(str::to_owned));
    deploy(&nodes, "a", shop);
    let guest = ["--name", "guest", "--network", "shop_default", "--label", "login=hunter2"];
    docker(&nodes, "a", &[&["run", "-d"], &guest[..], &["busybox", "sleep", "1000"]].concat());
    nodes.run("a", &["init"]);
    let token = nodes.run("a", &["token", "create"]);
    nodes.run("b", &["join", &nodes.address("a"), "--token", &token]);

    let file = TempFile::new(&format!("{}-move.yaml", nodes.name));
    fs::write(&file.0, shop).unwrap();
    let refusal = "would no longer reach this project, which moves to the mesh: guest";
    for node in ["a", "b"] {
        nodes.wait_until(&format!("{node} plans the move, and refuses it"), || {
            let plan = nodes.fizz(node, &["network", "migrate", "shop", "--dry-run"]).output();
            String::from_utf8_lossy(&plan.unwrap().stderr).contains(refusal)
        });
        for command in [&["network", "migrate", "shop"][..], &["-f", &file.0, "up", "-d"]] {
            let error = nodes.expect_error(node, command);
            assert!(error.contains(refusal), "{command:?} on {node}: {error}");
        }
    }
    let socket = nodes.config_path("b").with_file_name("fizz.sock");
    let request =
        format!("curl -fsS --unix-socket {} http://fizz/v1/nodes/a/engine", socket.display());
    let engine = nodes.shell("b", &request);
    assert!(engine.contains("guest") && !engine.contains("hunter2"), "{engine}");

    docker(&nodes, "a", &["rm", "-f", "guest"]);
    nodes.run("b", &["-f", &file.0, "up", "--wait"]);
}

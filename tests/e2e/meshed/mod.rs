//! Clusters whose containers are in a mesh: names, addresses and ports across nodes. Most tests run with the container engine
//! that `FIZZ_E2E_RUNTIME` names.

mod address_families;
mod beside_docker;
mod bridged;
mod capture;
pub(crate) mod deep;
mod discovery;
mod docker_settings;
mod draining;
mod first_deployment;
mod forward;
mod host_firewalls;
mod ingress;
mod load_sharing;
mod nat;
mod netns_client;
mod published_ports;
mod resolved_once;
mod upgrade;

use std::{
    collections::BTreeSet,
    fs,
    process::{Command, Stdio},
    thread::sleep,
    time::Duration,
};

use crate::{
    cluster::{TempFile, nodes::Nodes},
    harness::EngineKind,
    wait::TIMEOUT,
};

/// Containers that ping have `NET_RAW`, as Podman does not give it to them by default.
const SHOP: &str = r#"
name: shop
services:
  web:
    image: busybox
    command: ["sh", "-c", "echo from $$HOSTNAME > /index.html; exec httpd -f -p 80 -h /"]
    ports: ["8080:80"]
    networks: [front]
    cap_add: [NET_RAW]
    deploy: {replicas: 3}
  client:
    image: busybox
    command: ["sleep", "1000"]
    networks: [front, back]
    cap_add: [NET_RAW]
    deploy: {mode: global}
  db:
    image: busybox
    command: ["sh", "-c", "echo kept > /index.html; exec httpd -f -p 5432 -h /"]
    networks: {back: {aliases: [store]}}
networks:
  front: {}
  back: {internal: true}
"#;

const OTHER: &str = r#"
name: other
services:
  spy:
    image: busybox
    command: ["sleep", "1000"]
    cap_add: [NET_RAW]
    deploy: {mode: global}
"#;

const NODES: [&str; 3] = ["a", "b", "c"];

/// [`SHOP`] with one replica of `web` on each of this many nodes. Without the limit, a node that is unreachable for a moment
/// gets none, and one whose daemon takes long to start loses its own.
fn shop_on(count: u8) -> String {
    let deploy = format!("replicas: {count}, placement: {{max_replicas_per_node: 1}}");
    SHOP.replace("replicas: 3", &deploy)
}

/// Starts a cluster whose nodes have the busybox image.
fn cluster(count: u8, engine: EngineKind) -> Nodes {
    let nodes = Nodes::cluster_on(count, engine);
    let names: Vec<String> =
        (b'a'..b'a' + count).map(|letter| char::from(letter).to_string()).collect();
    nodes.load_busybox(&names);
    nodes
}

/// Deploys a Compose file from a node, and waits until the project is ready.
fn deploy(nodes: &Nodes, node: &str, compose: &str) {
    deploy_with(nodes, node, compose, &[]);
}

fn deploy_with(nodes: &Nodes, node: &str, compose: &str, options: &[&str]) {
    let file = TempFile::new(&format!("{}.yaml", nodes.name));
    fs::write(&file.0, compose).unwrap();
    nodes.run(node, &[&["-f", &file.0, "up", "-d", "--wait"], options].concat());
}

fn expect_names_and_ports_across_nodes(engine: EngineKind) {
    let nodes = cluster(3, engine);
    // A resolver of the host that listens at all addresses, and answers every name with one address.
    nodes.shell("a", "dnsmasq --no-resolv --no-hosts --address=/#/192.0.2.66 --pid-file= --conf-file=/dev/null --user=root");
    deploy(&nodes, "a", &shop_on(3));
    deploy(&nodes, "a", OTHER);
    for node in NODES {
        for family in ["-4", "-6"] {
            let script =
                format!("for slot in 1 2 3; do ping {family} -c 1 -W 5 $slot.web || exit; done");
            nodes.wait_until(&format!("{node} reaches each replica of web"), || {
                nodes.exec_in_service(node, "client", &script).is_some()
            });
        }
        for url in ["db:5432", "store:5432", "db.shop.fizz.internal:5432"] {
            let script = format!("wget -q -O- http://{url}");
            nodes.wait_until(&format!("{url} answers on {node}"), || {
                nodes.exec_in_service(node, "client", &script).as_deref() == Some("kept")
            });
        }
        // Some programs have the address of Docker's DNS server in their configuration.
        nodes.wait_until(&format!("{node} resolves names at Docker's address"), || {
            nodes.exec_in_service(node, "client", "nslookup db 127.0.0.11").is_some()
        });
        expect_isolation(&nodes, node);
    }
    expect_published_ports(&nodes);
}

/// Expects that containers neither resolve nor reach services that share no network with them.
fn expect_isolation(nodes: &Nodes, node: &str) {
    let print_address = "ip -4 -o addr show eth0 | grep -o '10.100[.0-9]*' | head -1";
    let web = nodes.retry_exec_in_service(node, "web", print_address);
    let db = nodes.run_json("a", &["-p", "shop", "ps", "db"]);
    let db = db[0]["addresses"]["shop_back"].as_str().unwrap_or_default().to_owned();
    // Without the right to ping, a container would reach nothing anyway.
    for service in ["web", "spy"] {
        assert!(
            nodes.exec_in_service(node, service, "ping -c 1 -W 1 127.0.0.1").is_some(),
            "{service}"
        );
    }
    for (service, name, address) in
        [("web", "db", &db), ("spy", "web", &web), ("spy", "web.shop", &db)]
    {
        let resolved = nodes.exec_in_service(node, service, &format!("nslookup {name}"));
        assert_eq!(resolved, None, "{service} on {node} resolves {name}");
        let ping = nodes.exec_in_service(node, service, &format!("ping -c 1 -W 1 {address}"));
        assert_eq!(ping, None, "{service} on {node} reaches {address}");
    }
}

fn expect_published_ports(nodes: &Nodes) {
    for node in NODES {
        expect_answers(nodes, node, "http://127.0.0.1:8080/index.html", 3);
    }
    expect_answers(nodes, "b", "http://[::1]:8080/index.html", 3);
    // The kernel connects to this host if the address is 0.0.0.0.
    expect_answers(nodes, "a", "http://0.0.0.0:8080/index.html", 3);
}

/// Requests a URL from a node until this many replicas have answered. No request may fail. A replica gets none while its node
/// is unreachable, as it may be for a moment on a busy machine.
fn expect_answers(nodes: &Nodes, node: &str, url: &str, count: usize) {
    let seconds_max = TIMEOUT.as_secs().to_string();
    let mut answers = BTreeSet::new();
    nodes.wait_until(&format!("{count} replicas answer {node} at {url}"), || {
        answers.insert(nodes.lab("exec", &[node, "--", "curl", "-sS", "-m", &seconds_max, url]));
        answers.len() == count
    });
}

#[test]
fn a_daemon_that_restarts_loses_no_packets_of_containers() {
    let nodes = cluster(3, EngineKind::from_env());
    deploy(&nodes, "a", &shop_on(3));
    nodes.wait_until("a reaches b and c", || {
        nodes
            .exec_in_service(
                "a",
                "client",
                "for slot in 1 2 3; do ping -c 1 $slot.web || exit; done",
            )
            .is_some()
    });
    let containers = nodes.run_json("a", &["-p", "shop", "ps", "web"]);
    let container = containers
        .as_array()
        .unwrap()
        .iter()
        .find(|container| container["node_name"] == "b")
        .unwrap();
    let address = container["addresses"]["shop_front"].as_str().unwrap();
    let ping = format!("ping -c 200 -i 0.05 -W 2 {address}");
    let client = nodes.running_containers("a", "client").pop().unwrap();
    let running_ping =
        nodes.exec_command("a", &client, &ping).stdout(Stdio::piped()).spawn().unwrap();
    for node in ["a", "b"] {
        let daemon = nodes.lab_status(node)["daemon"].to_string();
        assert!(Command::new("kill").args(["-9", &daemon]).status().unwrap().success());
        sleep(Duration::from_secs(1));
        nodes.lab("start", &[node]);
    }
    let output = String::from_utf8(running_ping.wait_with_output().unwrap().stdout).unwrap();
    assert!(output.contains("200 packets received, 0% packet loss"), "{output}");
}

#[test]
fn the_daemon_restores_its_rules_after_a_firewall_was_restarted() {
    let nodes = cluster(2, EngineKind::Docker);
    deploy(&nodes, "a", OTHER);
    let containers = nodes.run_json("a", &["-p", "other", "ps"]);
    let spy = containers
        .as_array()
        .unwrap()
        .iter()
        .find(|container| container["node_name"] == "b")
        .unwrap();
    let address = spy["addresses"]["other_default"].as_str().unwrap();
    // Removes all rules, also Fizz's. The daemon may restore its rule at any time from here on.
    nodes.shell("a", "iptables -P FORWARD DROP && iptables -F");
    nodes.wait_until("a's container reaches b's", || {
        nodes.exec_in_service("a", "spy", &format!("ping -c 1 -W 1 {address}")).is_some()
    });
    let rules = nodes.shell("a", "iptables -S FORWARD");
    assert!(rules.starts_with("-P FORWARD DROP\n"), "{rules}");
}

#[test]
fn a_published_port_answers_on_every_node_once_its_service_is_in_the_mesh() {
    let nodes = Nodes::standalone_on(2, EngineKind::from_env());
    nodes.load_busybox(&["a", "b"].map(str::to_owned));
    let compose = r#"
name: web
services:
  web:
    image: busybox
    command: ["sh", "-c", "echo from $$HOSTNAME > /index.html; exec httpd -f -p 80 -h /"]
    ports: ["8080:80"]
"#;
    deploy(&nodes, "a", compose);
    nodes.run("a", &["init"]);
    let token = nodes.run("a", &["token", "create"]);
    nodes.run("b", &["join", &nodes.address("a"), "--token", &token]);
    nodes.wait_for_members("a", &[("a", "alive"), ("b", "alive")]);
    // Before the migration, each container publishes the port on its own node. The nodes are migrated one after the other.
    nodes.run("a", &["-p", "web", "scale", "web=2"]);
    assert_eq!(["a", "b"].map(|node| nodes.running_containers(node, "web").len()), [1, 1]);
    nodes.run("a", &["network", "migrate", "web"]);
    for node in ["a", "b"] {
        nodes.wait_until(&format!("the port answers on {node}"), || {
            let curl = "curl -sS -m 5 http://127.0.0.1:8080/index.html || true";
            nodes.shell(node, curl).starts_with("from ")
        });
    }
}

#[test]
fn a_container_is_replaced_when_it_ends_after_its_network_was_removed() {
    let nodes = cluster(2, EngineKind::Docker);
    // A service that names its OCI runtime has a pause container with every version of Docker.
    let shop = shop_on(2).replace("8080:", "").replace("  web:\n", "  web:\n    runtime: runc\n");
    deploy(&nodes, "a", &shop);
    let id = nodes.running_containers("b", "web").pop().unwrap();
    let args = ["inspect", "-f", "{{.HostConfig.NetworkMode}}", &id];
    let pause_container =
        String::from_utf8(nodes.docker("b", &args).output().unwrap().stdout).unwrap();
    let pause_container = pause_container.trim().strip_prefix("container:").unwrap().to_owned();
    assert!(nodes.docker("b", &["rm", "-f", &pause_container]).output().unwrap().status.success());
    let script = "ping -c 1 -W 2 1.web && ping -c 1 -W 2 2.web";
    nodes.wait_until("the container is still reached", || {
        nodes.exec_in_service("a", "client", script).is_some()
    });
    assert_eq!(
        nodes.running_containers("b", "web"),
        std::slice::from_ref(&id),
        "the container was replaced before it ended"
    );
    assert!(nodes.docker("b", &["kill", &id]).output().unwrap().status.success());
    nodes.wait_until("another container is reached", || {
        let containers = nodes.running_containers("b", "web");
        !containers.is_empty()
            && containers != [id.clone()]
            && nodes.exec_in_service("a", "client", script).is_some()
    });
}

mod smoke {
    use super::*;

    #[test]
    fn containers_on_all_nodes_reach_each_other_by_name_if_they_share_a_network() {
        expect_names_and_ports_across_nodes(EngineKind::Docker);
    }
}

//! NAT: two nodes behind routers, and a node that both reach. Their containers reach each other through that node, and
//! directly where the routers permit hole punching (RFC 4787, 4.1).
#![allow(clippy::print_stdout, reason = "the test also measures")]

use std::{
    fs,
    process::{Command, Stdio},
    time::Duration,
};

use serde_json::Value;
use tokio::time::Instant;

use super::{NODES, cluster, deploy};
use crate::{
    cluster::nodes::Nodes,
    harness::{EngineKind, text},
};

const PROJECT: &str = r#"
name: nat
services:
  web:
    image: busybox
    command: ["sh", "-c", "echo from $$HOSTNAME > /index.html; exec httpd -f -p 80 -h /"]
    cap_add: [NET_RAW]
    deploy: {replicas: 3, placement: {max_replicas_per_node: 1}}
"#;

/// The address of the node behind each router. It is the same in both private networks.
const PRIVATE_ADDRESS: &str = "192.168.77.2";

/// How a router maps a node's port to a port of its own (RFC 4787).
#[derive(Clone, Copy)]
enum Mapping {
    /// The same port for all destinations.
    EndpointIndependent,
    /// Another port for each destination.
    AddressAndPortDependent,
}

/// A router between a node and the switch, in a network namespace of its own. Removed when dropped.
struct Router(String);

impl Router {
    /// Puts a router in front of a node. The node gets a private address, and the router gets the node's former one.
    fn insert(nodes: &Nodes, node: &str, mapping: Mapping) -> Self {
        let router = Self(format!("{}-{node}", nodes.name));
        let status = nodes.lab_status(node);
        let (public, pid) = (status["address"].as_str().unwrap(), status["pid"].to_string());
        let name = router.0.as_str();
        run(&format!("ip netns add {name}"));
        run(&format!("nsenter -n -t {pid} ip link set eth0 netns {name}"));
        run(&format!("ip -n {name} link set lo up"));
        run(&format!("ip -n {name} addr add {public}/24 dev eth0"));
        run(&format!("ip -n {name} link set eth0 up"));
        run(&format!("ip -n {name} link add lan type veth peer name eth0 netns {pid}"));
        run(&format!("ip -n {name} addr add 192.168.77.1/24 dev lan"));
        run(&format!("ip -n {name} link set lan up"));
        run(&format!("nsenter -n -t {pid} ip addr add {PRIVATE_ADDRESS}/24 dev eth0"));
        run(&format!("nsenter -n -t {pid} ip link set eth0 up"));
        run(&format!("nsenter -n -t {pid} ip route add default via 192.168.77.1"));
        router.run_script("echo 1 > /proc/sys/net/ipv4/ip_forward");
        let port_option = match mapping {
            Mapping::EndpointIndependent => "",
            Mapping::AddressAndPortDependent => "fully-random",
        };
        router.run_script(&format!(
            "nft 'table ip nat {{
               chain postrouting {{ type nat hook postrouting priority srcnat; oifname eth0 masquerade {port_option}; }}
               chain forward {{ type filter hook forward priority filter; policy drop;
                 iifname lan accept; ct state established,related accept; }}
               chain input {{ type filter hook input priority filter; policy drop;
                 iifname lan accept; ct state established,related accept; }}
             }}'"
        ));
        listen_at_all_addresses(nodes, node);
        router
    }

    fn run_script(&self, script: &str) {
        let args = ["netns", "exec", &self.0, "sh", "-c", script];
        assert!(Command::new("ip").args(args).status().unwrap().success(), "{script}");
    }
}

impl Drop for Router {
    fn drop(&mut self) {
        drop(Command::new("ip").args(["netns", "del", &self.0]).status());
    }
}

/// Runs a command on this machine. Panics if it fails.
fn run(command_line: &str) {
    let (program, args) = command_line.split_once(' ').unwrap();
    assert!(
        Command::new(program).args(args.split(' ')).status().unwrap().success(),
        "{command_line}"
    );
}

/// Has a node listen at all its addresses, and find out its advertised address itself.
fn listen_at_all_addresses(nodes: &Nodes, node: &str) {
    let config = nodes.config_path(node);
    let old_config = fs::read_to_string(&config).unwrap();
    let lines = old_config.lines().filter(|line| !line.contains("advertise:"));
    let lines = lines.map(|line| match line.split_once("listen: ") {
        Some((indent, address)) => {
            format!("{indent}listen: 0.0.0.0:{}", address.rsplit(':').next().unwrap())
        }
        None => line.to_owned(),
    });
    fs::write(&config, lines.collect::<Vec<_>>().join("\n") + "\n").unwrap();
    nodes.restart_daemon(node);
}

/// A cluster of node a, which all reach, and nodes b and c, each behind a router.
fn start_behind_nat(mapping: Mapping) -> (Nodes, [Router; 2]) {
    let nodes = Nodes::standalone_on(3, EngineKind::from_env());
    nodes.load_busybox(&["a", "b", "c"].map(str::to_owned));
    let routers = ["b", "c"].map(|node| Router::insert(&nodes, node, mapping));
    nodes.run("a", &["init"]);
    let token = nodes.run("a", &["token", "create", "--uses", "0"]);
    let address = nodes.address("a");
    for node in ["b", "c"] {
        nodes.run(node, &["join", &address, "--token", &token]);
    }
    for node in ["a", "b", "c"] {
        nodes.wait_for_members(node, &["a", "b", "c"].map(|member| (member, "alive")));
    }
    (nodes, routers)
}

/// The state of a node's mesh device, as another node reports it.
fn mesh_status(nodes: &Nodes, reporter: &str, node: &str) -> Value {
    let listed_nodes = nodes.run_json(reporter, &["nodes"]);
    listed_nodes.as_array().unwrap().iter().find(|listed| listed["name"] == node).unwrap()["mesh"]
        .clone()
}

/// Expects that the replica on every node reaches all replicas, over IPv4 and IPv6.
fn expect_all_replicas_reachable(nodes: &Nodes) {
    for node in ["a", "b", "c"] {
        let script = "for slot in 1 2 3; do for family in -4 -6; do ping $family -c 1 -W 2 $slot.web > /dev/null || exit; \
                    done; timeout 5 wget -q -O- http://$slot.web || exit; done";
        nodes.wait_until(&format!("{node} reaches all replicas"), || {
            let output = nodes.exec_in_service(node, "web", script).unwrap_or_default();
            output.lines().filter(|line| line.starts_with("from ")).count() == 3
        });
    }
}

#[test]
fn nodes_behind_address_dependent_nat_are_connected_by_a_relay() {
    let (nodes, _routers) = start_behind_nat(Mapping::AddressAndPortDependent);
    let started = Instant::now();
    nodes.wait_until("b reaches c through a", || {
        mesh_status(&nodes, "a", "b")["relayed"]["c"] == "a"
    });
    println!("relayed {} ms after all were members", started.elapsed().as_millis());
    deploy(&nodes, "b", PROJECT);
    expect_all_replicas_reachable(&nodes);
    nodes.wait_until("c reaches b through a", || {
        mesh_status(&nodes, "c", "c")["relayed"]["b"] == "a"
    });
    nodes.wait_until("the doctor of b accepts the relayed path", || {
        nodes.fizz("b", &["doctor"]).output().unwrap().status.success()
    });
    // Commands are relayed as well.
    let containers = nodes.run_json("b", &["-p", "nat", "ps", "web"]);
    let container = containers
        .as_array()
        .unwrap()
        .iter()
        .find(|container| container["node_name"] == "c")
        .unwrap();
    let slot = container["slot"].to_string();
    let args = ["-p", "nat", "exec", "-T", "--index", &slot, "web", "hostname"];
    assert_eq!(nodes.run("b", &args), nodes.run("c", &args));
}

/// Returns a function that sends 50 pings from b's container to c's. It returns how many were answered, and how many packets
/// went through `node`.
fn measure_path<'a>(nodes: &'a Nodes, node: &'a str) -> impl Fn() -> (u32, u32) + 'a {
    let address = container_address(nodes, "c");
    let count_rule = format!(
        "nft 'table inet test {{ chain forward {{ type filter hook forward priority -200; \
         ip daddr {address} counter\n}}\n}}'"
    );
    move || {
        nodes.shell(node, &count_rule);
        let ping = format!("ping -c 50 -i 0.02 -W 2 {address}");
        let answered =
            nodes.exec_in_service("b", "web", &ping).map_or(0, |output| answered_pings(&output));
        let read_count =
            "nft list table inet test | grep -o 'packets [0-9]*'; nft delete table inet test";
        let packets = nodes.shell(node, read_count);
        (answered, packets.strip_prefix("packets ").unwrap().parse().unwrap())
    }
}

#[test]
fn a_node_whose_address_changes_is_found_at_the_new_one() {
    let nodes = Nodes::standalone_on(2, EngineKind::from_env());
    nodes.load_busybox(&["a", "b"].map(str::to_owned));
    listen_at_all_addresses(&nodes, "b");
    nodes.run("a", &["init"]);
    let token = nodes.run("a", &["token", "create"]);
    nodes.run("b", &["join", &nodes.address("a"), "--token", &token]);
    for node in ["a", "b"] {
        nodes.wait_for_members(node, &[("a", "alive"), ("b", "alive")]);
    }
    deploy(&nodes, "a", &PROJECT.replace("replicas: 3", "replicas: 2"));
    let address = container_address(&nodes, "b");
    nodes.wait_until("a reaches b", || {
        nodes.exec_in_service("a", "web", &format!("ping -c 1 -W 2 {address}")).is_some()
    });
    let client = nodes.running_containers("a", "web").pop().unwrap();
    let ping = format!("ping -c 200 -i 0.02 -W 2 {address}");
    let running_ping =
        nodes.exec_command("a", &client, &ping).stdout(Stdio::piped()).spawn().unwrap();
    std::thread::sleep(Duration::from_secs(1));
    let old_address = nodes.ip("b");
    let new_address = old_address.rsplit_once('.').map(|parts| format!("{}.201", parts.0)).unwrap();
    let started = Instant::now();
    nodes.shell("b", &format!("ip addr add {new_address}/24 dev eth0; ip addr del {old_address}/24 dev eth0; ip addr replace {new_address}/24 dev eth0"));
    nodes.wait_until("a knows the new address of b", || {
        let listed_nodes = nodes.run_json("a", &["nodes"]);
        let b = listed_nodes
            .as_array()
            .unwrap()
            .iter()
            .find(|node| node["name"] == "b")
            .cloned()
            .unwrap();
        b["address"].as_str().unwrap().starts_with(&new_address)
            && b["mesh"]["endpoints"][0].as_str().unwrap().starts_with(&new_address)
    });
    println!("known {} ms after the address changed", started.elapsed().as_millis());
    let output = String::from_utf8(running_ping.wait_with_output().unwrap().stdout).unwrap();
    println!("{}", output.lines().rev().nth(1).unwrap_or_default());
    let send_pings =
        || nodes.exec_in_service("a", "web", &format!("ping -c 20 -i 0.02 -W 2 {address}"));
    nodes.wait_until("no packet is lost any more", || {
        send_pings().is_some_and(|output| answered_pings(&output) == 20)
    });
    nodes.wait_for_members("a", &[("a", "alive"), ("b", "alive")]);
    assert!(
        nodes.exec_in_service("a", "web", &format!("ping -c 3 -i 0.1 -W 2 {address}")).is_some()
    );
}

mod deep {
    use super::*;

    #[test]
    fn nodes_behind_endpoint_independent_nat_connect_directly() {
        let (nodes, routers) = start_behind_nat(Mapping::EndpointIndependent);
        let started = Instant::now();
        deploy(&nodes, "b", PROJECT);
        expect_all_replicas_reachable(&nodes);
        // Node a relays until the others have found each other.
        let path_through_a = measure_path(&nodes, "a");
        nodes.wait_until("no packet goes through a", || path_through_a() == (50, 0));
        println!("direct after at most {} ms, with the deployment", started.elapsed().as_millis());
        for node in ["a", "b", "c"] {
            for other in ["b", "c"].into_iter().filter(|other| *other != node) {
                nodes.wait_until(
                    &format!("{node} reports that it reaches {other} directly"),
                    || {
                        let status = mesh_status(&nodes, node, other);
                        status["relayed"] == serde_json::json!({})
                            && !status["heard_at"].as_array().unwrap().is_empty()
                    },
                );
            }
        }
        assert_eq!(path_through_a(), (50, 0));
        // The router gets another public address.
        let old_address = nodes.ip("b");
        let new_address =
            old_address.rsplit_once('.').map(|parts| format!("{}.200", parts.0)).unwrap();
        let started = Instant::now();
        routers[0].run_script(&format!("ip addr add {new_address}/24 dev eth0 && ip addr del {old_address}/24 dev eth0; ip addr add {new_address}/24 dev eth0 || true"));
        let knows_new_address = |node: &str| {
            let addresses = mesh_status(&nodes, node, "b")["heard_at"].to_string();
            addresses.contains(&new_address)
        };
        nodes.wait_until("a and c know the new address of b", || {
            knows_new_address("a") && knows_new_address("c")
        });
        println!(
            "found again {} ms after the router's address changed",
            started.elapsed().as_millis()
        );
        expect_all_replicas_reachable(&nodes);
    }

    #[test]
    fn after_all_addresses_change_the_nodes_are_joined_again() {
        let nodes = cluster(3, EngineKind::from_env());
        NODES.iter().for_each(|node| listen_at_all_addresses(&nodes, node));
        deploy(&nodes, "a", PROJECT);
        let new_address = |node: &str| {
            let old_address = nodes.ip(node);
            let (network, host) = old_address.rsplit_once('.').unwrap();
            format!("{network}.{}", 200 + host.parse::<u8>().unwrap())
        };
        // Each node loses its old address before any has a new one, or they would follow each other.
        for node in NODES {
            nodes.shell(node, &format!("ip addr del {}/24 dev eth0", nodes.ip(node)));
        }
        for node in NODES {
            nodes.shell(node, &format!("ip addr add {}/24 dev eth0", new_address(node)));
        }
        // The other daemons keep running, and remember where their last packets came from.
        nodes.restart_daemon("b");
        nodes.wait_for_members("a", &[("a", "alive"), ("b", "dead"), ("c", "dead")]);
        let doctor = nodes.fizz("a", &["doctor"]).output().unwrap();
        assert!(text(&doctor.stdout).contains("run `fizz join NEW_ADDRESS`"), "{doctor:?}");
        let error = nodes.expect_error("a", &["join", &new_address("a")]);
        assert!(error.contains("is this node; specify the address of another member"), "{error}");

        let found = nodes.run_for_stderr("a", &["join", &new_address("b")]);
        assert!(found.starts_with("Node `a` found `b` at "), "{found}");
        let token = nodes.run("b", &["token", "create"]);
        nodes.run("c", &["join", &new_address("b"), "--token", &token]);
        for node in NODES {
            nodes.wait_for_members(node, &NODES.map(|member| (member, "alive")));
        }
        expect_all_replicas_reachable(&nodes);
        let repeated = nodes.run_for_stderr("a", &["join", &new_address("b")]);
        assert_eq!(repeated, "Node `a` is already connected to `b`.");
    }

    #[test]
    fn a_rotation_of_the_clusters_keys_replaces_the_wireguard_keys() {
        let nodes = cluster(3, EngineKind::from_env());
        deploy(&nodes, "a", PROJECT);
        expect_all_replicas_reachable(&nodes);
        let wireguard_keys = || {
            ["a", "b", "c"]
                .map(|node| mesh_status(&nodes, "a", node)["key"].as_str().unwrap().to_owned())
        };
        let old_keys = wireguard_keys();
        let address = container_address(&nodes, "c");
        let client = nodes.running_containers("b", "web").pop().unwrap();
        let ping = format!("ping -c 400 -i 0.02 -W 2 {address}");
        let running_ping =
            nodes.exec_command("b", &client, &ping).stdout(Stdio::piped()).spawn().unwrap();
        nodes.run("a", &["cluster", "rotate-keys"]);
        nodes.wait_until("each node has a new key", || {
            wireguard_keys().iter().all(|key| !old_keys.contains(key))
        });
        let output = String::from_utf8(running_ping.wait_with_output().unwrap().stdout).unwrap();
        println!("{}", output.lines().rev().nth(1).unwrap_or_default());
        assert!(300 <= answered_pings(&output), "{output}");
        expect_all_replicas_reachable(&nodes);
        // The remaining nodes change their WireGuard keys again, so the removed node can't know them.
        let keys_with_c = wireguard_keys();
        nodes.run("a", &["node", "rm", "--force", "c"]);
        nodes.wait_until("the remaining nodes have new keys", || {
            ["a", "b"].iter().all(|node| {
                let key =
                    mesh_status(&nodes, "a", node)["key"].as_str().unwrap_or_default().to_owned();
                !keys_with_c.contains(&key)
            })
        });
        let b_address = container_address(&nodes, "b");
        let ping = format!("ping -c 1 -W 2 {b_address}");
        nodes.wait_until("a reaches b", || nodes.exec_in_service("a", "web", &ping).is_some());
    }
}

/// The number of answers in the output of ping(8).
fn answered_pings(output: &str) -> u32 {
    let before_count = output.split(" packets received").next().unwrap();
    before_count.rsplit(' ').next().unwrap().parse().unwrap()
}

/// The address of the container on a node.
fn container_address(nodes: &Nodes, node: &str) -> String {
    let containers = nodes.run_json("a", &["-p", "nat", "ps", "web"]);
    let container = containers
        .as_array()
        .unwrap()
        .iter()
        .find(|container| container["node_name"] == node)
        .unwrap();
    container["addresses"]["nat_default"].as_str().unwrap().to_owned()
}

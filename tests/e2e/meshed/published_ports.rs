//! Who gets the connections to a published port: canaries by their weight, the containers of one node, one of two services, or
//! another program of the host.

use std::{collections::BTreeMap, net::SocketAddr};

use super::{NODES, deploy, draining::http_get, ingress::start_with_client};
use crate::{
    cluster::{
        TempFile,
        nodes::{Nodes, in_netns},
    },
    harness::EngineKind,
};

/// Each replica answers with its name and its version.
const SHOP: &str = r#"
name: web
services:
  web:
    image: busybox
    init: true
    environment: {VERSION: one}
    command:
      - sh
      - -c
      - |
        mkdir -p /www/cgi-bin
        printf '#!/bin/sh\necho; echo $$HOSTNAME $$VERSION\n' > /www/cgi-bin/who
        chmod +x /www/cgi-bin/who
        exec httpd -f -p 80 -h /www
    ports: ["8080:80"]
    deploy: {replicas: 4, update_config: {monitor: 1s}}
    x-fizz: {update: {canary: 1, canary_weight: 10}}
"#;

/// Starts three nodes that know each other's mesh devices, and an outside client.
fn start_with_mesh() -> Nodes {
    let nodes = start_with_client(EngineKind::from_env());
    for node in NODES {
        nodes.wait_until(&format!("{node} knows all mesh devices"), || {
            let listed = nodes.run_json(node, &["nodes"]);
            listed.as_array().unwrap().iter().all(|node| node["mesh"].is_object())
        });
    }
    nodes
}

fn address(nodes: &Nodes, node: &str, port: u16) -> SocketAddr {
    format!("{}:{port}", nodes.lab_status(node)["address"].as_str().unwrap()).parse().unwrap()
}

/// Requests a node's port from the outside client this many times. Returns how often each replica answered.
fn count_responses(nodes: &Nodes, address: SocketAddr, times: u32) -> BTreeMap<String, u32> {
    in_netns(&nodes.open_netns("d"), || {
        let mut counts = BTreeMap::new();
        for _ in 0..times {
            let response =
                http_get(address, "who").unwrap_or_else(|error| format!("\n{}", error.kind()));
            *counts.entry(response.lines().last().unwrap_or_default().to_owned()).or_default() += 1;
        }
        counts
    })
}

#[test]
fn a_port_in_host_mode_is_open_only_on_the_nodes_of_its_containers() {
    let nodes = start_with_mesh();
    let host_mode = SHOP
        .replace(r#"["8080:80"]"#, "[{target: 80, published: 8080, mode: host}]")
        .replace("replicas: 4", "replicas: 2");
    deploy(&nodes, "a", &host_mode);
    let containers = nodes.run_json("a", &["-p", "web", "ps"]);
    let nodes_with_container: Vec<&str> = containers
        .as_array()
        .unwrap()
        .iter()
        .map(|container| container["node_name"].as_str().unwrap())
        .collect();
    assert!(
        nodes_with_container.len() == 2 && nodes_with_container[0] != nodes_with_container[1],
        "{nodes_with_container:?}"
    );
    for node in &nodes_with_container {
        nodes.wait_until(&format!("the port answers on {node}"), || {
            let counts = count_responses(&nodes, address(&nodes, node, 8080), 1);
            counts.keys().all(|response| response.ends_with("one"))
        });
    }
    for node in NODES {
        let counts = count_responses(&nodes, address(&nodes, node, 8080), 20);
        assert_eq!(counts.len(), 1, "{node}: {counts:?}");
        let is_open = counts.keys().all(|response| response.ends_with("one"));
        assert_eq!(is_open, nodes_with_container.contains(&node), "{node}: {counts:?}");
    }
}

#[test]
fn a_port_in_use_is_reported_with_its_program_or_service() {
    let nodes = start_with_mesh();
    // Until then the firewall forwards the ports, and a listener at a loopback address conflicts with it.
    nodes.wait_until("c has loaded its eBPF programs", || {
        let listed = nodes.run_json("c", &["ingress", "ls"]);
        let mut listed = listed.as_array().unwrap().iter();
        listed.any(|ingress| ingress["node_name"] == "c" && ingress["carried_by"] == "programs")
    });
    nodes.shell("b", "busybox httpd -p 8080 -h /tmp");
    // At one loopback address only, as resolvers do.
    let directory = format!("/tmp/{}", nodes.name);
    nodes.shell("c", &format!("mkdir {directory}; echo local >{directory}/who"));
    nodes.shell("c", &format!("busybox httpd -p 127.0.0.53:8080 -h {directory}"));
    let write = |text: &str| {
        let file = TempFile::new(&format!("{}.yaml", nodes.name));
        std::fs::write(&file.0, text).unwrap();
        file
    };
    let file = write(&SHOP.replace("replicas: 4", "replicas: 1"));
    let output = nodes.run_for_stderr("a", &["-f", &file.0, "up", "-d"]);
    assert!(output.contains("port 8080/tcp on node b is in use by busybox (process"), "{output}");
    assert!(
        !output.contains("is ignored"),
        "the canary's weight must not be ignored in a cluster: {output}"
    );
    assert!(!output.contains("node c"), "{output}");
    nodes.wait_until("other nodes forward to the replica", || {
        count_responses(&nodes, address(&nodes, "c", 8080), 5)
            .keys()
            .all(|response| response.ends_with("one"))
    });
    let response = nodes.shell("c", "busybox wget -qO- http://127.0.0.53:8080/who");
    assert_eq!(response.trim(), "local");
    nodes.shell("c", &format!("rm -r {directory}"));
    let file = write(&SHOP.replace("name: web", "name: other"));
    let error = nodes.expect_error("c", &["-f", &file.0, "up", "-d"]);
    assert!(error.contains("web/web already publishes port 8080/tcp"), "{error}");
}

/// Docker keeps the source port of its own containers' packets if it can.
#[test]
fn an_answer_to_a_container_without_fizz_is_not_forwarded_to_a_published_port() {
    let nodes = start_with_client(EngineKind::Docker);
    deploy(&nodes, "a", &SHOP.replace("8080:80", "20005:80/udp"));
    let options =
        "--port=7000 --address=/outside.example/192.0.2.7 --conf-file=/dev/null --no-resolv";
    nodes.shell("d", &format!("dnsmasq {options} --no-hosts --user=root --pid-file="));
    let docker = |args: &[&str]| {
        let output = nodes.docker("a", args).output().unwrap();
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    };
    let id = docker(&["run", "-d", "busybox", "sleep", "1000"]);
    let pid = docker(&["inspect", "-f", "{{.State.Pid}}", &id]);
    let address = nodes.ip("d");
    let dig = format!("dig +short +tries=1 -b 0.0.0.0#20005 -p 7000 @{address} outside.example");
    assert_eq!(nodes.shell("a", &format!("nsenter -n -t {pid} {dig}")).trim(), "192.0.2.7");
}

mod smoke {
    use super::*;

    #[test]
    fn a_canary_gets_its_weight_of_the_connections() {
        let nodes = start_with_mesh();
        // There are more replicas than nodes. A published port does not limit them to one per node.
        deploy(&nodes, "a", SHOP);
        let count_version = |node: &str, version: &str| {
            let counts = count_responses(&nodes, address(&nodes, node, 8080), 300);
            counts
                .iter()
                .filter(|(response, _)| response.ends_with(version))
                .map(|(_, count)| count)
                .sum::<u32>()
        };
        nodes.wait_until("all replicas answer", || {
            count_responses(&nodes, address(&nodes, "a", 8080), 100).len() == 4
        });
        let updated = SHOP.replace("VERSION: one", "VERSION: two");
        deploy(&nodes, "a", &updated);
        // These limits are 5 standard deviations around 30 of 300, which is exceeded once in a million runs. Without weights, the
        // canary would get about 75.
        for node in NODES {
            let count = count_version(node, "two");
            assert!((4..=56).contains(&count), "{count} of 300 through {node}");
        }
        deploy(&nodes, "b", &updated.replace("weight: 10", "weight: 60"));
        nodes.wait_until("the canary gets more connections", || 137 < count_version("c", "two"));
        nodes.run("c", &["-p", "web", "rollout", "promote", "web"]);
        nodes.wait_until("all replicas are updated", || count_version("a", "two") == 300);
    }
}

//! Orders of certificates in clusters: one for each name, whichever node the authority asks, and the reasons of failures.
//! The services have no replicas, so the nodes need no container engine.
#![allow(clippy::print_stdout, reason = "the test also measures")]

use std::process::Command;

use serde_json::{Value, json};

use super::pebble::{Pebble, certificate, expect_ordered};
use crate::cluster::nodes::Nodes;

/// Deploys a service with routes for these hosts.
fn deploy_routes(nodes: &Nodes, hosts: &[String]) {
    let web = json!({"image": "web", "scale": 0, "expose": ["80"], "x-fizz": {"http": hosts}});
    let model = json!({"name": "site", "services": {"web": web}, "networks": {"default": {"name": "site_default"}}});
    let socket = format!("/run/fizz-lab/{}/a/fizz.sock", nodes.name);
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--fail-with-body", "--unix-socket", &socket, "http://fizz/v1/deployments"]);
    let output = curl
        .args(["-H", "Content-Type: application/json", "-d", &json!({"model": model}).to_string()])
        .output();
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
}

#[test]
fn five_nodes_order_each_certificate_once_and_all_serve_it() {
    expect_one_order_per_name(10);
}

/// Deploys routes for this many names on five nodes. Expects one order for each, and one more for a renewal.
fn expect_one_order_per_name(count: usize) {
    const NODES: [&str; 5] = ["a", "b", "c", "d", "e"];
    let nodes = Nodes::cluster(5, "none");
    let (pebble, addresses) = (Pebble::start(&nodes, "e"), NODES.map(|node| nodes.ip(node)));
    let hosts: Vec<String> = (0..count).map(|number| format!("www{number}.site.test")).collect();
    pebble.resolve(hosts.iter().cloned().zip(addresses.into_iter().cycle()));
    pebble.register("b");
    deploy_routes(&nodes, &hosts);
    for (host, node) in hosts.iter().zip(NODES.iter().cycle()) {
        expect_ordered(&nodes, node, host, "valid");
    }
    println!("{} orders for {count} names", pebble.orders());
    assert_eq!(pebble.orders(), count);
    let serial = |node: &str| {
        let options = "-o /dev/null -w %{certs}";
        let certificates = pebble.curl(node, "https://www0.site.test/", options);
        certificates.lines().find(|line| line.starts_with("Serial Number")).map(str::to_owned)
    };
    let expect_one_serial = |but: Option<&String>| {
        let mut common = None;
        nodes.wait_until("all nodes serve the same certificate", || {
            common = serial("a").filter(|own| Some(own) != but);
            common.is_some() && NODES.iter().all(|node| serial(node) == common)
        });
        common.unwrap()
    };
    let first = expect_one_serial(None);
    nodes.run("c", &["cert", "renew", "www0.site.test"]);
    expect_one_serial(Some(&first));
    assert_eq!(pebble.orders(), count + 1);
}

#[test]
fn a_published_console_gets_a_certificate() {
    let (nodes, host) = (Nodes::cluster(2, "none"), "console.site.test");
    let pebble = Pebble::start(&nodes, "b");
    pebble.resolve([(host.to_owned(), nodes.ip("a"))]);
    pebble.register("a");
    nodes.run("a", &["console", "publish", host]);
    expect_ordered(&nodes, "a", host, "valid");
    nodes.wait_until("b serves the console with it", || {
        pebble.curl("b", &format!("https://{host}/"), "").contains("<title>")
    });
}

#[test]
fn a_failed_order_says_what_to_do_and_a_closed_port_80_is_no_obstacle() {
    let nodes = Nodes::standalone(3);
    let pebble = Pebble::start(&nodes, "b");
    let reject = "nft 'table inet test { chain input { type filter hook input priority 0; tcp dport 80 reject; }; }'";
    nodes.shell("a", reject);
    // Nothing listens on b, and c has another server.
    nodes.shell("c", "busybox httpd -p 80 -h /tmp");
    let places = [("alpn.test", "a"), ("closed.test", "b"), ("elsewhere.test", "c")];
    pebble.resolve(places.map(|(host, node)| (host.to_owned(), nodes.ip(node))));
    pebble.register("a");
    deploy_routes(
        &nodes,
        &["alpn.test", "closed.test", "elsewhere.test", "unknown.test"].map(str::to_owned),
    );
    expect_ordered(&nodes, "a", "alpn.test", "valid");
    for (host, problem) in [
        ("closed.test", "port-closed"),
        ("elsewhere.test", "wrong-server"),
        ("unknown.test", "no-address"),
    ] {
        let failed = expect_ordered(&nodes, "a", host, "failed");
        assert_eq!(failed["problem"], problem, "{failed:#}");
    }
    let listed = nodes.run("a", &["cert", "ls"]);
    assert!(
        listed.contains("elsewhere.test: the name resolves to another server")
            && listed.contains("next attempt: "),
        "{listed}"
    );
    let report = nodes.fizz("a", &["doctor", "-o", "json"]).output().unwrap();
    let report: Value = serde_json::from_slice(&report.stdout).unwrap();
    let check = report[0]["checks"]
        .as_array()
        .unwrap()
        .iter()
        .find(|check| check["check"] == "http")
        .unwrap();
    assert_eq!(
        (&check["state"], check["findings"].as_array().unwrap().len()),
        (&json!("failed"), 3),
        "{check:#}"
    );

    let error = nodes.expect_error("a", &["cert", "renew", "closed.test"]);
    assert!(error.starts_with("closed.test: the CA can't reach port 80 or 443"), "{error}");
    pebble.resolve([("unknown.test".to_owned(), nodes.ip("a"))]);
    nodes.run("a", &["cert", "renew", "unknown.test"]);
    assert_eq!(certificate(&nodes, "a", "unknown.test")["problem"], Value::Null);
}

mod deep {
    use super::*;

    #[test]
    fn a_hundred_names_get_one_order_each() {
        expect_one_order_per_name(100);
    }
}

//! Members of a cluster, with a fault between them or on one of them.

use std::{fs, process::Command};

use serde_json::Value;

use super::{check_result, cures};
use crate::cluster::nodes::Nodes;

/// The result of the check `mtu` without a fault.
const LARGE_PACKETS_PASS: &str =
    "packets of 1420 bytes cross the mesh unfragmented in both directions";

/// The report of a node's daemon.
fn examine(nodes: &Nodes, node: &str) -> Value {
    let output = nodes.fizz(node, &["doctor", "-o", "json"]).output().unwrap();
    let reports: Value = serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|error| panic!("{error}: {}", String::from_utf8_lossy(&output.stderr)));
    reports[0].clone()
}

/// Waits until a check of a node's daemon has this state and these faults. Returns the report.
fn wait_for_result(nodes: &Nodes, node: &str, check: &str, state: &str, faults: &[&str]) -> Value {
    let expected = (state.to_owned(), faults.iter().map(|fault| (*fault).to_owned()).collect());
    let last_report = std::cell::RefCell::new(Value::Null);
    let last_result = || check_result(&last_report.borrow(), check);
    let has_expected_result = || {
        *last_report.borrow_mut() = examine(nodes, node);
        last_result() == expected
    };
    // Each examination takes some seconds.
    for _ in 0..20 {
        if has_expected_result() {
            return last_report.take();
        }
    }
    panic!("{node} never reports {expected:?}, but {:?}", last_result());
}

/// Drops packets that arrive at a node and match this expression of nftables.
fn drop_packets(nodes: &Nodes, node: &str, expression: &str) {
    let table = "add table inet t; add chain inet t i { type filter hook input priority 0; }";
    nodes.shell(node, &format!("nft '{table}; add rule inet t i {expression} drop'"));
}

/// Accepts all packets again.
fn accept_packets(nodes: &Nodes, node: &str) {
    nodes.shell(node, "nft delete table inet t");
}

#[test]
fn blocked_ports_are_reported_with_their_direction_and_node() {
    let nodes = Nodes::cluster(3, "none");
    wait_for_result(&nodes, "a", "udp", "ok", &["all 2 other nodes respond"]);
    wait_for_result(&nodes, "a", "mtu", "ok", &[LARGE_PACKETS_PASS]);
    // Only packets between these two are dropped, so node c keeps both alive.
    let a_address = nodes.address("a").replace(":7780", "");
    drop_packets(&nodes, "b", &format!("ip saddr {a_address} udp dport 7780"));
    let fault = "UDP from this node to b is blocked (port 7780)";
    let report = wait_for_result(&nodes, "a", "udp", "failed", &[fault]);
    assert!(
        cures(&report, "udp").contains("allow inbound UDP port 7780 on b: `ufw allow 7780/udp`")
    );
    wait_for_result(
        &nodes,
        "b",
        "udp",
        "failed",
        &["UDP from a to this node is blocked (port 7780)"],
    );
    wait_for_result(&nodes, "c", "udp", "ok", &["all 2 other nodes respond"]);
    accept_packets(&nodes, "b");
    wait_for_result(&nodes, "a", "udp", "ok", &["all 2 other nodes respond"]);

    drop_packets(&nodes, "b", "udp dport 7781");
    wait_for_result(
        &nodes,
        "a",
        "udp",
        "failed",
        &["b is unreachable through the mesh (UDP port 7781)"],
    );
    accept_packets(&nodes, "b");
    wait_for_result(&nodes, "a", "udp", "ok", &["all 2 other nodes respond"]);

    drop_packets(&nodes, "b", "tcp dport 7780");
    wait_for_result(
        &nodes,
        "a",
        "udp",
        "failed",
        &["TCP from this node to b is blocked (port 7780)"],
    );
    accept_packets(&nodes, "b");

    let address = nodes.address("c");
    nodes.lab("kill", &["c"]);
    let fault = format!("c ({address}) does not respond over UDP or TCP");
    wait_for_result(&nodes, "a", "udp", "warning", &[&fault]);
}

#[test]
fn dropped_large_packets_are_reported_with_the_size_that_passes() {
    let nodes = Nodes::cluster(2, "none");
    wait_for_result(&nodes, "a", "mtu", "ok", &[LARGE_PACKETS_PASS]);
    // The link's MTU is smaller than the nodes expect, and no ICMP error is sent.
    nodes.run_on_switch(&["ip", "link", "set", "node-b", "mtu", "1400"]);
    let report = wait_for_result(
        &nodes,
        "a",
        "mtu",
        "failed",
        &["packets of more than 1328 bytes to b are dropped (MTU)"],
    );
    assert!(cures(&report, "mtu").contains("set `network.mtu: 1328` in /etc/fizz/config.yaml"));
    for node in ["a", "b"] {
        let config = fs::read_to_string(nodes.config_path(node)).unwrap();
        fs::write(nodes.config_path(node), format!("{config}network:\n  mtu: 1328\n")).unwrap();
        let status: Value = serde_json::from_str(&nodes.lab("status", &["-o", "json"])).unwrap();
        let lab_nodes = status["nodes"].as_array().unwrap();
        let pid = &lab_nodes.iter().find(|lab_node| lab_node["name"] == node).unwrap()["daemon"];
        assert!(Command::new("kill").args(["-9", &pid.to_string()]).status().unwrap().success());
        nodes.lab("start", &[node]);
    }
    wait_for_result(
        &nodes,
        "a",
        "mtu",
        "ok",
        &["packets of 1328 bytes cross the mesh unfragmented in both directions"],
    );
}

#[test]
fn every_node_can_report_the_faults_of_another_node() {
    let nodes = Nodes::cluster(3, "none");
    // With a metric, as a node may have drawn this block, and then there is a route to it already.
    nodes.shell("b", "ip route add 10.100.7.0/24 dev eth0 metric 100");
    let chain = "chain onward { type filter hook forward priority 0; policy drop; }";
    nodes.shell("c", &format!("nft 'table inet site {{ {chain}; }}'"));
    let output = nodes.fizz("a", &["doctor", "--node", "b"]).output().unwrap();
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(stdout.starts_with("Node b (Fizz "), "{stdout}");
    let expected = "\nfailed       range       10.100.0.0/16 overlaps with the route to 10.100.7.0/24 (eth0)\n";
    assert!(stdout.contains(expected), "{stdout}");

    let output = nodes.fizz("a", &["doctor", "--all", "-o", "json"]).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let reports: Value = serde_json::from_slice(&output.stdout).unwrap();
    let reports = reports.as_array().unwrap();
    let report_of = |node: &str| reports.iter().find(|report| report["node"] == node).unwrap();
    assert_eq!((reports.len(), &report_of("a")["by"]), (3, &"daemon".into()));
    assert_eq!(check_result(report_of("a"), "range").0, "ok");
    assert_eq!(check_result(report_of("b"), "range").0, "failed");
    let faults =
        vec!["a firewall drops containers' packets: chain onward of table inet site".to_owned()];
    assert_eq!(check_result(report_of("c"), "forwarding"), ("failed".to_owned(), faults));
    assert!(cures(report_of("c"), "forwarding").contains("nft insert rule inet site onward"));

    // Warnings fail the command only with `--strict`. Here, all nodes have the machine-id of one machine.
    assert_eq!(nodes.fizz("a", &["doctor"]).output().unwrap().status.code(), Some(0));
    assert_eq!(nodes.fizz("a", &["doctor", "--strict"]).output().unwrap().status.code(), Some(1));
    let error = nodes.expect_error("a", &["doctor", "--node", "x"]);
    assert_eq!(error, "node `x` not found");

    // A daemon is examined with its own settings, and the command says so.
    let stderr = nodes.run_for_stderr("a", &["doctor", "--network-overlay", "10.200.0.0/16"]);
    assert!(stderr.contains("--network-overlay had no effect; use --local"), "{stderr}");
}

#[test]
fn a_firewall_on_a_member_is_reported_with_its_table_and_chain() {
    let nodes = Nodes::cluster(2, "none");
    let table = "add table inet site; add chain inet site onward { type filter hook forward priority 0; policy drop; }";
    nodes.shell("a", &format!("nft '{table}'"));
    let fault = "a firewall drops containers' packets: chain onward of table inet site";
    let report = wait_for_result(&nodes, "a", "forwarding", "failed", &[fault]);
    // The recommended command fixes the fault.
    let cures = cures(&report, "forwarding");
    let command = cures.split('`').nth(1).unwrap().to_owned();
    nodes.shell("a", &command);
    wait_for_result(
        &nodes,
        "a",
        "forwarding",
        "ok",
        &["on, and no firewall rule drops forwarded packets"],
    );
}

#[test]
fn a_duplicate_machine_id_is_reported_with_both_names() {
    let nodes = Nodes::cluster(3, "none");
    let set_machine_id =
        "printf '%032d\\n' 7 >/run/machine-id; mount --bind /run/machine-id /etc/machine-id";
    nodes.shell("c", set_machine_id);
    wait_for_result(
        &nodes,
        "a",
        "identity",
        "warning",
        &["this machine has the same machine-id as b"],
    );
    let summary = "this machine's ID and each node's keys are unique";
    wait_for_result(&nodes, "c", "identity", "ok", &[summary]);
}

/// Makes this the only resolver in a node's `/etc/resolv.conf`.
fn set_resolver(nodes: &Nodes, node: &str, address: &str) {
    let script = format!(
        "echo 'nameserver {address}' >/run/resolv.conf; grep -q /run/resolv.conf /proc/mounts || mount --bind /run/resolv.conf /etc/resolv.conf 2>/dev/null"
    );
    nodes.shell(node, &script);
}

#[test]
fn a_node_answers_dns_beside_a_resolver_that_listens_at_all_addresses() {
    let nodes = Nodes::cluster(2, "none");
    nodes.wait_until("the lab's resolver answers", || {
        check_result(&examine(&nodes, "b"), "dns").0 == "ok"
    });
    set_resolver(&nodes, "a", "127.0.0.1");
    let expect_answers = |situation: &str| {
        for protocol in ["+notcp", "+tcp"] {
            nodes.wait_until(&format!("a answers names {situation} ({protocol})"), || {
                let dig = "dig +short +tries=1 +time=2";
                let script =
                    format!("{dig} {protocol} @169.254.53.53 b.fizz.internal AAAA || true");
                nodes.shell("a", &script).starts_with("fd")
            });
        }
    };
    expect_answers("alone");
    // dnsmasq exits with an error if it can't bind the port.
    nodes.shell(
        "a",
        "dnsmasq --no-resolv --no-hosts --address=/#/192.0.2.66 --pid-file=/run/dnsmasq.pid --conf-file=/dev/null --user=root",
    );
    expect_answers("beside dnsmasq");
    let daemon = nodes.lab_status("a")["daemon"].to_string();
    assert!(Command::new("kill").args(["-9", &daemon]).status().unwrap().success());
    nodes.lab("start", &["a"]);
    expect_answers("started after dnsmasq");
    let pid = nodes.shell("a", "cat /run/dnsmasq.pid");
    let summary = format!(
        "127.0.0.1 responds, with no loop back to this node; Fizz serves containers alongside dnsmasq (process {pid}), which uses port 53"
    );
    wait_for_result(&nodes, "a", "dns", "ok", &[&summary]);
    nodes.shell("a", "kill $(cat /run/dnsmasq.pid)");
    expect_answers("once dnsmasq is gone");
}

#[test]
fn a_resolver_that_sends_queries_back_is_reported_as_a_loop() {
    let nodes = Nodes::cluster(2, "none");
    let mesh_address = || {
        nodes.shell(
            "a",
            "ip -6 -o addr show fizz-mesh 2>&1 | grep -o 'fd[0-9a-f:]*' | head -1 || true",
        )
    };
    nodes.wait_until("a is in the mesh", || !mesh_address().is_empty());
    let mesh_address = mesh_address();
    set_resolver(&nodes, "a", &mesh_address);
    let fault =
        format!("DNS loop: /etc/resolv.conf lists this node's own DNS server, {mesh_address}");
    wait_for_result(&nodes, "a", "dns", "failed", &[&fault]);
    let dnsmasq = format!(
        "dnsmasq --no-resolv --no-hosts --server={mesh_address} --listen-address=127.0.0.9 --bind-interfaces --pid-file=/run/dnsmasq.pid --conf-file=/dev/null --user=root"
    );
    nodes.shell("a", &dnsmasq);
    set_resolver(&nodes, "a", "127.0.0.9");
    let fault = "DNS loop: the resolver 127.0.0.9 forwards queries back to this node";
    wait_for_result(&nodes, "a", "dns", "failed", &[fault]);
}

//! A website with one replica and default settings: no request fails while it is updated or restarted.

use crate::{
    cluster::nodes::Nodes,
    harness::EngineKind,
    meshed::{
        NODES, deploy,
        draining::{BUSY, expect_no_failures_through},
    },
};

/// The service of [`BUSY`] with a route, one replica and no health check. It begins to listen a second after its start.
fn site(version: &str, has_volume: bool) -> String {
    let (service, _) = BUSY.split_once("    ports:").unwrap();
    let service = service
        .replace("exec httpd", "sleep 1; exec httpd")
        .replace("VERSION: one", &format!("VERSION: {version}"));
    let volume = if has_volume { "    volumes: [data:/data]\nvolumes: {data: {}}\n" } else { "" };
    format!("{service}    x-fizz: {{http: [{{port: 80, tls: false}}]}}\n{volume}")
}

/// Updates the site without and with a volume, and restarts it. `FIZZ_E2E_UPDATES` is the number of updates of each kind,
/// and `FIZZ_E2E_CLIENTS` that of the clients for each page.
fn expect_no_failures(nodes: &Nodes, servers: &[&str]) {
    let count = |name, default| std::env::var(name).map_or(default, |count| count.parse().unwrap());
    let (updates, clients) =
        (count("FIZZ_E2E_UPDATES", 1), count("FIZZ_E2E_CLIENTS", servers.len()));
    let servers: Vec<&str> = servers.iter().copied().cycle().take(clients).collect();
    let mut versions = ["two", "one"].into_iter().cycle();
    for has_volume in [false, true] {
        expect_no_failures_through(nodes, &servers, 80, |_| {
            for version in versions.by_ref().take(updates) {
                deploy(nodes, "a", &site(version, has_volume));
            }
            if has_volume {
                nodes.run("a", &["-p", "busy", "restart", "web"]);
            }
        });
    }
}

#[test]
fn no_request_fails_on_a_single_node_nor_after_it_has_become_a_cluster() {
    let nodes = Nodes::standalone_on(4, EngineKind::from_env());
    nodes.load_busybox(&NODES.map(str::to_owned));
    deploy(&nodes, "a", &site("one", false));
    expect_no_failures(&nodes, &["a"]);

    nodes.run("a", &["init"]);
    let token = nodes.run("a", &["token", "create", "--uses", "2"]);
    for node in ["b", "c"] {
        nodes.run(node, &["join", &nodes.address("a"), "--token", &token]);
    }
    nodes.wait_until("the response of b names the cause", || {
        nodes
            .shell("d", &format!("curl -s http://{}/; true", nodes.ip("b")))
            .contains("runs only on other nodes")
    });
    nodes.wait_until("`http ls` names the cause", || {
        nodes.run_for_stderr("a", &["http", "ls"]).contains("b responds with 503 for busy/web")
    });
    let report = nodes.fizz("b", &["doctor"]).output().unwrap();
    let report = String::from_utf8_lossy(&report.stdout);
    assert!(report.contains("responds with 503 to requests for busy/web"), "{report}");

    deploy(&nodes, "a", &site("one", false));
    expect_no_failures(&nodes, &NODES);
}

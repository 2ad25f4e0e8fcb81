//! What `events`, `logs`, `stats`, `explain`, `history` and `audit` tell about the past.

use std::fs;

use serde_json::Value;

use super::{
    receiver::{Receiver, URL},
    status,
};
use crate::{
    cluster::{TempFile, nodes::Nodes},
    harness::EngineKind,
};

/// `web` prints its secret. `hog` needs more memory than it may have. It exits later, as Docker can miss that a
/// container ran out of memory if that ends it at once.
const SHOP: &str = r#"
name: shop
services:
  web:
    image: busybox
    command: [sh, -c, 'echo "VERSION starts with $$(cat /run/secrets/key)"; echo other line; exec sleep 1000']
    stop_signal: SIGKILL
    secrets: [key]
    healthcheck: {test: [CMD, cat, /run/secrets/key], interval: 1s}
    deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.hostname == NODE]}}
  hog:
    image: busybox
    command: [sh, -c, 'echo allocating; tail /dev/zero; sleep 1; exit 137']
    restart: "no"
    mem_limit: 16m
    memswap_limit: 16m
    profiles: [hog]
    deploy: {placement: {constraints: [node.hostname == NODE]}}
secrets: {key: {external: true}}
"#;

const SECRET: &str = "correct-horse";

/// Deploys two versions of `web` on a node, and lets `hog` run out of memory there.
fn make_history(nodes: &Nodes, node: &str) {
    nodes.run_with_input("a", &["secret", "create", "key"], SECRET);
    let file = TempFile::new("compose.yaml");
    for version in ["first", "second"] {
        fs::write(&file.0, SHOP.replace("VERSION", version).replace("NODE", node)).unwrap();
        nodes.run("a", &["-f", &file.0, "up", "--wait"]);
    }
    // Whether the command still sees the failure depends on the machine's speed.
    nodes.fizz("a", &["-f", &file.0, "up", "-d", "hog"]).output().unwrap();
    nodes.wait_until("hog has failed", || {
        shop(nodes, "a", &["explain", "hog"]).contains("allocating")
    });
    nodes.wait_until("the first version is removed", || {
        shop(nodes, "a", &["explain", "web"]).contains("removed:")
    });
}

fn shop(nodes: &Nodes, node: &str, args: &[&str]) -> String {
    nodes.run(node, &[&["-p", "shop"], args].concat())
}

/// The highest memory of `web` in its chart.
fn memory_peak(nodes: &Nodes, node: &str) -> Option<u64> {
    let usage: Value =
        serde_json::from_str(&shop(nodes, node, &["stats", "web", "--since", "1h", "-o", "json"]))
            .unwrap();
    usage["series"][0]["points"]
        .as_array()?
        .iter()
        .filter_map(|point| point["peak"]["memory_bytes"].as_u64())
        .max()
}

/// What an engine reports of a container that ran out of memory. Podman can only tell with cgroup v2.
fn end_of_hog(engine: EngineKind) -> &'static str {
    let has_v2 = fs::exists("/sys/fs/cgroup/cgroup.controllers").unwrap();
    if engine == EngineKind::Podman && !has_v2 { "exited with status 137" } else { "out of memory" }
}

/// Checks what has copies on other nodes.
fn expect_history(nodes: &Nodes, node: &str, engine: EngineKind) {
    let events = shop(nodes, node, &["events", "--since", "1h", "--until", "0s"]);
    for version in ["1", "2"] {
        assert_eq!(events.matches(&format!("deployment.changed {version}")).count(), 1, "{events}");
    }
    assert!(events.contains("shop-hog-1 failed"), "{events}");
    let web = shop(nodes, node, &["explain", "web"]);
    for text in ["its service was updated", "passed [secret]", "first starts with [secret]"] {
        assert!(web.contains(text), "{text}: {web}");
    }
    let hog = shop(nodes, node, &["explain", "hog"]);
    assert_eq!(hog.matches(" ended ").count(), 1, "{hog}");
    assert!(hog.contains(end_of_hog(engine)) && hog.contains("allocating"), "{hog}");
    assert!(hog.contains("status 137") && hog.contains("of memory"), "{hog}");
    assert!(memory_peak(nodes, node).is_some_and(|bytes| (1..64 << 20).contains(&bytes)));
    let audit = nodes.run(node, &["audit"]);
    assert!(
        audit.contains("POST /v1/secrets name=key") && audit.contains("(shop version 2)"),
        "{audit}"
    );
    let versions: Value =
        serde_json::from_str(&shop(nodes, node, &["history", "-o", "json"])).unwrap();
    assert!(
        versions.as_array().unwrap().iter().all(|it| it["caller"]["name"].is_string()),
        "{versions}"
    );
}

fn expect_logs(nodes: &Nodes, node: &str) {
    let logs =
        shop(nodes, node, &["logs", "web", "--since", "1h", "--grep", "^f.rst", "--no-log-prefix"]);
    assert_eq!(logs, "first starts with [secret]");
    assert!(!shop(nodes, node, &["logs", "web"]).contains("first"));
}

mod smoke {
    use super::*;

    #[test]
    fn a_node_remembers_what_happened_before_a_power_cut() {
        let engine = EngineKind::from_env();
        let nodes = Nodes::cluster_on(1, engine);
        nodes.load_busybox(&["a".into()]);
        assert_eq!(
            status(&nodes, "a"),
            (0, "Everything is all right. 1 of 1 node up, 0 of 0 services ready.\n".to_owned())
        );
        let receiver = Receiver::start(&nodes, &["a"]);
        nodes.run_with_input(
            "a",
            &["notify", "add", "ops", "--type", "slack"],
            &format!("{URL}/hidden-path\n"),
        );
        nodes.run("a", &["notify", "test", "ops"]);
        assert!(receiver.requests("/hidden-path")[0].body.contains("test message"));
        drop(receiver);
        make_history(&nodes, "a");
        let (code, text) = status(&nodes, "a");
        assert!(
            code == 2 && text.contains("shop/hog is down") && text.contains(end_of_hog(engine)),
            "{code}: {text}"
        );
        nodes.run("a", &["alert", "silence", "shop/hog"]);
        assert_eq!(status(&nodes, "a").0, 0);
        nodes.wait_until("web is measured", || memory_peak(&nodes, "a").is_some());

        nodes.lab("kill", &["a"]);
        for name in ["history.db", "history.db-wal"] {
            let text = String::from_utf8_lossy(&fs::read(nodes.data_dir("a").join(name)).unwrap())
                .into_owned();
            assert!(!text.contains(SECRET) && !text.contains("hidden-path"), "{name}");
        }
        nodes.lab("start", &["a"]);
        expect_history(&nodes, "a", engine);
        expect_logs(&nodes, "a");
        shop(&nodes, "a", &["down"]);
        assert!(shop(&nodes, "a", &["explain", "web"]).contains("its project was removed"));
        assert!(
            shop(&nodes, "a", &["logs", "web", "--since", "1h"])
                .contains("second starts with [secret]")
        );
    }
}

mod deep {
    use super::*;

    #[test]
    fn three_nodes_remember_after_a_power_cut_the_death_of_one_and_damage() {
        let nodes = Nodes::cluster(3, "docker");
        nodes.load_busybox(&["a".into(), "b".into(), "c".into()]);
        make_history(&nodes, "c");
        let copies = |node: &str| {
            let query = "SELECT count(*) FROM entries WHERE kind = 4 AND instr(data, 'shop/web')";
            let path = nodes.data_dir(node).join("history.db");
            nodes.shell(node, &format!("sqlite3 -readonly {} \"{query}\"", path.display())).trim()
                != "0"
        };
        nodes.wait_until("the samples of c have a copy", || copies("a") || copies("b"));
        nodes.lab("kill", &["a", "b", "c"]);
        nodes.lab("start", &["a", "b", "c"]);
        nodes.wait_for_members("b", &crate::cluster::THREE_ALIVE);
        expect_history(&nodes, "b", EngineKind::Docker);
        expect_logs(&nodes, "b");

        nodes.lab("kill", &["c"]);
        nodes.wait_for_members("b", &[("a", "alive"), ("b", "alive"), ("c", "dead")]);
        expect_history(&nodes, "b", EngineKind::Docker);
        let warnings = nodes.run_for_stderr("b", &["-p", "shop", "logs", "--since", "1h"]);
        assert!(
            warnings.contains("node c is dead, so the logs of its removed containers are missing"),
            "{warnings}"
        );

        fs::remove_file(nodes.data_dir("c").join("history.db-wal")).unwrap();
        fs::write(nodes.data_dir("c").join("history.db"), "not a database".repeat(999)).unwrap();
        nodes.lab("start", &["c"]);
        nodes.wait_until("the damage is reported", || {
            status(&nodes, "a").1.contains("node c: the history is incomplete")
        });
        nodes.wait_for_members("c", &crate::cluster::THREE_ALIVE);
        expect_history(&nodes, "c", EngineKind::Docker);
    }
}

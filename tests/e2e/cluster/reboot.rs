//! `fizz node reboot` in labs, whose nodes really go down and boot again. The node's own tests have the faults.

use crate::data::{standby::ready_copy, volume_moves::Shop};

/// It has no restart policy, and can't move.
const PINNED: &str = "  cache: {image: busybox, command: [sleep, '1000'], stop_signal: SIGKILL, x-fizz: {placement: {nodes: [a]}}}";

#[test]
fn a_machine_that_does_not_reboot_ends_the_reboot_and_works_again() {
    let shop = Shop::start(2, "{}", "", "");
    let nodes = &shop.nodes;
    nodes.shell(
        "a",
        "printf '#!/bin/sh\\necho Access denied >&2; exit 1' >$(command -v reboot | grep fizz-lab)",
    );
    let error = nodes.expect_error("b", &["node", "reboot", "--yes", "a", "b"]);
    assert!(error.contains("stopped at node `a`") && error.ends_with("Access denied"), "{error}");
    shop.expect_writes_on("a");
    assert_eq!(
        nodes.run_json("b", &["node", "reboot", "--status"])["nodes"][1]["stage"],
        "waiting"
    );
    let is_reported = || nodes.run("b", &["alert", "ls"]).contains("the reboot has stopped");
    assert!(is_reported());
    nodes.run("b", &["node", "reboot", "--abort"]);
    assert!(!is_reported());
}

mod deep {
    use super::*;

    #[test]
    fn all_nodes_reboot_in_turn_and_no_row_is_lost() {
        let shop = Shop::start(2, "{x-fizz: {standby: {every: 1h}}}", "", PINNED);
        let nodes = &shop.nodes;
        let machines = || ["a", "b"].map(|node| nodes.lab_status(node)["pid"].clone());
        nodes.wait_until("a copy is ready", || ready_copy(&shop, "a").is_some());
        nodes.wait_until("all is well", || {
            nodes.fizz("b", &["status"]).output().unwrap().status.success()
        });
        let planned = nodes.run_json("b", &["node", "reboot", "--all", "--dry-run"]);
        assert_eq!(
            planned["nodes"][0]["interrupted"],
            serde_json::json!(["shop/cache"]),
            "{planned:#}"
        );
        assert_eq!(
            nodes.expect_error("b", &["node", "reboot", "--all"]).lines().last(),
            Some("error: nothing was rebooted")
        );

        let before = machines();
        // The node that is asked reboots last.
        let output = nodes.run_for_stderr("b", &["node", "reboot", "--all", "--yes"]);
        assert!(output.ends_with("All nodes have rebooted, and are healthy again."), "{output}");
        assert!(
            machines().iter().zip(&before).all(|(now, before)| now != before && !now.is_null())
        );
        shop.expect_writes_on("a");
        shop.expect_no_lost_row();
        assert_eq!(nodes.running_containers("a", "cache").len(), 1);
        assert!(!nodes.run("a", &["nodes"]).contains("draining"));
        assert!(!nodes.run("a", &["alert", "ls"]).contains("lost"));
    }
}

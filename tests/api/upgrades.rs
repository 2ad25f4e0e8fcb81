//! Upgrades of the cluster, as far as a single node can test them. `tests/e2e/cluster` has the rest.

use fizz_api::Limits;
use serde_json::json;

use crate::harness::Harness;

const UPGRADE: &str = "/v1/cluster/upgrade";

#[tokio::test]
async fn an_upgrade_needs_nodes_that_can_read_its_record() {
    let harness = Harness::with_version("0.1.0", Limits::default());
    assert_eq!(harness.get(UPGRADE).await.json()["state"], "none");
    let planned = harness.post(UPGRADE, json!({"dry_run": true})).await;
    let problem = planned.expect_problem(409, "conflict");
    let reason = "cluster upgrades need all nodes on 0.2: here has 0.1.0";
    assert_eq!(problem.detail, reason);
    assert_eq!(harness.get(UPGRADE).await.json()["state"], "none");
}

#[tokio::test]
async fn missing_and_unknown_arguments_are_named() {
    let harness = Harness::new();
    let no_program = harness.post(UPGRADE, json!({})).await;
    assert_eq!(no_program.json()["problems"], json!(["program: specify the new binary"]));
    let invalid = harness.post(UPGRADE, json!({"program": "abc"})).await.json();
    assert!(invalid["problems"][0].as_str().unwrap().contains("`abc` is not a SHA-256 digest"));
    let unknown_node = harness.post(UPGRADE, json!({"canary": "attic", "dry_run": true})).await;
    unknown_node.expect_problem(404, "not-found");
    let action = |name: &str| harness.post("/v1/cluster/upgrade/actions", json!({"action": name}));
    let unknown = action("undo").await.json();
    assert_eq!(unknown["problems"][0], "action: unknown value `undo`; use pause, resume or abort");
    action("pause").await.expect_problem(409, "conflict");
}

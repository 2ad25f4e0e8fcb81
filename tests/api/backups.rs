//! Backups by the API: their recipients, and what is refused when one is restored.

use fizz_api::Limits;
use serde_json::json;

use crate::harness::Harness;

const KEY: &str = "age12kc8cvgcw2ezgk0ka6kea7hahaqajauxet6xd8tu9fg257ju2d3s9tagl7";

#[tokio::test]
async fn backups_are_encrypted_for_age_keys_only() {
    let harness = Harness::new();
    let backup =
        |recipients: &[&str]| harness.post("/v1/cluster/backup", json!({"recipients": recipients}));
    let without_keys = backup(&[]).await.expect_problem(422, "invalid");
    assert!(without_keys.problems[0].contains("specify at least one age key"), "{without_keys:?}");
    let invalid = backup(&["ssh-ed25519 AAAA", KEY, "age1x"]).await.expect_problem(422, "invalid");
    assert_eq!(invalid.problems.len(), 2, "{invalid:?}");
    backup(&[KEY]).await.expect_problem(409, "conflict");
}

#[tokio::test]
async fn the_size_and_the_format_of_a_backup_are_checked() {
    let limits = Limits { json_bytes_max: 100, backup_bytes_max: 1000, ..Limits::default() };
    let harness = Harness::with_limits(limits);
    let backup = |cluster: &str| {
        json!({"fizz_backup": 1, "fizz": "0.1.0", "created_ms": 1, "cluster": cluster, "secrets_key": "k",
            "nodes": {}, "registries": [], "projects": {}})
    };
    let restore = |body| harness.post("/v1/cluster/restore", body);
    restore(backup(&"x".repeat(500))).await.expect_problem(409, "conflict");
    restore(backup(&"x".repeat(1000))).await.expect_problem(413, "too-large");
    let other_json = restore(json!({"name": "shop"})).await.expect_problem(400, "body");
    assert!(other_json.detail.contains("it is not a backup of a Fizz cluster"), "{other_json:?}");
    let newer =
        restore(json!({"fizz_backup": 99, "fizz": "9.0.0"})).await.expect_problem(400, "body");
    assert!(newer.detail.contains("restore it with fizz 9.0.0 or later"), "{newer:?}");
}

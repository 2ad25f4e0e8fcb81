//! Secrets stored in the cluster: Compose files use them as `external`, as with Docker Swarm.

use super::*;

const FILE: &str = r#"
services:
  db:
    image: busybox
    command: ["sleep", "3600"]
    stop_grace_period: 0s
    secrets:
      - password
      - {source: password, target: /etc/db/key, uid: "33", gid: "34", mode: 0440}
  web:
    image: busybox
    command: ["sleep", "3600"]
    stop_grace_period: 0s
secrets:
  password:
    external: true
    name: kept_password
"#;

const FIRST: &str = "first-correct-horse";
const SECOND: &str = "second-battery-staple";

/// The files of the daemon's data and log that contain a text.
fn files_with(text: &str) -> String {
    let (data, log) = (machine().data_dir(), machine().log());
    engine().shell(&format!("grep -rlF '{text}' {} {} || true", data.display(), log.display()))
}

#[test]
fn a_stored_secret_is_mounted_rotated_and_restored_by_a_rollback() {
    let stack = Stack::new("kept-secrets", FILE);
    stack
        .fizz(&["up", "-d"])
        .expect_failure()
        .stderr_contains(&["compose.yaml:", "secret `kept_password` not found"]);
    assert_eq!(stack.remaining_objects(), "", "nothing is created when a secret is missing");
    stack.write("password", FIRST);
    stack.fizz(&["secret", "create", "kept_password", "password"]).expect_success();
    stack.up();
    let value = || stack.exec("db-1", "cat /run/secrets/password");
    assert_eq!(value(), FIRST);
    assert_eq!(stack.exec("db-1", "stat -c '%a %u %g' /etc/db/key"), "440 33 34");
    let listed = stack.fizz(&["secret", "ls"]).expect_success().stdout;
    assert!(listed.contains("kept_password") && listed.contains("kept-secrets/db"), "{listed}");

    let before = stack.running();
    stack.write("password", SECOND);
    let plan = stack
        .fizz(&["secret", "rotate", "--dry-run", "kept_password", "password"])
        .expect_success();
    assert!(plan.stdout.contains("db") && !plan.stdout.contains(SECOND), "{}", plan.stdout);
    assert!(stack.changed_since(&before).is_empty());
    stack.fizz(&["secret", "rotate", "kept_password", "password"]).expect_success();
    assert_eq!(value(), SECOND);
    assert_eq!(stack.changed_since(&before), ["kept-secrets-db-1"]);
    let rotated = stack.running();
    stack.up();
    assert!(stack.changed_since(&rotated).is_empty(), "the file has not changed");

    stack.fizz(&["rollback"]).expect_success();
    assert_eq!(value(), FIRST);
    for secret in [FIRST, SECOND] {
        assert_eq!(files_with(secret), "");
        assert!(!stack.inspect("db-1").to_string().contains(secret));
    }
    let output = stack.fizz(&["secret", "rm", "kept_password"]).expect_failure();
    output.stderr_contains(&["is used by db of `kept-secrets`"]);
    stack.down();
    stack.fizz(&["secret", "rm", "kept_password"]).expect_success();
}

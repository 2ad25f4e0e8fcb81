//! The stages of a version in real containers. The tests of `fizz_node` have each rule with each kind of migration.

use std::process::{Child, Stdio};

use serde_json::Value;

use super::{Stack, machine};

/// Like Alembic, the migration refuses a newer schema. It lasts until the test creates the file `go-RELEASE`.
const SHOP: &str = r#"
services:
  migrate:
    image: busybox
    init: true
    environment: {RELEASE: "$RELEASE"}
    command:
      - sh
      - -c
      - |
        [ "$$(cat /data/revision || echo 0)" -le $$RELEASE ] || { echo unknown revision; exit 1; }
        echo begin $$RELEASE >>/data/log
        until [ $$RELEASE = 1 ] || [ -e /data/go-$$RELEASE ]; do sleep 0.2; done
        echo $$RELEASE >/data/revision
        echo end $$RELEASE >>/data/log
    volumes: ["data:/data"]
    x-fizz: {job: {retries: 0}}
  web:
    image: busybox
    environment: {RELEASE: "$RELEASE"}
    command: [sleep, "3600"]
    stop_grace_period: 0s
    volumes: ["data:/data"]
    deploy: {update_config: {monitor: 1s}}
    x-fizz: {pre_deploy: {service: migrate}}
volumes:
  data:
"#;

/// Deploys a release, and does not wait for its migration.
fn push(stack: &mut Stack, release: u64) -> Child {
    stack.set("RELEASE", &release.to_string());
    let mut command = stack.command(&machine().socket(), &["up", "--wait"]);
    let child = command.stdin(Stdio::null()).spawn().unwrap();
    stack.wait_until("the version exists", |stack| current(stack)["version"] == release);
    child
}

fn current(stack: &Stack) -> Value {
    let output = stack.fizz(&["history", "-o", "json"]).expect_success();
    serde_json::from_str::<Value>(&output.stdout).unwrap()[0].take()
}

#[test]
fn a_version_waits_for_the_earlier_migration_and_a_rollback_outlasts_its_own() {
    let mut stack = Stack::new("migrations", SHOP);
    stack.set("RELEASE", "1");
    stack.up();
    let mut second = push(&mut stack, 2);
    stack.wait_until("the migration runs", |stack| {
        stack.exec("web-1", "cat /data/log").contains("begin 2")
    });
    let mut third = push(&mut stack, 3);
    let queued = current(&stack);
    assert_eq!(
        (&queued["stage"], &queued["queued_behind"][0]),
        (&"queued".into(), &"migrate".into())
    );
    assert!(!second.wait().unwrap().success(), "it is superseded");

    assert_eq!(stack.exec("web-1", "echo $RELEASE; touch /data/go-3 /data/go-2").trim(), "1");
    assert!(third.wait().unwrap().success());
    assert_eq!(
        stack.exec("web-1", "cat /data/log"),
        "begin 1\nend 1\nbegin 2\nend 2\nbegin 3\nend 3"
    );

    stack
        .fizz(&["rollback", &stack.project, "1", "--run-migrations"])
        .expect_success()
        .stderr_contains(&[
            "its migration migrate has failed",
            "Version 4 has restored version 1.",
        ]);
    assert_eq!(stack.exec("web-1", "echo $RELEASE").trim(), "1");
    assert_eq!(current(&stack)["serves"][0], "web");
    stack.down();
}

#[test]
fn a_rollback_keeps_the_table_that_the_earlier_migration_would_drop() {
    let file = r#"
services:
  migrate:
    image: busybox
    environment: {TABLES: $TABLES}
    command: [sh, -c, 'cd /data; touch $$TABLES; for t in *; do echo $$TABLES | grep -qw $$t || rm $$t; done']
    volumes: ["data:/data"]
  web:
    image: busybox
    environment: {TABLES: $TABLES}
    command: [sleep, "3600"]
    stop_grace_period: 0s
    volumes: ["data:/data"]
    deploy: {update_config: {monitor: 1s}}
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes:
  data:
"#;
    let mut stack = Stack::new("declarative", file);
    for tables in ["orders", "orders reviews"] {
        stack.set("TABLES", tables);
        stack.up();
    }
    stack.exec("web-1", "echo five-stars >/data/reviews");

    stack.fizz(&["rollback"]).expect_success();
    assert_eq!(stack.exec("web-1", "echo $TABLES $(cat /data/reviews)"), "orders five-stars");
    stack.down();
}

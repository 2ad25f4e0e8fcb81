//! `up --wait` exits with 0 only if its services work, and a failing check ends no writer.

use super::*;

#[test]
fn a_database_that_fails_its_check_during_its_first_import_finishes_it() {
    let file = r#"
services:
  db:
    image: busybox
    stop_grace_period: 0s
    expose: [5432]
    volumes: [data:/data]
    command:
      - sh
      - -c
      - |
        [ -e /data/rows ] || { echo 1 >/data/rows; until [ -e /data/go ]; do sleep 0.1; done; echo 2 >>/data/rows; }
        touch /tmp/ready; exec sleep 3600
    healthcheck: {test: "echo >>/data/checks; test -e /tmp/ready", interval: 100ms, retries: 1}
volumes: {data: {}}
"#;
    let stack = Stack::new("import", file);
    stack.fizz(&["up", "-d"]).expect_success();
    let first_run = stack.running();
    stack.wait_until("the check has failed ten times", |stack| {
        stack.exec("db-1", "touch /data/checks; wc -l </data/checks").parse::<u32>().unwrap() >= 10
    });
    stack.exec("db-1", "touch /data/go");

    stack.up();
    assert_eq!(stack.exec("db-1", "cat /data/rows"), "1\n2");
    assert_eq!(stack.running(), first_run);
    let explanation = stack.fizz(&["explain", "db"]).expect_success().stdout;
    assert!(explanation.contains("A container that is unhealthy keeps running"), "{explanation}");
    stack.down();
}

#[test]
fn a_worker_that_keeps_crashing_fails_the_wait() {
    let file = "services: {worker: {image: busybox, restart: always, command: [sh, -c, 'sleep 3; exit 7']}}";
    let stack = Stack::new("crashing", file);
    stack.fizz(&["up", "-d"]).expect_success();
    stack.wait_until("it was restarted", |stack| stack.ps()[0]["restarts"] != 0);
    stack.fizz(&["up", "--wait"]).expect_failure().stderr_contains(&["service worker", "status 7"]);
    stack.down();
}

#[test]
fn the_wait_lasts_until_a_job_has_ended() {
    let file = "services: {import: {image: busybox, command: [sh, -c, 'sleep 4; exit 7'], x-fizz: {job: {}}}}";
    let stack = Stack::new("longjob", file);
    stack.fizz(&["up", "--wait"]).expect_failure().stderr_contains(&["service import", "status 7"]);

    stack.edit("compose.yaml", "exit 7", "exit 0");
    stack.up();
    assert_eq!(stack.ps()[0]["exit_code"], 0);
    stack.down();
}

#[test]
fn a_paused_container_fails_the_wait() {
    let file = "services: {db: {image: busybox, command: [sleep, '3600'], stop_grace_period: 0s}}";
    let stack = Stack::new("frozen", file);
    stack.up();
    stack.fizz(&["pause"]).expect_success();
    // It stands for a migration that waits for the database.
    let job = "{backfill: {image: busybox, command: [sleep, '3600'], stop_grace_period: 0s, x-fizz: {job: {}}}, db:";
    stack.edit("compose.yaml", "{db:", job);
    stack.fizz(&["up", "--wait"]).expect_failure().stderr_contains(&["service db", "is paused"]);

    stack.fizz(&["unpause"]).expect_success();
    stack.fizz(&["up", "--wait", "db"]).expect_success();
    stack.down();
}

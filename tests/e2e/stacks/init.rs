//! Init containers: `pre_start` steps run before a service starts.

use super::*;

const FILE: &str = r#"
services:
  app:
    image: busybox
    user: "1000:1000"
    command: ["sh", "-c", "echo up >> /data/log; exec sleep 3600"]
    stop_grace_period: 0s
    volumes: ["data:/data"]
    pre_start:
      - {user: root, command: ["chown", "1000:1000", "/data"]}
      - {command: ["sh", "-c", "id -u >> /data/log"]}
volumes: {data: {}}
"#;

#[test]
fn pre_start_runs_before_the_first_start_and_again_after_each_change() {
    let stack = Stack::new("init", FILE);
    let log = || stack.exec("app-1", "cat /data/log");
    stack.up();
    assert_eq!(log(), "1000\nup");
    let stdout = |args: &[&str]| stack.fizz(args).expect_success().stdout;
    assert_eq!(stdout(&["ps", "-a", "--services"]), "app\n");
    assert_eq!(
        stack.fizz(&["ps", "-a", "app-pre_start-1", "--services"]).expect_success().stdout,
        "app-pre_start-1\n"
    );
    let before = stack.running();
    stack.up();
    assert_eq!(stack.changed_since(&before), Vec::<String>::new());
    stack.fizz(&["up", "--wait", "--scale", "app=2", "--yes"]).expect_success();
    assert_eq!(log(), "1000\nup\nup");
    stack.up();

    let before = stack.running();
    stack.edit("compose.yaml", "id -u >> /data/log", "echo a table is missing >&2; exit 3");
    for mode in ["--wait", "-d"] {
        stack.fizz(&["up", mode]).expect_failure().stderr_contains(&[
            "app-pre_start-1",
            "exited with status 3",
            "a table is missing",
            "fizz logs app-pre_start-1 -p init",
        ]);
        assert_eq!(
            stack.changed_since(&before),
            Vec::<String>::new(),
            "the old containers keep running"
        );
    }
    for service in ["app-pre_start-1", "app"] {
        let output = stdout(&["logs", service, "--no-log-prefix"]);
        assert!(output.contains("a table is missing"), "{service}: {output}");
    }
    stack.fizz(&["rollback", "app"]).expect_success();
    assert_eq!(stack.changed_since(&before), Vec::<String>::new());
    assert_eq!(log(), "1000\nup\nup", "steps do not run again for running containers");

    stack.edit("compose.yaml", "echo a table is missing >&2; exit 3", "echo changed >> /data/log");
    stack.up();
    assert_eq!(log(), "1000\nup\nup\nchanged\nup");
    stack.fizz(&["up", "--wait", "--force-recreate"]).expect_success();
    assert_eq!(log(), "1000\nup\nup\nchanged\nup\nchanged\nup");
    stack.down();
}

#[test]
fn a_first_deployment_fails_with_its_step_and_the_next_up_retries_it() {
    let file =
        FILE.replace("id -u >> /data/log", "mkdir /data/tried || exit 0; echo no luck; exit 4");
    let stack = Stack::new("initfails", &file);
    stack.fizz(&["up"]).expect_failure().stderr_contains(&[
        "app-pre_start-1",
        "status 4",
        "no luck",
    ]);
    assert!(stack.running().is_empty());
    stack.up();
    assert_eq!(stack.exec("app-1", "cat /data/log"), "up");
    stack.down();
}

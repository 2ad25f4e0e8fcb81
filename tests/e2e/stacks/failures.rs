//! Errors that a user sees after a mistake in a file or a problem of the machine.

use std::{assert_matches, os::unix::fs::PermissionsExt};

use super::*;

#[test]
fn a_missing_image_is_reported_and_nothing_is_created() {
    let stack =
        Stack::new("nowhere", "services: {web: {image: \"127.0.0.1:5001/no-such-image:7\"}}");
    stack
        .fizz(&["up", "--wait"])
        .expect_failure()
        .stderr_contains(&["127.0.0.1:5001/no-such-image:7", "web"]);
    assert_eq!(stack.remaining_objects(), "");
}

#[test]
fn a_container_that_exits_at_once_is_reported_with_its_exit_code_and_last_output() {
    let file = r#"
services:
  once: {image: busybox, restart: "no", command: ["sh", "-c", "echo the disk is full >&2; exit 17"]}
  other: {image: busybox, command: ["sleep", "3600"], stop_grace_period: 0s}
  # Keeps `up` from succeeding on a slow machine before `once` exits.
  last: {image: busybox, depends_on: {once: {condition: service_completed_successfully}}}
"#;
    let stack = Stack::new("atonce", file);
    stack.fizz(&["up", "--wait"]).expect_failure().stderr_contains(&[
        "once",
        "17",
        "the disk is full",
    ]);
    let ps = stack.ps();
    let once = ps.iter().find(|container| container["service"] == "once").unwrap();
    assert_eq!(once["exit_code"], 17);
    // The other container is kept. It may still be starting.
    stack.wait_until("the other container runs", |stack| {
        stack.ps().iter().any(|c| c["service"] == "other" && c["state"] == "running")
    });
    stack.down();
}

#[test]
fn restart_does_not_wait_for_a_container_that_fails_afterwards() {
    let file = r#"
services:
  once:
    image: busybox
    restart: "no"
    command: ["sh", "-c", "mkdir /once || exit 9; exec sleep 3600"]
    stop_grace_period: 0s
"#;
    let stack = Stack::new("again", file);
    stack.up();
    stack.wait_until("the first run has left its directory", |stack| {
        stack.exec("once-1", "ls /").lines().any(|name| name == "once")
    });
    // The command may see the container while it runs, or only after it has failed.
    assert_matches!(stack.fizz(&["restart"]).code, 0 | 1);
    stack.wait_until("the container has failed", |stack| stack.ps()[0]["exit_code"] == 9);
    stack.down();
}

#[test]
fn a_container_that_stays_unhealthy_is_reported() {
    let file = r#"
services:
  sick:
    image: busybox
    command: ["sleep", "3600"]
    restart: "no"
    stop_grace_period: 0s
    healthcheck: {test: "echo no pulse; exit 1", interval: 200ms, retries: 2}
"#;
    let stack = Stack::new("unhealthy", file);
    stack
        .fizz(&["up", "--wait", "--wait-timeout", "5"])
        .expect_failure()
        .stderr_contains(&["sick"]);
    stack.down();
}

#[test]
fn a_program_that_the_image_lacks_is_reported() {
    let file = "services: {web: {image: busybox, restart: \"no\", command: [no-such-program]}}";
    let stack = Stack::new("noprogram", file);
    for mode in ["-d", "--wait"] {
        stack.fizz(&["up", mode]).expect_failure().stderr_contains(&["web", "no-such-program"]);
    }
    stack.down();
}

#[test]
fn the_message_of_a_common_mistake_begins_with_its_cause() {
    let mut mistakes = vec![
        ("command: nosuch", "web-1: the image has no program `nosuch`; check `command`"),
        ("command: [sleep 9]", "web-1: the image has no program `sleep 9`; if `command`"),
        ("command: /s, volumes: [./compose.yaml:/s]", "web-1: `/s` is not an executable file"),
        ("command: id, volumes: [./script:/bin]", "as one is a file and the other a directory"),
        ("command: /s, volumes: [./script:/s]", "without Windows line endings"),
        ("command: id, user: nosuch", "web-1: the image has no such user"),
        ("command: id, cap_add: [NETADMIN]", "web-1: Linux has no such capability"),
    ];
    if !is_podman() {
        // These checks are Docker's own.
        mistakes.push(("command: id, mem_limit: 512", "web-1: the memory limit is too low"));
        mistakes.push(("command: id, cpus: 999", "web-1: the CPU limit is more than"));
    }
    let stack = Stack::new("mistakes", "");
    stack.write("script", "#!/bin/sh\r\nsleep 9\r\n");
    fs::set_permissions(stack.folder.join("script"), fs::Permissions::from_mode(0o755)).unwrap();
    for (keys, message) in mistakes {
        stack.write("compose.yaml", &format!("services: {{web: {{image: busybox, {keys}}}}}"));
        // The paths of the earlier mistakes count as data that is left behind.
        stack.fizz(&["up", "--wait", "--yes"]).expect_failure().stderr_contains(&[message]);
        stack.down();
    }
}

#[test]
fn exec_of_a_wrong_program_begins_with_the_cause_and_leaves_the_output_empty() {
    let file = "services: {web: {image: busybox, command: [sleep, '3600'], stop_grace_period: 0s}}";
    let stack = Stack::new("wrongexec", file);
    stack.up();
    for (program, cause) in [
        ("bash", "the container has no program `bash`; try `sh`"),
        ("ls -l", "the container has no program `ls -l`; remove the quotes"),
    ] {
        let output = stack.fizz(&["exec", "-T", "web", program]);
        assert!(output.stderr.starts_with(cause), "{}{}", output.stdout, output.stderr);
        assert_eq!(output.stdout, "");
        assert_matches!(output.code, 126 | 127, "{}", output.code);
    }
    stack.down();
}

#[test]
fn a_used_host_port_is_reported() {
    let file = r#"
services:
  SERVICE:
    image: busybox
    command: ["sleep", "3600"]
    ports: ["127.0.0.1:18095:80"]
    stop_grace_period: 0s
"#;
    let first = Stack::new("porta", &file.replace("SERVICE", "first"));
    first.up();
    let second = Stack::new("portb", &file.replace("SERVICE", "second"));
    second
        .fizz(&["up", "--wait", "--wait-timeout", "60"])
        .expect_failure()
        .stderr_contains(&["second", "18095"]);
    // The waiting container gets the port when it is free.
    first.down();
    second.up();
    second.down();
}

#[test]
fn a_dry_run_and_up_report_the_same_problems_before_anything_starts() {
    let file = r#"
services:
  db: {image: busybox, command: sleep 3600, volumes: ["data:/data"]}
  web:
    image: busybox
    networks: [no-such-network]
    container_name: preflight-foreign
  api: {image: busybox, ports: ["18097:80"], pid: "container:no-such-container"}
volumes: {data: {}}
networks: {no-such-network: {external: true}}
"#;
    let run =
        ["run", "-d", "--name", "preflight-foreign", "-p", "18097:80", "busybox", "sleep", "600"];
    engine().docker(&run);
    let stack = Stack::new("preflight", file);
    let problems = [
        "compose.yaml:7:5: services.web.container_name: web-1 can't be placed",
        "compose.yaml:8:25: services.api.ports: api-1 can't be placed",
        "host port 18097/tcp is taken by container preflight-foreign",
        "services.api.pid: container `no-such-container` not found",
        "networks.no-such-network: external network `no-such-network` not found",
    ];
    stack.fizz(&["up", "--dry-run"]).expect_failure().stderr_contains(&problems);
    stack.fizz(&["up", "-d"]).expect_failure().stderr_contains(&problems);
    assert_eq!(stack.remaining_objects(), "");
    engine().docker(&["rm", "-f", "preflight-foreign"]);
}

#[test]
fn a_missing_external_volume_is_refused_before_anything_starts() {
    let file = r#"
services:
  db: {image: busybox, command: sleep 3600, volumes: ["data:/data"]}
  web: {image: busybox, command: sleep 3600}
volumes: {data: {external: true, name: no-such-volume}}
"#;
    let stack = Stack::new("novolume", file);
    for mode in ["--dry-run", "-d"] {
        stack.fizz(&["up", mode]).expect_failure().stderr_contains(&[
            "volumes.data: external volume `no-such-volume` not found",
            "volume create no-such-volume",
        ]);
    }
    assert!(!machine().is_deployed(&stack.project));
    assert_eq!(stack.remaining_objects(), "");
}

#[test]
fn a_dry_run_fails_for_a_service_that_no_node_can_take() {
    let file = r#"
services:
  web: {image: busybox, deploy: {placement: {constraints: ["node.labels.disk == ssd"]}}}
"#;
    let stack = Stack::new("unplaced", file);
    stack
        .fizz(&["up", "--dry-run"])
        .expect_failure()
        .stderr_contains(&["services.web: web-1 can't be placed", "it has no label disk"]);
    stack.edit("compose.yaml", "==", "!=");
    stack.fizz(&["up", "--dry-run"]).expect_success();
    assert!(!machine().is_deployed(&stack.project));
}

#[test]
fn a_built_image_that_is_gone_is_not_replaced_by_another_of_its_name() {
    let file = "services: {app: {build: ., command: sleep 3600, stop_grace_period: 0s}}";
    let stack = Stack::new("goneimage", file);
    let deploy = |version: &str| {
        stack.write("Dockerfile", &format!("FROM busybox\nENV GONE_IMAGE={version}\n"));
        stack.fizz(&["up", "--build", "--wait"]).expect_success();
        assert_eq!(stack.exec("app-1", "echo $GONE_IMAGE"), version);
    };
    deploy("one");
    let container = stack.inspect("app-1");
    let first_image = container["Image"].as_str().unwrap();
    deploy("two");
    // The engine keeps an image while a container uses it.
    stack.wait_until("the first image is removed", |_| {
        let run = |verb: &str| {
            engine().command("docker").args(["image", verb, first_image]).output().unwrap().status
        };
        run("rm").success() || !run("inspect").success()
    });
    let before = stack.running();
    stack.fizz(&["rollback"]).expect_failure().stderr_contains(&["the image that was built as"]);
    assert_eq!(stack.changed_since(&before), [""; 0]);
    deploy("two");
    stack.down();
}

#[test]
fn a_misspelt_key_is_reported_with_line_and_column() {
    let file =
        "services:\n  web:\n    image: busybox\n    comand: [\"true\"]\n    ports: [\"80:http\"]\n";
    let stack = Stack::new("typo", file);
    stack.fizz(&["up", "--wait"]).expect_failure().stderr_contains(&[
        "compose.yaml:4:5: services.web.comand",
        "`command`",
        "compose.yaml:5:13: services.web.ports[0]",
    ]);
    assert_eq!(stack.remaining_objects(), "");
}

#[test]
fn an_unsupported_key_is_reported_with_its_position() {
    let file = "services:\n  web:\n    image: busybox\n    use_api_socket: true\n";
    let stack = Stack::new("refused", file);
    stack.fizz(&["up", "--wait"]).expect_failure().stderr_contains(&[
        "compose.yaml:4:",
        "services.web.use_api_socket",
        "mount what it needs",
    ]);
    assert_eq!(stack.remaining_objects(), "");
}

#[test]
fn a_missing_daemon_is_reported_with_a_hint() {
    let stack = Stack::new("alone", "services: {web: {image: busybox}}");
    let socket = stack.folder.join("nobody.sock");
    stack.fizz_with_socket(&socket, &["up", "--wait"]).expect_failure().stderr_contains(&[
        "nobody.sock",
        "hint:",
        "fizz daemon",
    ]);
}

#[test]
fn a_second_up_changes_nothing() {
    let file = r#"
name: twice
services:
  web:
    image: busybox
    command: ["sleep", "3600"]
    volumes: ["data:/data", "/scratch"]
    configs: [note]
    secrets: [key]
    ports: ["18096:80"]
    healthcheck: {test: ["CMD", "true"], interval: 500ms}
    depends_on: {prepare: {condition: service_completed_successfully}}
    scale: 1
  prepare: {image: busybox, command: ["true"], restart: "no"}
  pair: {image: busybox, command: ["sleep", "3600"], stop_grace_period: 0s, deploy: {replicas: 2}}
volumes: {data: {}}
configs: {note: {content: "a note"}}
secrets: {key: {file: key.txt}}
"#;
    let stack = Stack::new("twice", file);
    stack.write("key.txt", "sesame");
    stack.up();
    // `up` runs `prepare` again, as `docker compose up` does, so `prepare` may be running now.
    let running_services = |stack: &Stack| {
        let mut running = stack.running();
        running.remove("twice-prepare-1");
        running
    };
    let before = running_services(&stack);
    assert_eq!(before.len(), 3);
    for args in [&["up", "--wait"][..], &["up", "--wait"], &["up", "-d"]] {
        stack.fizz(args).expect_success().stderr_contains(&["Plan for twice: no changes"]);
        assert_eq!(running_services(&stack), before);
    }
    stack.wait_until("`prepare` has exited again", |stack| stack.running() == before);
    stack.down();
}

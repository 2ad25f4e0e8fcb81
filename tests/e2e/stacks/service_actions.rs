//! Commands on some services of a project. `tests/differential` compares many more with Docker Compose.

use super::*;

const FILE: &str = r#"
x-idle: &idle {image: busybox, stop_signal: SIGKILL}
services:
  db: {<<: *idle, command: sleep 600, healthcheck: {test: "true", interval: 1s}, volumes: ["data:/data"]}
  web:
    <<: *idle
    command: [sh, -c, "until [ -e /end ]; do echo tick; sleep 0.2; done; exit 7"]
    depends_on: {db: {condition: service_healthy}}
volumes: {data: {}}
"#;

fn states(stack: &Stack) -> String {
    stack
        .fizz(&["ps", "-a", "--format", "{{.Service}} {{.State}}"])
        .expect_success()
        .stdout
        .replace('\n', ", ")
}

#[test]
fn only_start_needs_the_dependencies_of_a_service() {
    let stack = Stack::new("nodeps", FILE);
    stack.fizz(&["stop"]).expect_success();
    stack.fizz(&["up", "-d", "--no-deps", "web"]).expect_success();
    assert_eq!(states(&stack), "web running, ");
    stack.up();
    stack.fizz(&["stop", "db"]).expect_success();
    stack.fizz(&["restart", "web"]).expect_success();
    assert_eq!(states(&stack), "db exited, web running, ");
    stack.fizz(&["stop"]).expect_success();
    stack.fizz(&["start", "web"]).expect_success();
    assert_eq!(states(&stack), "db running, web running, ");
    stack.down();
}

#[test]
fn a_dry_run_changes_nothing_and_a_paused_service_can_be_resumed_or_restarted() {
    let stack = Stack::new("paused", FILE);
    stack.up();
    let before = stack.running();
    let plan = stack.fizz(&["--dry-run", "down", "-v"]).expect_success().stdout;
    assert!(plan.contains("Volume paused_data  Would be removed"), "{plan}");
    for verb in ["stop", "restart", "kill", "pause"] {
        assert!(
            stack
                .fizz(&[verb, "--dry-run"])
                .expect_success()
                .stdout
                .contains("paused-db-1  Would be")
        );
    }
    assert_eq!(stack.changed_since(&before), [""; 0]);

    for end in ["unpause", "restart"] {
        stack.fizz(&["pause", "db"]).expect_success();
        assert_eq!(stack.inspect("db-1")["State"]["Paused"], true);
        stack.fizz(&[end, "db"]).expect_success();
        stack.fizz(&["exec", "db", "true"]).expect_success();
    }
    stack.down();
}

#[test]
fn a_dry_run_says_that_a_completed_job_runs_again_only_after_a_restart() {
    let file = "services: {job: {image: busybox, command: 'true', deploy: {mode: replicated-job}}}";
    let stack = Stack::new("plannedjob", file);
    stack.up();
    let plan = |command| stack.fizz(&["--dry-run", command]).expect_success().stdout;
    assert_eq!(plan("start").trim(), "No container or data changes.");
    assert!(plan("restart").contains("plannedjob-job-1  Would be started"));
    stack.down();
}

#[test]
fn a_dry_run_lists_the_dependents_and_is_refused_as_its_command_is() {
    let file = FILE.replace("service_healthy}", "service_healthy, restart: true}");
    let stack = Stack::new("planned", &file);
    stack.up();
    let before = stack.running();
    let plan = stack.fizz(&["restart", "--dry-run", "db"]).expect_success().stdout;
    let restarted = plan.lines().filter(|line| line.contains("Would be restarted"));
    let restarted: Vec<&str> = restarted.filter_map(|it| it.split_whitespace().nth(1)).collect();
    assert_eq!(restarted, ["planned-db-1", "planned-web-1"], "{plan}");
    assert_eq!(stack.fizz(&["--dry-run", "restart", "db"]).expect_success().stdout, plan);

    for command in [
        &["restart", "--index", "7", "db"][..],
        &["kill", "-s", "NOPE", "db"],
        &["rollout", "promote"],
        &["volume", "reset", "--yes", "planned_data"],
        &["leave"],
    ] {
        let planned = stack.fizz(&[&["--dry-run"], command].concat()).expect_failure().stderr;
        assert_eq!(planned, stack.fizz(command).expect_failure().stderr, "{command:?}");
    }
    let in_use = stack.fizz(&["volume", "rm", "--dry-run", "planned_data"]).expect_failure().stderr;
    assert!(in_use.contains("in use by the container planned-db-1"), "{in_use}");

    for (command, expected) in [
        (&["run", "web", "true"][..], "runs web once"),
        (&["scale", "web=2"], "changes from 1 to 2"),
        (&["rm", "--stop", "web"], "planned-web-1  Would be removed"),
        (&["unpause", "db"], "planned-db-1  Would be unpaused"),
        (&["init"], "creates a cluster"),
    ] {
        let plan = stack.fizz(&[&["--dry-run"], command].concat()).expect_success().stdout;
        assert!(plan.contains(expected), "{command:?}: {plan}");
    }
    assert_eq!(stack.changed_since(&before), [""; 0]);
    assert_eq!(states(&stack), "db running, web running, ");
    stack.down();
}

#[test]
fn run_takes_capabilities_and_files_of_variables_and_attach_returns_the_status() {
    let stack = Stack::new("attached", FILE);
    stack.write("vars", "A='from file'\nB=1\n");
    let script = "echo $A $B; chown 1 /bin 2>/dev/null || echo denied";
    let run = [
        "run",
        "--rm",
        "--no-deps",
        "--env-from-file",
        "vars",
        "-e",
        "B=2",
        "--cap-drop",
        "CHOWN",
        "db",
        "sh",
        "-c",
        script,
    ];
    assert_eq!(stack.fizz(&run).expect_success().stdout, "from file 2\ndenied\n");

    stack.up();
    let mut attach = Command::new(env!("CARGO_BIN_EXE_fizz"));
    attach.arg("--host").arg(machine().socket()).args(["-p", "attached", "attach", "web"]);
    let mut child = attach.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
    let mut first = [0; 4];
    std::io::Read::read_exact(child.stdout.as_mut().unwrap(), &mut first).unwrap();
    engine().docker(&["exec", "-d", "attached-web-1", "touch", "/end"]);
    assert_eq!((&first, child.wait().unwrap().code()), (b"tick", Some(7)));
    stack.down();
}

mod smoke {
    use super::*;

    #[test]
    fn run_with_rm_returns_when_its_container_is_gone() {
        let stack = Stack::new("reused", FILE);
        for _ in 0..2 {
            let run = stack.fizz(&["run", "--rm", "--name", "reused-job", "db", "true"]);
            let stderr = run.expect_success().stderr;
            assert!(!stderr.contains("may not be removed"), "{stderr}");
            assert_eq!(states(&stack), "");
        }
        stack.down();
    }
}

#[test]
fn a_worker_that_finishes_its_job_is_awaited_and_is_not_healthy() {
    let file = r#"
services:
  worker:
    image: busybox
    command: [sh, -c, 'trap "until test -s /gate; do sleep 0.1; done; exit" TERM; touch /ready; while :; do sleep 0.1; done']
    volumes: ["./gate:/gate:ro"]
    stop_grace_period: 10m
"#;
    const WAIT: &str = "waiting for the old container, which has not ended yet";
    let stack = Stack::new("longjob", file);
    stack.write("gate", "");
    let healthy = || {
        let path = "/v1/deployments/longjob";
        let project = crate::daemon::machine::request(&machine().socket(), "GET", path, None);
        project.unwrap()["services"][0]["healthy"].clone()
    };
    stack.up();
    stack.exec("worker-1", "until test -e /ready; do sleep 0.1; done");
    assert_eq!(healthy(), 1);

    stack.edit("compose.yaml", "touch /ready", "touch /done");
    let mut up = stack.command(&machine().socket(), &["up", "--wait"]);
    let mut up = up.stdin(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    stack.wait_until("the status names the wait", |stack| {
        let status = stack.fizz(&["status"]).stdout;
        status.lines().any(|line| line.contains("longjob-worker-1") && line.contains(WAIT))
    });
    let containers = stack.fizz(&["ps"]).stdout;
    assert!(containers.contains(WAIT), "{containers}");
    assert_eq!(healthy(), 0);

    // Podman runs no command in a container that is stopping.
    stack.write("gate", "open");
    assert!(up.wait().unwrap().success());
    assert_eq!(healthy(), 1);
    stack.exec("worker-1", "until test -e /done; do sleep 0.1; done");
    stack.down();
}

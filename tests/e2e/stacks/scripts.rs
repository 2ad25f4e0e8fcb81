//! Commands without a terminal, and projects that have only the name of their folder.

use std::{fs, process::Stdio};

use super::{CommandOutput, Stack, machine};

const IDLE: &str = "image: busybox, command: sleep 3600, stop_grace_period: 0s";

/// Gives a stack the same Compose file in these folders.
fn check_out(stack: &Stack, folders: [&str; 2], file: &str) {
    for folder in folders {
        fs::create_dir_all(stack.folder.join(folder)).unwrap();
        stack.write(&format!("{folder}/compose.yaml"), file);
    }
}

#[test]
fn a_script_moves_no_service_off_its_data_unless_it_says_yes() {
    let stack = Stack::new("checkouts", "");
    let file = format!("services: {{db: {{{IDLE}, volumes: ['./data:/data']}}}}");
    check_out(&stack, ["first", "second"], &file);
    let second = ["-f", "second/compose.yaml", "up", "--wait"];
    stack.fizz(&["-f", "first/compose.yaml", "up", "--wait"]).expect_success();

    // The node may not have noticed this write yet.
    stack.exec("db-1", "echo order >/data/rows");
    stack.fizz(&second).expect_failure().stderr_contains(&["no longer used by db", "--yes"]);
    assert_eq!(stack.exec("db-1", "cat /data/rows"), "order");

    stack.fizz(&[&second[..], &["--yes"]].concat()).expect_success();
    assert_eq!(stack.exec("db-1", "ls /data"), "");
    stack.down();
}

#[test]
fn a_script_needs_a_yes_to_give_up_a_volume_except_for_down_with_volumes() {
    let file = format!(
        "services: {{db: {{{IDLE}, volumes: ['data:/data', /queue]}}}}\nvolumes: {{data: {{}}}}"
    );
    let stack = Stack::new("unattended", &file);
    let fill = || {
        stack.up();
        stack.exec("db-1", "echo order | tee /data/rows /queue/jobs");
        stack.wait_until("both volumes are known to have data", |stack| {
            let plan = stack.fizz(&["down", "-v", "--dry-run"]).stdout;
            let volume = stack.fizz(&["volume", "ls", "-o", "json"]).stdout;
            let volumes: Vec<serde_json::Value> = serde_json::from_str(&volume).unwrap();
            let is_used = |it: &serde_json::Value| {
                it["name"] == "unattended_data" && it["data"]["used"] == true
            };
            plan.contains("of unattended/db will be deleted") && volumes.iter().any(is_used)
        });
    };
    fill();

    stack.fizz(&["down"]).expect_failure().stderr_contains(&["anonymous volume", "add --yes"]);
    expect_refusal_by_daemon("/v1/deployments/unattended");
    expect_refusal_by_daemon("/v1/volumes/unattended_data");
    assert_eq!(stack.exec("db-1", "cat /queue/jobs"), "order");

    // A second copy under a name of its own is a first deployment.
    let copy = Stack::new("unattended-copy", &file);
    copy.up().stderr_contains(&["belongs to project unattended"]);
    copy.down();
    stack.down();
}

/// Sends a `DELETE` request as another program than `fizz` would.
fn expect_refusal_by_daemon(path: &str) {
    let mut curl = std::process::Command::new("curl");
    curl.args(["-s", "-X", "DELETE", "--unix-socket"]).arg(machine().socket());
    let output = curl.arg(format!("http://fizz{path}")).output().unwrap();
    let body = String::from_utf8_lossy(&output.stdout);
    assert!(body.contains("urn:fizz:unconfirmed"), "{path}: {body}");
}

#[test]
fn a_folder_of_the_same_name_is_the_same_project_only_if_the_user_says_so() {
    let stack = Stack::new("namesake", "");
    check_out(&stack, ["ann/namesake", "bob/namesake"], &format!("services: {{web: {{{IDLE}}}}}"));
    let run = |folder: &str, args: &[&str]| {
        let mut command = stack.command(&machine().socket(), args);
        command.env_remove("COMPOSE_PROJECT_NAME").current_dir(stack.folder.join(folder));
        let output = command.stdin(Stdio::null()).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        CommandOutput { code: output.status.code().unwrap(), stdout: String::new(), stderr }
    };
    for _ in 0..2 {
        run("ann/namesake", &["up", "--wait"]).expect_success();
    }
    let before = stack.running();

    for args in [&["up", "-d", "--force-recreate"][..], &["down", "-v"]] {
        let refusal = run("bob/namesake", args).expect_failure();
        refusal.stderr_contains(&["ann/namesake, and ", "`-p namesake`"]);
    }
    assert_eq!(stack.running(), before);

    run("bob/namesake", &["-p", "namesake", "up", "--wait"]).expect_success();
    run("bob/namesake", &["down"]).expect_success();
}

//! `fizz lab`: nodes that are sets of namespaces are started, partitioned, powered off, and removed completely.

mod test_lab;
mod floating;
mod network;
mod runtimes;

use std::{thread::sleep, time::Duration};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use crate::wait::poll_until;
use test_lab::TestLab;

#[test]
fn a_lab_comes_up_and_leaves_nothing_behind() {
    let lab = TestLab::start(3, "none");
    assert_eq!(lab.states(), ["running"; 3]);
    assert_eq!(lab.shell("b", "hostname; fizz nodes | tail -n 1 | cut -d' ' -f1,2"), "b\nb *");
    assert_eq!(lab.processes().len(), 7, "a switch, and two for each node: {:?}", lab.processes());
    lab.run(&["down"]);
    assert_eq!(lab.remaining_objects(), [""; 0]);
    let output = lab.command(&["down"]).output().unwrap();
    assert!(
        output.status.success(),
        "removing a lab that does not exist is an error: {}",
        test_lab::describe(&output)
    );
    assert_eq!(lab.remaining_objects(), [""; 0]);
}

#[test]
fn an_interrupted_start_is_cleaned_up_by_down_and_by_the_next_start() {
    let lab = TestLab::unstarted();
    let args = ["up", "--no-cluster", "--nodes", "9", "--runtime", "none"];
    let kill_when = |condition: &dyn Fn() -> bool| {
        let mut up = lab.command(&args).spawn().unwrap();
        while !condition() && up.try_wait().unwrap().is_none() {
            sleep(Duration::from_millis(1));
        }
        up.kill().unwrap();
        up.wait().unwrap();
        // Counted before `down`. Its lock is held by a child that is to become a node, if there is one.
        let remaining = lab.remaining_objects();
        lab.run(&["down"]);
        assert_eq!(lab.remaining_objects(), [""; 0], "of {remaining:?}");
        remaining.len()
    };
    // At first after a fixed time, which may leave nothing; then after this many processes, almost up to all of them.
    for after_ms in [5, 10, 20, 30, 45, 60, 80] {
        kill_when(&|| {
            sleep(Duration::from_millis(after_ms));
            true
        });
    }
    for process_count in [1, 2, 3, 5, 8, 12, 18] {
        let remaining = kill_when(&|| process_count <= lab.processes().len());
        assert!(process_count <= remaining, "{remaining} of {process_count} processes");
    }

    let mut up = lab.command(&args).spawn().unwrap();
    sleep(Duration::from_millis(80));
    // The command may have ended already, or may not have started anything yet.
    up.kill().unwrap();
    up.wait().unwrap();
    let up = lab.command(&args).output().unwrap();
    assert!(up.status.success(), "{}", test_lab::describe(&up));
    assert_eq!(lab.states(), ["running"; 9]);
    assert_eq!(lab.processes().len(), 19, "{:?}", lab.processes());
}

#[test]
fn an_interrupted_start_cleans_up_after_itself() {
    let lab = TestLab::unstarted();
    let args = ["up", "--no-cluster", "--nodes", "30", "--runtime", "none"];
    let up = lab.command(&args).stderr(std::process::Stdio::piped()).spawn().unwrap();
    assert!(poll_until(|| 4 < lab.processes().len()), "no processes were started");
    kill(Pid::from_raw(i32::try_from(up.id()).unwrap()), Signal::SIGINT).unwrap();
    let output = up.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(130), "{}", test_lab::describe(&output));
    assert_eq!(lab.remaining_objects(), [""; 0]);
}

#[test]
fn starting_a_running_lab_again_starts_only_what_is_missing() {
    let lab = TestLab::start(3, "none");
    let pid = |node: &str| lab.node(node)["pid"].clone();
    let before = [pid("a"), pid("b"), pid("c")];
    lab.run(&["kill", "b"]);
    let daemon = i32::try_from(lab.node("c")["daemon"].as_i64().unwrap()).unwrap();
    kill(Pid::from_raw(daemon), Signal::SIGKILL).unwrap();
    lab.wait_until("the daemon is missing", |lab| lab.states() == ["running", "off", "daemonless"]);
    lab.run(&["up"]);
    assert_eq!(lab.states(), ["running"; 3]);
    let daemon = i32::try_from(lab.node("c")["daemon"].as_i64().unwrap()).unwrap();
    kill(Pid::from_raw(daemon), Signal::SIGKILL).unwrap();
    lab.wait_until("the daemon is missing", |lab| lab.states()[2] == "daemonless");
    lab.run(&["start", "c"]);
    assert_eq!((&before[0], &before[2]), (&pid("a"), &pid("c")), "a running node was restarted");
    assert_ne!(before[1], pid("b"));
    let error = lab.expect_error(&["up", "--nodes", "2"]);
    assert!(error.contains("already exists with 3 nodes and --runtime none; remove it"), "{error}");
    assert_eq!(pid("a"), before[0]);
}

#[test]
fn a_node_without_power_closes_no_connections_and_boots_with_its_data() {
    let lab = TestLab::start(2, "none");
    let id = lab.shell("a", "fizz nodes -q");
    let address = lab.address("a");
    let mut server = lab.spawn("a", &["busybox", "nc", "-l", "-p", "9000"]);
    lab.wait_until("the server listens", |lab| {
        lab.shell("a", "cat /proc/net/tcp*").contains(":2328 ")
    });
    let mut client = lab.spawn("b", &["busybox", "nc", &address, "9000"]);
    client.write("hello");
    assert_eq!(server.read(5), "hello");
    let established = |lab: &TestLab| lab.shell("b", "grep -c ':2328 01 ' /proc/net/tcp || true");
    assert_eq!(established(&lab), "1");

    lab.run(&["kill", "a"]);
    assert_eq!(lab.states(), ["off", "running"]);
    assert!(lab.expect_error(&["exec", "a", "true"]).contains("node a is off; start it with"));
    assert_eq!(lab.ping("b", "a", 1), 0);
    sleep(Duration::from_millis(100));
    assert_eq!(established(&lab), "1", "the connection was closed");

    lab.run(&["start", "a"]);
    assert_eq!(lab.states(), ["running"; 2]);
    assert_eq!(lab.shell("a", "fizz nodes -q"), id, "the node has another id");
    assert_eq!(lab.ping("b", "a", 1), 1);
}

#[test]
fn a_paused_daemon_runs_and_does_not_answer() {
    let lab = TestLab::start(2, "none");
    let daemon = lab.node("a")["daemon"].clone();
    lab.run(&["pause", "a"]);
    lab.wait_until("the daemon is paused", |lab| lab.states() == ["paused", "running"]);
    let output = lab.command(&["exec", "a", "--", "timeout", "0.3", "fizz", "nodes"]).output();
    assert_eq!(output.unwrap().status.code(), Some(124), "the daemon answered");
    assert!(lab.expect_error(&["up"]).contains("node a is paused; run `fizz lab resume`"));
    lab.run(&["resume", "a"]);
    lab.shell("a", "fizz nodes");
    assert_eq!(lab.node("a")["daemon"], daemon, "the daemon was restarted");
}

#[test]
fn a_command_on_a_node_has_its_exit_code_input_and_directory() {
    let lab = TestLab::start(1, "none");
    let exit_code = |args: &[&str]| {
        let mut command = lab.command(&["exec", "a", "--"]);
        command.args(args).output().unwrap().status.code()
    };
    assert_eq!(exit_code(&["true"]), Some(0));
    assert_eq!(exit_code(&["sh", "-c", "exit 42"]), Some(42));
    assert_eq!(exit_code(&["sh", "-c", "kill -TERM $$"]), Some(143));
    assert_eq!(exit_code(&["/there/is/none"]), Some(127));
    assert_eq!(exit_code(&["/etc/passwd"]), Some(126));
    let mut cat = lab.spawn("a", &["cat"]);
    cat.write("word");
    assert_eq!(cat.read(4), "word");
    assert_eq!(lab.shell("a", "pwd"), std::env::current_dir().unwrap().display().to_string());
    let host = lab.node("a")["host"].as_str().unwrap().to_owned();
    assert_eq!(lab.shell("a", "echo $FIZZ_HOST"), host);
    assert_eq!(lab.shell("a", "ls /run/fizz-lab/*; cat /proc/1/comm").lines().last(), Some("fizz"));
    assert!(lab.expect_error(&["exec", "b", "true"]).contains("the lab has no node b"));
}

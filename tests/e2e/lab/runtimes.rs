//! The container engines of a lab's nodes.

use std::{fs, thread::sleep, time::Duration};

use super::test_lab::TestLab;
use crate::{
    harness::{busybox_archive, busybox_tar},
    wait::shell_poll_until,
};

/// The commands of a container engine's own command line. `NAME` and `SECONDS` are replaced.
struct EngineCommands {
    runtime: &'static str,
    image: fn() -> Vec<u8>,
    import: &'static str,
    run: &'static str,
    running: &'static str,
    all: &'static str,
    start: &'static str,
}

const DOCKER: EngineCommands = EngineCommands {
    runtime: "docker",
    image: busybox_tar,
    import: "docker import - busybox:latest",
    run: "docker run -d --name NAME busybox /bin/sleep SECONDS",
    running: "docker ps --format {{.Names}}",
    all: "docker ps -a --format {{.Names}}",
    start: "docker start NAME",
};

const PODMAN: EngineCommands = EngineCommands { runtime: "podman", ..DOCKER };

const CONTAINERD: EngineCommands = EngineCommands {
    runtime: "containerd",
    image: busybox_archive,
    import: "ctr images import -",
    run: "ctr run -d --null-io docker.io/library/busybox:latest NAME /bin/sleep SECONDS",
    running: "ctr tasks ls -q",
    all: "ctr containers ls -q",
    start: "ctr tasks start -d --null-io NAME",
};

/// Expects that each node has its own engine, whose images, containers and cgroups no other node sees.
fn expect_separate_engines(engine: &EngineCommands) {
    let runtime = engine.runtime;
    let lab = TestLab::start(2, runtime);
    // The duration identifies a node's container among all processes of this machine.
    let duration = |node: &str| {
        let number = lab.name.replace(|digit: char| !digit.is_ascii_digit(), "");
        format!("{number}.{}", u32::from(node == "b") + 1)
    };
    let run = |node: &str, command: &str, input: &[u8]| {
        let command =
            command.replace("NAME", &format!("on-{node}")).replace("SECONDS", &duration(node));
        lab.run_with_input(node, &command.split(' ').collect::<Vec<_>>(), input)
    };
    for node in ["a", "b"] {
        run(node, engine.import, &(engine.image)());
        run(node, engine.run, b"");
    }
    for node in ["a", "b"] {
        assert_eq!(run(node, engine.running, b""), format!("on-{node}"));
        lab.wait_until("the container runs", |_| count_sleeping(&duration(node)) == 1);
    }
    let column = format!("   {runtime} ");
    lab.wait_until("the node reports its runtime", |lab| {
        lab.shell("a", "fizz nodes").contains(&column)
    });
    if runtime != "podman" {
        // A shim writes a file for each command that it runs in a container, and a power cut leaves that file.
        let variables = lab.shell("a", "cat /proc/$(pgrep -o containerd-shim)/environ");
        assert!(variables.contains("TMPDIR="), "the shim uses this machine's /tmp: {variables}");
    }

    lab.run(&["kill", "a"]);
    assert_eq!((count_sleeping(&duration("a")), count_sleeping(&duration("b"))), (0, 1));
    lab.run(&["start", "a"]);
    assert_eq!(run("a", engine.all, b""), "on-a");
    run("a", engine.start, b"");
    lab.wait_until("the container runs again", |_| count_sleeping(&duration("a")) == 1);

    lab.run(&["down"]);
    assert_eq!((count_sleeping(&duration("a")), count_sleeping(&duration("b"))), (0, 0));
    assert_eq!(lab.remaining_objects(), [""; 0]);
}

/// Number of processes on this machine that sleep for this duration.
fn count_sleeping(seconds: &str) -> usize {
    let entries = fs::read_dir("/proc").unwrap().flatten();
    let cmdlines = entries.filter_map(|entry| fs::read(entry.path().join("cmdline")).ok());
    let expected = format!("/bin/sleep\0{seconds}\0");
    cmdlines.filter(|cmdline| *cmdline == expected.as_bytes()).count()
}

#[test]
fn every_node_has_its_own_docker() {
    expect_separate_engines(&DOCKER);
}

#[test]
fn a_node_without_a_runtime_reports_that_and_is_idle() {
    let lab = TestLab::start(1, "none");
    assert!(
        lab.shell("a", "fizz nodes").contains("   none   "),
        "{}",
        lab.shell("a", "fizz nodes")
    );
    // The command waits for a node that can run the service. It is ended once it has given the reason.
    let script = format!(
        r#"output=$(mktemp)
        echo 'services: {{web: {{image: busybox}}}}' | fizz -p x -f - up -d --wait >"$output" 2>&1 &
        ({})
        kill $!; cat "$output"; rm "$output""#,
        shell_poll_until(r#"grep -q runtime.kind "$output""#)
    );
    let output = lab.shell("a", &script);
    assert!(output.contains("a: it has no container runtime (runtime.kind: none)"), "{output}");
    lab.shell("a", "fizz -p x down");

    let cpu_ticks = |lab: &TestLab| -> u64 {
        let stat = fs::read_to_string(format!("/proc/{}/stat", lab.node("a")["daemon"])).unwrap();
        let fields: Vec<&str> = stat.rsplit_once(')').unwrap().1.split_whitespace().collect();
        fields[11].parse::<u64>().unwrap() + fields[12].parse::<u64>().unwrap()
    };
    let log = || fs::read_to_string(lab.run_dir().join("a/fizz.log")).unwrap();
    lab.wait_until("the deployment is removed", |_| {
        let before = log();
        sleep(Duration::from_secs(1));
        log() == before
    });
    let (log_before, ticks_before) = (log(), cpu_ticks(&lab));
    sleep(Duration::from_secs(2));
    assert_eq!(log(), log_before, "an idle node wrote to its log");
    assert!(cpu_ticks(&lab) - ticks_before <= 2, "an idle node used the processor");
}

mod smoke {
    use super::*;

    #[test]
    fn every_node_has_its_own_podman() {
        expect_separate_engines(&PODMAN);
    }

    #[test]
    fn every_node_has_its_own_containerd() {
        expect_separate_engines(&CONTAINERD);
    }
}

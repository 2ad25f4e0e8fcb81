//! Commands on one node for containers that run on another.

use std::{
    fs,
    io::{BufRead, BufReader},
    process::Stdio,
};

use super::{TempFile, nodes::Nodes};
const SHOP: &str = r#"
services:
  web:
    image: busybox
    command: ["sh", "-c", "i=0; while sleep 0.2; do i=$$((i+1)); echo line $$i; done"]
    stop_grace_period: 200ms
    volumes: ["data:/data"]
  job:
    image: busybox
    command: ["sh", "-c", "until test -e /data/go; do sleep 0.1; done; exit 7"]
    restart: "no"
    volumes: ["data:/data"]
volumes: {data: {}}
"#;

#[test]
fn every_command_works_on_a_node_that_does_not_run_the_project() {
    let nodes = Nodes::cluster(2, "docker");
    nodes.load_busybox(&["a".into(), "b".into()]);
    let file = TempFile::new("compose.yaml");
    fs::write(&file.0, SHOP).unwrap();
    let is_deployed_on_b = |project: &str| {
        nodes.run("a", &["-f", &file.0, "-p", project, "up", "-d"]);
        let containers = nodes.run_json("a", &["-p", project, "ps", "-a"]);
        containers[0]["node_name"] == "b"
    };
    let project = (1..20).map(|number| format!("shop{number}")).find(|project| {
        let is_on_b = is_deployed_on_b(project);
        if !is_on_b {
            nodes.run("a", &["-p", project, "down", "-v", "-t", "0"]);
        }
        is_on_b
    });
    let project = project.expect("none of the projects is placed on b");
    let project_args = |args: &[&'static str]| [&["-p", &project], args].concat();
    let run = |args: &[&'static str]| nodes.run("a", &project_args(args));

    let listed = run(&["ps"]);
    assert!(listed.lines().next().unwrap().ends_with("NODE"), "{listed}");
    nodes
        .wait_until("the container writes its output", || run(&["logs", "web"]).contains("line 2"));
    assert_eq!(
        nodes.run_with_input("a", &project_args(&["exec", "-T", "web", "cat"]), "hello"),
        "hello"
    );
    let status =
        nodes.fizz("a", &project_args(&["exec", "-T", "web", "sh", "-c", "exit 5"])).status();
    assert_eq!(status.unwrap().code(), Some(5));
    assert!(run(&["inspect", "--runtime", "web"]).contains("\"HostConfig\""));
    assert!(run(&["stats", "--no-stream"]).contains(&format!("{project}-web-1")));
    assert!(run(&["top", "web"]).contains("while sleep"));
    assert!(run(&["images"]).contains(&format!("{project}-web-1")));
    assert!(nodes.run("a", &["volume", "inspect", &format!("{project}_data")]).contains("\"b\""));
    let one_off = ["-f", &file.0, "-p", &project, "run", "-T", "--rm", "web", "echo", "one-off"];
    assert_eq!(nodes.run("a", &one_off), "one-off");
    expect_files_are_copied(&nodes, &project);
    expect_logs_are_followed(&nodes, &project);

    let wait =
        nodes.fizz("a", &project_args(&["wait", "job"])).stdout(Stdio::piped()).spawn().unwrap();
    run(&["exec", "-T", "web", "touch", "/data/go"]);
    let waited = wait.wait_with_output().unwrap();
    assert_eq!(waited.status.code(), Some(7), "{waited:?}");
    run(&["kill", "web"]);
    nodes.wait_until("the container was killed", || {
        run(&["ps", "-a", "web"]).contains("Exited (137)")
    });
    run(&["start", "web"]);
    run(&["down", "-v", "-t", "0"]);
    assert_eq!(nodes.run("b", &["volume", "ls", "-q"]), "");
}

mod deep {
    use super::*;

    #[test]
    fn a_command_ends_if_its_node_loses_power_and_boots_at_once() {
        let nodes = Nodes::cluster(2, "docker");
        nodes.load_busybox(&["b".into()]);
        let file = TempFile::new("compose.yaml");
        let on_b = "deploy: {placement: {constraints: [node.hostname == b]}}";
        fs::write(
            &file.0,
            format!("services: {{web: {{image: busybox, command: sleep 9999, {on_b}}}}}"),
        )
        .unwrap();
        nodes.run("a", &["-f", &file.0, "-p", "shop", "up", "--wait"]);
        let mut exec = nodes
            .fizz("a", &["-p", "shop", "exec", "-T", "web", "sh", "-c", "echo on; sleep 9999"]);
        let mut exec = exec.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(exec.stdout.take().unwrap()).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "on");
        // No packet of the dying processes gets out.
        nodes.shell("b", "ip link set eth0 down");
        nodes.lab("kill", &["b"]);
        nodes.lab("start", &["b"]);
        nodes.wait_until("the command ends", || exec.try_wait().unwrap().is_some());
        assert!(!exec.wait().unwrap().success());
    }
}

fn expect_files_are_copied(nodes: &Nodes, project: &str) {
    let (original, copy) = (TempFile::new("original"), TempFile::new("copy"));
    let bytes: Vec<u8> = (0..3_000_000_u32).map(|index| (index % 251) as u8).collect();
    fs::write(&original.0, &bytes).unwrap();
    nodes.run("a", &["-p", project, "cp", &original.0, "web:/data/file"]);
    nodes.run("a", &["-p", project, "cp", "web:/data/file", &copy.0]);
    assert!(fs::read(&copy.0).unwrap() == bytes, "the copy differs from the original");
}

fn expect_logs_are_followed(nodes: &Nodes, project: &str) {
    let mut follow = nodes.fizz("a", &["-p", project, "logs", "-f", "--tail", "1", "web"]);
    let mut follow = follow.stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(follow.stdout.take().unwrap()).lines();
    let lines: Vec<String> = lines.take(4).map(Result::unwrap).collect();
    // The command would end only with the project.
    follow.kill().unwrap();
    follow.wait().unwrap();
    let number = |line: &String| line.rsplit(' ').next().unwrap().parse::<u32>().unwrap();
    let numbers: Vec<u32> = lines.iter().map(number).collect();
    assert!(numbers.windows(2).all(|window| window[1] == window[0] + 1), "{lines:?}");
}

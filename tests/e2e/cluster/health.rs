//! Health checks: changes while containers run on several nodes, and requests that the daemon makes in place of a command.

use std::fs;

use super::{TempFile, nodes::Nodes};
use crate::harness::EngineKind;

/// Writes a Compose file with one container on each node, which has this health check.
fn write_compose_file(file: &TempFile, check: &str) {
    let text = format!(
        r#"
name: checks
services:
  web:
    image: busybox
    command: ["sleep", "1000"]
    stop_grace_period: 0s
    deploy: {{mode: global}}
    x-fizz: {{health: {{failed_after: 1000}}}}
{check}
"#
    );
    fs::write(&file.0, text).unwrap();
}

fn health_check(test: &str) -> String {
    format!("    healthcheck: {{test: \"{test}\", interval: 500ms, retries: 2}}")
}

#[test]
fn with_no_recreate_a_changed_health_check_applies_on_every_node() {
    let nodes = Nodes::cluster(3, "docker");
    nodes.load_busybox(&["a", "b", "c"].map(str::to_owned));
    let file = TempFile::new("checks.yaml");
    let deploy = |node| nodes.run(node, &["-f", &file.0, "up", "--no-recreate", "--wait"]);
    let states = |node| {
        let containers = nodes.run_json(node, &["-p", "checks", "ps", "-a"]);
        let containers = containers.as_array().unwrap().iter();
        containers
            .map(|container| container["state"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    write_compose_file(&file, "");
    deploy("a");
    assert_eq!(states("a"), ["running"; 3]);
    write_compose_file(&file, &health_check("true"));
    deploy("a");
    assert_eq!(states("a"), ["healthy"; 3], "`up --wait` returned before the check succeeded");
    write_compose_file(&file, &health_check("false"));
    let args = ["-f", &file.0, "up", "--no-recreate", "--wait", "--wait-timeout", "15"];
    let output = nodes.fizz("b", &args).output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && stderr.contains("Waiting for checks-web-1"), "{stderr}");
    nodes.wait_until("all are unhealthy", || states("c") == ["unhealthy"; 3]);
    write_compose_file(&file, "");
    deploy("c");
    assert_eq!(states("c"), ["running"; 3]);
    nodes.wait_until("a reports the same", || states("a") == ["running"; 3]);
}

/// Two web servers that `wget` checks. The environment of one names a proxy, which its own server plays.
const CHECKED_BY_WGET: &str = r#"
name: checks
services:
  web: &web
    image: busybox
    command: ["sh", "-c", "mkdir /www; echo ok >/www/index.html; exec httpd -f -h /www"]
    stop_grace_period: 0s
    healthcheck: {test: "/bin/wget -q -O /dev/null http://127.0.0.1/ || exit 1", interval: 200ms, retries: 1}
    x-fizz: {health: {failed_after: 1000}}
  proxied:
    <<: *web
    environment: {all_proxy: "http://127.0.0.1"}
"#;

fn direct_checks_change_no_outcome(engine: EngineKind) {
    let nodes = Nodes::cluster_on(1, engine);
    nodes.load_busybox(&["a".to_owned()]);
    let file = TempFile::new(&format!("direct-{}.yaml", engine.name()));
    fs::write(&file.0, CHECKED_BY_WGET).unwrap();
    nodes.run("a", &["-f", &file.0, "up", "-d"]);
    let container = |service| nodes.run_json("a", &["-p", "checks", "ps", "-a", service])[0].take();
    let is_direct = |service| container(service)["health"].to_string().contains("with status 200");
    let exec = |script| nodes.run("a", &["-p", "checks", "exec", "-T", "web", "sh", "-c", script]);
    let fails_with = |text: &str| {
        nodes.wait_until(text, || {
            let web = container("web");
            web["state"] == "unhealthy" && web["reason"].to_string().contains(text)
        });
    };
    nodes.wait_until("it is checked directly", || is_direct("web"));

    exec("mv /www/index.html /www/away");
    fails_with("wget: server returned error");
    nodes.wait_until("only the command runs", || !is_direct("web"));
    exec("mv /www/away /www/index.html");
    nodes.wait_until("it is checked directly again", || is_direct("web"));

    exec("rm /bin/wget");
    fails_with("wget: not found");
    assert!(container("proxied")["state"] == "healthy" && !is_direct("proxied"));
}

#[test]
fn direct_checks_on_docker() {
    direct_checks_change_no_outcome(EngineKind::Docker);
}

#[test]
fn a_setting_turns_direct_checks_off() {
    let nodes = Nodes::cluster(1, "docker");
    let config = fs::read_to_string(nodes.config_path("a")).unwrap();
    let config = config.replace("runtime:", "runtime:\n  direct_checks: false");
    fs::write(nodes.config_path("a"), config).unwrap();
    nodes.restart_daemon("a");
    nodes.load_busybox(&["a".to_owned()]);
    let file = TempFile::new("not-direct.yaml");
    fs::write(&file.0, CHECKED_BY_WGET).unwrap();
    nodes.run("a", &["-f", &file.0, "up", "-d", "web"]);
    nodes.wait_until("five checks in a row have passed", || {
        let checks = nodes.run_json("a", &["-p", "checks", "ps", "-a"])[0]["health"].to_string();
        assert!(!checks.contains("with status 200"), "{checks}");
        checks.matches(r#""passed":true"#).count() == 5
    });
}

mod deep {
    use super::*;

    #[test]
    fn direct_checks_on_other_engines() {
        direct_checks_change_no_outcome(EngineKind::Podman);
        direct_checks_change_no_outcome(EngineKind::Containerd);
    }
}

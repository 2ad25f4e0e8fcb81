//! Nodes whose Docker does not have the default settings.

use std::{fs, os::unix::fs::PermissionsExt};

use tempfile::TempDir;

use super::deploy;
use crate::{
    cluster::{TempFile, nodes::Nodes},
    harness::{EngineKind, stderr_text},
};

/// Runs a node's own script, which may set `flags`, and then the next `dockerd` in `PATH`.
const DOCKERD: &str = r#"#!/bin/sh
here=$(dirname "$0")
PATH=${PATH#*"$here":}:/usr/sbin
. "$here/$(uname -n).sh"
exec dockerd "$@" $flags
"#;

/// Fails every second listing of Docker's rules, as `iptables` can while they change.
const FLAKY_IPTABLES: &str = r#"#!/bin/sh
case $* in *"-S DOCKER")
    echo >>/run/listings
    [ $(($(wc -l </run/listings) % 2)) = 0 ] || exit 4
esac
PATH=${PATH#*"$(dirname "$0")":}:/usr/sbin
exec iptables "$@"
"#;

/// The node's directory is `$2`, and the remapped user must be able to enter it.
const USERNS_REMAP: &str = r#"printf 'nobody:100000:65536\nnogroup:100000:65536\n' >/run/subids
mount --bind /run/subids /etc/subuid && mount --bind /run/subids /etc/subgid
chmod o+x "$(dirname "$2")" "$(dirname "$(dirname "$2")")"
flags=--userns-remap=nobody:nogroup
"#;

const ADMIN: &str = r#"
name: shop
services:
  admin:
    image: busybox
    init: true
    restart: always
    command: ["sh", "-c", "echo admin > /index.html; exec httpd -f -h /"]
    ports: ["8090:80"]
"#;

/// A lab whose nodes each have a script for [`DOCKERD`].
struct Lab {
    nodes: Nodes,
    programs: TempDir,
    up_args: Vec<String>,
}

impl Lab {
    fn start(scripts: &[&str], flags: &[&str]) -> Self {
        let programs = tempfile::tempdir().unwrap();
        let count = scripts.len().to_string();
        let up_args = [&["--nodes", &count, "--runtime", "docker"], flags].concat();
        let up_args = up_args.into_iter().map(str::to_owned).collect();
        let lab = Self { nodes: Nodes::unstarted(EngineKind::Docker), programs, up_args };
        lab.add_program("dockerd", DOCKERD);
        lab.boot(scripts);
        lab.nodes.load_busybox(&["a", "b"].map(str::to_owned)[..scripts.len()]);
        lab
    }

    /// Puts a script at the beginning of the nodes' `PATH`.
    fn add_program(&self, name: &str, script: &str) {
        let path = self.programs.path().join(name);
        fs::write(&path, script).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn boot(&self, scripts: &[&str]) {
        for (node, script) in ["a", "b"].iter().zip(scripts) {
            fs::write(self.programs.path().join(format!("{node}.sh")), script).unwrap();
        }
        let args: Vec<&str> = self.up_args.iter().map(String::as_str).collect();
        self.nodes.up_with_programs(self.programs.path(), &args);
    }

    /// Whether `fizz up` succeeds on `a`, and its messages.
    fn up(&self, compose: &str) -> (bool, String) {
        let file = TempFile::new("compose.yaml");
        fs::write(&file.0, compose).unwrap();
        let output = self.nodes.fizz("a", &["-f", &file.0, "up", "-d", "--wait"]).output().unwrap();
        (output.status.success(), stderr_text(&output.stderr))
    }

    /// Runs a project on Docker's networks, creates a cluster, and returns why the project may not move to the mesh.
    fn refused_move(&self, compose: &str) -> String {
        deploy(&self.nodes, "a", compose);
        self.nodes.run("a", &["init"]);
        let (has_succeeded, messages) = self.up(compose);
        assert!(!has_succeeded, "{messages}");
        messages
    }

    fn answers_at(&self, address: &str) -> bool {
        self.nodes.shell("a", &format!("curl -s -m 3 http://{address}:8090/ || true")) == "admin"
    }

    /// Expects that the port is refused, and stays on loopback once the file says so.
    fn expect_port_to_stay_on_loopback(&self, compose: &str) {
        let messages = self.refused_move(compose);
        assert!(messages.contains("write `127.0.0.1:8090:80` to keep that"), "{messages}");
        deploy(&self.nodes, "a", &compose.replace("8090", "127.0.0.1:8090"));
        self.nodes.wait_until("the port answers", || self.answers_at("127.0.0.1"));
        assert!(!self.answers_at(&self.nodes.ip("a")));
    }
}

fn on_external_network(compose: &str) -> String {
    format!("{compose}    networks: [shared]\nnetworks: {{shared: {{external: true}}}}\n")
}

#[test]
fn a_port_that_a_network_binds_to_loopback_is_not_opened_by_a_move() {
    let lab = Lab::start(&[""], &["--no-cluster"]);
    let option = "com.docker.network.bridge.host_binding_ipv4=127.0.0.1";
    lab.nodes.shell("a", &format!("docker network create -o {option} shared"));
    lab.expect_port_to_stay_on_loopback(&on_external_network(ADMIN));
}

#[test]
fn a_port_behind_the_hosts_firewall_moves_only_with_a_list_of_clients() {
    // The chain is left from before the setting was changed.
    let lab = Lab::start(&["iptables -t nat -N DOCKER; flags=--iptables=false"], &["--no-cluster"]);
    let messages = lab.refused_move(ADMIN);
    assert!(messages.contains("the host's firewall protects"), "{messages}");
    deploy(
        &lab.nodes,
        "a",
        &format!("{ADMIN}    x-fizz: {{ingress: {{allow: [192.0.2.0/24]}}}}\n"),
    );
}

#[test]
fn a_failure_of_iptables_is_not_taken_for_a_docker_without_rules() {
    let lab = Lab::start(&[""], &["--no-cluster"]);
    deploy(&lab.nodes, "a", ADMIN);
    lab.nodes.run("a", &["init"]);
    let failing = FLAKY_IPTABLES.replace("% 2)) = 0", "% 2)) = never");
    lab.add_program("iptables", &failing);
    let (has_succeeded, messages) = lab.up(ADMIN);
    assert!(!has_succeeded && messages.contains("list Docker's firewall rules"), "{messages}");

    lab.add_program("iptables", FLAKY_IPTABLES);
    lab.nodes.shell("a", "rm /run/listings");
    deploy(&lab.nodes, "a", ADMIN);
    let listings: u32 = lab.nodes.shell("a", "wc -l </run/listings").parse().unwrap();
    assert!(listings >= 2, "{listings}");

    // The project is in the mesh now, so the settings lead only to warnings.
    lab.add_program("iptables", &failing);
    let (has_succeeded, messages) = lab.up(&ADMIN.replace("8090", "8091"));
    assert!(has_succeeded && messages.contains("can't tell whether more clients"), "{messages}");
}

#[test]
fn containers_that_the_engine_stops_after_its_crash_start_again() {
    let lab = Lab::start(&[r#"dockerd "$@" & echo $! >/run/first-dockerd; wait"#], &[]);
    deploy(&lab.nodes, "a", ADMIN);
    let inspect =
        "docker inspect -f '{{.State.Running}} {{.State.StartedAt}}' shop-admin-1 || true";
    let first_run = lab.nodes.shell("a", inspect);
    assert!(first_run.starts_with("true"), "{first_run}");
    lab.nodes.shell("a", "kill -9 $(cat /run/first-dockerd)");
    lab.nodes.wait_until("the container runs again", || {
        let run = lab.nodes.shell("a", inspect);
        run.starts_with("true") && run != first_run && lab.answers_at("127.0.0.1")
    });
    lab.nodes.shell("a", "docker stop shop-admin-1");
    lab.nodes.wait_until("a stop by hand still counts", || {
        lab.nodes.run("a", &["status"]).contains("stopped outside Fizz")
    });
}

#[test]
fn a_service_is_not_taken_off_a_network_of_swarm() {
    let lab = Lab::start(&[""], &["--no-cluster"]);
    lab.nodes.shell("a", "docker swarm init --advertise-addr eth0");
    lab.nodes.shell("a", "docker network create --driver overlay --attachable shared");
    let messages = lab.refused_move(&on_external_network(ADMIN));
    assert!(messages.contains("`shared` is a network of Docker Swarm"), "{messages}");
    assert!(!messages.contains("docker network create"), "{messages}");
}

#[test]
fn the_warnings_of_any_nodes_engine_reach_the_user() {
    let lab = Lab::start(&["", ""], &[]);
    let on_b = format!("{ADMIN}    deploy: {{placement: {{constraints: [node.hostname == b]}}}}\n");
    // Docker warns of this setting with both versions of cgroups.
    let (has_succeeded, messages) = lab.up(&format!("{on_b}    oom_kill_disable: true\n"));
    let warning = "warning: the container engine on b has warned about shop/admin";
    assert!(has_succeeded && messages.contains(warning), "{messages}");
    assert!(messages.to_lowercase().contains("oom"), "{messages}");
    let (_, messages) = lab.up(&on_b);
    assert!(!messages.contains(warning), "{messages}");
}

#[test]
fn with_remapped_users_secrets_are_readable_and_data_keeps_its_owner() {
    let lab = Lab::start(&["", USERNS_REMAP], &[]);
    let nodes = &lab.nodes;
    nodes.run_with_input("a", &["secret", "create", "key", "-"], "value");
    let compose = r#"
name: shop
services:
  reader:
    image: busybox
    init: true
    user: "7"
    command: [sleep, "1000"]
    secrets: [{source: key, uid: "7", mode: 0400}]
    deploy: {mode: global}
  db:
    image: busybox
    init: true
    command: [sh, -c, "echo row > /data/rows; exec sleep 1000"]
    volumes: [data:/data]
secrets: {key: {external: true}}
volumes: {data: {}}
"#;
    deploy(nodes, "a", compose);
    for node in ["a", "b"] {
        assert_eq!(nodes.retry_exec_in_service(node, "reader", "cat /run/secrets/key"), "value");
    }
    let other = if nodes.running_containers("a", "db").is_empty() { "a" } else { "b" };
    let error = nodes.expect_error("a", &["volume", "mv", "shop_data", other]);
    assert!(error.contains("100000:100000 on b") && error.contains("userns-remap"), "{error}");

    let owner = if other == "a" { "b" } else { "a" };
    let folder = TempFile::new("backups");
    fs::create_dir_all(&folder.0).unwrap();
    let [repository, password] = ["repo", "password"].map(|name| format!("{}/{name}", folder.0));
    fs::write(&password, "word").unwrap();
    let access = ["--repo", &repository, "--password-file", &password, "--node"];
    nodes.run("a", &[&["volume", "backup", "shop_data"], &access[..], &[owner]].concat());
    let restore = ["volume", "restore", "shop_copy", "--from", "shop_data"];
    let error = nodes.expect_error("a", &[&restore[..], &access[..], &[other]].concat());
    assert!(error.contains("100000:100000") && error.contains("for the backup"), "{error}");
    fs::remove_dir_all(&folder.0).unwrap();
}

/// These need Docker 28.2 or later, so only the suite `hook` runs them.
mod with_hook {
    use super::*;

    #[test]
    fn a_port_that_the_engine_binds_to_loopback_is_not_opened_by_a_move() {
        let option = "bridge=com.docker.network.bridge.host_binding_ipv4=127.0.0.1";
        let script = format!("flags='--default-network-opt={option} --dns=192.0.2.53'");
        let lab = Lab::start(&[&script], &["--no-cluster"]);
        lab.expect_port_to_stay_on_loopback(ADMIN);
        lab.nodes.shell(
            "a",
            "docker network create other && docker run -d --network other busybox sleep 999",
        );
        let (has_succeeded, messages) =
            lab.up(&ADMIN.replace("shop", "new").replace("8090", "8091"));
        assert!(has_succeeded && messages.contains("write `127.0.0.1:8091:80`"), "{messages}");
        assert!(messages.contains(r#"set `dns: ["192.0.2.53"]`"#), "{messages}");
    }

    #[test]
    fn containers_are_replaced_when_their_engine_has_lost_the_hook() {
        let lab = Lab::start(&[""], &[]);
        deploy(&lab.nodes, "a", &format!("{ADMIN}    volumes: [/data]\n"));
        lab.nodes.retry_exec_in_service("a", "admin", "echo row > /data/rows; sync");
        lab.nodes.lab("kill", &["a"]);
        lab.boot(&["flags=--feature=cdi=false"]);
        lab.nodes.wait_until("the port answers", || lab.answers_at("127.0.0.1"));
        assert_eq!(lab.nodes.retry_exec_in_service("a", "admin", "cat /data/rows"), "row");
    }

    #[test]
    fn the_disk_of_the_containerd_image_store_is_watched() {
        let script = r#"mkdir /run/small && mount -t tmpfs -o size=40m none /run/small
containerd --root /run/small/containerd &
flags='--containerd=/run/containerd/containerd.sock --feature=containerd-snapshotter=true'
"#;
        let lab = Lab::start(&[script], &[]);
        lab.nodes.shell("a", "dd if=/dev/zero of=/run/small/large bs=1M || true");
        for command in ["doctor", "status"] {
            lab.nodes.wait_until(&format!("`{command}` names the disk"), || {
                let output = lab.nodes.fizz("a", &[command]).output().unwrap();
                String::from_utf8_lossy(&output.stdout).contains("/run/small")
            });
        }
    }
}

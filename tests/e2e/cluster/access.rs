//! The HTTP API with access tokens and TLS, by the tools that users call it with.
#![allow(clippy::print_stdout, reason = "the test also measures")]

use std::{
    fs,
    process::{Child, Command, Stdio},
    thread,
};

use tokio::time::Instant;

use super::{
    THREE_ALIVE, TempFile,
    nodes::{Nodes, in_netns},
};
use crate::{
    harness::{EngineKind, text},
    wait::poll_until,
};

/// Address and port of a node's API.
pub(crate) fn api_address(nodes: &Nodes, node: &str) -> String {
    nodes.address(node).replace(":7780", ":7782")
}

/// A curl command with a token. The node's certificate must be of the cluster's authority.
fn curl(token: &str, authority: &TempFile, url: &str) -> String {
    let retry = "--retry 5 --retry-connrefused";
    format!("curl -sS {retry} --cacert {} -H 'Authorization: Bearer {token}' {url}", authority.0)
}

/// The status code of each node's response to a client on node `a`.
fn statuses(nodes: &Nodes, token: &str, authority: &TempFile) -> Vec<String> {
    let status = |(node, _): &(&str, &str)| {
        let url = format!("https://{}/v1/nodes", api_address(nodes, node));
        nodes.shell(
            "a",
            &format!("{} -o /dev/null -w '%{{http_code}}'", curl(token, authority, &url)),
        )
    };
    THREE_ALIVE.iter().map(status).collect()
}

/// A function that returns the status code of a node's response to a client on that node. It starts only curl, so that
/// it is fast enough to measure with.
fn status_probe(
    nodes: &Nodes,
    node: &str,
    token: &str,
    authority: &TempFile,
) -> impl Fn() -> String + use<> {
    let url = format!("https://{}/v1/nodes", api_address(nodes, node));
    let script =
        format!("{} --noproxy '*' -o /dev/null -w '%{{http_code}}'", curl(token, authority, &url));
    let netns = nodes.open_netns(node);
    move || {
        text(
            &in_netns(&netns, || Command::new("sh").args(["-c", &script]).output().unwrap()).stdout,
        )
    }
}

/// Revokes the token `ci` on node `b`, and prints how soon each node refuses it.
fn revoke_and_measure(nodes: &Nodes, token: &str, authority: &TempFile) {
    let probes = THREE_ALIVE.map(|(node, _)| (node, status_probe(nodes, node, token, authority)));
    let started = Instant::now();
    thread::scope(|scope| {
        for (node, status) in &probes {
            scope.spawn(move || {
                // Several requests in each check, as the pauses between checks would be measured, too.
                nodes.wait_until("the token is refused", || (0..20).any(|_| status() == "401"));
                println!(
                    "{node} refuses the token {:.2?} after the command began",
                    started.elapsed()
                );
            });
        }
        assert_eq!(nodes.run("b", &["access", "revoke", "ci"]), "ci");
        println!("the command took {:.2?}", started.elapsed());
    });
}

#[test]
fn a_token_is_valid_on_every_node_until_it_is_revoked_on_one() {
    let nodes = Nodes::cluster(3, "none");
    let authority = TempFile::new("authority");
    fs::write(&authority.0, nodes.run("b", &["access", "authority"])).unwrap();
    let token = nodes.run("a", &["access", "create", "ci", "--role", "read", "--ttl", "1h"]);
    nodes.wait_until("all nodes accept the token", || {
        statuses(&nodes, &token, &authority) == ["200"; 3]
    });

    // The certificate also has the node's name. Node c returns the data of all nodes.
    let host = api_address(&nodes, "c").replace(":7782", "");
    let by_name = format!("--resolve c:7782:{host} https://c:7782/v1/nodes");
    let response = nodes.shell("a", &curl(&token, &authority, &by_name));
    assert!(THREE_ALIVE.iter().all(|(node, _)| response.contains(&format!("\"name\":\"{node}\""))));

    let mut events = start_command(&nodes, &curl(&token, &authority, &events_url(&nodes, "c")));
    revoke_and_measure(&nodes, &token, &authority);
    assert_eq!(statuses(&nodes, &token, &authority), ["401"; 3]);
    let has_ended = poll_until(|| events.0.try_wait().unwrap().is_some());
    assert!(has_ended, "the stream of events did not end with the token");
}

#[test]
fn a_token_that_is_revoked_in_a_partition_is_refused_on_the_other_side_once_it_heals() {
    let nodes = Nodes::cluster(2, "none");
    let authority = TempFile::new("authority");
    fs::write(&authority.0, nodes.run("a", &["access", "authority"])).unwrap();
    let token = nodes.run("a", &["access", "create", "ci", "--role", "read", "--ttl", "1h"]);
    let [on_a, on_b] = ["a", "b"].map(|node| status_probe(&nodes, node, &token, &authority));
    nodes.wait_until("both nodes accept the token", || [on_a(), on_b()] == ["200"; 2]);
    nodes.lab("partition", &["a/b"]);
    nodes.run("a", &["access", "revoke", "ci"]);
    // From then on nothing that was sent in the partition is repeated.
    nodes.wait_for_members("a", &[("a", "alive"), ("b", "dead")]);
    assert_eq!([on_a(), on_b()], ["401", "200"]);
    nodes.lab("heal", &[]);
    let healed = Instant::now();
    nodes.wait_until("b refuses the token", || on_b() == "401");
    println!("b refuses the token {:.2?} after the partition", healed.elapsed());
    assert_eq!(on_a(), "401");
}

/// A project with a container on each node.
const PROJECT: &str = r#"
services:
  web:
    image: busybox
    command: ["sh", "-c", "echo output; exec sleep 1000"]
    stop_signal: SIGKILL
    deploy: {mode: global}
"#;

/// URL of a node's stream of events, with curl's option for a stream.
fn events_url(nodes: &Nodes, node: &str) -> String {
    format!("-N https://{}/v1/events?since=0", api_address(nodes, node))
}

/// A command that runs beside the test, killed when dropped.
pub(crate) struct BackgroundCommand(pub(crate) Child);

impl Drop for BackgroundCommand {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// Starts a command on node `a`, and waits until it prints something.
fn start_command(nodes: &Nodes, script: &str) -> BackgroundCommand {
    let output = TempFile::new("events");
    let file = fs::File::create(&output.0).unwrap();
    let mut command = nodes.lab_command("exec", &["a", "--", "sh", "-c", script]);
    let command = command.stdin(Stdio::null()).stdout(file).stderr(Stdio::null());
    let running = BackgroundCommand(command.spawn().unwrap());
    assert!(poll_until(|| fs::metadata(&output.0).is_ok_and(|file| 0 < file.len())));
    running
}

#[test]
fn only_tls_1_3_is_accepted_and_each_certificate_is_of_the_clusters_authority() {
    let nodes = Nodes::cluster(2, "none");
    let authority = TempFile::new("authority");
    fs::write(&authority.0, nodes.run("a", &["access", "authority"])).unwrap();
    let connect = |node: &str, options: &str| {
        let (address, ca_file) = (api_address(&nodes, node), &authority.0);
        let script = format!(
            "openssl s_client -connect {address} -CAfile {ca_file} {options} </dev/null 2>&1 || :"
        );
        nodes.shell("a", &script)
    };
    for node in ["a", "b"] {
        let output =
            connect(node, &format!("-tls1_3 -verify_return_error -verify_hostname {node}"));
        assert!(output.contains("Verify return code: 0 (ok)"), "{output}");
        let refused = connect(node, "-tls1_2");
        assert!(refused.contains("alert protocol version"), "{refused}");
    }
    let certificate = Command::new("openssl")
        .args(["x509", "-in", &authority.0, "-noout", "-subject", "-ext", "basicConstraints"])
        .output()
        .unwrap();
    let certificate = String::from_utf8(certificate.stdout).unwrap();
    assert!(certificate.contains("CA:TRUE"), "{certificate}");
}

mod deep {
    use super::*;

    #[test]
    fn logs_and_stats_of_all_nodes_contain_only_the_projects_of_a_token() {
        let nodes = Nodes::cluster_on(2, EngineKind::from_env());
        nodes.load_busybox(&["a".into(), "b".into()]);
        let (authority, file) = (TempFile::new("authority"), TempFile::new("compose.yaml"));
        fs::write(&authority.0, nodes.run("a", &["access", "authority"])).unwrap();
        fs::write(&file.0, PROJECT).unwrap();
        for project in ["shop", "blog"] {
            nodes.run("a", &["-p", project, "-f", &file.0, "up", "-d", "--wait"]);
        }
        let create = |args: &[&str]| {
            nodes.run("a", &[&["access", "create", "--role", "read", "--ttl", "1h"], args].concat())
        };
        let (unlimited, limited) = (create(&["all"]), create(&["shop", "--project", "shop"]));
        let address = api_address(&nodes, "a");
        // The numbers of lines about `shop` and about `blog`. Warnings do not count.
        let count_lines = |token: &str, path: &str| {
            let body =
                nodes.shell("a", &curl(token, &authority, &format!("'https://{address}{path}'")));
            let lines = || body.lines().filter(|line| !line.contains("\"container\":\"\""));
            assert!(token == unlimited || !body.contains("blog"), "{path}: {body}");
            ["shop-web", "blog-web"].map(|name| lines().filter(|line| line.contains(name)).count())
        };
        for path in ["/v1/logs", "/v1/logs?service=web", "/v1/stats", "/v1/stats?service=web"] {
            nodes.wait_until(&format!("{path} has all containers"), || {
                count_lines(&unlimited, path) == [2, 2]
            });
            nodes.wait_until(&format!("{path} has those of shop"), || {
                count_lines(&limited, path) == [2, 0]
            });
        }
    }
}

//! Secrets that no node's disk can open.
#![allow(clippy::print_stdout, reason = "the test also measures")]

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use tokio::time::Instant;

use super::{THREE_ALIVE, TempFile, nodes::Nodes};
use crate::{
    daemon::machine::request,
    harness::{EngineKind, text},
};

const VALUE: &str = "locked-correct-horse";

const PROJECT: &str = r#"
name: shop
services:
  web:
    image: busybox
    command: ["sleep", "1000"]
    secrets: [password]
    restart: unless-stopped
    stop_grace_period: 200ms
    deploy: {mode: global}
secrets: {password: {external: true}}
"#;

/// The files below a directory that contain a text.
fn files_with(directory: &Path, needle: &str) -> Vec<String> {
    let grep = Command::new("grep").args(["-rlF", needle]).arg(directory).output();
    text(&grep.unwrap().stdout).lines().map(str::to_owned).collect()
}

fn is_open(nodes: &Nodes, node: &str) -> bool {
    let output = nodes.fizz(node, &["secret", "unlock"]).stderr(Stdio::piped()).output().unwrap();
    output.status.success() && text(&output.stderr).contains("are unlocked")
}

/// Gives a share to node `a`, and returns the message.
fn give_share(nodes: &Nodes, share: &str) -> String {
    let file = TempFile::new("share");
    fs::write(&file.0, share).unwrap();
    text(&nodes.fizz("a", &["secret", "unlock", &file.0]).output().unwrap().stderr)
}

/// Searches the data and the logs of both daemons and both engines, and the engines' descriptions of the containers.
fn expect_value_only_in_memory(nodes: &Nodes) {
    for node in ["a", "b"] {
        let (data, config) = (nodes.data_dir(node), nodes.config_path(node));
        let (data, logs) = (data.parent().unwrap(), config.parent().unwrap());
        // The search finds what is there.
        assert!(
            files_with(data, "/run/secrets").iter().any(|file| file.contains(nodes.engine.name()))
        );
        assert!(files_with(logs, "INFO").iter().any(|file| file.ends_with("fizz.log")));
        assert_eq!([data, logs].map(|path| files_with(path, VALUE)).concat(), Vec::<String>::new());
        let id = nodes.running_containers(node, "web").pop().unwrap();
        let description = nodes.inspect_container(node, &id);
        assert!(
            description.contains("/run/secrets") && !description.contains(VALUE),
            "{description}"
        );
        let mount = nodes.retry_exec_in_service(node, "web", "grep /run/secrets /proc/mounts");
        assert!(mount.contains(" tmpfs "), "{mount}");
        assert!(mount.contains("noswap") || kernel_version() < vec![6, 4], "{mount}");
    }
}

/// The kernel's major and minor version.
fn kernel_version() -> Vec<u32> {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
    release.split(|c: char| !c.is_ascii_digit()).take(2).map(|part| part.parse().unwrap()).collect()
}

#[test]
fn locked_secrets_open_by_another_node_or_by_three_of_five_people() {
    let nodes = Nodes::cluster_on(2, EngineKind::from_env());
    nodes.load_busybox(&["a".into(), "b".into()]);
    nodes.run_with_input("a", &["secret", "create", "password"], VALUE);
    let shares = nodes.run("a", &["secret", "lock"]);
    let shares: Vec<&str> = shares.lines().collect();
    assert_eq!(shares.len(), 5, "{shares:?}");
    let file = TempFile::new("compose.yaml");
    fs::write(&file.0, PROJECT).unwrap();
    nodes.run("a", &["-f", &file.0, "up", "-d", "--wait"]);
    let has_value = |node: &str| {
        nodes.exec_in_service(node, "web", "cat /run/secrets/password").as_deref() == Some(VALUE)
    };
    for node in ["a", "b"] {
        nodes.wait_until("the secret is mounted", || has_value(node));
        nodes.wait_until("the identity is off the disk", || {
            let files = files_with(&nodes.data_dir(node), "AGE-SECRET-KEY-1");
            files.iter().all(|file| file.ends_with("member.key"))
        });
    }
    expect_value_only_in_memory(&nodes);

    // Another node has the key.
    nodes.lab("kill", &["b"]);
    nodes.lab("start", &["b"]);
    nodes.wait_until("b has the key and runs its replica", || {
        is_open(&nodes, "b") && has_value("b")
    });

    // After an outage of all nodes only people have it.
    nodes.lab("kill", &["a", "b"]);
    nodes.lab("start", &["a", "b"]);
    nodes.wait_until("a replica waits for the secret", || {
        nodes.run("a", &["-p", "shop", "ps", "-a"]).contains("secrets are locked")
    });
    assert!(!is_open(&nodes, "a") && !is_open(&nodes, "b"));
    let create = ["secret", "create", "other", &file.0];
    assert!(nodes.expect_error("a", &create).contains("fizz secret unlock"));
    let output = nodes.fizz("a", &create).output().unwrap();
    assert!(text(&output.stderr).contains("hint: unlock them with"), "{output:?}");
    let give = |share: &str| give_share(&nodes, share);
    assert!(give(shares[4]).contains("a has 1 of 3 shares"));
    assert!(give(shares[4]).contains("share 5 was already entered"));
    let last = if shares[0].ends_with('a') { 'b' } else { 'a' };
    let mistyped = format!("{}{last}", &shares[0][..shares[0].len() - 1]);
    assert!(give(&mistyped).contains("a share is mistyped"));
    assert!(give(shares[0]).contains("a has 2 of 3 shares"));
    assert!(give(shares[2]).contains("unlocked on a"));
    nodes.wait_until("both nodes run their replicas", || has_value("a") && has_value("b"));

    let new_shares = nodes.run("b", &["secret", "shares"]);
    assert_eq!(new_shares.lines().filter(|share| shares.contains(share)).count(), 0);
    nodes.run("a", &["secret", "lock", "--off"]);
    nodes.wait_until("b opens secrets by itself", || {
        let files = files_with(&nodes.data_dir("b"), "AGE-SECRET-KEY-1");
        files.iter().any(|file| file.ends_with("secrets.key"))
    });
    expect_value_only_in_memory(&nodes);
}

/// Boots a node, and returns the time from its daemon's first response until its secrets are open.
fn time_to_open(nodes: &Nodes, node: &str) -> Duration {
    let socket = nodes.config_path(node).with_file_name("fizz.sock");
    thread::scope(|scope| {
        scope.spawn(|| nodes.lab("start", &[node]));
        let mut first_request = None;
        nodes.wait_until("the secrets are open", || {
            let sent = Instant::now();
            let Ok(lock) = request(&socket, "GET", "/v1/cluster/lock", None) else { return false };
            first_request.get_or_insert(sent);
            assert_eq!(lock["locked"], true);
            lock["open"] == true
        });
        first_request.unwrap().elapsed()
    })
}

/// Creates an age identity. Returns its file and its recipient.
fn age_identity() -> (TempFile, String) {
    let file = TempFile::new("identity");
    assert!(Command::new("age-keygen").args(["-o", &file.0]).output().unwrap().status.success());
    let recipient = Command::new("age-keygen").args(["-y", &file.0]).output().unwrap();
    (file, text(&recipient.stdout))
}

/// The content of an age file, if this identity opens it.
fn age_decrypt(identity: &TempFile, sealed: &str) -> Option<String> {
    let file = TempFile::new("sealed");
    fs::write(&file.0, sealed).unwrap();
    let output = Command::new("age").args(["-d", "-i", &identity.0, &file.0]).output().unwrap();
    output.status.success().then(|| text(&output.stdout))
}

#[test]
fn shares_are_sealed_to_people_and_foreign_and_replaced_ones_are_named() {
    let nodes = Nodes::standalone(2);
    let [replaced, foreign] = ["a", "b"].map(|node| {
        nodes.run(node, &["init"]);
        nodes.run(node, &["secret", "lock"])
    });
    let people: Vec<_> = (0..5).map(|_| age_identity()).collect();
    let mut args = vec!["secret", "shares"];
    args.extend(people.iter().flat_map(|(_, recipient)| ["-r", recipient]));
    assert_eq!(
        nodes.expect_error("a", &args[..10]),
        "pass one recipient for each of the 5 key shares, not 4"
    );
    let output = nodes.run("a", &args);
    assert!(!output.contains("fizz-share-"), "{output}");
    let sealed: Vec<&str> =
        output.split_inclusive("-----END AGE ENCRYPTED FILE-----").map(str::trim).collect();
    assert_eq!(sealed.len(), 5, "{output}");
    assert_eq!(age_decrypt(&people[1].0, sealed[0]), None);
    let shares =
        people.iter().zip(sealed).map(|((identity, _), sealed)| age_decrypt(identity, sealed));
    let shares: Vec<String> = shares.map(Option::unwrap).collect();

    nodes.lab("kill", &["a"]);
    nodes.lab("start", &["a"]);
    for (input, expected) in [
        (&foreign, "this share belongs to another cluster"),
        (&replaced, "this share was replaced"),
        (&shares[1], "a has 1 of 3 shares"),
        (&shares[3], "a has 2 of 3 shares"),
        (&shares[4], "unlocked on a"),
    ] {
        let message = give_share(&nodes, input);
        assert!(message.contains(expected), "expected `{expected}`: {message}");
    }
}

mod deep {
    use super::*;

    #[test]
    fn a_restarted_node_gets_the_key_while_any_other_member_hangs() {
        let nodes = Nodes::cluster(3, "none");
        nodes.run("c", &["secret", "lock"]);
        for paused in [None, Some("a"), Some("b")] {
            for node in ["a", "b", "c"] {
                nodes.wait_for_members(node, &THREE_ALIVE);
                nodes.wait_until("the node has the key", || is_open(&nodes, node));
            }
            nodes.lab("kill", &["c"]);
            paused.inspect(|node| drop(nodes.lab("pause", &[node])));
            println!("open after {:.2?}; paused: {paused:?}", time_to_open(&nodes, "c"));
            paused.inspect(|node| drop(nodes.lab("resume", &[node])));
        }
    }
}

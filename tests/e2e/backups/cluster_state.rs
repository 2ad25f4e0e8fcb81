//! Backups of a cluster, and their restoration into a new one. The keys are made by Debian's package `age`.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    process::{Command, Stdio},
};

use serde_json::Value;

use crate::{
    cluster::{TempFile, nodes::Nodes},
    harness::{EngineKind, text},
};

/// A project whose service writes its version to its logs.
fn compose_file(name: &str, version: u32, secret: &TempFile) -> String {
    format!(
        r#"
name: {name}
services:
  web:
    image: busybox
    command: ["sh", "-c", "echo version {version}; exec sleep 1000"]
    secrets: [password]
    stop_grace_period: 200ms
    deploy: {{update_config: {{monitor: 200ms}}}}
secrets: {{password: {{file: {}}}}}
"#,
        secret.0
    )
}

/// Runs a program of Debian's package `age`, and returns its output. Panics if it fails.
pub(crate) fn age(program: &str, args: &[&str]) -> Vec<u8> {
    let output = Command::new(program).args(args).stdin(Stdio::null()).output();
    let output = output.unwrap_or_else(|error| panic!("{program}: {error}: apt-get install age"));
    assert!(output.status.success(), "{program} {args:?}: {}", text(&output.stderr));
    output.stdout
}

/// The projects in a new backup: their models, services, secrets and versions.
fn backed_up_projects(nodes: &Nodes, node: &str, keys: [&TempFile; 2]) -> Value {
    let file = TempFile::new("cluster.age");
    let [key, public_key] = keys;
    nodes.run(node, &["cluster", "backup", "-R", &public_key.0, "-o", &file.0]);
    assert_eq!(fs::metadata(&file.0).unwrap().permissions().mode() & 0o777, 0o600);
    let json = age("age", &["-d", "-i", &key.0, &file.0]);
    let mut backup: Value = serde_json::from_slice(&json).unwrap();
    let mut projects = backup["projects"].take();
    // The author of each version is a node, whose id differs in the new cluster.
    for project in projects.as_object_mut().unwrap().values_mut() {
        for revision in project["history"].as_array_mut().unwrap() {
            revision["by"].take();
        }
    }
    projects
}

#[test]
fn a_backup_that_cant_be_opened_changes_nothing_and_names_the_reason() {
    let nodes = Nodes::standalone(2);
    let [key, other_key, passphrase, wrong_passphrase, backup, truncated] =
        ["key", "other", "passphrase", "wrong", "cluster.age", "truncated.age"].map(TempFile::new);
    for key in [&key, &other_key] {
        age("age-keygen", &["-o", &key.0]);
    }
    let public_key = text(&age("age-keygen", &["-y", &key.0]));
    fs::write(&passphrase.0, "correct horse\n").unwrap();
    fs::write(&wrong_passphrase.0, "battery staple\n").unwrap();

    let without_key = nodes.expect_error("a", &["cluster", "backup"]);
    assert!(
        without_key
            .starts_with("a backup contains all secrets and must be encrypted; specify an age key"),
        "{without_key}"
    );
    let with_ssh_key = nodes.expect_error("a", &["cluster", "backup", "-r", "ssh-ed25519 AAAA"]);
    assert!(
        with_ssh_key.starts_with("SSH keys are not supported; generate an age key (`age1...`)"),
        "{with_ssh_key}"
    );

    let restore_error =
        |args: &[&str]| nodes.expect_error("b", &[&["init", "--restore"], args].concat());
    nodes.run("a", &["cluster", "backup", "-r", &public_key, "-o", &backup.0]);
    let complete = fs::read(&backup.0).unwrap();
    fs::write(&truncated.0, &complete[..complete.len() - 1]).unwrap();
    let cases: [(&[&str], &str); 5] = [
        (
            &[&backup.0],
            "is encrypted to age keys: pass a file that contains one of them with --identity",
        ),
        (
            &[&backup.0, "-i", &other_key.0],
            "can't be restored: none of the given keys can decrypt it",
        ),
        (&[&truncated.0, "-i", &key.0], "can't be restored: it is damaged or incomplete"),
        (&[&passphrase.0], "can't be restored: it is not a backup of a Fizz cluster"),
        (&[&backup.0, "-i", &public_key], "can't read age1"),
    ];
    for (args, reason) in cases {
        let error = restore_error(args);
        assert!(error.contains(reason), "{args:?}: {error}");
    }

    nodes.run("a", &["cluster", "backup", "--passphrase-file", &passphrase.0, "-o", &backup.0]);
    let error = restore_error(&[&backup.0, "--passphrase-file", &wrong_passphrase.0]);
    assert!(error.ends_with("the passphrase is incorrect"), "{error}");
    assert!(nodes.run_json("b", &["cluster", "status"])["id"].is_null());
    nodes.run("b", &["init", "--restore", &backup.0, "--passphrase-file", &passphrase.0]);
    let repeated = restore_error(&[&backup.0, "--passphrase-file", &passphrase.0]);
    assert_eq!(repeated, "this node is already in the cluster `fizz`; run `fizz leave` first");
}

mod deep {
    use super::*;

    #[test]
    fn a_backup_restores_everything_that_users_created() {
        let nodes = Nodes::standalone_on(3, EngineKind::Docker);
        nodes.load_busybox(&["a".into(), "b".into(), "c".into()]);
        let [key, public_key, secret, file] =
            ["cluster.key", "cluster.pub", "password", "compose.yaml"].map(TempFile::new);
        age("age-keygen", &["-o", &key.0]);
        let recipient = text(&age("age-keygen", &["-y", &key.0]));
        fs::write(&public_key.0, format!("# the administrator's key\n{recipient}\n")).unwrap();
        fs::write(&secret.0, "correct horse").unwrap();

        nodes.run("a", &["init"]);
        nodes.run(
            "c",
            &["join", &nodes.address("a"), "--token", &nodes.run("a", &["token", "create"])],
        );
        nodes.run("a", &["node", "label", "c", "disk=ssd"]);
        for (name, versions) in [("shop", 3), ("blog", 1)] {
            for version in 1..=versions {
                fs::write(&file.0, compose_file(name, version, &secret)).unwrap();
                nodes.run("a", &["-f", &file.0, "up", "-d", "--wait"]);
            }
        }
        nodes.run("a", &["-p", "shop", "scale", "web=2"]);
        let before = backed_up_projects(&nodes, "a", [&key, &public_key]);
        assert_eq!(before["shop"]["history"].as_array().unwrap().len(), 3);
        assert_eq!(before["shop"]["secrets"]["password"], "correct horse");
        let backup = TempFile::new("cluster.age");
        nodes.run("a", &["cluster", "backup", "-R", &public_key.0, "-o", &backup.0]);

        let restore = ["init", "--restore", &backup.0, "--identity", &key.0];
        let plan = nodes.run("b", &[&restore[..], &["--dry-run"]].concat());
        assert!(plan.contains("\nshop      3 ") && plan.contains("disk=ssd"), "{plan}");
        assert!(
            nodes.run_json("b", &["cluster", "status"])["id"].is_null(),
            "a dry run made a cluster"
        );
        let output = nodes.run_for_stderr("b", &restore);
        assert!(
            output.starts_with("Created cluster `fizz` with node `b` as its first member."),
            "{output}"
        );
        assert!(
            output.contains(
                "Starting the restored projects: blog, shop.\nThe secrets are not locked"
            ),
            "{output}"
        );
        let id =
            |node| nodes.run_json(node, &["cluster", "status"])["id"].as_str().unwrap().to_owned();
        assert_ne!(id("a"), id("b"));
        assert_eq!(backed_up_projects(&nodes, "b", [&key, &public_key]), before);

        let count_replicas = |version: u32| {
            let logs = nodes.run("b", &["-p", "shop", "logs", "--no-log-prefix", "web"]);
            logs.lines().filter(|line| *line == format!("version {version}")).count()
        };
        nodes.wait_until("both replicas run version 3", || count_replicas(3) == 2);
        // A container can log before its node has recorded the start.
        let running = ["-p", "shop", "ps", "-q", "--status", "running", "web"];
        nodes.wait_until("b lists both replicas", || nodes.run("b", &running).lines().count() == 2);
        let password =
            nodes.run("b", &["-p", "shop", "exec", "-T", "web", "cat", "/run/secrets/password"]);
        assert_eq!(password, "correct horse");
        // `blog` was deployed from this file, unchanged.
        let plan = nodes.run("b", &["-f", &file.0, "up", "--dry-run"]);
        assert_eq!(plan, "Plan for blog: no changes");
        nodes.run("b", &["rollback", "shop", "1"]);
        nodes.wait_until("both replicas run version 1", || count_replicas(1) == 2);

        expect_labels_after_a_join(&nodes);
    }

    /// A node that joins with the name of an old one gets its labels.
    fn expect_labels_after_a_join(nodes: &Nodes) {
        nodes.run("c", &["leave", "--force"]);
        nodes.run(
            "c",
            &["join", &nodes.address("b"), "--token", &nodes.run("b", &["token", "create"])],
        );
        nodes.wait_until("node c has its labels", || {
            let listed = nodes.run_json("b", &["nodes"]);
            listed
                .as_array()
                .unwrap()
                .iter()
                .any(|node| node["name"] == "c" && node["labels"]["disk"] == "ssd")
        });
    }
}

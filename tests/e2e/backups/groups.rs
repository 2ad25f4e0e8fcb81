//! A group is backed up, restored, reverted and rebuilt as one database, with the real restic. Its members only keep
//! files; the observer does the same with PostgreSQL.

use std::fs;

use super::{
    cluster_state::age,
    volumes::{Shop, stdout_of},
};
use crate::{
    cluster::nodes::Nodes,
    harness::{EngineKind, text},
};

const COMPOSE: &str = r#"
name: shop
x-member: &member
  image: busybox
  network_mode: none
  stop_signal: SIGKILL
  restart: always
  command: [sh, -c, "touch /data/started; sleep 10000"]
  deploy: {replicas: 2, update_config: {monitor: 1s}}
services:
  db: {<<: *member, volumes: [data:/data], x-fizz: {group: db}}
  etcd: {<<: *member, volumes: [roles:/data], x-fizz: {group: etcd}}
volumes:
  data: {x-fizz: {sharing: per_replica, backup: {to: REPOSITORY, secrets: {password: word}}}}
  roles: {x-fizz: {sharing: per_replica, derived_from: data}}
secrets: {word: {file: password}}
"#;

fn deploy(shop: &Shop) {
    let file = shop.path("compose.yaml");
    fs::write(&file, COMPOSE.replace("REPOSITORY", &shop.path("repo"))).unwrap();
    shop.nodes.run("a", &["-f", &file, "up", "--wait"]);
    shop.nodes.wait_until("all volumes are known to have data", || {
        let volumes = shop.nodes.run_json("a", &["volume", "ls"]);
        volumes.as_array().unwrap().iter().filter(|it| it["data"]["used"] == true).count() == 4
    });
}

/// Runs a script in both members of a service. Returns the outputs of those that run.
fn in_members(nodes: &Nodes, node: &str, service: &str, script: &str) -> Vec<String> {
    let outputs = ["1", "2"].map(|index| {
        let exec = ["-p", "shop", "exec", "-T", "--index", index, service, "sh", "-c", script];
        nodes.fizz(node, &exec).output().unwrap()
    });
    outputs.iter().filter(|it| it.status.success()).map(|it| text(&it.stdout)).collect()
}

fn write(nodes: &Nodes, service: &str, value: &str) {
    assert_eq!(in_members(nodes, "a", service, &format!("echo {value} > /data/table")).len(), 2);
}

fn expect_rows_and_empty_coordinators(nodes: &Nodes, node: &str, rows: &str) {
    nodes.wait_until(&format!("both members have `{rows}`"), || {
        in_members(nodes, node, "db", "cat /data/table") == [rows; 2]
    });
    nodes.wait_until("both coordinators have started empty", || {
        in_members(nodes, node, "etcd", "ls /data") == ["started"; 2]
    });
}

#[test]
fn a_group_is_restored_and_reverted_as_one_database() {
    let shop = Shop::new(Nodes::cluster(2, "docker"), &["a", "b"]);
    let nodes = &shop.nodes;
    deploy(&shop);
    write(nodes, "db", "good");
    nodes.run("b", &["volume", "backup", "shop_data", "--name", "first"]);
    assert_eq!(shop.snapshots("a", "shop_data").len(), 1);
    write(nodes, "db", "accident");
    write(nodes, "etcd", "leader");

    let error = nodes.expect_error("a", &["volume", "restore", "--stop", "shop_data-1"]);
    assert!(error.contains("run `fizz volume restore --stop shop_data`"), "{error}");
    let error = nodes.expect_error("a", &["volume", "restore", "shop_data"]);
    assert!(error.contains("add `--stop`"), "{error}");
    nodes.run("b", &["volume", "restore", "--stop", "shop_data", "first"]);
    expect_rows_and_empty_coordinators(nodes, "a", "good");

    nodes.run("a", &["volume", "revert", "--yes", "shop_data"]);
    assert_eq!(in_members(nodes, "a", "db", "cat /data/table"), ["accident"; 2]);
    assert_eq!(in_members(nodes, "a", "etcd", "cat /data/table"), ["leader"; 2]);
}

mod deep {
    use super::*;

    #[test]
    fn a_lost_group_returns_with_its_backup_in_every_member() {
        let shop = Shop::new(Nodes::standalone_on(2, EngineKind::Docker), &["a", "b"]);
        let nodes = &shop.nodes;
        deploy(&shop);
        write(nodes, "db", "good");
        nodes.run("a", &["volume", "backup", "shop_data"]);
        let (key, file) = (shop.path("key"), shop.path("cluster.age"));
        age("age-keygen", &["-o", &key]);
        let recipient = text(&age("age-keygen", &["-y", &key]));
        nodes.run("a", &["cluster", "backup", "-r", &recipient, "-o", &file]);
        nodes.lab("kill", &["a"]);

        nodes.run("b", &["init", "--restore", &file, "--identity", &key]);
        // Giving up one member's data must not start an empty database.
        nodes.run("b", &["volume", "reset", "--yes", "shop_data-2"]);
        nodes.wait_until("the empty member waits", || {
            nodes.run("b", &["-p", "shop", "ps", "--all"]).contains("a member with the data")
        });
        assert_eq!(stdout_of(&mut nodes.docker("b", &["ps", "-q", "-f", "name=shop-db"])), "");
        assert_eq!(
            nodes.run_json("b", &["volume", "restore", "--all"]).as_array().unwrap().len(),
            1
        );
        expect_rows_and_empty_coordinators(nodes, "b", "good");
    }
}

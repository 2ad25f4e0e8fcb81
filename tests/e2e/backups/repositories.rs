//! Repositories that several nodes want to create at once, and repositories that lose files.

use std::{fs, process::Command, thread};

use serde_json::Value;

use super::{
    faults::{service, wait_for_doctor},
    volumes::{Server, Shop, stdout_of},
};
use crate::{cluster::nodes::Nodes, harness::EngineKind};

const BACKUP: [&str; 3] = ["volume", "backup", "shop_data"];
const RESTORE: [&str; 4] = ["volume", "restore", "--stop", "shop_data"];

/// The kinds of the problems with `shop_data` on node `a`, sorted.
fn problems(nodes: &Nodes) -> Vec<String> {
    let output = nodes.fizz("a", &["status", "-o", "json"]).output().unwrap();
    let status: Value = serde_json::from_slice(&output.stdout).unwrap();
    let all = status["problems"].as_array().unwrap().iter();
    let own = all.filter(|problem| problem["subject"] == "volume:shop_data");
    let mut kinds: Vec<_> = own.map(|it| it["kind"].as_str().unwrap().to_owned()).collect();
    kinds.sort();
    kinds
}

fn wait_for_problems(nodes: &Nodes, kinds: &[&str]) {
    nodes.wait_until(&format!("the problems are {kinds:?}"), || problems(nodes) == kinds);
}

fn damage_marks(shop: &Shop) -> Vec<bool> {
    shop.snapshots("a", "shop_data").iter().map(|it| it["mark"] == "damaged").collect()
}

/// Removes the only pack that is larger than 900 kB.
fn remove_large_pack(shop: &Shop) {
    let arguments = [&shop.path("repo"), "-type", "f", "-size", "+900k"];
    fs::remove_file(stdout_of(Command::new("find").args(arguments))).unwrap();
}

#[test]
fn nodes_that_want_one_repository_at_once_create_it_once() {
    let shop = Shop::new(Nodes::cluster(3, "docker"), &[]);
    let (nodes, password) = (&shop.nodes, shop.path("password"));
    let back_up = |node: &str, location: &str| {
        nodes.shell(node, "mkdir -p /run/files && echo page > /run/files/index");
        let repository = ["--repo", location, "--password-file", &password];
        nodes.run_json(node, &[&["volume", "backup", "/run/files"], &repository[..]].concat())
    };
    let spellings = [("a", "repo"), ("b", "repo/"), ("c", "./repo")];
    let spellings = spellings.map(|(node, name)| (node, shop.path(name)));
    let backups = thread::scope(|scope| {
        let threads = spellings.each_ref().map(|(node, to)| scope.spawn(|| back_up(node, to)));
        threads.map(|thread| thread.join().unwrap())
    });
    assert_eq!(backups.iter().filter(|it| it["is_new_repository"] == true).count(), 1);
    assert_eq!(fs::read_dir(shop.path("repo/keys")).unwrap().count(), 1);
}

mod deep {
    use super::*;

    #[test]
    fn a_lost_file_is_uploaded_again_and_the_backups_that_need_one_are_marked() {
        let shop = Shop::new(Nodes::standalone_on(1, EngineKind::Docker), &["a"]);
        let nodes = &shop.nodes;
        shop.up("a", &service(), &shop.extension(""));
        shop.sh("a", "head -c 1000000 /dev/urandom > /data/table");
        nodes.run("a", &BACKUP);
        remove_large_pack(&shop);
        let repaired = nodes.run_json("a", &BACKUP);
        assert_eq!(repaired["is_verified"], true);
        assert!(repaired["warnings"].to_string().contains("complete again"), "{repaired}");
        assert_eq!((damage_marks(&shop), problems(nodes)), (vec![false; 2], vec![]));

        remove_large_pack(&shop);
        shop.sh("a", "echo row > /data/table");
        nodes.run("a", &BACKUP);
        assert_eq!(damage_marks(&shop), [true, true, false]);
        wait_for_problems(nodes, &["repository_damaged"]);
        nodes.run("a", &["alert", "ack", "volume:shop_data"]);

        nodes.expect_error("a", &[&RESTORE[..], &["mistyped"]].concat());
        assert!(problems(nodes).is_empty());
        let damaged = repaired["snapshot"].as_str().unwrap();
        let error = nodes.expect_error("a", &[&RESTORE[..], &[damaged]].concat());
        assert!(error.contains("the repository is damaged"), "{error}");
        wait_for_problems(nodes, &["repository_damaged", "restore_failed"]);
        wait_for_doctor(nodes, "a", "failed", "is damaged");
        nodes.run("a", &BACKUP);
        wait_for_problems(nodes, &["restore_failed"]);
        nodes.run("a", &RESTORE);
        wait_for_problems(nodes, &[]);
    }

    #[test]
    fn a_lost_file_of_an_append_only_repository_fails_the_backup_until_the_index_is_repaired() {
        let shop = Shop::new(Nodes::standalone_on(1, EngineKind::Docker), &["a"]);
        let (nodes, directory) = (&shop.nodes, shop.path("repo"));
        let options = "--append-only --cache-objects=false --addr 127.0.0.1:8000";
        let _server =
            Server::start(nodes, 8000, &format!("exec rclone serve restic {options} {directory}"));
        let volume = shop.extension("").replace(&directory, "'rest:http://127.0.0.1:8000/'");
        shop.up("a", &service(), &volume);
        shop.sh("a", "head -c 1000000 /dev/urandom > /data/table");
        nodes.run("a", &["-p", "shop", "stop"]);
        nodes.run("a", &BACKUP);
        remove_large_pack(&shop);
        let error = nodes.expect_error("a", &BACKUP);
        assert!(error.contains("can't be restored") && error.contains("repair index"), "{error}");
        assert_eq!(damage_marks(&shop), [true; 2]);
        let error = nodes.expect_error("a", &RESTORE);
        assert!(error.contains("is damaged, and no other one is intact"), "{error}");
        wait_for_problems(nodes, &["backup_failed"]);

        shop.restic(&["rebuild-index"]);
        assert_eq!(nodes.run_json("a", &BACKUP)["is_verified"], true);
        assert_eq!(damage_marks(&shop), [false; 3]);
        wait_for_problems(nodes, &[]);
    }
}

//! Fizz never guesses where data is: volumes of several replicas, paths that are only read, and volumes of plugins.

use std::fs;

use crate::{
    backups::volumes::{IDLE, Shop},
    cluster::nodes::Nodes,
};

const NODES: [&str; 2] = ["a", "b"];

fn start() -> Shop {
    Shop::new(Nodes::cluster(2, "docker"), &NODES)
}

fn in_replica(shop: &Shop, replica: &str, line: &str) -> String {
    shop.nodes.run("a", &["-p", "shop", "exec", "-T", "--index", replica, "db", "sh", "-c", line])
}

fn replica_counts(shop: &Shop) -> [usize; 2] {
    NODES.map(|node| shop.nodes.running_containers(node, "db").len())
}

#[test]
fn replicas_with_one_volume_are_refused_until_the_file_says_what_it_means() {
    let shop = start();
    let compose = "name: shop\nservices:\n  db: {image: busybox, volumes: [data:/data], deploy: {replicas: 2}}\n\
                   volumes: {data: {}}\n";
    fs::write(shop.path("plain.yaml"), compose).unwrap();
    let error = shop.nodes.expect_error("a", &["-f", &shop.path("plain.yaml"), "up", "--wait"]);
    assert!(
        error.contains("{sharing: shared}") && error.contains("{sharing: per_node}"),
        "{error}"
    );
    assert_eq!(NODES.map(|node| shop.nodes.shell(node, "docker volume ls -q")), ["", ""]);

    let service = format!("{IDLE}    volumes: [data:/data]\n    deploy: {{replicas: 2}}");
    shop.up("a", &service, "x-fizz: {sharing: shared}");
    in_replica(&shop, "1", "echo photo > /data/upload");
    assert_eq!(in_replica(&shop, "2", "cat /data/upload"), "photo");
}

#[test]
fn a_path_that_is_only_read_is_not_created_empty_while_another_node_has_it() {
    let shop = start();
    let nodes = &shop.nodes;
    // Each node of a lab has its own `/run`. No node has the second path.
    nodes.shell("b", "mkdir /run/site && echo page > /run/site/index");
    let mounts = "volumes: ['/run/site:/www:ro', '/run/optional:/optional:ro']";
    shop.up("a", &format!("{IDLE}    {mounts}\n    deploy: {{replicas: 2}}"), "");
    assert_eq!(replica_counts(&shop), [0, 2]);
    assert_eq!(["1", "2"].map(|replica| in_replica(&shop, replica, "cat /www/index")), ["page"; 2]);
    assert_eq!(nodes.shell("a", "ls -d /run/site 2>/dev/null || echo missing"), "missing");

    nodes.lab("kill", &["b"]);
    nodes.wait_until("the replicas wait for the files", || {
        let output = nodes.fizz("a", &["-p", "shop", "explain", "db"]).output().unwrap();
        let output = String::from_utf8(output.stdout).unwrap();
        output.contains("it has no files at /run/site") && output.contains("which is dead")
    });
    nodes.shell("a", "mkdir /run/new && echo copy > /run/new/index && mv /run/new /run/site");
    nodes.wait_until("both replicas run on a", || nodes.running_containers("a", "db").len() == 2);
}

#[test]
fn a_volume_of_a_local_plugin_keeps_its_service_on_its_node() {
    let shop = start();
    let nodes = &shop.nodes;
    fs::write(shop.path("plugin.py"), include_str!("volume_plugin.py")).unwrap();
    for node in NODES {
        nodes.shell(
            node,
            &format!("setsid -f python3 {} </dev/null >/dev/null 2>&1", shop.path("plugin.py")),
        );
        nodes.wait_until("the plugin listens", || {
            nodes.shell(node, "ls /run/docker/plugins 2>/dev/null || true").contains("disks.sock")
        });
    }
    shop.up("b", &format!("{IDLE}    volumes: [data:/data]"), "driver: disks");
    assert_eq!(replica_counts(&shop), [0, 1]);
    let explanation = || {
        let output = nodes.fizz("a", &["-p", "shop", "explain", "db"]).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    nodes.wait_until("a knows the volume", || {
        explanation().contains("its volume shop_data is on b")
    });

    nodes.lab("kill", &["b"]);
    nodes.wait_until("db waits for b", || {
        explanation().contains("shop_data is on b, which is dead")
    });
    assert_eq!(nodes.shell("a", "ls /run/disks"), "");
}

#[test]
fn each_replica_gets_its_own_backup_again() {
    let shop = start();
    let nodes = &shop.nodes;
    let deploy = "deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}";
    shop.up("a", &format!("{IDLE}    volumes: [data:/data]\n    {deploy}"), &shop.extension(""));
    for replica in ["1", "2"] {
        in_replica(&shop, replica, &format!("echo {replica} > /data/row"));
    }
    for node in NODES {
        nodes.run("a", &["volume", "backup", "shop_data", "--node", node]);
    }
    let tags = shop.restic(&["snapshots", "--json"]);
    assert!(
        tags.contains("fizz.replicas=shop/db/1") && tags.contains("fizz.replicas=shop/db/2"),
        "{tags}"
    );

    for replica in ["1", "2"] {
        in_replica(&shop, replica, "echo damaged > /data/row");
    }
    nodes.run("a", &["-p", "shop", "stop"]);
    for node in NODES {
        nodes.run("a", &["volume", "restore", "shop_data", "--node", node]);
    }
    nodes.run("a", &["-p", "shop", "start", "--wait"]);
    assert_eq!(["1", "2"].map(|replica| in_replica(&shop, replica, "cat /data/row")), ["1", "2"]);
}

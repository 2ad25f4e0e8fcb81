//! Replicas with volumes of their own. The simulator has the faults, and the volumes without `x-fizz.sharing`.

use serde_json::Value;

use crate::{
    backups::volumes::{IDLE, Shop},
    cluster::nodes::Nodes,
};

const NODES: [&str; 2] = ["a", "b"];

/// Runs a shell command in a replica.
fn sh(nodes: &Nodes, replica: &str, line: &str) -> String {
    nodes.run("a", &["-p", "shop", "exec", "-T", "--index", replica, "db", "sh", "-c", line])
}

/// The node and the id of a replica's running container.
fn container(nodes: &Nodes, replica: &str) -> Option<(&'static str, String)> {
    NODES.into_iter().find_map(|node| {
        let id = nodes.shell(node, &format!("docker ps -q -f name=shop-db-{replica}"));
        (!id.is_empty()).then_some((node, id))
    })
}

#[test]
fn a_replicas_volume_is_moved_backed_up_and_reset_while_the_other_keeps_running() {
    let shop = Shop::new(Nodes::cluster(2, "docker"), &NODES);
    let nodes = &shop.nodes;
    let service = format!("{IDLE}    volumes: [data:/data]\n    deploy: {{replicas: 2}}");
    let backup = shop.extension("before: {service: db, command: 'cp /data/row /data/dump'}");
    shop.up("a", &service, &backup.replace("x-fizz: {", "x-fizz: {sharing: per_replica, "));
    for replica in ["1", "2"] {
        sh(nodes, replica, &format!("echo {replica} > /data/row"));
    }
    let first = container(nodes, "1").unwrap();
    let node = first.0;

    nodes.run("a", &["volume", "mv", "shop_data-2", node]);
    assert_eq!(container(nodes, "2").map(|(node, _)| node), Some(node));
    assert_eq!(sh(nodes, "2", "cat /data/row"), "2");

    nodes.run("a", &["volume", "backup", "shop_data-2"]);
    assert_eq!(shop.snapshots("a", "shop_data-2").len(), 1);
    assert_eq!(
        (sh(nodes, "1", "ls /data"), sh(nodes, "2", "cat /data/dump")),
        ("row".into(), "2".into())
    );

    let lose_volume = || {
        nodes.run("a", &["-p", "shop", "scale", "db=1"]);
        nodes.wait_until("the second replica is removed", || {
            nodes.shell(node, "docker ps -aq -f name=shop-db-2").is_empty()
        });
        nodes.shell(node, "docker volume rm shop_data-2");
        nodes.wait_until("its volume is lost", || {
            let volumes = nodes.run_json("a", &["volume", "ls"]);
            volumes
                .as_array()
                .unwrap()
                .iter()
                .map(Value::to_string)
                .any(|it| it.contains("no longer exists"))
        });
        let error = nodes.expect_error("a", &["-p", "shop", "scale", "db=2"]);
        assert!(error.contains("`fizz volume reset shop_data-2`"), "{error}");
    };
    let content_after = |command: &[&str]| {
        nodes.run("a", &[&["volume"], command, &["shop_data-2"]].concat());
        nodes.wait_until("the second replica runs", || container(nodes, "2").is_some());
        nodes.run("a", &["-p", "shop", "start", "--wait"]);
        sh(nodes, "2", "cat /data/row 2>/dev/null || echo empty")
    };
    lose_volume();
    assert_eq!(content_after(&["restore"]), "2");
    lose_volume();
    assert_eq!(content_after(&["reset", "--yes"]), "empty");
    assert_eq!((container(nodes, "1"), sh(nodes, "1", "cat /data/row")), (Some(first), "1".into()));
}

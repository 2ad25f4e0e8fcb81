//! What Docker does beside Fizz: it prunes containers, and creates mount points in volumes.

use crate::cluster::nodes::Nodes;

const PROJECT: &str = r"
name: shop
services:
  migrate:
    image: busybox
    command: [sh, -c, 'echo migrate >> /outer/data/runs']
    volumes: ['data:/outer/data']
  app:
    image: busybox
    command: [sleep, '1000']
    stop_signal: SIGKILL
    volumes: ['outer:/outer', 'data:/outer/data', '/etc/hostname:/outer/etc/name:ro']
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {data: , outer: }
";

fn deployed() -> Nodes {
    let nodes = Nodes::standalone_on(1, crate::harness::EngineKind::Docker);
    nodes.load_busybox(&["a".to_owned()]);
    nodes.run_with_input("a", &["-f", "-", "up", "--wait"], PROJECT);
    nodes
}

#[test]
fn a_pruned_migration_runs_again_only_on_request() {
    let nodes = deployed();
    let runs = || nodes.retry_exec_in_service("a", "app", "xargs < /outer/data/runs");
    nodes.shell("a", "docker system prune -f");
    nodes.wait_until("the removal is noticed", || {
        let containers = nodes.run_json("a", &["-p", "shop", "ps", "--all"]);
        let mut containers = containers.as_array().unwrap().iter();
        containers.any(|it| it["service"] == "migrate" && it["runtime_id"].is_null())
    });
    nodes.run("a", &["-p", "shop", "restart", "app"]);
    assert_eq!(runs(), "migrate");
    nodes.run_with_input("a", &["-f", "-", "up", "--wait"], PROJECT);
    assert_eq!(runs(), "migrate migrate");
}

#[test]
fn mount_points_are_no_data_but_an_empty_directory_of_the_service_is() {
    let nodes = deployed();
    let is_used = |name: &str| {
        let volumes = nodes.run_json("a", &["volume", "ls"]);
        let mut volumes = volumes.as_array().unwrap().iter();
        volumes.find(|it| it["name"] == name).unwrap()["data"]["used"] == true
    };
    nodes.wait_until("the inner volume is used", || is_used("shop_data"));
    // The daemon looks at a container's data before it starts the container.
    nodes.run("a", &["-p", "shop", "restart", "app"]);
    assert!(!is_used("shop_outer"));
    nodes.retry_exec_in_service("a", "app", "mkdir -p /outer/spool");
    nodes.wait_until("the outer volume is used", || is_used("shop_outer"));
}

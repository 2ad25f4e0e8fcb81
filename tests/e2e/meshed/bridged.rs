//! Containers that are still on the runtime's networks while their project moves to the mesh.

use std::fs;

use super::deploy;
use crate::{
    cluster::{TempFile, nodes::Nodes},
    harness::EngineKind,
};

const SHOP: &str = r#"
name: shop
services:
  db:
    image: busybox
    command: ["httpd", "-f", "-p", "80", "-h", "/etc"]
    stop_signal: SIGKILL
    networks: {default: {aliases: [store]}}
  cache:
    image: busybox
    command: ["httpd", "-f", "-p", "80", "-h", "/etc"]
    stop_signal: SIGKILL
    x-fizz: {placement: {nodes: [a]}}
  private:
    image: busybox
    command: ["httpd", "-f", "-p", "80", "-h", "/etc"]
    stop_signal: SIGKILL
    networks: [back]
  migrate:
    image: busybox
    command: ["true"]
    depends_on: [db, cache, private]
  web:
    image: busybox
    command: ["sleep", "1000"]
    stop_signal: SIGKILL
    depends_on: {migrate: {condition: service_completed_successfully}}
networks:
  back: {}
"#;

#[test]
fn an_old_container_reaches_its_peers_in_the_mesh_until_a_rollback_replaces_it() {
    let nodes = Nodes::standalone_on(2, EngineKind::from_env());
    nodes.load_busybox(&["a", "b"].map(str::to_owned));
    deploy(&nodes, "a", SHOP);
    nodes.run("a", &["init"]);
    let token = nodes.run("a", &["token", "create"]);
    nodes.run("b", &["join", &nodes.address("a"), "--token", &token]);
    nodes.wait_until("both nodes are in the mesh", || {
        let mut plan = nodes.fizz("a", &["network", "migrate", "shop", "--dry-run"]);
        plan.output().unwrap().status.success() && nodes.member_states("a").len() == 2
    });
    let container = |service: &str| nodes.run_json("a", &["-p", "shop", "ps", service])[0].clone();
    let old_web = container("web")["id"].clone();

    let file = TempFile::new(&format!("{}.yaml", nodes.name));
    let failing = SHOP.replace("true", "false").replace("[a]", "[b]").replace("1000", "1001");
    fs::write(&file.0, failing).unwrap();
    nodes.expect_error("a", &["-f", &file.0, "up", "--wait"]);
    let on_b = || !nodes.running_containers("b", "cache").is_empty();
    nodes.wait_until("cache has moved to the other node", on_b);
    let reach = |names: &str| {
        format!("for name in {names}; do timeout 2 wget -qO- http://$name/hostname || exit; done")
    };
    nodes.retry_exec_in_service("a", "web", &reach("db store shop-db-1 cache"));
    assert_eq!(container("web")["id"], old_web);

    let private_address =
        || container("private")["addresses"]["shop_back"].as_str().map(str::to_owned);
    nodes.wait_until("private is in the mesh", || {
        private_address().is_some_and(|it| it.starts_with("10.100."))
    });
    let private = private_address().unwrap();
    assert_eq!(
        nodes.exec_in_service("a", "web", &reach(&private)),
        None,
        "it is on another network"
    );

    let db = container("db")["id"].clone();
    nodes.run("a", &["rollback", "shop"]);
    nodes.wait_until("web is replaced", || {
        ![&old_web, &serde_json::Value::Null].contains(&&container("web")["id"])
    });
    assert_eq!(container("db")["id"], db, "it differs only by having moved");
    let node = container("web")["node_name"].as_str().unwrap().to_owned();
    nodes.retry_exec_in_service(&node, "web", &reach("db cache"));
}

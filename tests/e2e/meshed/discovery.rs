//! The ways in which containers find each other with Docker Compose: its names, and multicast.

use super::{cluster, deploy, netns_client::NetnsClient};
use crate::harness::EngineKind;

const BLOG: &str = r#"
name: blog
services:
  db: {image: busybox, init: true, command: [sleep, "1000"], networks: {shared: {aliases: [store]}}}
networks: {shared: {name: shared}}
"#;

const SHOP: &str = r#"
name: shop
x-sleeper: &sleeper {image: busybox, init: true, command: [sleep, "1000"], cap_add: [NET_RAW]}
services:
  store: {<<: *sleeper, hostname: warehouse}
  client:
    <<: *sleeper
    networks: [default, shared]
    external_links: ["blog-db-1:legacy"]
    deploy: {mode: global}
networks: {shared: {external: true}}
"#;

#[test]
fn the_names_of_compose_resolve_and_lost_multicast_is_a_problem() {
    let nodes = cluster(2, EngineKind::from_env());
    deploy(&nodes, "a", BLOG);
    deploy(&nodes, "a", SHOP);
    let client = NetnsClient::in_container(&nodes, "a", "client");
    let expect_same = |name: &str, full_name: &str| {
        nodes.wait_until(&format!("{name} is {full_name}"), || {
            let addresses = client.resolve(name).unwrap_or_default();
            !addresses.is_empty() && Some(addresses) == client.resolve(full_name)
        });
    };
    for name in ["store", "warehouse", "store.shop_default", "shop-store-1.shop_default"] {
        expect_same(name, "store.shop.fizz.internal");
    }
    for name in ["legacy", "store.shared", "db.shared"] {
        expect_same(name, "db.blog.fizz.internal");
    }
    let peer = nodes.retry_exec_in_service("b", "client", "hostname");
    nodes.retry_exec_in_service("a", "client", &format!("ping -c 1 -W 2 {peer}"));

    let status =
        || String::from_utf8(nodes.fizz("a", &["status"]).output().unwrap().stdout).unwrap();
    nodes.retry_exec_in_service("b", "client", "ping -c 1 -W 1 224.2.2.3 || true");
    nodes.wait_until("the status names the service", || {
        status().contains("shop/client can't find its peers by multicast")
    });
    assert!(!status().contains("shop/store can't"), "{}", status());
}

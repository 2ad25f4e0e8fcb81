//! Changes of node labels, and the placement of services.

use serde_json::json;

use super::cluster::Cluster;

#[test]
fn a_labelled_node_gets_the_services_that_require_the_label() {
    let mut cluster = Cluster::new(2);
    cluster.advance(15_000);
    let deploy =
        json!({"mode": "global", "placement": {"constraints": ["node.labels.disk == ssd"]}});
    cluster.up(0, json!({"web": {"image": "web", "deploy": deploy}}));
    cluster.advance(5_000);
    assert_eq!(cluster.running(), <[usize; 0]>::default());
    cluster.label(1, "disk", "ssd");
    cluster.restart_daemon(1, 1_000);
    cluster.advance(20_000);
    assert_eq!(cluster.running(), [1]);
}

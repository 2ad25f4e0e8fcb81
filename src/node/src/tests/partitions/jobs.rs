//! Completed jobs whose nodes are removed from the cluster.

use serde_json::json;

use super::cluster::Cluster;
use crate::{Request, ServiceVerb};

#[test]
fn a_completed_job_stays_completed_after_its_node_is_removed_and_reruns_on_request() {
    let mut cluster = Cluster::new(3);
    cluster.advance(15_000);
    cluster.up(0, json!({"job": {"image": "job", "deploy": {"mode": "replicated-job"}}}));
    cluster.advance(6_000);
    let [node] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
    cluster.complete_containers(node);
    cluster.advance(5_000);
    cluster.power_off(node);
    cluster.advance(30_000);
    let other_node = (node + 1) % 3;
    cluster.remove_node(other_node, node);
    cluster.advance(60_000);
    assert_eq!((cluster.running(), cluster.start_count()), (vec![], 1), "{}", cluster.describe());

    let verb = ServiceVerb::Restart { grace: None, no_deps: false };
    let project = "shop".parse().unwrap();
    cluster.request(other_node, Request::Services(project, vec![], verb));
    cluster.advance(10_000);
    assert_eq!((cluster.running().len(), cluster.start_count()), (1, 2));
}

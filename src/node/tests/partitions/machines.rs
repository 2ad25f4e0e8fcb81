//! Machines that are reinstalled or cloned.

use super::cluster::Cluster;
use crate::{
    model::NodeId,
    node::{AdmitNodeRequest, Request},
    state::{Admission, EncodingVersion, WriterId},
};

/// The request of a new machine that joins under this name.
fn join_as(cluster: &Cluster, name: &str) -> Request {
    Request::Admit(Box::new(AdmitNodeRequest {
        node: NodeId(99),
        name: name.parse().unwrap(),
        version: EncodingVersion::NEWEST.advertised_version("0"),
        writer: WriterId(99),
        age_recipient: String::new(),
        address: "10.0.0.99:7780".parse().unwrap(),
        admission: Admission {
            admitted_by: cluster.view(0).me,
            admitted_at: cluster.wall(),
            token: None,
        },
    }))
}

#[test]
fn a_reinstalled_machine_is_told_to_remove_its_dead_namesake() {
    let mut cluster = Cluster::new(3);
    cluster.advance(15_000);
    for name in ["n0", "n1"] {
        let refusal = cluster.refusal(0, join_as(&cluster, name));
        assert!(refusal.contains("it is alive: give this machine another name"), "{refusal}");
    }
    cluster.power_off(1);
    cluster.advance(30_000);
    let refusal = cluster.refusal(0, join_as(&cluster, "n1"));
    assert!(refusal.contains("it is dead") && refusal.contains("`fizz node rm n1`"), "{refusal}");
    assert!(!refusal.contains("another name"), "{refusal}");
    cluster.remove_node(0, 1);
    cluster.request(0, join_as(&cluster, "n1"));
    assert!(cluster.view(0).state.is_admitted(NodeId(99)));
}

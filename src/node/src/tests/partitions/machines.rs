//! Machines that are reinstalled, cloned, or given new addresses.

use fizz_cluster::state::{Admission, EncodingVersion, WriterId};
use fizz_model::{NodeId, NodeState};

use super::cluster::Cluster;
use crate::{AdmitNodeRequest, Request};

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

/// The address and the state of a member in the view of another one, and its name in that one's replicated state.
fn seen_by(cluster: &Cluster, viewer: usize, node: NodeId) -> (String, NodeState, String) {
    let view = cluster.view(viewer);
    let members = view.cluster.as_ref().unwrap();
    (members.endpoints[&node].to_string(), members.members[&node].state, view.name_of(node))
}

#[test]
fn a_copy_of_a_running_node_is_reported_once_and_never_heard() {
    for seed in 0..5 {
        let mut cluster = Cluster::new(4);
        cluster.advance(15_000);
        let original = cluster.view(1).me;
        cluster.copy_disk(1, 3);
        cluster.advance(20_000);
        cluster.take_api_events();
        cluster.disturb_network(20, seed);
        cluster.boot(3);
        let expected = ("10.0.0.2:7780".to_owned(), NodeState::Alive, "n1".to_owned());
        for _ in 0..120 {
            cluster.advance(500);
            for viewer in [0, 2] {
                assert_eq!(seen_by(&cluster, viewer, original), expected, "seed {seed}");
            }
        }
        let events = cluster.take_api_events();
        for viewer in [0, 2] {
            assert_eq!(events[viewer], ["node.duplicate -"], "seed {seed}");
        }
    }
}

#[test]
fn a_node_that_restarts_with_another_address_is_no_copy() {
    for downtime in [0, 1_000, 60_000] {
        let mut cluster = Cluster::new(4);
        cluster.advance(15_000);
        let node = cluster.view(1).me;
        cluster.power_off(1);
        cluster.copy_disk(1, 3);
        cluster.advance(downtime);
        cluster.take_api_events();
        cluster.boot(3);
        cluster.advance(10_000);
        let expected = ("10.0.0.4:7780".to_owned(), NodeState::Alive, "n3".to_owned());
        assert_eq!(seen_by(&cluster, 0, node), expected, "after {downtime} ms");
        assert!(cluster.take_api_events().concat().is_empty() && cluster.has_converged());
    }
}

#[test]
fn after_all_addresses_change_each_node_needs_the_address_of_one_other() {
    for (is_restarted, outage) in [(true, 60_000), (false, 60_000), (false, 1_000)] {
        let mut cluster = Cluster::new(4);
        cluster.advance(15_000);
        if is_restarted {
            for index in 0..4 {
                cluster.power_off(index);
            }
        }
        cluster.change_all_addresses();
        if is_restarted {
            for index in 0..4 {
                cluster.boot(index);
            }
        }
        cluster.advance(outage);
        assert!(!cluster.has_converged());
        for index in 0..3 {
            cluster.locate(index, index + 1);
            cluster.advance(2_000);
        }
        cluster.advance(20_000);
        for (viewer, other) in (0..4).flat_map(|viewer| (0..4).map(move |other| (viewer, other))) {
            if viewer != other {
                let address = format!("10.0.0.{}:7780", other + 101);
                assert_eq!(
                    seen_by(&cluster, viewer, cluster.view(other).me),
                    (address, NodeState::Alive, format!("n{other}")),
                    "seen by {viewer} after {outage} ms; restarted: {is_restarted}"
                );
            }
        }
        assert!(cluster.has_converged());
    }
}

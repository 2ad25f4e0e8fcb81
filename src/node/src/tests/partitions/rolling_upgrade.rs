//! Clusters whose members run different releases: the encoding version that they write, and the admission of new
//! members.

use fizz_cluster::state::{Admission, ClusterState, EncodingVersion, NodeRecord, WriterId};
use fizz_model::{MonotonicTime, NodeId, NodeState, WallTime};

use super::cluster::Cluster;
use crate::{AdmitNodeRequest, Effect, Event, Node, Now, Refusal, Request, RequestId, Response};

const SECOND: EncodingVersion = EncodingVersion(2);

/// A cluster of three whose last member is off, and whose others can read the second encoding version.
fn cluster_with_offline_member() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.advance(15_000);
    cluster.power_off(2);
    for node in 0..2 {
        cluster.upgrade(node, SECOND);
        cluster.advance(20_000);
    }
    cluster
}

#[test]
fn the_encoding_version_changes_when_the_last_member_is_upgraded() {
    let mut cluster = Cluster::new(3);
    cluster.advance(15_000);
    for node in 0..3 {
        assert_eq!(cluster.encoding_versions(), [EncodingVersion::FIRST; 3]);
        cluster.upgrade(node, SECOND);
        cluster.advance(10_000);
    }
    assert_eq!(cluster.encoding_versions(), [SECOND; 3]);
}

#[test]
fn an_offline_member_delays_the_new_encoding_version_for_a_month() {
    let mut cluster = cluster_with_offline_member();
    cluster.advance(60_000);
    cluster.advance_days(29);
    cluster.advance(60_000);
    assert_eq!(cluster.encoding_versions(), [EncodingVersion::FIRST; 2]);
    cluster.advance_days(1);
    cluster.advance(60_000);
    assert_eq!(cluster.encoding_versions(), [SECOND; 2]);
}

#[test]
fn a_member_that_returns_after_a_month_restores_the_old_encoding_version_and_gets_all_writes() {
    let mut cluster = cluster_with_offline_member();
    cluster.advance(60_000);
    cluster.advance_days(31);
    cluster.advance(60_000);
    cluster.up(0, serde_json::json!({"web": {"image": "web"}}));
    cluster.advance(10_000);
    assert_eq!(cluster.encoding_versions(), [SECOND; 2]);
    cluster.boot(2);
    cluster.advance(30_000);
    assert_eq!(cluster.encoding_versions(), [EncodingVersion::FIRST; 3]);
    assert!(cluster.has_converged(), "{}", cluster.describe());
}

/// The response of a node that uses the second encoding version to the admission of a node with this version of Fizz.
fn admit(version: &str) -> Result<Response, Refusal> {
    let now = Now { monotonic: MonotonicTime(1_000), wall: WallTime(1_000_000) };
    let startup_record = NodeRecord {
        version: SECOND.advertised_version("0.3.0"),
        ..NodeRecord::without_machine_facts("cellar".parse().unwrap(), NodeState::Alive, now.wall)
    };
    let state = ClusterState::new(WriterId(1)).with_encoding_version_max(SECOND);
    let mut node = Node::new(NodeId(1), startup_record, state, 1);
    let request = AdmitNodeRequest {
        node: NodeId(2),
        name: "attic".parse().unwrap(),
        version: version.to_owned(),
        writer: WriterId(2),
        age_recipient: String::new(),
        address: "10.0.0.2:7780".parse().unwrap(),
        admission: Admission { admitted_by: NodeId(1), admitted_at: now.wall, token: None },
    };
    let event = Event::Requested(RequestId(1), Request::Admit(Box::new(request)));
    let mut responses = node.handle(event, now).into_iter().filter_map(|effect| {
        if let Effect::Reply(_, response) = effect { Some(response) } else { None }
    });
    responses.next().unwrap()
}

#[test]
fn a_node_that_cannot_read_the_current_encoding_version_is_refused() {
    assert_eq!(admit("0.3.0+form.2"), Ok(Response::Done));
    let refused = admit("0.2.0").unwrap_err().to_string();
    assert!(
        refused.contains(
            "`attic` runs fizz 0.2.0, which can't read this cluster's records: upgrade it"
        ),
        "{refused}"
    );
}

//! Which addresses the records of a DNS zone name, and which node writes them.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{DnsProviderRecord, DnsTargets, EncodingVersion};
use fizz_model::{DnsProviderKind, Millis, PUBLIC_ADDRESS_LABEL, WallTime};

use super::cluster::Cluster;
use crate::{
    Request,
    dns::{DesiredRecords, DnsRequest, ZoneState},
    tests::harness::sealed,
};

fn request(request: DnsRequest) -> Request {
    Request::Dns("example.com".parse().unwrap(), Box::new(request))
}

/// The public address of node `n` is 192.0.2.n.
fn cluster(nodes: usize) -> Cluster {
    let mut cluster = Cluster::new(nodes);
    for node in 0..nodes {
        cluster.label(node, PUBLIC_ADDRESS_LABEL, &format!("192.0.2.{node}"));
        cluster.upgrade(node, EncodingVersion::NEWEST);
    }
    cluster.advance(20_000);
    let provider = DnsProviderRecord {
        kind: DnsProviderKind::Cloudflare,
        server: None,
        owner: "one".to_owned(),
        targets: DnsTargets::Public,
        excluded: BTreeSet::new(),
        adopted: BTreeSet::new(),
        created: WallTime(1),
        revision: 0,
    };
    cluster.request(0, request(DnsRequest::Add(provider, sealed("token"))));
    cluster.advance(1_000);
    cluster
}

fn desired(cluster: &Cluster, node: usize) -> DesiredRecords {
    cluster.view(node).dns_zones().next().unwrap().desired(cluster.wall())
}

fn writers(cluster: &Cluster, living: &[usize]) -> Vec<usize> {
    living
        .iter()
        .copied()
        .filter(|node| cluster.view(*node).dns_zones().next().unwrap().is_own_turn(cluster.wall()))
        .collect()
}

/// Plays the daemons of the living nodes for some seconds. Returns the nodes that each write has published.
fn run(cluster: &mut Cluster, living: &[usize], seconds: u32) -> Vec<String> {
    let mut writes = vec![];
    for _ in 0..seconds {
        for node in writers(cluster, living) {
            let view = cluster.view(node);
            let desired = desired(cluster, node);
            let published = view.dns_zones().next().unwrap().status.map(|it| &it.addresses);
            if !desired.addresses.is_empty() && published != Some(&desired.addresses) {
                writes.push(
                    desired
                        .addresses
                        .iter()
                        .map(|it| it.to_string().replace("192.0.2.", ""))
                        .collect(),
                );
                cluster.request(node, request(DnsRequest::Updated(desired, BTreeMap::new())));
            }
        }
        cluster.advance(1_000);
    }
    writes
}

#[test]
fn a_dead_node_leaves_the_records_and_returns_only_once_it_is_stable() {
    for dead in 0..3 {
        let mut cluster = cluster(3);
        let others: Vec<usize> = (0..3).filter(|node| *node != dead).collect();
        assert_eq!(run(&mut cluster, &[0, 1, 2], 3), ["012"]);
        cluster.power_off(dead);
        assert_eq!(run(&mut cluster, &others, 10), ["012".replace(&dead.to_string(), "")]);
        for _ in 0..3 {
            cluster.boot(dead);
            assert_eq!(run(&mut cluster, &[0, 1, 2], 40), [""; 0], "it flaps");
            cluster.power_off(dead);
            assert_eq!(run(&mut cluster, &others, 15), [""; 0]);
        }
        cluster.boot(dead);
        assert_eq!(run(&mut cluster, &[0, 1, 2], 75), ["012"]);
    }
}

#[test]
fn drained_nodes_leave_the_records_unless_no_other_is_left() {
    let mut cluster = cluster(2);
    assert_eq!(run(&mut cluster, &[0, 1], 70), ["01"]);
    cluster.drain(0);
    assert_eq!(run(&mut cluster, &[0, 1], 3), ["1"]);
    cluster.power_off(1);
    assert_eq!(run(&mut cluster, &[0], 30), ["0"]);
    assert!(!desired(&cluster, 0).is_complete, "half of a cluster removes no names");
    cluster.request(
        0,
        Request::SetLabels([(PUBLIC_ADDRESS_LABEL.to_owned(), Some("none".to_owned()))].into()),
    );
    assert_eq!(run(&mut cluster, &[0], 3), [""; 0]);
    let view = cluster.view(0);
    assert_eq!(view.dns_zones().next().unwrap().state(&desired(&cluster, 0)), ZoneState::NoAddress);
}

#[test]
fn in_a_partition_only_the_majority_writes() {
    for alone in 0..3 {
        let mut cluster = cluster(3);
        run(&mut cluster, &[0, 1, 2], 3);
        cluster.partition(&[alone]);
        assert_eq!(run(&mut cluster, &[0, 1, 2], 60), ["012".replace(&alone.to_string(), "")]);
    }
}

#[test]
fn after_a_failure_the_next_node_tries_when_the_provider_allows_it() {
    let mut cluster = cluster(3);
    let first = writers(&cluster, &[0, 1, 2]);
    let revision = desired(&cluster, 0).revision;
    let failed =
        DnsRequest::Failed { revision, reason: "no".to_owned(), retry_after: Millis(20_000) };
    cluster.request(first[0], request(failed));
    cluster.advance(15_000);
    assert_eq!(writers(&cluster, &[0, 1, 2]), [0; 0]);
    cluster.advance(10_000);
    let second = writers(&cluster, &[0, 1, 2]);
    assert!(first.len() == 1 && second.len() == 1 && first != second, "{first:?} {second:?}");
}

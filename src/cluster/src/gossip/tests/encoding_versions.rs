//! Writes in an encoding too new for a member, mixed with readable ones.

use super::{IS_BROADCAST, cluster::TestCluster};
use crate::{
    gossip::Packet,
    state::{Change, EncodingVersion, SecretPath, Write},
};

/// The encoding version of a write: one that this release does not read for the secret `new`, else the first.
fn version_of(write: &Write) -> EncodingVersion {
    if matches!(&write.change, Change::Secret(SecretPath::Registry(name), _) if name == "new") {
        return EncodingVersion(EncodingVersion::NEWEST.0 + 1);
    }
    EncodingVersion::FIRST
}

/// Two members, after one has written these secrets, and the secret `new` in an encoding version that the other does
/// not read.
fn cluster_with_secrets(names: &[&str], bytes: usize) -> TestCluster {
    let mut cluster = TestCluster::new(2);
    cluster.set_encoding_version(version_of);
    cluster.lose_packets(IS_BROADCAST);
    let (first_half, second_half) = names.split_at(names.len() / 2);
    first_half.iter().for_each(|name| cluster.write(0, name, bytes));
    cluster.write(0, "new", 16);
    second_half.iter().for_each(|name| cluster.write(0, name, bytes));
    cluster.run_for(4_000);
    assert!(names.iter().all(|name| cluster.has(1, name)), "it has all secrets that it reads");
    assert!(!cluster.has(1, "new"));
    assert!(!cluster.has_acknowledged(0, 1, "new"), "it is not acknowledged");
    cluster
}

/// Upgrades the members, so that they read all writes.
fn upgrade(cluster: &mut TestCluster) {
    cluster.set_encoding_version(|_| EncodingVersion::FIRST);
    cluster.run_for(4_000);
    assert!(cluster.has(1, "new") && cluster.has_converged());
}

#[test]
fn a_write_of_a_newer_encoding_version_does_not_delay_others_and_comes_again() {
    let mut cluster = cluster_with_secrets(&["a", "b"], 16);
    assert_eq!(cluster.fetches, 0);
    upgrade(&mut cluster);
}

#[test]
fn the_same_holds_for_writes_that_are_fetched_by_stream() {
    let names: Vec<String> = (0..60).map(|number| format!("much-{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut cluster = cluster_with_secrets(&names, 600);
    assert!(cluster.count_packets(|packet| matches!(packet, Packet::UseStream { .. })) >= 1);
    upgrade(&mut cluster);
}

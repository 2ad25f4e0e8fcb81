//! Members that have different keys of the cluster.

use fizz_cluster::{
    gossip::{Epoch, Key},
    secrets,
    state::{EncodingVersion, SecretPath},
};

use super::cluster::Cluster;
use crate::{Request, tests::harness::sealed};

/// A node lacks an old key if it joined through a member that had not received that key.
#[test]
fn a_secret_gets_the_newest_key_if_only_the_last_member_in_the_ring_can_open_it() {
    let mut cluster = Cluster::new(3);
    for index in 0..3 {
        cluster.upgrade(index, EncodingVersion::NEWEST);
    }
    cluster.advance(15_000);
    let path = SecretPath::Registry("registry.test".to_owned());
    cluster.request(0, Request::PutSecret(path.clone(), Some(sealed("password"))));
    cluster.advance(1_000);
    let epoch = |cluster: &Cluster| secrets::epoch_of(cluster.view(0).state.secrets().get(&path)?);
    assert_eq!(epoch(&cluster), Some(Epoch(0)));

    for index in 0..3 {
        cluster.power_off(index);
        cluster.keys_on_disk(index).add(Epoch(1), Key::new([8; 32]));
    }
    for index in 0..2 {
        cluster.keys_on_disk(index).forget(Epoch(0));
    }
    for index in 0..3 {
        cluster.boot(index);
    }
    cluster.advance(40_000);
    assert_eq!(epoch(&cluster), Some(Epoch(1)));
}

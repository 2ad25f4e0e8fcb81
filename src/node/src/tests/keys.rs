//! The cluster keys that a node uses for datagrams and for secrets.

use std::sync::Arc;

use fizz_cluster::{
    gossip::{
        AuthorizedSender, BroadcastPayload, BroadcastRange, Epoch, Key, Keyring, Packet,
        PacketOpener, PacketSealer,
    },
    secrets::{self, LockKeys, WrappingKeys},
    state::{
        Change, ClusterState, EncodingVersion, NodeRecord, SealedSecret, SecretPath, VersionVector,
        WriterId, encode_write,
    },
    swim::Config,
};
use fizz_model::{MonotonicTime, NodeId, NodeState, WallTime};

use super::harness::sealed;
use crate::{ClusterConfig, Effect, Event, Node, NodeInventory, Now};

const ME: NodeId = NodeId(1 << 96);
const OTHER: NodeId = NodeId(2 << 96);

fn record(name: &str, writer: u64, key_epoch: u32) -> NodeRecord {
    NodeRecord {
        address: Some("10.0.0.2:7946".parse().unwrap()),
        writer: WriterId(writer),
        key_epoch,
        version: EncodingVersion::NEWEST.advertised_version("1.0.0"),
        ..NodeRecord::without_machine_facts(name.parse().unwrap(), NodeState::Alive, WallTime(0))
    }
}

fn keyring(epochs: std::ops::RangeInclusive<u32>) -> Keyring {
    let key = |epoch: u32| (Epoch(epoch), Key::new([epoch as u8; 32]));
    let (first, root) = key(*epochs.start());
    let mut keyring = Keyring::new(first, root);
    for (epoch, root) in epochs.map(key) {
        keyring.add(epoch, root);
    }
    keyring
}

/// The node's replicated state is older than two rotations of the key, and its own keyring is newer than a third one.
#[test]
fn a_node_restored_from_a_backup_gets_the_current_key() {
    let mut now = Now { monotonic: MonotonicTime(1_000), wall: WallTime(1_000_000) };
    let mut state = ClusterState::new(WriterId(1));
    for (id, record) in [(ME, record("here", 1, 2)), (OTHER, record("there", 2, 2))] {
        let update = state.write_change(Change::Node(id, Some(Arc::new(record))), now.wall);
        assert!(!update.is_empty());
    }
    let config =
        ClusterConfig { keys: keyring(2..=5), incarnation: 2, config: Config::lan(), mesh: None };
    let mut node = Node::new(ME, record("here", 1, 2), state, 1).with_cluster(config, now);
    let mut opener = PacketOpener::new(OTHER);
    let known_senders = [AuthorizedSender { id: ME, epoch: Epoch(4) }];
    let mut opened = 0;
    while now.monotonic < MonotonicTime(4_000) {
        for effect in node.handle(Event::Tick, now) {
            if let Effect::Send { datagram, .. } = effect {
                opened +=
                    usize::from(opener.open(&datagram, &known_senders, &keyring(4..=4)).is_ok());
            }
        }
        now.monotonic.0 += 10;
    }
    assert!(opened > 0, "the other member has only the key with epoch 4");
}

/// A node that was removed from the cluster while a member was off still has the old key, which this member uses, too.
#[test]
fn a_member_with_an_old_key_is_notified_of_changes_without_their_content() {
    assert_eq!(receive_with_key(2), Reception { is_applied: true, is_fetched: false });
    assert_eq!(receive_with_key(1), Reception { is_applied: false, is_fetched: true });
}

/// What a node does about a broadcast write.
#[derive(Debug, PartialEq, Eq)]
struct Reception {
    is_applied: bool,
    is_fetched: bool,
}

/// Sends a node the record of a new node, sealed with the key of an epoch.
fn receive_with_key(epoch: u32) -> Reception {
    let now = Now { monotonic: MonotonicTime(1_000), wall: WallTime(1_000_000) };
    let new_node = NodeId(3 << 96);
    let address = "10.0.0.2:7946".parse().unwrap();
    let mut sender_state = ClusterState::new(WriterId(2));
    let change = Change::Node(new_node, Some(Arc::new(record("stranger", 3, 1))));
    let update = sender_state.write_change(change, now.wall);
    let writes = update.new_writes().iter().map(|write| encode_write(write).unwrap()).collect();
    let payload = BroadcastPayload { writes, ..BroadcastPayload::default() };
    let packet = Packet::Broadcast(BroadcastRange::empty(), payload).encode().unwrap();
    let mut state = ClusterState::new(WriterId(1));
    for (id, record) in [(ME, record("here", 1, 2)), (OTHER, record("there", 2, 1))] {
        let _update = state.write_change(Change::Node(id, Some(Arc::new(record))), now.wall);
    }
    let config =
        ClusterConfig { keys: keyring(1..=2), incarnation: 2, config: Config::lan(), mesh: None };
    let mut node = Node::new(ME, record("here", 1, 2), state, 1).with_cluster(config, now);
    let datagram = PacketSealer::new(OTHER, 1).seal(ME, &packet, &keyring(1..=2), Epoch(epoch));
    let effects = node.handle(Event::Datagram(address, datagram.unwrap()), now);
    let is_fetched =
        effects.iter().any(|effect| matches!(effect, Effect::Fetch(fetch) if fetch.from == OTHER));
    Reception { is_applied: node.state().nodes().get(&new_node).is_some(), is_fetched }
}

#[test]
fn secrets_get_the_newest_key_and_damaged_ones_stay_as_they_are() {
    let mut now = Now { monotonic: MonotonicTime(1_000), wall: WallTime(1_000_000) };
    let mut state = ClusterState::new(WriterId(1));
    let keys = WrappingKeys { cluster: &keyring(1..=1), locks: &LockKeys::default() };
    let intact = secrets::rewrap(keys, None, sealed("one"));
    let mut damaged = intact.clone();
    *damaged.ciphertext.last_mut().unwrap() ^= 1;
    let path = |host: &str| SecretPath::Registry(host.to_owned());
    let changes = [
        Change::Node(ME, Some(Arc::new(record("here", 1, 2)))),
        Change::Secret(path("a"), Some(Arc::new(damaged.clone()))),
        Change::Secret(path("b"), Some(Arc::new(intact))),
    ];
    for change in changes {
        assert!(!state.write_change(change, now.wall).is_empty());
    }
    let config =
        ClusterConfig { keys: keyring(1..=2), incarnation: 2, config: Config::lan(), mesh: None };
    let mut node = Node::new(ME, record("here", 1, 2), state, 1).with_cluster(config, now);
    let mut state_after = |seconds: u64| {
        tick_for(&mut node, &mut now, seconds);
        let secret = |host| SealedSecret::clone(node.state().secrets().get(&path(host)).unwrap());
        (node.state().last_seen_sequence(WriterId(1)), secret("a"), secrets::epoch_of(&secret("b")))
    };
    let first = state_after(10);
    assert_eq!((&first.1, first.2), (&damaged, Some(Epoch(2))));
    assert_eq!(state_after(10), first, "nothing more is written");
}

fn tick_for(node: &mut Node, now: &mut Now, seconds: u64) {
    for _ in 0..seconds * 100 {
        now.monotonic.0 += 10;
        drop(node.handle(Event::Tick, *now));
    }
}

/// The epoch of a secret after a minute, if the other member has the key of `other_epoch`.
fn epoch_of_secret(other_epoch: u32) -> Option<Epoch> {
    let mut now = Now { monotonic: MonotonicTime(1_000), wall: WallTime(1_000_000) };
    let mut state = ClusterState::new(WriterId(1));
    let keys = WrappingKeys { cluster: &keyring(1..=1), locks: &LockKeys::default() };
    let path = SecretPath::Registry("a".to_owned());
    let changes = vec![
        Change::Node(ME, Some(Arc::new(record("here", 1, 2)))),
        Change::Node(OTHER, Some(Arc::new(record("there", 2, other_epoch)))),
        Change::Secret(path.clone(), Some(Arc::new(secrets::rewrap(keys, None, sealed("one"))))),
    ];
    assert!(!state.write_changes(changes, now.wall).is_empty());
    let config =
        ClusterConfig { keys: keyring(1..=2), incarnation: 2, config: Config::lan(), mesh: None };
    let mut node = Node::new(ME, record("here", 1, 2), state, 1).with_cluster(config, now);
    for _ in 0..600 {
        now.monotonic.0 += 100;
        drop(node.handle(Event::Tick, now));
    }
    secrets::epoch_of(node.state().secrets().get(&path).unwrap())
}

#[test]
fn secrets_keep_their_key_until_another_member_has_the_new_one() {
    assert_eq!(epoch_of_secret(1), Some(Epoch(1)));
    assert_eq!(epoch_of_secret(2), Some(Epoch(2)));
}

/// The epochs of the keys that a node has.
fn epochs(node: &Node) -> Vec<u32> {
    node.view().base.cluster.unwrap().keys.iter().map(|(epoch, _)| epoch.0).collect()
}

/// A member that readmits a node, or rewrites an orphaned write, may write exactly the record that the node would write.
#[test]
fn old_keys_are_forgotten_after_another_member_wrote_this_nodes_record() {
    let mut now = Now { monotonic: MonotonicTime(1_000), wall: WallTime(1_000_000) };
    let start = |state, now| {
        let keys = keyring(1..=2);
        let config = ClusterConfig { keys, incarnation: 2, config: Config::lan(), mesh: None };
        Node::new(ME, record("here", 1, 2), state, 1).with_cluster(config, now)
    };
    let run = |node: &mut Node, now: &mut Now| {
        drop(node.handle(Event::NodeInventory(NodeInventory::default()), *now));
        tick_for(node, now, 10);
    };
    let mut first = start(ClusterState::new(WriterId(1)), now);
    run(&mut first, &mut now);
    let same = Change::Node(ME, first.state().nodes().get(&ME).cloned());
    let mut state = ClusterState::clone(first.state());
    let mut other = ClusterState::new(WriterId(2));
    let writes = state.writes_since(&VersionVector::default()).collect();
    assert!(other.apply_writes(writes, now.wall).1);
    let update = other.write_change(same, now.wall);
    assert!(state.apply_writes(update.new_writes().to_vec(), now.wall).1);

    let mut node = start(state, now);
    run(&mut node, &mut now);
    assert_eq!(epochs(&node), [2]);
}

//! Tests of the gossip between a few members, without a real network.

mod cluster;
mod data;
mod deployments;
mod encoding_versions;

use fizz_model::NodeId;
use proptest::prelude::*;

use super::{BroadcastPayload, BroadcastRange, Packet, fragment};
use crate::state::{Dot, WriterId};
use crate::swim::{Incarnation, MemberClaim, MembershipUpdate};
use cluster::{TestCluster, broadcast_writes, exchanged_writes};

const IS_BROADCAST: fn(&Packet) -> bool = |packet| matches!(packet, Packet::Broadcast(..));

#[test]
fn a_write_reaches_all_members_at_once() {
    let mut cluster = TestCluster::new(3);
    cluster.write(0, "a", 16);
    cluster.run_for(5);
    assert!(cluster.all_have("a"));
    assert_eq!(cluster.count_packets(|packet| matches!(packet, Packet::Writes { .. })), 0);
}

#[test]
fn a_lost_broadcast_is_detected_by_the_digest() {
    let mut cluster = TestCluster::new(3);
    cluster.lose_packets(IS_BROADCAST);
    cluster.write(0, "a", 16);
    cluster.run_for(50);
    assert!(!cluster.all_have("a"), "the broadcast was lost");
    cluster.run_for(4_000);
    assert!(cluster.all_have("a"));
    assert!(cluster.has_converged());
}

#[test]
fn an_exchange_sends_only_the_difference() {
    let mut cluster = TestCluster::new(2);
    (0..40).for_each(|number| cluster.write(0, &format!("old-{number}"), 16));
    cluster.run_for(3_000);
    cluster.lose_packets(IS_BROADCAST);
    cluster.write(0, "a", 16);
    cluster.write(1, "b", 16);
    cluster.run_for(4_000);
    assert!(cluster.has_converged() && cluster.all_have("a") && cluster.all_have("b"));
    let sent: usize = cluster.sent_packets.iter().map(exchanged_writes).sum();
    assert_eq!(sent, 2);
    assert_eq!(cluster.fetches, 0);
}

#[test]
fn a_write_too_long_for_a_packet_is_announced_and_fetched() {
    let mut cluster = TestCluster::new(3);
    cluster.write(0, "long", 5_000);
    cluster.run_for(5);
    assert!(cluster.all_have("long"));
    assert!(
        cluster.count_packets(
            |packet| matches!(packet, Packet::Broadcast(_, payload) if !payload.announcements.is_empty())
        ) >= 1
    );
    assert!(cluster.fetches >= 2, "each of the others fetches it");
}

#[test]
fn many_writes_of_one_step_are_announced_by_the_last_one_and_fetched() {
    let mut cluster = TestCluster::new(3);
    let names: Vec<String> = (0..200).map(|number| format!("many-{number}")).collect();
    cluster.write_all(0, &names, 16);
    cluster.run_for(5);
    assert!(names.iter().all(|name| cluster.all_have(name)));
    assert!(cluster.fetches >= 2, "each of the others fetches them");
    let sent: usize = cluster.sent_packets.iter().map(broadcast_writes).sum();
    assert_eq!(sent, 0);
}

#[test]
fn a_peer_that_lacks_many_writes_uses_a_stream() {
    let mut cluster = TestCluster::new(2);
    cluster.lose_packets(IS_BROADCAST);
    (0..60).for_each(|number| cluster.write(0, &format!("much-{number}"), 600));
    cluster.run_for(4_000);
    assert!(cluster.has_converged() && cluster.all_have("much-59"));
    assert!(cluster.count_packets(|packet| matches!(packet, Packet::UseStream { .. })) >= 1);
    assert_eq!(cluster.fetches, 1);
}

#[test]
fn writes_are_kept_if_another_packet_of_the_exchange_is_lost() {
    let mut cluster = TestCluster::new(2);
    cluster.lose_packets(|packet| {
        matches!(packet, Packet::Broadcast(..) | Packet::Writes { index: 1, .. })
    });
    (0..4).for_each(|number| cluster.write(0, &format!("w-{number}"), 700));
    cluster.run_for(1_500);
    assert!(
        cluster.count_packets(|packet| matches!(packet, Packet::Writes { index: 1, .. })) >= 1,
        "the packet was lost"
    );
    cluster.lose_packets(IS_BROADCAST);
    cluster.run_for(4_000);
    assert!(
        cluster.has_converged() && (0..4).all(|number| cluster.all_have(&format!("w-{number}")))
    );
}

#[test]
fn nodes_that_start_together_are_ready_at_once() {
    let mut cluster = TestCluster::new(3);
    cluster.write(0, "a", 16);
    cluster.run_for(3_000);
    cluster.restart_all();
    cluster.run_for(500);
    assert!((0..3).all(|index| cluster.has_synced(index)));
}

#[test]
fn a_member_restored_from_a_backup_writes_nothing_before_its_first_exchange() {
    let mut cluster = TestCluster::new(2);
    let backup = cluster.state(0);
    cluster.write(0, "a", 16);
    cluster.run_for(3_000);
    cluster.restore_backup(0, backup);
    let restored_writer = cluster.state(0).writer_id();
    cluster.has_streams = false;
    cluster.run_for(8_000);
    assert!(!cluster.has_synced(0), "however long it takes");
    assert_ne!(cluster.state(0).writer_id(), restored_writer);
    // It must still join again after a restart.
    cluster.restart_all();
    cluster.run_for(8_000);
    assert!(!cluster.has_synced(0));
    cluster.has_streams = true;
    cluster.run_for(2_000);
    assert!(cluster.has_synced(0) && cluster.has_converged() && cluster.all_have("a"));
}

#[test]
fn a_restored_member_is_detected_by_writes_that_arrived_out_of_order() {
    for is_overwritten in [false, true] {
        let mut cluster = TestCluster::new(2);
        let backup = cluster.state(0);
        cluster.lose_packets(|_| true);
        cluster.write(0, "a", 16);
        cluster.lose_packets(|packet| !IS_BROADCAST(packet));
        cluster.write(0, "b", 16);
        assert!(cluster.state(1).has_gaps(), "the first write was lost");
        if is_overwritten {
            cluster.lose_packets(|_| true);
            cluster.write(1, "b", 16);
        }
        cluster.lose_packets(|_| false);
        let restored_writer = backup.writer_id();
        cluster.restore_backup(0, backup);
        cluster.run_for(4_000);
        assert!(cluster.has_synced(0));
        assert_ne!(cluster.state(0).writer_id(), restored_writer, "overwritten: {is_overwritten}");
    }
}

#[test]
fn acknowledgements_from_before_a_restore_do_not_count() {
    let mut cluster = TestCluster::new(2);
    let backup = cluster.state(0);
    // The peer learns the member's version vector, but not its writes.
    cluster.lose_packets(|packet| matches!(packet, Packet::Broadcast(..) | Packet::Writes { .. }));
    (0..4).for_each(|number| cluster.write(0, &format!("w-{number}"), 16));
    cluster.run_for(4_000);
    assert_eq!(cluster.last_acknowledged_write(1, 0), 5, "the lost writes");
    cluster.lose_packets(|_| false);
    cluster.restore_backup(0, backup);
    cluster.run_for(4_000);
    cluster.write_incarnation(0);
    cluster.run_for(4_000);
    assert!(cluster.has_synced(0) && cluster.has_converged());
    assert_eq!(cluster.last_acknowledged_write(1, 0), 2);
}

#[test]
fn a_member_whose_vector_is_not_gc_safe_still_exchanges_state() {
    let mut cluster = TestCluster::new(2);
    cluster.allows_tombstone_gc = false;
    cluster.lose_packets(IS_BROADCAST);
    cluster.write(0, "a", 16);
    cluster.run_for(4_000);
    assert!(cluster.has_converged());
    assert!(
        !cluster.has_acknowledged(0, 1, "a"),
        "its vector must not be used to collect tombstones"
    );
    cluster.allows_tombstone_gc = true;
    cluster.write(0, "b", 16);
    cluster.run_for(4_000);
    assert!(cluster.has_acknowledged(0, 1, "b"));
}

#[test]
fn a_late_ack_is_ignored_for_clock_offsets() {
    let mut cluster = TestCluster::new(3);
    cluster.run_for(3_000);
    let acks: Vec<Packet> = cluster
        .sent_packets
        .iter()
        .filter(|packet| matches!(packet, Packet::Swim(_, Some(_))))
        .cloned()
        .collect();
    assert!(!acks.is_empty());
    cluster.run_for(20_000);
    cluster.replay_acks(0, &acks);
    assert_eq!(cluster.clock_error(0), Some(0));
}

proptest! {
    #[test]
    fn fragments_have_every_write_and_each_fits_into_a_packet(
        updates in 0..100_usize,
        announcements in 0..200_usize,
        writes in proptest::collection::vec(0..super::packet::WRITE_BYTES_MAX, 0..40),
    ) {
        let claim = MemberClaim::Suspected { accuser: NodeId(u128::MAX), confirmations: 255 };
        let member = NodeId(u128::MAX);
        let incarnation = Incarnation(u32::MAX);
        let update = MembershipUpdate { member, incarnation, claim };
        let dot = Dot { writer: WriterId(u64::MAX), sequence: u64::MAX };
        let writes: Vec<Vec<u8>> = writes.into_iter().map(|bytes| vec![0; bytes]).collect();
        let payload = BroadcastPayload { updates: vec![update; updates], announcements: vec![dot; announcements], writes };
        let mut joined = BroadcastPayload::default();
        for fragment in fragment(payload.clone()) {
            let range = BroadcastRange { start: u32::MAX, length: u32::MAX };
            prop_assert!(Packet::Broadcast(range, fragment.clone()).encode().is_ok());
            joined.updates.extend(fragment.updates);
            joined.announcements.extend(fragment.announcements);
            joined.writes.extend(fragment.writes);
        }
        prop_assert_eq!(joined, payload);
    }
}

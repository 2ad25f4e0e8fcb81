//! Merging does not depend on the order, the repetition or the path of writes.

use super::*;
use crate::state::{BUCKETS, BucketSet, CLOUD_DOTS_MAX, collections::Collections};

/// A state without its writer id and its clock, which differ between members.
fn without_identity(state: &ClusterState) -> ClusterState {
    let mut state = state.clone();
    state.restore_writer_id(WriterId(0));
    state.restore_clock(<_>::default());
    state
}

/// The live writes of all keys. The causal context may differ between two members with the same ones, as an exchange
/// does not transfer superseded writes that were seen out of order.
fn live_writes(member: &Member) -> Collections {
    member.state.collections.clone()
}

fn merge(a: &Member, b: &Member) -> Member {
    let mut merged = a.clone();
    merged.pull(&b.state, 1_000);
    merged
}

fn write_indexes() -> impl Strategy<Value = Vec<prop::sample::Index>> {
    prop::collection::vec(any::<prop::sample::Index>(), 0..60)
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn the_order_and_repetition_of_writes_do_not_matter(
        events in events(3, 40),
        indexes in write_indexes(),
    ) {
        let history = History::from_events(3, &events);
        let mut in_order = Member::new(8);
        let mut shuffled = Member::new(9);
        for write in &history.writes {
            in_order.apply(write, 5);
        }
        let indexes = if history.writes.is_empty() { vec![] } else { indexes };
        let selected = indexes.iter().map(|index| index.get(&history.writes));
        for write in selected.chain(history.writes.iter().rev()) {
            shuffled.apply(write, 5);
        }
        prop_assert_eq!(without_identity(&in_order.state), without_identity(&shuffled.state));
        prop_assert!(!shuffled.state.has_gaps());
    }

    #[test]
    fn a_batch_of_writes_has_the_same_result_as_the_single_writes(
        events in events(3, 40),
        indexes in write_indexes(),
    ) {
        let history = History::from_events(3, &events);
        let indexes = if history.writes.is_empty() { vec![] } else { indexes };
        let selected = indexes.iter().map(|index| index.get(&history.writes));
        let writes: Vec<Write> = selected.chain(history.writes.iter().rev()).cloned().collect();
        let mut one_by_one = Member::new(8);
        let mut batch = Member::new(8);
        for write in &writes {
            one_by_one.apply(write, 5);
        }
        let (update, all_applied) = batch.state.apply_writes(writes, WallTime(5));
        prop_assert!(all_applied);
        batch.persist(&update);
        prop_assert_eq!(one_by_one.state, batch.state);
    }

    #[test]
    fn a_merge_is_commutative_associative_and_idempotent(events in events(3, 40)) {
        let history = History::from_events(3, &events);
        let [a, b, c] = &history.members[..] else { unreachable!() };
        prop_assert_eq!(live_writes(&merge(a, b)), live_writes(&merge(b, a)));
        let left = merge(&merge(a, b), c);
        let right = merge(a, &merge(b, c));
        prop_assert_eq!(live_writes(&left), live_writes(&right));
        prop_assert_eq!(without_identity(&merge(&left, a).state), without_identity(&left.state));
        prop_assert_eq!(without_identity(&merge(a, a).state), without_identity(&a.state));
    }

    #[test]
    fn a_delta_equals_its_single_writes(events in events(3, 40)) {
        let history = History::from_events(3, &events);
        let [a, b, _] = &history.members[..] else { unreachable!() };
        let mut one_by_one = a.clone();
        for write in history.writes.iter().filter(|write| history.seen[1].contains(&write.dot)) {
            one_by_one.apply(write, 1_000);
        }
        let by_delta = merge(a, b);
        prop_assert_eq!(live_writes(&one_by_one), live_writes(&by_delta));
        prop_assert_eq!(live_writes(&merge(&one_by_one, b)), live_writes(&by_delta));
        let delta: Vec<Write> = b.state.writes_since(by_delta.state.version_vector()).collect();
        prop_assert!(delta.iter().all(|write| by_delta.state.context.has_seen(write.dot)));
    }

    #[test]
    fn lost_writes_arrive_with_the_next_exchange(
        events in events(3, 40),
        received_count in any::<prop::sample::Index>(),
    ) {
        let history = History::from_events(3, &events);
        let [a, b, _] = &history.members[..] else { unreachable!() };
        let mut member = a.clone();
        let seen = member.state.version_vector().clone();
        let delta: Vec<Write> = b.state.writes_since(&seen).collect();
        for write in &delta[..received_count.index(delta.len() + 1)] {
            member.apply(write, 1_000);
        }
        prop_assert_eq!(without_identity(&merge(&member, b).state), without_identity(&merge(a, b).state));
    }

    #[test]
    fn a_value_is_visible_until_a_causally_later_write(events in events(4, 60)) {
        let mut history = History::new(4, false);
        for event in &events {
            history.handle(event);
            for (index, member) in history.members.iter().enumerate() {
                prop_assert_eq!(visible_content(&member.state), history.expected_content(index), "member {}", index);
            }
        }
    }

    #[test]
    fn a_write_supersedes_the_values_its_writer_knew_regardless_of_clocks(
        events in events(3, 40),
        key in 0..KEYS,
    ) {
        let mut history = History::from_events(3, &events);
        history.pull_all();
        history.members[0].write(change(Key::Secret(key), Some(99)), 0);
        let sender = history.members[0].state.clone();
        history.members[1].pull(&sender, 0);
        let secrets = history.members[1].state.secrets();
        prop_assert_eq!(&secrets.get(&path(key)).unwrap().ciphertext, &[99; 3]);
        prop_assert_eq!(secrets.conflicts(&path(key)).count(), 0);
    }

    #[test]
    fn equal_vectors_mean_equal_contents_and_digests(events in events(3, 60)) {
        let mut history = History::new(3, true);
        let mut states: Vec<(VersionVector, [u8; 32], [u8; 16])> = vec![];
        for event in &events {
            history.handle(event);
            for member in history.members.iter().filter(|member| !member.state.has_gaps()) {
                let seen = member.state.version_vector().clone();
                let state = (seen.clone(), member.hash(), member.state.digest());
                for other in states.iter().filter(|other| other.0 == seen) {
                    prop_assert_eq!(other, &state);
                }
                states.push(state);
            }
        }
    }

    #[test]
    fn the_differing_buckets_give_the_same_result_as_the_whole_vector(events in events(3, 40)) {
        let history = History::from_events(3, &events);
        let [a, b, _] = &history.members[..] else { unreachable!() };
        let a_digests = a.state.bucket_digests();
        let b_digests = b.state.bucket_digests();
        let differing = (0..BUCKETS).filter(|bucket| a_digests[*bucket] != b_digests[*bucket]);
        let differing = BucketSet::from_iter(differing);
        let entries = b.state.version_vector().restricted_to(differing);
        prop_assert_eq!(&a.state.version_vector().with_buckets_replaced(differing, &entries), b.state.version_vector());
        prop_assert_eq!(differing == BucketSet(0), a.state.digest() == b.state.digest());
    }
}

#[test]
fn only_a_winning_tombstone_hides_its_siblings() {
    for (removed_at, is_visible) in [(10, true), (30, false)] {
        let mut first = Member::new(1);
        let mut second = Member::new(2);
        first.write(change(Key::Secret(0), None), removed_at);
        second.write(change(Key::Secret(0), Some(5)), 20);
        first.pull(&second.state, 40);
        let secrets = first.state.secrets();
        assert_eq!(secrets.get(&path(0)).is_some(), is_visible);
        assert_eq!(secrets.conflicts(&path(0)).count(), usize::from(!is_visible));
        first.write(change(Key::Secret(0), Some(6)), 0);
        assert_eq!(first.state.secrets().conflicts(&path(0)).count(), 0);
    }
}

#[test]
fn a_batch_of_changes_is_one_update_with_one_stamp() {
    let mut member = Member::new(1);
    member.write(change(Key::Secret(1), Some(1)), 4);
    let changes = (0..3).map(|key| change(Key::Secret(key), Some(key)));
    let update = member.state.write_changes(changes.collect(), WallTime(5));
    member.persist(&update);
    let [first, .., last] = update.new_writes() else { panic!("{update:?}") };
    assert_eq!((first.stamp, first.dot.sequence, last.dot.sequence), (last.stamp, 2, 4));
    assert_eq!(update.seen, [last.dot]);
    assert!(!member.state.has_gaps());
}

#[test]
fn of_two_concurrent_container_records_the_latest_is_shown() {
    let mut first = Member::new(1);
    let mut second = Member::new(2);
    first.write(change(Key::Container(1), Some(5)), 20);
    second.write(change(Key::Container(1), Some(6)), 10);
    first.pull(&second.state, 30);
    assert_eq!(first.state.container(ContainerId(1)).unwrap().slot, Slot(5));
    assert_eq!(first.state.containers().count(), 1);
    assert_eq!(first.state.container_set().elements().count(), 2);
}

#[test]
fn writes_deferred_by_a_full_dot_cloud_arrive_with_the_next_exchange() {
    let mut writer = Member::new(1).state;
    let dots_max = u64::try_from(CLOUD_DOTS_MAX).unwrap();
    let mut writes = vec![];
    for number in 0..dots_max + 4 {
        let update = writer.write_change(change(Key::Secret(0), Some(1)), WallTime(number));
        writes.extend(update.new_writes().to_vec());
    }
    let mut reader = Member::new(2).state;
    let deferred_count = |state: &mut ClusterState, writes: &[Write]| {
        let outcomes = writes.iter().cloned().map(|write| state.apply_write(write, WallTime(0)));
        outcomes.filter(|outcome| *outcome == ApplyOutcome::Dropped).count()
    };
    // Without the first write all others are out of order, and each supersedes the previous one.
    assert_eq!(deferred_count(&mut reader, &writes[1..]), 2);
    let seen = reader.version_vector().clone();
    let delta: Vec<Write> = writer.writes_since(&seen).collect();
    assert_eq!(delta.len(), 1);
    assert_eq!(deferred_count(&mut reader, &writes[..1]), 0);
    assert!(!reader.has_gaps());
    assert_eq!(deferred_count(&mut reader, &delta), 0);
    let _ = reader.join(writer.version_vector());
    assert_eq!(reader.content_hash(), writer.content_hash());
}

#[test]
fn a_restored_directory_is_detected_and_reuses_no_sequence_number() {
    let mut first = Member::new(1);
    let mut second = Member::new(2);
    first.write(change(Key::Secret(0), Some(1)), 1);
    let backup = first.clone();
    first.write(change(Key::Secret(0), Some(2)), 2);
    second.pull(&first.state, 2);
    first = backup;
    assert!(first.state.was_restored_from_backup(second.state.version_vector()));
    let update = first.state.take_new_writer_id(WriterId(3));
    first.persist(&update);
    assert!(!first.state.was_restored_from_backup(second.state.version_vector()));
    first.join_cluster(&second.state, 3);
    let write = first.write(change(Key::Secret(1), Some(3)), 3);
    assert_eq!(write.dot, Dot { writer: WriterId(3), sequence: 1 });
    second.pull(&first.state, 3);
    assert_eq!(first.hash(), second.hash());
    assert_eq!(second.state.secrets().get(&path(0)).unwrap().ciphertext, [2; 3]);
}

#[test]
fn a_timestamp_from_the_far_future_is_accepted_and_moves_no_clock() {
    let mut first = Member::new(1);
    let mut second = Member::new(2);
    first.write(change(Key::Secret(0), Some(1)), 1_000_000);
    second.pull(&first.state, 10);
    let write = second.write(change(Key::Secret(0), Some(2)), 11);
    assert_eq!(write.stamp.wall, WallTime(11));
    first.pull(&second.state, 12);
    assert_eq!(first.state.secrets().get(&path(0)).unwrap().ciphertext, [2; 3]);
}

//! The rule of groups, with the records of the nodes exchanged by hand.

use super::*;

fn id(slot: u32) -> MemberId {
    MemberId { service: "db".parse().unwrap(), slot: fizz_model::Slot(slot) }
}

fn node(slot: u32) -> NodeId {
    NodeId(slot.into())
}

/// Three healthy members. Each runs on the node with its number.
fn group() -> Group {
    let members = (1..=3).map(|slot| Member {
        id: id(slot),
        nodes: [node(slot)].into(),
        absence: None,
        is_wanted: true,
        due: None,
        is_primary: false,
        depth: 0,
    });
    Group {
        members: members.collect(),
        turns: (1..=3).map(|slot| (node(slot), TurnRecord::default())).collect(),
    }
}

fn taking(slot: u32, cause: Disruption) -> Taking {
    Taking { member: id(slot), node: node(slot), cause, is_broken: false, excused: BTreeSet::new() }
}

/// Lets a node write its record.
fn write(group: &mut Group, me: NodeId, takings: &[Taking]) {
    let own: Vec<Taking> = takings.iter().filter(|it| it.node == me).cloned().collect();
    let turn = group.next_turn(me, &own, &BTreeSet::new());
    group.turns.insert(me, turn);
}

/// The answers to these intents once all nodes have exchanged their records.
fn answers(mut group: Group, takings: &[Taking]) -> Vec<Result<(), Obstacle>> {
    let nodes: Vec<NodeId> = group.turns.keys().copied().collect();
    for me in nodes.iter().chain(&nodes) {
        write(&mut group, *me, takings);
    }
    takings.iter().map(|taking| group.may_take(taking)).collect()
}

const CAUSES: [Disruption; 5] = [
    Disruption::Update,
    Disruption::Restart,
    Disruption::Stop,
    Disruption::Replace,
    Disruption::Pause,
];

#[test]
fn no_cause_takes_a_member_while_another_is_missing() {
    let absences = [
        Absence::Settling,
        Absence::Paused,
        Absence::Leaving,
        Absence::Starting,
        Absence::Unhealthy,
        Absence::NotRunning,
        Absence::Stopped,
        Absence::Unreachable(node(3)),
        Absence::Dead(node(3)),
    ];
    for cause in CAUSES {
        assert_eq!(answers(group(), &[taking(1, cause)]), [Ok(())]);
        for absence in absences {
            let mut group = group();
            group.members[2].absence = Some(absence);
            assert_eq!(
                answers(group, &[taking(1, cause)]),
                [Err(Obstacle::Missing(id(3), absence))]
            );
        }
    }
}

#[test]
fn a_ticket_counts_once_the_nodes_of_all_other_members_have_seen_it() {
    let mut group = group();
    let takings = [taking(1, Disruption::Stop)];
    assert_eq!(group.may_take(&takings[0]), Err(Obstacle::NoTicket));
    for slot in 1..=2 {
        write(&mut group, node(slot), &takings);
        assert_eq!(group.may_take(&takings[0]), Err(Obstacle::Unconfirmed(node(slot + 1))));
    }
    write(&mut group, node(3), &takings);
    assert_eq!(group.may_take(&takings[0]), Ok(()));
}

/// Tries all orders in which three nodes write their records and receive those of the others. No node ever sees that
/// a member is missing, so only the tickets keep them apart.
#[test]
fn in_no_order_of_messages_do_two_nodes_have_the_turn() {
    let takings = [1, 2, 3].map(|slot| taking(slot, Disruption::Pause));
    let mut pending = vec![[group(), group(), group()]];
    let mut visited = BTreeSet::new();
    let mut winners = BTreeSet::new();
    while let Some(views) = pending.pop() {
        let numbers = views.iter().flat_map(|view| view.turns.values());
        let numbers = numbers.map(|turn| (turn.seen, turn.ticket.as_ref().map(|it| it.number)));
        if !visited.insert(numbers.collect::<Vec<_>>()) {
            continue;
        }
        let allowed: Vec<usize> =
            (0..3).filter(|it| views[*it].may_take(&takings[*it]).is_ok()).collect();
        assert!(allowed.len() <= 1, "{views:#?}");
        winners.extend(allowed);
        for (to, from) in (0..3).flat_map(|to| (0..3).map(move |from| (to, from))) {
            let mut next = views.clone();
            let writer = takings[from].node;
            if to == from {
                write(&mut next[to], writer, &takings);
            } else {
                next[to].turns.insert(writer, views[from].turns[&writer].clone());
            }
            pending.push(next);
        }
    }
    assert_eq!(winners, [0, 1, 2].into());
}

#[test]
fn a_node_keeps_the_turn_while_it_is_busy_with_the_member() {
    let mut group = group();
    write(&mut group, node(1), &[taking(1, Disruption::Stop)]);
    assert!(group.next_turn(node(1), &[], &[id(1)].into()).ticket.is_some());
    assert_eq!(group.next_turn(node(1), &[], &BTreeSet::new()).ticket, None);
}

#[test]
fn members_on_one_node_take_turns_too() {
    let mut group = group();
    group.members[1].nodes = [node(1)].into();
    let second = Taking { node: node(1), ..taking(2, Disruption::Replace) };
    let answers = answers(group, &[second, taking(1, Disruption::Replace)]);
    assert_eq!(answers, [Err(Obstacle::Queued(id(1))), Ok(())]);
}

#[test]
fn broken_members_are_replaced_one_at_a_time_without_waiting_for_health() {
    let mut group = group();
    for member in &mut group.members {
        member.absence = Some(Absence::Unhealthy);
    }
    group.members[0].absence = Some(Absence::Dead(node(1)));
    group.turns.remove(&node(1));
    let takings = [2, 3].map(|slot| Taking { is_broken: true, ..taking(slot, Disruption::Update) });
    assert_eq!(answers(group, &takings), [Ok(()), Err(Obstacle::Queued(id(2)))]);
}

/// The slots in the order in which a restart of all members takes them.
fn restart_order(mut group: Group) -> Vec<u32> {
    for member in &mut group.members {
        member.due = Some(Disruption::Restart);
    }
    assert_eq!(answers(group.clone(), &[taking(3, Disruption::Pause)]), [Ok(())]);
    let mut waiting = vec![1, 2, 3];
    let mut order = vec![];
    for _ in 0..3 {
        let takings: Vec<_> = waiting.iter().map(|it| taking(*it, Disruption::Restart)).collect();
        let next = answers(group.clone(), &takings).iter().position(Result::is_ok);
        let slot = waiting.remove(next.unwrap());
        group.members[slot as usize - 1].due = None;
        order.push(slot);
    }
    order
}

#[test]
fn a_change_of_all_members_goes_in_order_with_dependencies_first_and_the_primary_last() {
    let mut group = group();
    assert_eq!(restart_order(group.clone()), [1, 2, 3]);
    group.members[0].is_primary = true;
    assert_eq!(restart_order(group.clone()), [2, 3, 1]);
    group.members[1].depth = 1;
    assert_eq!(restart_order(group), [3, 1, 2]);
}

#[test]
fn force_excuses_only_the_named_members() {
    let mut group = group();
    group.members[2].absence = Some(Absence::Stopped);
    let forced =
        [1, 2].map(|slot| Taking { excused: [id(3)].into(), ..taking(slot, Disruption::Stop) });
    assert_eq!(answers(group.clone(), &forced), [Ok(()), Err(Obstacle::Queued(id(1)))]);
    group.members[0].absence = Some(Absence::Starting);
    assert_eq!(answers(group, &forced[1..]), [Err(Obstacle::Missing(id(1), Absence::Starting))]);
}

#[test]
fn a_group_that_stops_as_a_whole_waits_only_for_its_primary() {
    let mut group = group();
    group.members[2].absence = Some(Absence::Dead(node(3)));
    for member in &mut group.members {
        member.is_wanted = false;
    }
    assert_eq!(group.may_take(&taking(1, Disruption::Stop)), Ok(()));
    group.members[1].is_primary = true;
    let stops = [1, 2].map(|slot| taking(slot, Disruption::Stop));
    assert_eq!(answers(group.clone(), &stops), [Err(Obstacle::Earlier(id(2))), Ok(())]);
    group.members[0].depth = 1;
    assert_eq!(answers(group, &stops), [Ok(()), Ok(())], "the primary waits for its dependents");
}

#[test]
fn a_majority_of_two_others_is_both() {
    let mut group = group();
    group.members[2].absence = Some(Absence::NotRunning);
    assert!(group.has_healthy_majority_without(&id(3)));
    group.members[0].absence = Some(Absence::Unhealthy);
    assert!(!group.has_healthy_majority_without(&id(3)));
    group.members.truncate(1);
    assert!(!group.has_healthy_majority_without(&id(1)), "there is no other member");
}

//! The choice of a holder, and single steps of a keeper. `tests/sim/floating.rs` runs whole clusters.

use std::{net::IpAddr, sync::Arc};

use fizz_cluster::state::{
    AddressFrame, Change, ClaimProblem, ClaimRecord, ClaimStage, ClusterState, EncodingVersion,
    FloatingRecord, HardwareAddress, NodeRecord, WriterId,
};
use fizz_model::{MonotonicTime, NodeId, NodeState, ServiceKey, WallTime};
use fizz_scheduler::Turn;

use super::{choice::Claimant, *};

const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 50));
const STRANGER: HardwareAddress = HardwareAddress([9; 6]);

fn hardware(node: usize) -> HardwareAddress {
    HardwareAddress([u8::try_from(node).unwrap(); 6])
}

/// Three nodes, numbered in the order of their turns. The keeper runs on node 1.
struct Cluster {
    record: FloatingRecord,
    ids: Vec<NodeId>,
    claims: Vec<ClaimRecord>,
    unreachable: Vec<usize>,
    dead: Vec<usize>,
    drained: Vec<usize>,
    now: MonotonicTime,
}

impl Cluster {
    fn held_by(holder: usize) -> Self {
        let mut ids: Vec<NodeId> = (1..=3).map(NodeId).collect();
        let all = ids.clone();
        ids.sort_by_key(|id| Turn::of(&ADDRESS.to_string(), *id, &all, 0));
        let claims = (0..3).map(|node| ClaimRecord {
            stage: if node == holder { ClaimStage::Holding } else { ClaimStage::Standby },
            term: u64::from(node == holder),
            hardware: vec![hardware(node)],
            ..ClaimRecord::default()
        });
        Self {
            record: FloatingRecord::default(),
            ids,
            claims: claims.collect(),
            unreachable: vec![],
            dead: vec![],
            drained: vec![],
            now: MonotonicTime(10_000),
        }
    }

    fn routed(mut self) -> Self {
        let job = ServiceKey { project: "p".parse().unwrap(), service: "s".parse().unwrap() };
        self.record = FloatingRecord { on_move: Some(job), is_routed: true, ..self.record };
        self
    }

    fn floating(&self) -> Floating<'_> {
        let claimants = (0..3).map(|node| Claimant {
            node: self.ids[node],
            claim: &self.claims[node],
            is_reachable: !self.unreachable.contains(&node),
            is_dead: self.dead.contains(&node),
            is_last_resort: self.drained.contains(&node),
        });
        Floating {
            address: ADDRESS,
            record: &self.record,
            me: self.ids[1],
            is_ready: true,
            claimants: claimants.collect(),
            members: 3,
            reachable_members: 3 - self.unreachable.len(),
        }
    }

    fn order(&self) -> Vec<usize> {
        self.floating()
            .candidates()
            .into_iter()
            .map(|id| self.ids.iter().position(|other| *other == id).unwrap())
            .collect()
    }

    fn keeper(&self) -> Keeper {
        Keeper::new(&self.floating(), self.claims[1].stage.holds(), self.now)
    }

    /// Runs the keeper for some time. `answer` answers its probes. Returns its frames.
    fn run(
        &mut self,
        keeper: &mut Keeper,
        millis: u64,
        answer: Option<HardwareAddress>,
    ) -> Vec<AddressFrame> {
        let mut frames: Vec<AddressFrame> = vec![];
        let mut has_probed = false;
        for _ in 0..millis / 10 {
            let heard = if has_probed {
                answer.map(|sender| (AddressFrame::Announcement, sender))
            } else {
                None
            };
            let sent = self.step(keeper, |found| found.heard = Vec::from_iter(heard));
            has_probed = sent.contains(&AddressFrame::Probe);
            frames.extend(sent);
        }
        frames
    }

    fn step(
        &mut self,
        keeper: &mut Keeper,
        edit: impl FnOnce(&mut Surroundings),
    ) -> Vec<AddressFrame> {
        self.now.0 += 10;
        let mut found = Surroundings {
            hardware: vec![hardware(1)],
            has_address: keeper.wants_address(&self.floating()),
            is_deferring: self.claims[1].stage.defers_connections(),
            ..Surroundings::default()
        };
        edit(&mut found);
        let frames = keeper.step(&self.floating(), found, self.now);
        self.claims[1] = keeper.claim().clone();
        frames
    }

    fn stage(&self) -> ClaimStage {
        self.claims[1].stage
    }
}

#[test]
fn the_holder_stays_first_until_it_fails_is_drained_or_a_user_moves_the_address() {
    let mut cluster = Cluster::held_by(2);
    cluster.claims[1].problem = Some(ClaimProblem::InUse(hardware(2)));
    assert_eq!(cluster.order(), [2, 0, 1]);
    assert_eq!(cluster.floating().state(), FloatingState::Held);
    cluster.unreachable = vec![2];
    assert_eq!(cluster.order(), [0, 1]);
    assert_eq!(cluster.floating().state(), FloatingState::Unreachable(cluster.ids[2]));
    cluster.unreachable = vec![];
    cluster.drained = vec![2, 0];
    assert_eq!(cluster.order(), [1, 2, 0]);
    assert_eq!(cluster.floating().state(), FloatingState::Moving(cluster.ids[1]));
    cluster.drained = vec![0, 1, 2];
    assert_eq!(cluster.order(), [2, 0, 1], "a drained node is better than none");
    cluster.drained = vec![];
    cluster.record.requested_move = Some((cluster.ids[1], 1));
    assert_eq!(cluster.order(), [1, 2, 0]);
    cluster.claims[2].term = 2;
    assert_eq!(cluster.order(), [2, 0, 1], "a newer term ends the request");
    cluster.claims[0].problem = Some(ClaimProblem::Unable("no".to_owned()));
    assert_eq!(cluster.order(), [2, 1]);
}

#[test]
fn a_node_takes_a_vacant_address_in_its_turn_and_only_if_nobody_answers() {
    let mut cluster = Cluster::held_by(2);
    let mut keeper = cluster.keeper();
    assert_eq!(cluster.run(&mut keeper, 5_000, None), [], "the holder is alive");
    cluster.unreachable = vec![2];
    assert_eq!(cluster.run(&mut keeper, 990, None), [], "it is the turn of node 0");
    let frames = cluster.run(&mut keeper, 10_000, Some(hardware(2)));
    assert!(!frames.is_empty() && !frames.contains(&AddressFrame::Announcement));
    assert_eq!((cluster.stage(), &cluster.claims[1].problem), (ClaimStage::Standby, &None));
    cluster.run(&mut keeper, 5_000, Some(STRANGER));
    assert_eq!(cluster.floating().state(), FloatingState::InUse(STRANGER));
    let frames = cluster.run(&mut keeper, 4_000, None);
    assert_eq!(frames[..4], [AddressFrame::Probe; 4]);
    assert_eq!(frames[4], AddressFrame::Announcement);
    assert_eq!((cluster.claims[1].term, cluster.floating().state()), (2, FloatingState::Held));
}

#[test]
fn the_probes_of_a_holder_that_receives_nothing_do_not_prevent_a_takeover() {
    let mut cluster = Cluster { unreachable: vec![2], drained: vec![0], ..Cluster::held_by(2) };
    let mut keeper = cluster.keeper();
    for stage in [ClaimStage::Standby, ClaimStage::Standby, ClaimStage::Holding] {
        cluster.step(&mut keeper, |found| found.heard = vec![(AddressFrame::Probe, hardware(2))]);
        cluster.run(&mut keeper, 390, None);
        assert_eq!(cluster.stage(), stage);
    }
}

#[test]
fn an_expired_address_is_not_renewed() {
    let mut cluster = Cluster::held_by(1);
    let mut keeper = cluster.keeper();
    assert_eq!(cluster.step(&mut keeper, |found| found.has_address = false), [AddressFrame::Probe]);
    assert!(!keeper.wants_address(&cluster.floating()));
}

#[test]
fn a_holder_yields_to_a_member_but_defends_the_address_against_a_stranger() {
    let mut cluster = Cluster::held_by(1);
    let mut keeper = cluster.keeper();
    let frames = cluster.run(&mut keeper, 10_000, Some(STRANGER));
    let announcements = frames.iter().filter(|frame| **frame == AddressFrame::Announcement).count();
    assert!((9..=12).contains(&announcements), "{announcements}");
    assert_eq!(cluster.floating().state(), FloatingState::InUse(STRANGER));
    cluster.run(&mut keeper, 4_000, Some(hardware(1)));
    assert_eq!(cluster.floating().state(), FloatingState::Held, "it ignores its own frames");
    cluster.run(&mut keeper, 1_000, Some(hardware(2)));
    assert_eq!(cluster.stage(), ClaimStage::Standby);
}

#[test]
fn a_holder_from_a_minority_yields_first() {
    for (unreachable, stage) in [(vec![0, 2], ClaimStage::Standby), (vec![2], ClaimStage::Holding)]
    {
        let mut cluster = Cluster { unreachable, ..Cluster::held_by(1) };
        let mut keeper = cluster.keeper();
        cluster.run(&mut keeper, 100, Some(hardware(2)));
        assert_eq!(cluster.stage(), stage);
    }
}

#[test]
fn a_holder_that_is_cut_off_leaves_the_address_once_to_a_node_that_asks_for_it() {
    let mut cluster = Cluster::held_by(1);
    let mut keeper = cluster.keeper();
    let probe = |found: &mut Surroundings| found.heard = vec![(AddressFrame::Probe, hardware(0))];
    cluster.unreachable = vec![0];
    cluster.dead = vec![0];
    cluster.step(&mut keeper, probe);
    assert_eq!(cluster.stage(), ClaimStage::Holding, "it is with the majority");
    cluster.unreachable = vec![0, 2];
    cluster.dead = vec![0, 2];
    cluster.run(&mut keeper, 5_000, None);
    assert_eq!(cluster.stage(), ClaimStage::Holding, "nobody asks");
    cluster.step(&mut keeper, probe);
    assert_eq!(cluster.run(&mut keeper, 2_500, None), []);
    cluster.run(&mut keeper, 2_500, None);
    cluster.step(&mut keeper, probe);
    assert_eq!(cluster.stage(), ClaimStage::Holding, "nobody has taken it");
}

#[test]
fn a_handover_defers_new_connections_before_and_after_the_release() {
    let mut cluster = Cluster { drained: vec![1], ..Cluster::held_by(1) };
    let mut keeper = cluster.keeper();
    cluster.run(&mut keeper, 300, None);
    assert_eq!(cluster.stage(), ClaimStage::Closing);
    cluster.unreachable = vec![0, 2];
    cluster.run(&mut keeper, 5_000, None);
    assert_eq!(cluster.stage(), ClaimStage::Holding, "there is no successor");
    cluster.unreachable = vec![];
    cluster.run(&mut keeper, 2_100, None);
    assert_eq!(cluster.stage(), ClaimStage::Released);
    assert!(!keeper.wants_address(&cluster.floating()));
    cluster.claims[0] = ClaimRecord { stage: ClaimStage::Holding, term: 2, ..<_>::default() };
    cluster.run(&mut keeper, 10, None);
    assert_eq!(cluster.stage(), ClaimStage::Standby);
}

#[test]
fn a_routed_address_moves_only_from_a_dead_holder_and_never_to_a_minority() {
    let mut cluster = Cluster { unreachable: vec![0], ..Cluster::held_by(0).routed() };
    let mut keeper = cluster.keeper();
    cluster.run(&mut keeper, 5_000, None);
    assert_eq!(cluster.stage(), ClaimStage::Standby);
    cluster.unreachable = vec![0, 2];
    cluster.dead = vec![0, 2];
    cluster.run(&mut keeper, 5_000, None);
    assert_eq!(cluster.stage(), ClaimStage::Standby);
    cluster.unreachable = vec![0];
    cluster.dead = vec![0];
    assert_eq!(cluster.run(&mut keeper, 1_000, None), []);
    assert_eq!(cluster.floating().due_job_term(), Some(2));
}

#[test]
fn the_job_is_due_until_it_succeeds_and_again_after_another_holder() {
    let mut cluster = Cluster::held_by(1).routed();
    let mut keeper = cluster.keeper();
    cluster.step(&mut keeper, |found| found.job = Some((1, Err("no".to_owned()))));
    assert_eq!(cluster.floating().state(), FloatingState::JobFailed("no"));
    assert_eq!(cluster.floating().due_job_term(), Some(1));
    cluster.step(&mut keeper, |found| found.job = Some((1, Ok(()))));
    assert_eq!(cluster.floating().state(), FloatingState::Held);
    assert_eq!(cluster.floating().due_job_term(), None);
    // Node 2 has held the address on the other side of a partition.
    cluster.claims[2].term = 2;
    cluster.step(&mut keeper, |found| found.job = Some((1, Ok(()))));
    assert_eq!(cluster.floating().due_job_term(), Some(3));
}

#[test]
fn special_addresses_and_those_of_nodes_are_refused() {
    let mut node =
        NodeRecord::without_machine_facts("a".parse().unwrap(), NodeState::Alive, WallTime(0));
    node.address = Some("192.0.2.1:7946".parse().unwrap());
    let mut state = ClusterState::new(WriterId(1));
    let write = |state: &mut ClusterState, change| drop(state.write_change(change, WallTime(1)));
    let refusal = |state: &ClusterState, address: &str| {
        let result = check_new_address(state, address.parse().unwrap(), &<_>::default());
        result.err().map(|error| error.to_string()).unwrap_or_default()
    };
    write(&mut state, Change::Node(NodeId(1), Some(Arc::new(node.clone()))));
    assert!(refusal(&state, "192.0.2.50").starts_with("floating addresses need all nodes on 0.5"));
    node.version = EncodingVersion::NEWEST.advertised_version("0.5.0");
    write(&mut state, Change::Node(NodeId(1), Some(Arc::new(node))));
    write(&mut state, Change::Floating(ADDRESS, Some(Arc::default())));
    for (address, why) in [
        ("192.0.2.1", "an address of node a"),
        ("192.0.2.50", "already"),
        ("127.0.0.2", "loopback"),
        ("ff02::1", "multicast"),
        ("fe80::1", "link-local"),
        ("::ffff:192.0.2.9", "IPv4-mapped"),
        ("0.0.0.0", "unspecified"),
    ] {
        assert!(refusal(&state, address).contains(why), "{address}");
    }
    assert_eq!(refusal(&state, "2001:db8::50"), "");
}

//! Deployments whose writes arrive one by one: the state has all writes of a deployment, or none.

use std::{collections::BTreeMap, sync::Arc};

use fizz_model::{
    ContentHash, Millis, MonotonicTime, NodeId, NodeState, ProjectName, Random, ServiceKey,
    TemplateHash, WallTime,
};

use crate::{
    gossip::hold_back::HoldBack,
    state::{
        Change, ClusterState, DeploymentRecord, DesiredState, NodeRecord, RevisionKey,
        RevisionRecord, Rollout, SealedSecret, SecretPath, ServiceRecord, Template, Write,
        WriterId,
    },
};

const WALL: WallTime = WallTime(1_000);

fn shop() -> ProjectName {
    "shop".parse().unwrap()
}

fn node_change(number: u64) -> Change {
    let record = NodeRecord {
        writer: WriterId(number),
        ..NodeRecord::without_machine_facts(
            format!("n{number}").parse().unwrap(),
            NodeState::Alive,
            WALL,
        )
    };
    Change::Node(NodeId(number.into()), Some(Arc::new(record)))
}

fn service_change(name: &str, version: u64) -> Change {
    let hash = TemplateHash(version.into());
    let record = ServiceRecord {
        template: Template {
            definition: "{}".into(),
            base_hash: hash,
            hash,
            image: None,
            old_resource_definitions: None,
        },
        previous: None,
        rollout: Rollout::default(),
        target_nodes: BTreeMap::new(),
        cron_start_time: None,
        completed_job_slots: [].into(),
        replicas: 1,
        desired_state: DesiredState::Run,
        restart_requests: 0,
        start_requests: 1,
        grace: None,
        renew_volumes: false,
    };
    let key = ServiceKey { project: shop(), service: name.parse().unwrap() };
    Change::Service(key, Some(Arc::new(record)))
}

/// The changes of a deployment, in the order in which every release writes them.
fn deployment(version: u64) -> Vec<Change> {
    let sealed =
        SealedSecret { ciphertext: vec![1], fingerprint: [u8::try_from(version).unwrap(); 16] };
    let record = DeploymentRecord {
        version,
        model: "{}".into(),
        working_dir: String::new(),
        files: vec![],
        updated: WALL,
        overlay: false,
        removal: None,
    };
    let key = RevisionKey { project: shop(), version, content: ContentHash(version.into()) };
    let revision = RevisionRecord {
        created: WALL,
        created_by: NodeId(1),
        returns_to: None,
        model: "{}".into(),
        services: BTreeMap::new(),
    };
    vec![
        Change::Secret(SecretPath::Project(shop(), "key".to_owned()), Some(Arc::new(sealed))),
        Change::Deployment(shop(), Some(Arc::new(record))),
        service_change("app", version),
        service_change("db", version),
        Change::Revision(key, Some(Arc::new(revision))),
    ]
}

/// A member, with the queue in which it holds back the writes of incomplete deployments.
struct Member {
    state: ClusterState,
    hold_back: HoldBack,
}

impl Member {
    /// One of three members that know each other.
    fn new(number: u64) -> Self {
        let mut state = ClusterState::new(WriterId(number));
        for writer in 1..=3 {
            let mut peer = ClusterState::new(WriterId(writer));
            for write in peer.write_change(node_change(writer), WALL).new_writes() {
                drop(state.apply_write(write.clone(), WALL));
            }
        }
        Self { state, hold_back: HoldBack::default() }
    }

    fn write(&mut self, changes: Vec<Change>) -> Vec<Write> {
        let updates = changes.into_iter().map(|change| self.state.write_change(change, WALL));
        updates.flat_map(|update| update.new_writes().to_vec()).collect()
    }

    /// Receives a write by broadcast.
    fn receive(&mut self, write: Write, now: u64) {
        self.hold_back.hold(write, MonotonicTime(now));
        loop {
            let writes = self.hold_back.take_ready(&self.state, MonotonicTime(now));
            if writes.is_empty() {
                return;
            }
            for write in writes {
                drop(self.state.apply_write(write, WALL));
            }
        }
    }

    /// The number of these writes that the state has seen.
    fn count_seen(&self, writes: &[Write]) -> usize {
        writes.iter().filter(|write| self.state.has_seen(write.dot)).count()
    }

    /// Fetches the writes of a peer, except those of partial deployments. Returns whether there were none of these.
    fn fetch(&mut self, peer: &Self, now: u64) -> bool {
        let writes = peer.state.writes_since(self.state.version_vector()).collect();
        let peer_vector = peer.state.version_vector().clone();
        let (complete, partial) =
            self.hold_back.split(writes, &peer_vector, &self.state, MonotonicTime(now));
        for write in complete {
            drop(self.state.apply_write(write, WALL));
        }
        if partial.is_empty() {
            drop(self.state.join(&peer_vector));
        }
        partial.is_empty()
    }
}

#[test]
fn deployments_that_arrive_out_of_order_apply_in_order_and_atomically() {
    for seed in 0..200 {
        let mut writer = Member::new(1);
        let first = writer.write(deployment(1));
        let second = writer.write(deployment(2));
        let mut reader = Member::new(2);
        let mut random = Random::new(seed);
        let mut in_flight: Vec<Write> = first.iter().chain(&second).cloned().collect();
        while !in_flight.is_empty() {
            reader.receive(in_flight.swap_remove(random.below(in_flight.len())), 0);
            let seen = (reader.count_seen(&first), reader.count_seen(&second));
            assert!([(0, 0), (5, 0), (5, 5)].contains(&seen), "seed {seed}: {seen:?}");
        }
        assert_eq!(reader.state.content_hash(), writer.state.content_hash());
    }
}

#[test]
fn a_later_change_waits_for_its_deployment() {
    let mut writer = Member::new(1);
    let mut other = Member::new(2);
    let mut reader = Member::new(3);
    let deployed = writer.write(deployment(1));
    deployed.iter().for_each(|write| other.receive(write.clone(), 0));
    let scaled = other.write(vec![service_change("db", 1)]);
    reader.receive(scaled[0].clone(), 0);
    deployed[..4].iter().for_each(|write| reader.receive(write.clone(), 0));
    assert_eq!((reader.count_seen(&deployed), reader.count_seen(&scaled)), (0, 0));
    reader.receive(deployed[4].clone(), 0);
    assert_eq!((reader.count_seen(&deployed), reader.count_seen(&scaled)), (5, 1));
}

#[test]
fn superseded_writes_of_a_deployment_do_not_block_a_complete_exchange() {
    let mut writer = Member::new(1);
    let mut reader = Member::new(2);
    writer.write(deployment(1));
    writer.write(vec![service_change("db", 2)]);
    assert!(reader.fetch(&writer, 0));
    assert_eq!(reader.state.content_hash(), writer.state.content_hash());
}

#[test]
fn a_partial_deployment_of_an_older_release_is_not_accepted_until_it_is_complete() {
    let mut writer = Member::new(1);
    let mut older = Member::new(2);
    let mut reader = Member::new(3);
    let deployed = writer.write(deployment(1));
    for indices in [&[0, 1, 2][..], &[2, 3]] {
        for &index in indices {
            drop(older.state.apply_write(deployed[index].clone(), WALL));
        }
        assert!(!reader.fetch(&older, 0));
        assert_eq!(reader.count_seen(&deployed), 0);
    }
    drop(older.state.apply_write(deployed[4].clone(), WALL));
    assert!(reader.fetch(&older, 1));
    assert_eq!(reader.count_seen(&deployed), 5);
}

#[test]
fn members_converge_even_if_a_deployment_stays_incomplete() {
    let mut writer = Member::new(1);
    let mut older = Member::new(2);
    let mut reader = Member::new(3);
    let deployed = writer.write(deployment(1));
    deployed[..3].iter().for_each(|write| drop(older.state.apply_write(write.clone(), WALL)));
    assert!(!reader.fetch(&older, 0));
    assert!(reader.fetch(&older, Millis::from_secs(10).0));
    assert_eq!(reader.state.content_hash(), older.state.content_hash());
}

#[test]
fn held_back_writes_expire() {
    let mut writer = Member::new(1);
    let mut reader = Member::new(2);
    let deployed = writer.write(deployment(1));
    deployed[1..].iter().for_each(|write| reader.receive(write.clone(), 0));
    assert_eq!(reader.hold_back.last_write_of(WriterId(1)), deployed[4].dot.sequence);
    reader.receive(deployed[0].clone(), 10_000);
    assert_eq!((reader.hold_back.last_write_of(WriterId(1)), reader.count_seen(&deployed)), (2, 0));
}

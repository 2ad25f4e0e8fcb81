//! Three nodes with their trackers and outboxes, one replicated log, and virtual time.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{
    Change, ChannelRecord, ClusterState, DeliveryKey, DesiredState, NodeRecord, Rollout,
    ServiceRecord, SilenceRecord, Stage, Template, WriterId,
};
use fizz_model::{
    ChannelName, Millis, MonotonicTime, NodeId, NodeState, Now, ServiceKey, TemplateHash, WallTime,
};
use fizz_scheduler::Turn;
use fizz_wire::{Alert, AlertKind, AlertSeverity};

use crate::{Condition, Message, Outbox, Rejection, Tracker};

/// The first node in the order of turns is the first in `nodes`.
struct Cluster {
    state: ClusterState,
    nodes: Vec<(NodeId, Tracker, Outbox)>,
    seconds: u64,
    /// The nodes that can't reach the receiver, with the delay that it asks for.
    rejected: BTreeMap<NodeId, Option<Millis>>,
    is_log_writable: bool,
    /// The messages, with their times and senders.
    sent: Vec<(u64, NodeId, Message)>,
}

fn channel() -> ChannelName {
    "ops".parse().unwrap()
}

fn web() -> ServiceKey {
    ServiceKey { project: "shop".parse().unwrap(), service: "web".parse().unwrap() }
}

fn condition(subject: &str) -> Condition {
    let project = subject.split_once('/').map(|(project, _)| project.to_owned());
    let alert = Alert {
        id: subject.into(),
        subject: subject.into(),
        project,
        severity: AlertSeverity::Warning,
        ..Alert::default()
    };
    Condition { alert, observer: None, pending_time: Millis::from_secs(30), failing_version: None }
}

fn crash() -> Condition {
    let mut crash =
        Condition { failing_version: Some((web(), TemplateHash(1))), ..condition("shop/web") };
    crash.alert.severity = AlertSeverity::Critical;
    crash
}

fn service(version: u128) -> Change {
    let hash = TemplateHash(version);
    let record = ServiceRecord {
        template: Template {
            definition: "{}".into(),
            base_hash: hash,
            hash,
            image: None,
            old_resource_definitions: None,
        },
        previous: None,
        rollout: Rollout { stage: Stage::Done, last_failure: None },
        target_nodes: BTreeMap::new(),
        cron_start_time: None,
        completed_job_slots: <_>::default(),
        replicas: 1,
        desired_state: DesiredState::Run,
        restart_requests: 0,
        start_requests: 1,
        grace: None,
        renew_volumes: false,
    };
    Change::Service(web(), Some(Arc::new(record)))
}

impl Cluster {
    fn new() -> Self {
        let state = ClusterState::new(WriterId(1));
        let nodes = [1, 2, 3]
            .map(|id| (NodeId(id), Tracker::default(), Outbox::new(channel(), NodeId(id))))
            .into();
        let mut cluster = Self {
            state,
            nodes,
            seconds: 0,
            rejected: BTreeMap::new(),
            is_log_writable: true,
            sent: vec![],
        };
        let record = ChannelRecord {
            kind: "slack".into(),
            host: "h".into(),
            created: WallTime(0),
            last_delivery: None,
            failure: None,
        };
        cluster.write(Change::Channel(channel(), Some(Arc::new(record))));
        cluster.write(service(1));
        cluster
    }

    fn now(&self) -> Now {
        Now {
            monotonic: MonotonicTime(self.seconds * 1000),
            wall: WallTime(1_800_000_000_000 + self.seconds * 1000),
        }
    }

    fn write(&mut self, change: Change) {
        let now = self.now().wall;
        drop(self.state.write_change(change, now));
    }

    /// Lets time pass while these conditions exist. A node's writes reach the others after all have decided.
    fn run(&mut self, seconds: u64, conditions: &[Condition]) {
        for _ in 0..seconds / 2 {
            let now = self.now();
            let mut changes = Vec::new();
            for (turn, (id, tracker, outbox)) in self.nodes.iter_mut().enumerate() {
                let visible =
                    conditions.iter().filter(|it| it.observer.is_none_or(|node| node == *id));
                tracker.observe(visible.cloned().collect(), &self.state, now);
                let Some(message) = outbox.next_message(tracker, &self.state, Turn(turn), now)
                else {
                    continue;
                };
                let mut record =
                    ChannelRecord::clone(self.state.channels().get(&channel()).unwrap());
                if let Some(retry_after) = self.rejected.get(id).copied() {
                    record.failure =
                        Some(outbox.failed(Rejection { reason: "no".into(), retry_after }, now));
                } else {
                    outbox.delivered(&message, now);
                    record.failure = None;
                    record.last_delivery = Some(now.wall);
                    for (alert, entry) in message.entries.iter().cloned() {
                        let key = DeliveryKey { channel: channel(), alert };
                        changes.push(Change::Delivery(key, Some(Arc::new(entry))));
                    }
                    self.sent.push((self.seconds, *id, message));
                }
                changes.push(Change::Channel(channel(), Some(Arc::new(record))));
            }
            if self.is_log_writable {
                for change in changes {
                    self.write(change);
                }
            }
            self.seconds += 2;
        }
    }

    /// For each message: its time, its sender, and the numbers of firing and resolved alerts.
    fn summary(&self) -> Vec<(u64, u128, usize, usize)> {
        self.sent
            .iter()
            .map(|(at, node, message)| (*at, node.0, message.firing.len(), message.resolved.len()))
            .collect()
    }
}

#[test]
fn a_problem_is_reported_once_repeated_after_four_hours_and_resolved() {
    let mut cluster = Cluster::new();
    cluster.run(5 * 3600, &[condition("node:c")]);
    cluster.run(600, &[]);
    assert_eq!(
        cluster.summary(),
        [(30, 1, 1, 0), (30 + 4 * 3600, 1, 1, 0), (5 * 3600 + 28, 1, 0, 1)]
    );
}

#[test]
fn a_short_problem_is_not_reported() {
    let mut cluster = Cluster::new();
    for _ in 0..100 {
        cluster.run(28, &[condition("node:c")]);
        cluster.run(4, &[]);
    }
    assert_eq!(cluster.summary(), []);
}

#[test]
fn related_problems_share_their_messages() {
    let mut cluster = Cluster::new();
    cluster.run(10, &[condition("node:c")]);
    cluster.run(100, &[condition("shop/web"), condition("node:c")]);
    cluster.run(10, &[condition("shop/web")]);
    cluster.run(100, &[]);
    assert_eq!(cluster.summary(), [(30, 1, 2, 0), (138, 1, 0, 2)]);
    assert_eq!(cluster.sent[0].2.firing[0].subject, "node:c");
}

#[test]
fn the_next_node_sends_if_the_first_one_cannot() {
    let mut cluster = Cluster::new();
    cluster.rejected.insert(NodeId(1), None);
    cluster.run(600, &[condition("shop/web")]);
    assert_eq!(cluster.summary(), [(46, 2, 1, 0)]);
}

#[test]
fn all_nodes_honour_the_delay_that_the_receiver_asks_for() {
    let mut cluster = Cluster::new();
    cluster.rejected.insert(NodeId(1), Some(Millis::from_secs(100)));
    cluster.run(32, &[condition("shop/web")]);
    cluster.rejected.clear();
    cluster.run(600, &[condition("shop/web")]);
    assert_eq!(cluster.summary(), [(130, 1, 1, 0)]);
}

#[test]
fn a_node_reports_its_own_full_disk_once_without_the_log() {
    let mut cluster = Cluster::new();
    cluster.is_log_writable = false;
    cluster.run(600, &[Condition { observer: Some(NodeId(3)), ..condition("node:c") }]);
    cluster.is_log_writable = true;
    cluster.run(600, &[]);
    assert_eq!(cluster.summary(), [(30, 3, 1, 0), (628, 3, 0, 1)]);
}

#[test]
fn other_nodes_do_not_resolve_what_they_cannot_see() {
    let mut cluster = Cluster::new();
    cluster.run(600, &[Condition { observer: Some(NodeId(3)), ..condition("node:c") }]);
    assert_eq!(cluster.summary(), [(30, 3, 1, 0)]);
}

#[test]
fn a_silence_holds_a_message_back_until_it_expires() {
    for subject in ["shop/web", "shop", "*"] {
        let mut cluster = Cluster::new();
        let silence = SilenceRecord {
            expires: cluster.now().wall + Millis::from_secs(300),
            comment: String::new(),
        };
        cluster.write(Change::Silence(subject.into(), Some(Arc::new(silence))));
        cluster.run(600, &[condition("shop/web")]);
        assert_eq!(cluster.summary(), [(300, 1, 1, 0)], "{subject}");
    }
}

#[test]
fn a_problem_that_becomes_critical_is_reported_again() {
    let mut cluster = Cluster::new();
    for _ in 0..3 {
        cluster.run(100, &[condition("shop/web")]);
        cluster.run(100, &[crash()]);
    }
    assert_eq!(cluster.summary(), [(30, 1, 1, 0), (100, 1, 1, 0)]);
}

#[test]
fn a_service_that_flaps_for_an_hour_causes_one_to_five_messages_in_any_rhythm() {
    for down in [2, 10, 28, 40, 120, 600] {
        for up in [2, 10, 40, 120, 280, 590, 800] {
            let mut cluster = Cluster::new();
            while cluster.seconds < 3600 {
                cluster.run(down, &[crash()]);
                cluster.run(up, &[]);
            }
            cluster.run(3600, &[]);
            let summary = cluster.summary();
            assert!((2..=5).contains(&summary.len()), "{down} s down, {up} s up: {summary:?}");
            assert_eq!(summary.last().unwrap().3, 1, "the last message is the resolution");
        }
    }
}

#[test]
fn a_new_version_ends_the_flapping_of_the_old_one() {
    let mut cluster = Cluster::new();
    for _ in 0..3 {
        cluster.run(4, &[crash()]);
        cluster.run(60, &[]);
    }
    let alerts = |cluster: &Cluster| cluster.nodes[0].1.alerts(&cluster.state, cluster.now());
    assert_eq!(alerts(&cluster)[0].kind, AlertKind::ServiceRestarting);
    cluster.write(service(2));
    cluster.run(2, &[]);
    assert_eq!(alerts(&cluster), []);
}

#[test]
fn an_outage_that_ends_while_the_receiver_is_down_is_reported_once_afterwards() {
    for hours in [0, 5] {
        let mut cluster = Cluster::new();
        cluster.rejected = [1, 2, 3].map(|id| (NodeId(id), None)).into();
        cluster.run(60, &[crash()]);
        cluster.run(60 + hours * 3600, &[]);
        cluster.rejected.remove(&NodeId(1));
        cluster.run(3600, &[]);
        let [(_, _, message)] = &cluster.sent[..] else { panic!("{:?}", cluster.summary()) };
        assert_eq!(message.firing[0].id, message.resolved[0].id);
        let cause = &message.firing[0].cause;
        assert!(cause.contains("from 2027-01-15T08:00:00Z to 2027-01-15T08:00:58Z"), "{cause}");
        assert_eq!(cluster.state.channels().get(&channel()).unwrap().failure, None);
    }
}

#[test]
fn an_undelivered_outage_is_reported_after_all_nodes_have_restarted() {
    let mut cluster = Cluster::new();
    cluster.rejected = [1, 2, 3].map(|id| (NodeId(id), None)).into();
    cluster.run(60, &[crash()]);
    for (id, tracker, outbox) in &mut cluster.nodes {
        *tracker = Tracker::default();
        *outbox = Outbox::new(channel(), *id).resume(outbox.undelivered());
    }
    cluster.rejected.clear();
    cluster.run(3600, &[]);
    let [(_, _, message)] = &cluster.sent[..] else { panic!("{:?}", cluster.summary()) };
    assert_eq!(message.firing[0].id, message.resolved[0].id);
    assert!(cluster.nodes.iter().all(|(_, _, outbox)| outbox.undelivered().is_empty()));
}

#[test]
fn a_node_that_was_cut_off_does_not_report_the_others_as_dead_afterwards() {
    let mut cluster = Cluster::new();
    let record =
        NodeRecord::without_machine_facts("c".parse().unwrap(), NodeState::Alive, WallTime(0));
    cluster.write(Change::Node(NodeId(3), Some(Arc::new(record))));
    let dead = |subject: &str| {
        let mut dead = condition(subject);
        dead.alert.kind = AlertKind::NodeDown;
        dead
    };
    let mut others = std::mem::take(&mut cluster.nodes);
    cluster.nodes = others.split_off(2);
    cluster.rejected.insert(NodeId(3), None);
    cluster.run(120, &[dead("node:a")]);
    // The others live through the same two minutes.
    cluster.seconds = 0;
    let cut_off = std::mem::replace(&mut cluster.nodes, others);
    cluster.run(120, &[dead("node:c")]);
    cluster.nodes.extend(cut_off);
    cluster.rejected.clear();
    cluster.run(600, &[]);
    let subjects = cluster.sent.iter().flat_map(|(_, _, it)| &it.firing).map(|it| &it.subject);
    assert_eq!(Vec::from_iter(subjects), ["node:c"]);
}

#[test]
fn each_outage_is_reported_unless_it_is_a_warning_or_containers_keep_failing() {
    let outage = Condition { failing_version: None, ..crash() };
    for (problem, messages) in [(outage, 5), (condition("shop/web"), 2), (crash(), 2)] {
        let mut cluster = Cluster::new();
        for _ in 0..5 {
            cluster.run(60, std::slice::from_ref(&problem));
            cluster.run(120, &[]);
        }
        let firing = cluster.sent.iter().filter(|(_, _, it)| !it.firing.is_empty());
        assert_eq!(firing.count(), messages, "{:?}", cluster.summary());
    }
}

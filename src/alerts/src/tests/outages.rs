//! When a forge or a registry that is down becomes a problem.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{
    Change, ClusterState, EncodingVersion, Failures, ImageCheckRecord, NodeRecord, PollRecord,
    SOURCES, SourceRecord, SourceStage, SourceStatusRecord, WriterId,
};
use fizz_model::{
    Millis, MonotonicTime, NodeId, NodeState, Now, ProjectName, WallTime,
    git::{GitRef, GitUrl},
};
use fizz_node::{
    DeployRequest, Event, Node, RecordRequest, Request, RequestId,
    sources::{SourceRequest, next_failure},
};
use fizz_wire::AlertKind;
use serde_json::json;

use crate::{Evidence, LocalFacts, assess, conditions};

const START: WallTime = WallTime(1_800_000_000_000);
const NOW: Now = Now { monotonic: MonotonicTime(1_000), wall: START };

fn shop() -> ProjectName {
    "shop".parse().unwrap()
}

fn url() -> GitUrl {
    "https://git.example.com/shop.git".parse().unwrap()
}

fn new_node() -> Node {
    let record = NodeRecord {
        writer: WriterId(1),
        version: EncodingVersion::NEWEST.advertised_version("0"),
        ..NodeRecord::without_machine_facts("a".parse().unwrap(), NodeState::Alive, START)
    };
    let mut node = Node::new(NodeId(1), record, ClusterState::new(WriterId(1)), 1);
    drop(node.handle(Event::RuntimeFound("docker 1".into()), NOW));
    drop(node.handle(Event::ContainersListed(vec![], BTreeMap::new()), NOW));
    node
}

fn send(node: &mut Node, request: Request) {
    drop(node.handle(Event::Requested(RequestId(1), request), NOW));
}

fn write(node: &mut Node, change: Change) {
    let request = RecordRequest { change, feature: SOURCES, check: fizz_node::RecordCheck::None };
    send(node, Request::Record(Box::new(request)));
}

fn node_with_source() -> Node {
    let mut node = new_node();
    let source = SourceRecord {
        git: Some((url(), GitRef::DefaultBranch)),
        files: vec![],
        profiles: vec![],
        folder: "/srv".to_owned(),
        is_trusted: false,
        rights: fizz_model::ProjectRights::NONE,
        is_paused: false,
        revision: START,
        forced: WallTime(0),
        approved: None,
        role: fizz_cluster::state::SourceRole::Plain,
    };
    write(&mut node, Change::Source(shop(), Some(Arc::new(source))));
    node
}

fn record_attempt(node: &mut Node, stage: SourceStage) {
    let trigger = node.view().source(&shop()).unwrap().trigger();
    let status = SourceStatusRecord {
        node: NodeId(1),
        started: START,
        trigger,
        commit: None,
        stage,
        deployed: None,
    };
    send(node, Request::Source(shop(), Box::new(SourceRequest::Progress(status))));
}

/// Records a failure whenever a retry is due, and returns the seconds after which there is a problem of this kind. It must
/// then last until the server is back.
fn seconds_until_problem(
    mut node: Node,
    kind: AlertKind,
    record: impl Fn(&mut Node, Option<Failures>),
) -> Option<usize> {
    let is_problem = |node: &Node, now| {
        let conditions = conditions(&node.view(), &[], &LocalFacts::default(), now);
        conditions.iter().any(|condition| condition.alert.kind == kind)
    };
    let mut failures: Option<Failures> = None;
    let mut problems = vec![];
    let end = START + Millis::from_secs(1_800);
    for now in (START.0..end.0).step_by(1_000).map(WallTime) {
        if failures.as_ref().is_none_or(|it| it.retry_at <= now) {
            failures = Some(next_failure(failures.as_ref(), "connection refused", now));
            record(&mut node, failures.clone());
        }
        problems.push(is_problem(&node, now));
    }
    assert!(problems.is_sorted(), "the problem has ended during the outage");
    record(&mut node, None);
    assert!(!is_problem(&node, end));
    problems.iter().position(|is_problem| *is_problem)
}

#[test]
fn a_source_has_a_summary_before_the_secrets_of_its_project_are_known() {
    let view = node_with_source().view();
    let mut assessment = assess(&view, &[], &LocalFacts::default(), &Evidence::default(), START);
    assessment.redact(|_, text| text.clear());
    let subjects = assessment.into_report(vec![]).subjects();
    let source = subjects.iter().find(|it| it.name == "source:shop").unwrap();
    assert_eq!(source.summary, "preparing a deployment");
}

#[test]
fn a_forge_that_polls_cannot_reach_is_a_problem_after_15_minutes() {
    let mut node = node_with_source();
    record_attempt(&mut node, SourceStage::Done);
    let seconds = seconds_until_problem(node, AlertKind::SourceFailing, |node, failure| {
        let poll = PollRecord { failure, ..PollRecord::default() };
        write(node, Change::Poll(url(), Some(Arc::new(poll))));
    });
    assert_eq!(seconds, Some(900));
}

#[test]
fn attempts_that_keep_failing_are_a_problem_after_15_minutes_also_while_one_runs() {
    let stages: [fn(Failures) -> SourceStage; 2] =
        [SourceStage::Retrying, |failures| SourceStage::Preparing(Some(failures))];
    for stage in stages {
        let seconds = seconds_until_problem(
            node_with_source(),
            AlertKind::SourceFailing,
            |node, failures| {
                record_attempt(node, failures.map_or(SourceStage::Done, stage));
            },
        );
        assert_eq!(seconds, Some(900));
    }
}

#[test]
fn a_registry_that_is_down_is_a_problem_after_15_minutes() {
    let mut node = new_node();
    let web = json!({"image": "app:1.0.0", "network_mode": "none", "x-fizz": {"auto_update": {"track": "patch"}}});
    let model = json!({"name": "shop", "services": {"web": web}});
    send(&mut node, Request::Deploy(Box::new(DeployRequest { model, ..DeployRequest::default() })));
    let seconds = seconds_until_problem(node, AlertKind::ImageOutdated, |node, failure| {
        let series = node.view().followed_images()[0].series.to_string();
        let check = ImageCheckRecord { failure, ..ImageCheckRecord::default() };
        write(node, Change::ImageCheck(series, Some(Arc::new(check))));
    });
    assert_eq!(seconds, Some(900));
}

#[test]
fn a_member_that_returns_with_a_release_before_0_7_is_a_problem() {
    for (version, is_too_old) in [("0.6.0+form.15", true), ("0.7.0+form.16", false)] {
        let mut node = new_node();
        let record = NodeRecord {
            version: version.to_owned(),
            ..NodeRecord::without_machine_facts("b".parse().unwrap(), NodeState::Alive, START)
        };
        write(&mut node, Change::Node(NodeId(2), Some(Arc::new(record))));
        let assessment =
            assess(&node.view(), &[], &LocalFacts::default(), &Evidence::default(), START);
        let subjects = assessment.into_report(vec![]).subjects();
        let summary = &subjects.iter().find(|it| it.name == "node:b").unwrap().summary;
        assert_eq!(summary.contains("must be upgraded"), is_too_old, "{summary}");
    }
}

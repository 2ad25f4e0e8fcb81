//! Which node deploys a source, or asks a registry.

use std::{assert_matches, sync::Arc};

use fizz_cluster::state::{
    Change, EncodingVersion, IMAGE_UPDATES, ImageCheckRecord, SourceRecord, SourceStage,
    SourceStatusRecord,
};
use fizz_model::{Millis, ProjectName, WallTime};
use serde_json::json;

use super::cluster::Cluster;
use crate::{
    DownRequest, RecordCheck, RecordRequest, Request, ServiceVerb,
    sources::{SourceRequest, next_failure},
    tests::harness::sealed,
};

fn shop() -> ProjectName {
    "shop".parse().unwrap()
}

fn request(request: SourceRequest) -> Request {
    Request::Source(shop(), Box::new(request))
}

fn set_source() -> Request {
    let source = SourceRecord {
        git: None,
        files: vec![],
        profiles: vec![],
        folder: "/srv".to_owned(),
        is_trusted: false,
        rights: fizz_model::ProjectRights::NONE,
        is_paused: false,
        revision: WallTime(0),
        forced: WallTime(0),
        approved: None,
        role: fizz_cluster::state::SourceRole::Plain,
    };
    request(SourceRequest::Set {
        source: Box::new(source),
        repository: None,
        file: Some(sealed("services: {}")),
    })
}

fn cluster(nodes: usize) -> Cluster {
    let mut cluster = Cluster::new(nodes);
    for node in 0..nodes {
        cluster.upgrade(node, EncodingVersion::NEWEST);
    }
    cluster.advance(20_000);
    cluster.request(0, set_source());
    cluster.advance(1_000);
    cluster
}

fn deployers(cluster: &Cluster, nodes: impl IntoIterator<Item = usize>) -> Vec<usize> {
    nodes
        .into_iter()
        .filter(|node| cluster.view(*node).source(&shop()).unwrap().is_own_turn(cluster.wall()))
        .collect()
}

fn record(cluster: &mut Cluster, node: usize, stage: SourceStage) {
    let view = cluster.view(node);
    let trigger = view.source(&shop()).unwrap().trigger();
    let status = SourceStatusRecord {
        node: view.me,
        started: cluster.wall(),
        trigger,
        commit: None,
        stage,
        deployed: None,
    };
    cluster.request(node, request(SourceRequest::Progress(status)));
    cluster.advance(1_000);
}

#[test]
fn one_node_deploys_and_one_of_the_majority_takes_over() {
    let mut cluster = cluster(3);
    let [first] = deployers(&cluster, 0..3)[..] else { panic!("not one node") };
    record(&mut cluster, first, SourceStage::Preparing(None));
    cluster.partition(&[first]);
    cluster.advance(20_000);
    let [second] = deployers(&cluster, 0..3)[..] else { panic!("not one node") };
    assert_ne!(second, first);
    record(&mut cluster, second, SourceStage::Preparing(None));
    cluster.heal();
    cluster.advance(20_000);
    assert_eq!(deployers(&cluster, 0..3), [second], "a build is not interrupted");
    record(&mut cluster, second, SourceStage::Done);
    assert_eq!(deployers(&cluster, 0..3), [0; 0]);
    cluster.request(
        0,
        request(SourceRequest::Variables(
            crate::sources::VariableScope::Project,
            [("A".to_owned(), Some(sealed("1")))].into(),
        )),
    );
    cluster.advance(1_000);
    assert_eq!(deployers(&cluster, 0..3), [first]);
}

#[test]
fn after_a_failure_and_a_pause_it_is_another_nodes_turn() {
    let mut cluster = cluster(3);
    let first = deployers(&cluster, 0..3)[0];
    let failures = next_failure(None, "no git", cluster.wall());
    record(&mut cluster, first, SourceStage::Retrying(failures));
    assert_eq!(deployers(&cluster, 0..3), [0; 0]);
    cluster.advance(5_000);
    assert_matches!(deployers(&cluster, 0..3)[..], [next] if next != first);
}

#[test]
fn no_commit_brings_back_a_project_that_was_removed() {
    let mut cluster = cluster(2);
    cluster.up(0, json!({"web": {"image": "web"}}));
    let down = DownRequest {
        project: shop(),
        services: vec![],
        volumes: false,
        images: None,
        grace: None,
    };
    cluster.request(0, Request::Down(down));
    cluster.advance(30_000);
    assert_eq!(deployers(&cluster, 0..2), [0; 0]);
    assert!(cluster.refusal(1, request(SourceRequest::Sync { force: true })).contains("is paused"));
}

#[test]
fn a_source_needs_all_nodes_to_read_it() {
    let mut cluster = Cluster::new(2);
    cluster.upgrade(0, EncodingVersion::NEWEST);
    cluster.upgrade(1, EncodingVersion(13));
    cluster.advance(20_000);
    assert!(cluster.refusal(0, set_source()).contains("Git sources"));
}

#[test]
fn an_upgrade_deploys_nothing_and_a_stopped_service_stays_stopped() {
    let mut cluster = cluster(3);
    cluster.up(0, json!({"web": {"image": "web"}}));
    cluster.advance(10_000);
    let deployer = deployers(&cluster, 0..3)[0];
    record(&mut cluster, deployer, SourceStage::Done);
    cluster.request(0, Request::Services(shop(), vec![], ServiceVerb::Stop(None)));
    cluster.advance(10_000);
    for node in 0..3 {
        cluster.upgrade(node, EncodingVersion::NEWEST);
        for _ in 0..200 {
            cluster.advance(100);
            assert_eq!(deployers(&cluster, 0..3), [0; 0]);
        }
    }
    assert_eq!((cluster.running(), cluster.start_count()), (vec![], 1));
}

/// The images about which any node would ask now.
fn due_checks(cluster: &Cluster, now: WallTime) -> Vec<String> {
    let mut due = vec![];
    for view in (0..3).map(|node| cluster.view(node)) {
        let followed = view.followed_images().into_iter().filter(|it| it.is_check_due(now));
        due.extend(followed.map(|it| it.image.to_owned()));
    }
    due.sort();
    due
}

#[test]
fn a_pause_that_one_node_is_asked_for_delays_all_checks_of_that_registry() {
    let mut cluster = cluster(3);
    let images = ["a.example/one:1", "a.example/three:1", "a.example/two:1", "b.example/one:1"];
    let services = images.iter().enumerate().map(|(number, image)| {
        let x_fizz = json!({"auto_update": {"track": "digest"}});
        (format!("web{number}"), json!({"image": image, "scale": 0, "x-fizz": x_fizz}))
    });
    cluster.up(0, services.collect());
    cluster.advance(5_000);
    assert_eq!(due_checks(&cluster, cluster.wall()), images);
    let end = cluster.wall() + Millis::from_secs(600);
    let check = ImageCheckRecord {
        failure: Some(next_failure(None, "429", cluster.wall())),
        registry_paused_until: end,
        ..ImageCheckRecord::default()
    };
    let series = cluster.view(0).followed_images()[0].series.to_string();
    let change = Change::ImageCheck(series, Some(Arc::new(check)));
    let request = RecordRequest { change, feature: IMAGE_UPDATES, check: RecordCheck::None };
    cluster.request(0, Request::Record(Box::new(request)));
    cluster.advance(1_000);
    assert_eq!(due_checks(&cluster, WallTime(end.0 - 1)), ["b.example/one:1"]);
    assert_eq!(due_checks(&cluster, end), images);
}

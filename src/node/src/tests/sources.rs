//! Changes of a project's source, and what its deployments do that those of users do not.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{Change, PollRecord, RepositoryRecord, SOURCES, SourceRecord};
use fizz_model::{ProjectName, WallTime, git::GitRef};
use serde_json::{Value, json};

use super::harness::{Harness, sealed};
use crate::{
    PlannedAction, RecordCheck, RecordRequest, Refusal, Request, Response,
    sources::{AutomaticRollout, SourceRequest},
};

const URL: &str = "https://git.example.com/shop.git";
const OTHER_URL: &str = "https://git.example.com/shpo.git";

fn shop() -> ProjectName {
    "shop".parse().unwrap()
}

/// Has the project follow a repository, or else a pasted file.
pub(super) fn follow(harness: &mut Harness, url: Option<&str>) -> Result<Response, Refusal> {
    let source = SourceRecord {
        git: url.map(|url| (url.parse().unwrap(), GitRef::DefaultBranch)),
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
    let keys =
        RepositoryRecord { deploy_key: None, host_keys: vec![], age_recipient: "age1".to_owned() };
    let repository = url.map(|_| (keys, sealed("keys")));
    let file = url.is_none().then(|| sealed("services: {}"));
    harness.request(Request::Source(
        shop(),
        Box::new(SourceRequest::Set { source: Box::new(source), repository, file }),
    ))
}

fn record_poll(harness: &mut Harness, heads: BTreeMap<GitRef, Option<String>>) {
    let poll = PollRecord { heads, failure: None };
    let change = Change::Poll(URL.parse().unwrap(), Some(Arc::new(poll)));
    let request = RecordRequest { change, feature: SOURCES, check: RecordCheck::None };
    harness.request(Request::Record(Box::new(request))).unwrap();
}

#[test]
fn another_origin_replaces_only_a_repository_that_could_never_be_read() {
    let was_read = BTreeMap::from([(GitRef::DefaultBranch, None)]);
    for (first, heads, is_replaced) in [
        (Some(URL), Some(BTreeMap::new()), true),
        (Some(URL), Some(was_read), false),
        (Some(URL), None, false),
        (None, None, false),
    ] {
        let mut harness = Harness::new();
        follow(&mut harness, first).unwrap();
        if let Some(heads) = heads {
            record_poll(&mut harness, heads);
        }
        follow(&mut harness, first).unwrap();
        let refusal = follow(&mut harness, Some(OTHER_URL)).err().map(|it| it.to_string());
        assert_eq!(
            refusal.map(|it| it.contains("run `fizz git rm shop` first")),
            (!is_replaced).then_some(true)
        );
        harness.request(Request::Source(shop(), Box::new(SourceRequest::Remove))).unwrap();
        follow(&mut harness, Some(OTHER_URL)).unwrap();
    }
}

fn checked_with(command: &str) -> Value {
    let check = json!({"test": ["CMD", command], "interval": "1s", "retries": 1});
    json!({"web": {"image": "one", "healthcheck": check, "deploy": {"replicas": 2}}})
}

#[test]
fn a_sources_new_health_check_is_tried_in_a_rollout_that_can_fail() {
    let mut harness = Harness::new();
    harness.up(checked_with("first"));
    harness.advance(20_000);
    assert_eq!(harness.up(checked_with("right")).services[0].action, PlannedAction::Replace);
    harness.advance(20_000);
    follow(&mut harness, Some(URL)).unwrap();
    assert_eq!(harness.up(checked_with("right")).services[0].action, PlannedAction::Keep);

    let view = harness.view();
    let plan = harness.deploy(checked_with("wrong"), |request| {
        AutomaticRollout::mark(&view, &shop(), "it".to_owned(), &mut request.model);
    });
    let planned = &plan.unwrap().services[0];
    assert_eq!((&planned.action, planned.other_reasons.len()), (&PlannedAction::Replace, 0));
    harness.set_healthy("web", false);
    harness.advance(120_000);
    let (version, reason) = harness.view().failing_rollout(&shop()).unwrap();
    let failure = SourceRequest::FailRollout(version, reason);
    harness.request(Request::Source(shop(), Box::new(failure))).unwrap();
    let view = harness.view();
    let (_, web) = view.state.services().iter().next().unwrap();
    assert!(web.template.definition.contains("right"));
}

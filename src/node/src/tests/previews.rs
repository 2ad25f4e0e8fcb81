//! Which branches have previews, and when those end.

use std::sync::Arc;

use fizz_cluster::state::{
    Change, DataOrigin, PollRecord, PreviewSettings, RepositoryRecord, SOURCES, SourceRecord,
    SourceRole,
};
use fizz_model::{ProjectName, ProjectRights, WallTime, git::GitRef};

use super::harness::{Harness, sealed};
use crate::{
    RecordCheck, RecordRequest, Request,
    sources::{
        PreviewStep, SourceRequest, VariableScope, next_failure, previews, previews_ended_by,
        variables_of, with_previews,
    },
};

const URL: &str = "https://git.example.com/shop.git";
const DAY_MS: u64 = 24 * 3_600_000;

fn shop() -> ProjectName {
    "shop".parse().unwrap()
}

pub(super) fn send(harness: &mut Harness, project: ProjectName, request: SourceRequest) {
    harness.request(Request::Source(project, Box::new(request))).unwrap();
}

/// A trusted project, all of whose branches get previews.
fn with_limit(limit: u32) -> Harness {
    with_settings(limit, None)
}

pub(super) fn with_settings(limit: u32, origin: Option<DataOrigin>) -> Harness {
    let domain = "previews.example.com".parse().unwrap();
    let settings = PreviewSettings {
        branches: "*".into(),
        domain,
        is_public: false,
        limit,
        idle_days: 7,
        origin,
    };
    let source = SourceRecord {
        git: Some((URL.parse().unwrap(), GitRef::Branch("main".into()))),
        files: vec![],
        profiles: vec![],
        folder: "/srv/shop".to_owned(),
        is_trusted: true,
        rights: ProjectRights::NONE,
        is_paused: false,
        revision: WallTime(0),
        forced: WallTime(0),
        approved: None,
        role: SourceRole::Parent(settings),
    };
    let repository = Some((RepositoryRecord::default(), sealed("keys")));
    let mut harness = Harness::new();
    send(
        &mut harness,
        shop(),
        SourceRequest::Set { source: Box::new(source), repository, file: None },
    );
    harness
}

fn record_poll(harness: &mut Harness, has_failed: bool) {
    let failure = has_failed.then(|| next_failure(None, "down", harness.now().wall));
    let change = Change::Poll(
        URL.parse().unwrap(),
        Some(Arc::new(PollRecord { failure, ..PollRecord::default() })),
    );
    let request = RecordRequest { change, feature: SOURCES, check: RecordCheck::None };
    harness.request(Request::Record(Box::new(request))).unwrap();
}

/// Polls a repository whose branches are given as `NAME=COMMIT`, and returns those that then have previews.
pub(super) fn poll(harness: &mut Harness, branches: &str) -> String {
    harness.advance(1_000);
    let pairs = branches.split(' ').filter_map(|pair| pair.split_once('='));
    let references = pairs.map(|(name, commit)| (format!("refs/heads/{name}"), commit.to_owned()));
    send(harness, shop(), SourceRequest::Branches(references.collect()));
    record_poll(harness, false);
    settle(harness, 0)
}

/// Takes all steps that are due some days from now, as the daemon does. Returns the branches that have previews.
pub(super) fn settle(harness: &mut Harness, days: u64) -> String {
    let (parent, time) = (shop(), WallTime(harness.now().wall.0 + days * DAY_MS));
    for _ in 0..10 {
        let view = harness.view();
        let planned = view.branch_previews(&parent, time).into_iter();
        let mut steps: Vec<_> = planned.filter_map(|it| Some((it.project, it.step?))).collect();
        steps.extend(
            view.previews_to_clean().map(|project| (project.clone(), PreviewStep::Cleaned)),
        );
        if steps.is_empty() {
            let branches =
                previews(&view.state).map(|(_, source, _)| crate::sources::branch_of(source));
            return branches.collect::<Vec<_>>().join(" ");
        }
        for (project, step) in steps {
            send(harness, project, SourceRequest::Preview(step));
        }
    }
    panic!("the steps do not end");
}

pub(super) fn first_preview(harness: &Harness) -> ProjectName {
    previews(&harness.view().state).next().unwrap().0.clone()
}

#[test]
fn a_branch_has_a_preview_until_it_is_deleted_or_merged() {
    let mut harness = with_limit(10);
    assert_eq!(poll(&mut harness, "main=1 a=2 b=3 new=1"), "a b");
    assert_eq!(poll(&mut harness, "main=1 b=3 new=4"), "b new");
    assert_eq!(poll(&mut harness, "main=3 b=3 new=4"), "new");
    assert_eq!(poll(&mut harness, "main=5 b=3 new=4"), "new");
}

#[test]
fn the_last_push_gets_the_first_free_place() {
    let mut harness = with_limit(1);
    assert_eq!(poll(&mut harness, "main=1 old=2 older=3"), "");
    assert_eq!(poll(&mut harness, "main=1 old=4 older=3"), "old");
    assert_eq!(poll(&mut harness, "main=1 old=4 a=5"), "old");
    assert_eq!(poll(&mut harness, "main=1 old=4 a=5 b=6"), "old");
    let preview = first_preview(&harness);
    send(&mut harness, preview, SourceRequest::Remove);
    assert_eq!(poll(&mut harness, "main=1 old=4 a=5 b=6"), "b");
}

#[test]
fn only_a_repository_that_answers_ends_an_idle_preview() {
    let mut harness = with_limit(10);
    poll(&mut harness, "main=1 a=2");
    assert_eq!(settle(&mut harness, 6), "a");
    record_poll(&mut harness, true);
    assert_eq!(settle(&mut harness, 8), "a");
    record_poll(&mut harness, false);
    assert_eq!(settle(&mut harness, 8), "");
    assert_eq!(poll(&mut harness, "main=1 a=3"), "a");
}

#[test]
fn a_preview_has_neither_the_trust_nor_the_variables_of_its_parent() {
    let mut harness = with_limit(10);
    for (scope, name) in [(VariableScope::Project, "REAL"), (VariableScope::Previews, "FAKE")] {
        let variables = [(name.to_owned(), Some(sealed("value")))].into();
        send(&mut harness, shop(), SourceRequest::Variables(scope, variables));
    }
    poll(&mut harness, "main=1 a=2");
    let (view, preview) = (harness.view(), first_preview(&harness));
    let source = view.state.sources().get(&preview).unwrap();
    assert_eq!(
        (source.is_trusted, source.folder.as_str()),
        (false, format!("/srv/fizz/{preview}").as_str())
    );
    assert_eq!(Vec::from_iter(variables_of(&view.state, &preview).into_keys()), ["FAKE"]);
    assert_eq!(Vec::from_iter(variables_of(&view.state, &shop()).into_keys()), ["REAL"]);
}

#[test]
fn only_access_to_the_parent_or_to_its_own_name_reaches_a_preview() {
    let mut harness = with_limit(10);
    poll(&mut harness, "main=1 a=2");
    let (view, preview) = (harness.view(), first_preview(&harness));
    let reaches =
        |text: &str| with_previews(&view.state, &text.parse().unwrap()).includes(&preview);
    assert_eq!(["shop", "sho*", "*", preview.as_str()].map(reaches), [true; 4]);
    assert_eq!(["blog", "shop-*", "shop-a*"].map(reaches), [false; 3]);
}

#[test]
fn no_step_touches_a_project_that_is_no_preview() {
    let mut harness = with_limit(10);
    poll(&mut harness, "main=1 a=2");
    let source =
        SourceRecord::clone(harness.view().state.sources().get(&first_preview(&harness)).unwrap());
    for step in [
        PreviewStep::Write(Box::new(source)),
        PreviewStep::End,
        PreviewStep::Clear,
        PreviewStep::Cleaned,
        PreviewStep::Forget,
    ] {
        assert!(
            harness
                .request(Request::Source(shop(), Box::new(SourceRequest::Preview(step))))
                .is_err()
        );
    }
}

#[test]
fn no_record_is_left_of_a_hundred_previews_and_their_parent() {
    let mut harness = with_limit(100);
    poll(&mut harness, "main=0");
    let branches: Vec<String> = (1..=100).map(|number| format!("b{number}={number}")).collect();
    assert_eq!(poll(&mut harness, &branches.join(" ")).split(' ').count(), 100);
    send(&mut harness, shop(), SourceRequest::Remove);
    assert_eq!(settle(&mut harness, 0), "");
    let state = &harness.view().state;
    let counts = [
        state.sources().iter().count(),
        state.branches().iter().count(),
        state.repositories().iter().count(),
    ];
    assert_eq!(counts, [0; 3]);
}

#[test]
fn settings_name_the_previews_that_they_would_end() {
    let mut harness = with_limit(10);
    poll(&mut harness, "main=1 fix=2 feature/a=3");
    let view = harness.view();
    let ended = |change: fn(&mut SourceRecord)| {
        let mut source = SourceRecord::clone(view.state.sources().get(&shop()).unwrap());
        change(&mut source);
        previews_ended_by(&view.state, &shop(), &source).join(" ")
    };
    assert_eq!(ended(|source| source.is_trusted = false), "");
    assert_eq!(ended(|source| source.role = SourceRole::Plain), "feature/a fix");
    let other_url = |source: &mut SourceRecord| {
        source.git =
            Some(("https://git.example.com/other.git".parse().unwrap(), GitRef::DefaultBranch));
    };
    assert_eq!(ended(other_url), "feature/a fix");
    let narrower = |source: &mut SourceRecord| {
        if let SourceRole::Parent(settings) = &mut source.role {
            settings.branches = "feature/*".to_owned();
        }
    };
    assert_eq!(ended(narrower), "fix");
}

//! Requests that are only rehearsed.

use std::assert_matches;

use serde_json::json;

use super::harness::Harness;
use crate::{DownRequest, Request, Response, RollbackRequest, RolloutVerb, ServiceVerb};

fn rehearsal(request: Request) -> Request {
    Request::Rehearse(Box::new(request))
}

#[test]
fn a_rehearsal_has_writes_and_leaves_the_node_as_it_was() {
    let mut harness = Harness::new();
    for image in ["web:1", "web:2"] {
        harness
            .up(json!({"web": {"image": image, "scale": 2, "x-fizz": {"update": {"canary": 1}}}}));
        harness.advance(60_000);
    }
    let before = harness.view();
    let containers = harness.runtime_ids();
    let shop = || "shop".parse().unwrap();
    let down =
        DownRequest { project: shop(), services: vec![], volumes: true, images: None, grace: None };
    for request in [
        Request::Down(down),
        Request::Services(shop(), vec![], ServiceVerb::Stop(None)),
        Request::Services(shop(), vec![], ServiceVerb::Scale([("web".parse().unwrap(), 5)].into())),
        Request::Services(shop(), vec![], ServiceVerb::Kill("KILL".into())),
        Request::SetLabels([("zone".to_owned(), Some("east".to_owned()))].into()),
        Request::Rollout(shop(), vec![], RolloutVerb::Abort),
        Harness::one_off_request("web", false),
    ] {
        let response = harness.request(rehearsal(request.clone()));
        assert_matches!(&response, Ok(Response::Rehearsed(it)) if !it.is_empty());
        harness.advance(60_000);
        let after = harness.view();
        assert!(after.state == before.state && after.projects == before.projects, "{request:?}");
        assert_eq!(harness.runtime_ids(), containers, "{request:?}");
    }
}

fn rollback_request(dry_run: bool) -> Request {
    Request::Rollback(Box::new(RollbackRequest {
        project: "shop".parse().unwrap(),
        service: None,
        version: None,
        content: None,
        runs_migrations: false,
        if_version: None,
        dry_run,
    }))
}

#[test]
fn a_dry_run_of_a_rollback_changes_nothing_and_has_the_response_of_the_real_one() {
    let mut harness = Harness::new();
    for image in ["web:1", "web:2"] {
        harness.up(json!({"web": {"image": image}}));
        harness.advance(60_000);
    }
    let before = harness.view();
    let containers = harness.runtime_ids();
    let planned = harness.request(rollback_request(true)).unwrap();
    harness.advance(60_000);
    let after = harness.view();
    assert!(after.state == before.state && after.projects == before.projects);
    assert_eq!(harness.runtime_ids(), containers);

    let done = harness.request(rollback_request(false)).unwrap();
    assert_eq!(format!("{planned:?}"), format!("{done:?}"));
    harness.advance(60_000);
    assert_ne!(harness.runtime_ids(), containers);
}

#[test]
fn a_request_with_other_effects_than_writes_is_not_rehearsed() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web"}}));
    for request in [Request::VolumeRemoved("shop_data".to_owned()), Request::Leave] {
        let refusal = harness.request(rehearsal(request)).unwrap_err();
        assert!(refusal.to_string().contains("has no plan"), "{refusal}");
    }
}

//! Notices about failed `pre_stop` hooks.

use fizz_cluster::state::NoticeKind;
use serde_json::{Value, json};

use super::harness::Harness;
use crate::{Event, RecordRequest, Request, ServiceVerb};

fn web_and_db() -> Value {
    json!({"web": {"image": "web", "deploy": {"replicas": 2}}, "db": {"image": "db"}})
}

fn fail_hook(harness: &mut Harness, container: &str) {
    let id = harness.record(container).id;
    harness.deliver(Event::PreStopFailed(id, "it broke".into()));
}

/// The causes of the notices that are not acknowledged.
fn open_notices(harness: &Harness) -> Vec<String> {
    let view = harness.view();
    let open = view.state.notices().iter().filter(|(_, notice)| !notice.is_acknowledged);
    let causes = open.filter_map(|(_, notice)| {
        let NoticeKind::HookFailed { cause, .. } = &notice.kind else { return None };
        Some(cause.clone())
    });
    causes.collect()
}

/// Whether there is a notice if the hook of `web-1` fails while these services are being stopped.
fn is_reported_in_stop(services: Value, stopped: &[&str]) -> bool {
    let mut harness = Harness::new();
    harness.up(services);
    harness.hang_stops();
    harness.apply_verb(stopped, ServiceVerb::Stop(None));
    fail_hook(&mut harness, "shop-web-1");
    !open_notices(&harness).is_empty()
}

#[test]
fn a_service_has_one_notice_until_it_is_acknowledged_or_the_service_is_removed() {
    let mut harness = Harness::new();
    harness.up(web_and_db());
    fail_hook(&mut harness, "shop-web-1");
    harness.advance(1_000);
    fail_hook(&mut harness, "shop-web-2");
    assert_eq!(open_notices(&harness), ["shop-web-1: it broke"]);

    let view = harness.view();
    let (id, notice) = view.state.notices().iter().next().unwrap();
    let acknowledgement = RecordRequest::acknowledge(id.clone(), notice);
    harness.request(Request::Record(Box::new(acknowledgement))).unwrap();
    fail_hook(&mut harness, "shop-web-2");
    assert_eq!(open_notices(&harness), ["shop-web-2: it broke"]);

    harness.down();
    harness.advance(1_000);
    assert_eq!(harness.view().state.notices().iter().count(), 0);
}

#[test]
fn a_failure_is_expected_while_the_rest_of_the_project_stops_too() {
    assert!(!is_reported_in_stop(web_and_db(), &["web", "db"]));
    assert!(is_reported_in_stop(web_and_db(), &["web"]));
    assert!(is_reported_in_stop(json!({"web": {"image": "web"}}), &["web"]));
}

#[test]
fn a_failure_is_expected_while_the_service_is_removed() {
    let mut harness = Harness::new();
    harness.up(web_and_db());
    harness.hang_stops();
    harness.try_down_service("web");
    fail_hook(&mut harness, "shop-web-1");
    assert_eq!(open_notices(&harness), [""; 0]);
}

#[test]
fn a_failure_of_a_member_is_expected_if_no_other_member_stays() {
    let member = json!({"image": "db", "network_mode": "none", "x-fizz": {"group": "db"}});
    let services = json!({"web": member, "peer": member, "other": {"image": "other"}});
    assert!(is_reported_in_stop(services.clone(), &["web"]));
    assert!(!is_reported_in_stop(services, &["web", "peer"]));
}

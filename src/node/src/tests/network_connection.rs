//! Containers that a user disconnected from their networks.

use serde_json::json;

use super::harness::Harness;
use crate::ServiceVerb;

fn harness_with_web() -> Harness {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web", "networks": {"default": null}}}));
    harness.clear_log();
    harness
}

#[test]
fn a_disconnected_container_is_reconnected_without_a_restart() {
    let mut harness = harness_with_web();
    harness.disconnect("shop-web-1", true);
    assert_eq!(harness.log(), ["connect shop-web-1"]);
    assert_eq!((harness.created_count(), harness.start_count("shop-web-1")), (1, 1));
    assert!(harness.is_ready("web"));
}

#[test]
fn a_container_that_cannot_be_reconnected_is_replaced() {
    let mut harness = harness_with_web();
    harness.disconnect("shop-web-1", false);
    let replaced = ["make shop-web-1", "stop 1", "remove 1", "start shop-web-1"];
    assert_eq!(harness.log(), [&["connect shop-web-1"], &replaced[..]].concat());
    assert!(harness.is_ready("web"));
}

#[test]
fn a_network_referenced_by_its_id_counts_as_connected() {
    let mut harness = Harness::new();
    let services = json!({"web": {"image": "web", "networks": {"default": null}}});
    let by_id = json!({"default": {"name": "0123456789ab", "external": true}});
    harness.deploy(services, |request| request.model["networks"] = by_id).unwrap();
    harness.clear_log();
    harness.disconnect("shop-web-1", true);
    assert_eq!(
        (harness.log(), harness.created_count()),
        (vec!["connect shop-web-1".to_owned()], 1)
    );
}

#[test]
fn a_stopping_container_is_not_reconnected() {
    let mut harness = harness_with_web();
    harness.hang_stops();
    harness.apply_verb(&["web"], ServiceVerb::Stop(None));
    harness.disconnect("shop-web-1", true);
    harness.finish_stops();
    assert!(harness.log().iter().all(|text| !text.starts_with("connect")), "{:?}", harness.log());
}

//! The defaults of services with HTTP routes: the order of an update, and when a container is ready.

use fizz_model::ContainerState as S;
use serde_json::{Value, json};

use super::harness::Harness;

/// A service `web` with a route and further keys.
fn site(version: u32, keys: &Value) -> Value {
    let mut web = json!({"image": format!("web:{version}"), "x-fizz": {"http": [{"port": 80}]}});
    web.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    json!({"web": web})
}

/// Whether the old container still runs while the new one does not listen yet.
fn starts_first(mut harness: Harness, keys: &Value) -> bool {
    harness.up(site(1, keys));
    harness.advance(10_000);
    harness.set_healthy("web", false);
    harness.up(site(2, keys));
    harness.advance(10_000);
    let starts_first = harness.running().len() == 2;
    harness.set_healthy("web", true);
    harness.advance(10_000);
    assert_eq!(harness.images("web"), ["web:2"], "{keys}");
    starts_first
}

#[test]
fn the_new_container_starts_first_unless_the_two_would_share_something() {
    let mount = |read_only| json!({"volumes": [{"type": "bind", "source": "/srv", "target": "/srv", "read_only": read_only}]});
    for (keys, expected) in [
        (json!({}), true),
        (mount(true), true),
        (mount(false), false),
        (json!({"volumes": [{"type": "volume", "target": "/data"}]}), false),
        (json!({"network_mode": "host"}), false),
        (json!({"mac_address": "02:00:00:00:00:01"}), false),
        (json!({"deploy": {"update_config": {"order": "stop-first"}}}), false),
        (json!({"x-fizz": {"http": [{"deny": true}]}}), false),
    ] {
        assert_eq!(starts_first(Harness::new(), &keys), expected, "{keys}");
    }
}

#[test]
fn two_containers_never_write_to_a_volume_that_only_the_image_declares() {
    let mut harness = Harness::new();
    harness.declare_volumes_in_images();
    assert!(!starts_first(harness, &json!({})));
}

#[test]
fn a_container_is_ready_once_its_routed_port_has_accepted_a_connection() {
    let mut harness = Harness::new();
    harness.set_healthy("web", false);
    harness.up(site(1, &json!({})));
    harness.advance(60_000);
    assert!(!harness.is_ready("web"));
    harness.advance(600_000);
    assert_eq!((harness.state("shop-web-1"), harness.created_count()), (S::Unhealthy, 1));
    harness.set_healthy("web", true);
    harness.advance(3_000);
    assert!(harness.is_ready("web"));
    harness.set_healthy("web", false);
    harness.advance(600_000);
    assert_eq!(harness.state("shop-web-1"), S::Healthy, "it is not checked again");
}

#[test]
fn a_port_from_labels_delays_readiness_only_for_a_while_and_a_disabled_check_not_at_all() {
    for (keys, delay) in [
        (json!({"x-fizz": {"http": [{"port": 80, "from": "traefik"}]}}), 125_000),
        (json!({"healthcheck": {"disable": true}}), 0),
    ] {
        let mut harness = Harness::new();
        harness.set_healthy("web", false);
        harness.up(site(1, &keys));
        assert_eq!(harness.is_ready("web"), delay == 0);
        harness.advance(delay);
        assert!(harness.is_ready("web"));
    }
}

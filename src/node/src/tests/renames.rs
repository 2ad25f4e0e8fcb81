//! A renamed service never runs beside its old self on the same data.

use serde_json::{Value, json};

use super::harness::Harness;
use crate::{DataEffect, DeployRequest, DeploymentPlan, Request, ServiceVerb};

const OLD: [&str; 1] = ["shop-db-1"];
const NEW: [&str; 1] = ["shop-postgres-1"];

fn writer() -> Value {
    let mount = json!({"type": "volume", "source": "data", "target": "/data"});
    json!({"image": "postgres", "restart": "always", "volumes": [mount]})
}

fn up_with(
    harness: &mut Harness,
    services: Value,
    change: impl FnOnce(&mut DeployRequest),
) -> DeploymentPlan {
    let result = harness.deploy(services, |request| {
        request.model["volumes"] = json!({"data": {"name": "shop_data"}});
        change(request);
    });
    result.unwrap()
}

fn up(harness: &mut Harness, services: Value) -> DeploymentPlan {
    up_with(harness, services, |_| ())
}

/// `db` runs, and was renamed to `postgres` without `--remove-orphans`.
fn renamed() -> Harness {
    let mut harness = Harness::new();
    up(&mut harness, json!({"db": writer()}));
    let plan = up(&mut harness, json!({"postgres": writer()}));
    assert_eq!(
        plan.data.iter().map(|it| it.effect).collect::<Vec<_>>(),
        [DataEffect::SecondWriter]
    );
    harness
}

#[test]
fn the_new_service_waits_through_crashes_and_reboots_until_the_old_one_is_gone() {
    let mut harness = renamed();
    assert_eq!(harness.running(), OLD);
    let reason = harness.stuck_reason("postgres");
    assert!(reason.contains("volume shop_data") && reason.contains("--remove-orphans"), "{reason}");
    assert!(harness.is_ready("db"));

    harness.exit_container("shop-db-1", 1);
    harness.advance(5_000);
    assert_eq!(harness.running(), OLD);
    harness.reboot();
    harness.advance(5_000);
    up(&mut harness, json!({"postgres": writer()}));
    assert_eq!(harness.running(), OLD);

    harness.hang_stops();
    up_with(&mut harness, json!({"postgres": writer()}), |request| request.remove_orphans = true);
    harness.advance(1);
    assert_eq!(harness.running(), OLD);
    harness.finish_stops();
    assert_eq!(harness.running(), NEW);
}

#[test]
fn the_old_service_does_not_start_again_beside_the_new_one() {
    let mut harness = renamed();
    harness.apply_verb(&["db"], ServiceVerb::Stop(None));
    assert_eq!(harness.running(), NEW);
    let request = |verb| Request::Services("shop".parse().unwrap(), vec![], verb);
    for request in [
        request(ServiceVerb::Start),
        request(ServiceVerb::Restart { grace: None, no_deps: false }),
        request(ServiceVerb::Scale([("db".parse().unwrap(), 1)].into())),
        Harness::one_off_request("db", false),
    ] {
        let refusal = harness.request(request).unwrap_err().to_string();
        assert!(refusal.contains("db can't start until postgres has stopped"), "{refusal}");
    }
    up(&mut harness, json!({"db": writer()}));
    harness.exit_container("shop-postgres-1", 1);
    harness.advance(5_000);
    assert_eq!(harness.running(), NEW, "the service that has the data keeps it");
    assert!(harness.stuck_reason("db").contains("--remove-orphans"));
}

#[test]
fn a_rollback_to_a_version_with_both_starts_only_one() {
    let mut harness = renamed();
    up_with(&mut harness, json!({"postgres": writer()}), |request| request.remove_orphans = true);
    harness.advance(1);
    harness.roll_back(None, Some(2)).unwrap();
    assert_eq!(harness.running(), NEW);
    assert!(harness.stuck_reason("db").contains("until postgres has stopped"));
    harness.hang_stops();
    harness.roll_back(None, Some(1)).unwrap();
    harness.advance(1);
    assert_eq!(harness.running(), NEW);
    harness.finish_stops();
    assert_eq!(harness.running(), OLD);
}

#[test]
fn the_old_service_keeps_its_data_when_the_file_is_changed_back() {
    let mut harness = renamed();
    up(&mut harness, json!({"db": writer()}));
    harness.exit_container("shop-db-1", 1);
    harness.advance(5_000);
    assert_eq!(harness.running(), OLD);
}

#[test]
fn an_old_service_whose_definition_is_unreadable_counts_as_a_writer() {
    let mut harness = renamed();
    harness.make_unreadable("db");
    harness.advance(60_000);
    assert_eq!(harness.running(), OLD);
}

#[test]
fn a_volume_on_the_network_has_one_writer_too() {
    let mut harness = Harness::new();
    let nfs = |request: &mut DeployRequest| {
        let options = json!({"type": "nfs", "o": "addr=10.0.0.1", "device": ":/db"});
        request.model["volumes"]["data"]["driver_opts"] = options;
    };
    up_with(&mut harness, json!({"db": writer()}), nfs);
    up_with(&mut harness, json!({"postgres": writer()}), nfs);
    assert_eq!(harness.running(), OLD);
}

#[test]
fn services_that_share_data_on_purpose_run_together() {
    let both = [OLD, NEW].concat();
    let mut harness = renamed();
    up(&mut harness, json!({"db": writer(), "postgres": writer()}));
    assert_eq!(harness.running(), both);

    // This is also the state in which release 0.3 has left a renamed service.
    assert_eq!(up(&mut harness, json!({"postgres": writer()})).data, []);
    harness.reboot();
    harness.advance(5_000);
    assert_eq!(harness.running(), both);

    let mut harness = Harness::new();
    up(&mut harness, json!({"db": writer()}));
    up_with(&mut harness, json!({"postgres": writer()}), |request| {
        request.disabled_by_profile = vec!["db".parse().unwrap()];
    });
    assert_eq!(harness.running(), both);
}

#[test]
fn a_reader_and_an_orphan_that_has_ended_hold_nothing_back() {
    let mut reader = writer();
    reader["volumes"][0]["read_only"] = true.into();
    let mut harness = Harness::new();
    up(&mut harness, json!({"db": writer()}));
    up(&mut harness, json!({"postgres": reader}));
    assert_eq!(harness.running(), [OLD, NEW].concat());

    let mut once = writer();
    once["restart"] = "no".into();
    let mut harness = Harness::new();
    up(&mut harness, json!({"db": once}));
    harness.exit_container("shop-db-1", 0);
    assert_eq!(up(&mut harness, json!({"postgres": writer()})).data, []);
    assert_eq!(harness.running(), NEW);
}

//! Which updates wait for a snapshot, and which services a revert stops. No daemon makes the copies here.

use serde_json::{Value, json};

use super::harness::Harness;
use crate::{DeployRequest, Request, VolumeAction, VolumeRequest};

fn db() -> Value {
    let mounts = json!([{"type": "volume", "source": "data", "target": "/data"}]);
    json!({"image": "db", "volumes": mounts, "x-fizz": {"update": {"snapshot": true}}})
}

fn up(harness: &mut Harness, services: Value, change: impl FnOnce(&mut DeployRequest)) {
    let result = harness.deploy(services, |request| {
        request.model["volumes"] = json!({"data": {"name": "shop_data"}});
        change(request);
    });
    result.unwrap();
    harness.fill_data();
    harness.advance(2_000);
}

fn version(number: u32) -> Value {
    let app = json!({"image": format!("app:{number}")});
    json!({"db": db(), "web": app, "worker": app})
}

fn awaits_snapshot(harness: &Harness) -> bool {
    let tasks = harness.view().volume_tasks;
    tasks.iter().any(|task| matches!(task.action, VolumeAction::Snapshot { .. }))
}

#[test]
fn a_snapshot_is_awaited_until_all_updates_are_rolled_back() {
    let mut harness = Harness::new();
    up(&mut harness, version(1), |_| ());
    up(&mut harness, version(2), |_| ());
    harness.roll_back(Some("web"), Some(1)).unwrap();
    harness.advance(5_000);
    assert!(awaits_snapshot(&harness));
    assert_eq!(harness.images("worker"), ["app:1"]);
    harness.roll_back(Some("worker"), Some(1)).unwrap();
    assert!(!awaits_snapshot(&harness));
}

#[test]
fn an_update_waits_for_the_snapshot_of_a_service_in_an_inactive_profile() {
    let mut harness = Harness::new();
    up(&mut harness, version(1), |_| ());
    let mut without_db = version(2);
    without_db.as_object_mut().unwrap().remove("db");
    up(&mut harness, without_db, |request| {
        request.disabled_by_profile = vec!["db".parse().unwrap()]
    });
    assert!(awaits_snapshot(&harness));
    assert_eq!(harness.images("web"), ["app:1"]);
}

#[test]
fn a_revert_stops_the_service_of_a_volume_with_any_sharing() {
    for sharing in [None, Some("per_node"), Some("shared"), Some("per_replica")] {
        let mut harness = Harness::new();
        up(&mut harness, json!({"db": db()}), |request| {
            if let Some(sharing) = sharing {
                request.model["volumes"]["data"]["x-fizz"] = json!({"sharing": sharing});
            }
        });
        assert_eq!(harness.running(), ["shop-db-1"]);
        let volume = harness.view().state.all_data().next().unwrap().0.name.clone();
        let revert = VolumeRequest::Revert {
            available: [volume.clone()].into(),
            volume,
            suffix: ".before-20260102T132300Z".to_owned(),
        };
        harness.request(Request::Volume(Box::new(revert))).unwrap();
        harness.advance(2_000);
        assert_eq!(harness.running(), [""; 0], "{sharing:?}");
    }
}

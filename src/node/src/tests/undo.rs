//! Which updates wait for a snapshot, which services a revert stops, and which versions run after it. No daemon makes the
//! copies here.

use std::sync::Arc;

use fizz_cluster::state::{Change, DataFinding, RevertRecord, RevertStage};
use fizz_model::WallTime;
use serde_json::{Value, json};

use super::harness::Harness;
use crate::{
    DeployRequest, RecordCheck, RecordRequest, Request, Response, VolumeAction, VolumeRequest,
    VolumeTask, data::volumes::snapshots::SNAPSHOTS,
};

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
    let tasks = harness.view().base.volume_tasks;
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

/// A group whose members need a `store` of their version to start.
fn group(version: u32, members: u32) -> Value {
    let mut db = db();
    db["environment"] = json!({"VERSION": version.to_string()});
    db["deploy"] = json!({"replicas": members});
    db["x-fizz"]["group"] = json!("db");
    db["depends_on"] = json!({"store": {"condition": "service_started"}});
    json!({"db": db, "store": {"image": format!("store:{version}")}})
}

fn may_pause_first_member(harness: &mut Harness) -> bool {
    let ids = Vec::from_iter(harness.record("shop-db-1").runtime_id);
    (0..20).any(|_| {
        harness.advance(1_000);
        harness.request(Request::Pause(ids.clone())).is_ok()
    })
}

#[test]
fn the_pause_for_a_snapshot_does_not_wait_for_a_member_that_the_update_adds() {
    let mut harness = Harness::new();
    up(&mut harness, group(1, 1), |_| ());
    up(&mut harness, group(2, 3), |_| ());
    assert!(awaits_snapshot(&harness));
    assert_eq!(harness.running(), ["shop-db-1", "shop-store-1"]);
    assert!(may_pause_first_member(&mut harness));
}

#[test]
fn the_pause_for_a_snapshot_waits_for_the_replacement_of_a_lost_member() {
    for (lost, members) in [("shop-db-2", 3), ("shop-db-3", 3), ("shop-db-3", 5)] {
        let mut harness = Harness::new();
        up(&mut harness, group(1, 3), |_| ());
        harness.advance(30_000);
        harness.hang_pull("db");
        harness.remove_externally(lost);
        up(&mut harness, group(2, members), |_| ());
        assert!(awaits_snapshot(&harness));
        assert!(!harness.record(lost).has_run());
        assert!(!may_pause_first_member(&mut harness), "{lost} of {members}");
    }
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

#[test]
fn data_that_a_revert_has_renamed_is_lost_only_if_it_is_still_missing_after_a_failure() {
    let has_loss = |harness: &Harness| {
        let state = harness.view().base.state;
        state.all_data().any(|(key, _)| state.data_loss(key).is_some())
    };
    let mut harness = migrated(0);
    roll_back_with_data(&mut harness);
    harness.report_data(&DataFinding::Missing);
    assert!(!has_loss(&harness));

    let failed = VolumeRequest::Finished(reverts(&harness).remove(0), Err("it is busy".into()));
    harness.request(Request::Volume(Box::new(failed))).unwrap();
    harness.report_data(&DataFinding::Missing);
    assert!(has_loss(&harness));
}

/// Deploys a version of a project whose migration exits with this status.
fn migrate(harness: &mut Harness, number: u32, status: i64) {
    harness.exit_immediately("migrate", status);
    let image = format!("app:{number}");
    let needs_db = json!({"db": {"condition": "service_started", "required": true}});
    let services = json!({
        "db": db(),
        "migrate": {"image": image, "depends_on": needs_db, "x-fizz": {"job": {"retries": 0}}},
        "web": {"image": image, "scale": 2, "restart": "always", "depends_on": needs_db,
            "x-fizz": {"pre_deploy": {"service": "migrate"}}},
    });
    up(harness, services, |_| ());
    finish(harness.view().base.volume_tasks, harness);
    harness.advance(60_000);
    harness.keep_running("migrate");
}

/// A harness at version 2, whose migration has exited with this status.
fn migrated(status: i64) -> Harness {
    let mut harness = Harness::new();
    migrate(&mut harness, 1, 0);
    migrate(&mut harness, 2, status);
    harness
}

fn finish(tasks: Vec<VolumeTask>, harness: &mut Harness) {
    for task in tasks {
        let finished = VolumeRequest::Finished(task, Ok(WallTime(1)));
        harness.request(Request::Volume(Box::new(finished))).unwrap();
    }
}

/// Runs `fizz rollback shop 1 --with-data --run-migrations`.
fn roll_back_with_data(harness: &mut Harness) {
    let Request::Rollback(mut request) = Harness::rollback_request(None, Some(1)) else { panic!() };
    request.runs_migrations = true;
    harness.request(Request::RollbackWithData(request)).unwrap();
    harness.advance(1_000);
}

fn reverts(harness: &Harness) -> Vec<VolumeTask> {
    let tasks = harness.view().base.volume_tasks.into_iter();
    tasks.filter(|task| matches!(task.action, VolumeAction::Revert { .. })).collect()
}

fn has_version_2(harness: &Harness) -> bool {
    ["migrate", "web"].iter().any(|service| harness.images(service).contains(&"app:2".to_owned()))
}

/// Swaps the data, and expects that only version 1 runs from then on: first its migration, and then the rest.
fn expect_only_version_1_after_the_revert(harness: &mut Harness) {
    let tasks = reverts(harness);
    assert_eq!(tasks.len(), 1);
    assert!(!has_version_2(harness), "it is left at the swap: {:?}", harness.log());
    assert_eq!(harness.running(), [""; 0]);
    finish(tasks, harness);
    harness.advance(10_000);
    assert!(!has_version_2(harness), "it is back after the swap: {:?}", harness.log());
    assert_eq!(harness.running(), ["shop-db-1", "shop-migrate-1"]);
    harness.exit_container("shop-migrate-1", 0);
    harness.advance(60_000);
    assert_eq!(harness.images("web"), ["app:1", "app:1"]);
    assert!(["db", "migrate", "web"].iter().all(|service| harness.is_ready(service)));
}

#[test]
fn the_abandoned_version_does_not_serve_while_the_restored_migration_runs() {
    let mut harness = migrated(0);
    assert_eq!(harness.images("web"), ["app:2", "app:2"]);
    roll_back_with_data(&mut harness);
    expect_only_version_1_after_the_revert(&mut harness);
}

#[test]
fn a_rollback_with_data_runs_no_migration_by_default() {
    let mut harness = migrated(0);
    try_roll_back_with_data(&mut harness, Some(1)).unwrap();
    harness.advance(1_000);
    finish(reverts(&harness), &mut harness);
    harness.advance(60_000);
    assert_eq!(harness.running(), ["shop-db-1", "shop-web-1", "shop-web-2"]);
    assert_eq!(harness.images("web"), ["app:1", "app:1"]);
}

#[test]
fn an_update_says_that_it_waits_for_a_snapshot() {
    let mut harness = Harness::new();
    up(&mut harness, version(1), |_| ());
    up(&mut harness, version(2), |_| ());
    assert_eq!(harness.activity("shop-web-1"), "waiting for a snapshot of shop_data");
    assert_eq!(harness.activity("shop-db-1"), "");
    assert_eq!(harness.stuck_reason("web"), "");
    finish(harness.view().base.volume_tasks, &mut harness);
    harness.advance(60_000);
    assert_eq!(harness.images("web"), ["app:2"]);
    assert!(harness.view().activities.is_empty());
}

#[test]
fn a_revert_is_the_reason_of_stopped_and_of_removed_containers() {
    let mut harness = migrated(0);
    roll_back_with_data(&mut harness);
    assert_eq!(harness.activity("shop-db-1"), "waiting for shop_data to be reverted");
    assert!(harness.images("web").is_empty());
    assert_eq!(harness.missing_reason("web"), "web-2 waits for shop_data to be reverted");
    expect_only_version_1_after_the_revert(&mut harness);
    assert_eq!(harness.missing_reason("web"), "");
    assert!(harness.view().activities.is_empty());
}

#[test]
fn a_rollback_with_data_also_stops_what_an_unfinished_rollback_has_left() {
    let mut harness = migrated(0);
    harness.roll_back_with_migrations(None, Some(1)).unwrap();
    harness.advance(1_000);
    assert_eq!(harness.images("web"), ["app:2", "app:2"]);
    roll_back_with_data(&mut harness);
    expect_only_version_1_after_the_revert(&mut harness);
}

#[test]
fn a_service_that_the_abandoned_version_has_added_never_runs_on_the_earlier_data() {
    for is_retiring in [false, true] {
        let mut harness = migrated(0);
        let mailer = json!({"mailer": {"image": "mailer", "restart": "always"}});
        up(&mut harness, mailer, |_| ());
        finish(harness.view().base.volume_tasks, &mut harness);
        harness.advance(60_000);
        if is_retiring {
            harness.roll_back_with_migrations(None, Some(1)).unwrap();
            harness.advance(1_000);
        }
        assert_eq!(harness.images("mailer"), ["mailer"]);
        roll_back_with_data(&mut harness);
        expect_only_version_1_after_the_revert(&mut harness);
    }
}

#[test]
fn the_restored_migration_does_not_run_while_its_database_is_stopped() {
    let mut harness = migrated(1);
    harness.roll_back_with_migrations(None, Some(1)).unwrap();
    harness.advance(1_000);
    assert!(harness.running().contains(&"shop-migrate-1".to_owned()));
    roll_back_with_data(&mut harness);
    assert_eq!(harness.running(), ["shop-web-1", "shop-web-2"]);
    finish(reverts(&harness), &mut harness);
    harness.advance(10_000);
    harness.exit_container("shop-migrate-1", 0);
    harness.advance(60_000);
    assert!(["db", "migrate", "web"].iter().all(|service| harness.is_ready(service)));
}

#[test]
fn the_swap_waits_for_an_abandoned_migration_that_is_about_to_start() {
    let mut harness = Harness::new();
    migrate(&mut harness, 1, 0);
    harness.hang_pull("app:2");
    migrate(&mut harness, 2, 0);
    roll_back_with_data(&mut harness);
    assert_eq!((harness.running(), reverts(&harness)), (vec![], vec![]));
    harness.finish_pull("app:2");
    harness.advance(1_000);
    expect_only_version_1_after_the_revert(&mut harness);
}

#[test]
fn a_node_that_has_missed_the_swap_does_not_restart_the_abandoned_version() {
    let mut harness = migrated(0);
    harness.lose_runtime();
    roll_back_with_data(&mut harness);
    // The node with the data would write this.
    let state = harness.view().base.state;
    let (volume, revert) = state.reverts().iter().next().unwrap();
    let done = RevertRecord { stage: RevertStage::Done, ..RevertRecord::clone(revert) };
    let change = Change::Revert(volume.clone(), Some(Arc::new(done)));
    let request = RecordRequest { change, feature: SNAPSHOTS, check: RecordCheck::None };
    harness.request(Request::Record(Box::new(request))).unwrap();
    harness.end_all_unseen(1);
    harness.clear_log();
    harness.restore_runtime();
    harness.advance(60_000);
    let log = harness.log();
    assert!(harness.images("web").contains(&"app:1".to_owned()), "{log:?}");
    assert!(!log.iter().any(|line| line.starts_with("start shop-web")), "{log:?}");
}

/// Deploys a version, and makes the snapshot that it waits for.
fn update(harness: &mut Harness, number: u32) {
    up(harness, version(number), |_| ());
    finish(harness.view().base.volume_tasks, harness);
    harness.advance(60_000);
}

/// A harness at this version. Each earlier one has a snapshot.
fn updated_to(last: u32) -> Harness {
    let mut harness = Harness::new();
    for number in 1..=last {
        update(&mut harness, number);
    }
    harness
}

/// Rolls back with data. Returns the plan's lines about data, or the refusal.
fn try_roll_back_with_data(
    harness: &mut Harness,
    version: Option<u64>,
) -> Result<Vec<String>, String> {
    let Request::Rollback(request) = Harness::rollback_request(None, version) else { panic!() };
    let response = harness.request(Request::RollbackWithData(request));
    let Response::Planned(plan) = response.map_err(|refusal| refusal.to_string())? else {
        panic!()
    };
    harness.advance(1_000);
    finish(reverts(harness), harness);
    harness.advance(60_000);
    Ok(plan.data.into_iter().map(|change| change.message).collect())
}

#[test]
fn a_rollback_with_data_undoes_only_the_last_update_unless_it_names_a_version() {
    let mut harness = updated_to(3);
    let plan = try_roll_back_with_data(&mut harness, None).unwrap();
    assert_eq!(plan.len(), 1, "{plan:?}");
    assert!(plan[0].starts_with("returns to its snapshot of version 2 on "), "{plan:?}");
    assert_eq!(harness.images("web"), ["app:2"]);

    let refusal = try_roll_back_with_data(&mut harness, None).unwrap_err();
    assert!(refusal.contains("was updated more than once"), "{refusal}");
    assert!(refusal.contains("`fizz rollback shop 1 --with-data`"), "{refusal}");
    try_roll_back_with_data(&mut harness, Some(1)).unwrap();
    assert_eq!(harness.images("web"), ["app:1"]);
}

#[test]
fn the_snapshot_of_a_version_that_did_not_work_is_not_skipped() {
    let mut harness = updated_to(2);
    harness.exit_container("shop-web-1", 1);
    update(&mut harness, 3);
    let refusal = try_roll_back_with_data(&mut harness, None).unwrap_err();
    assert!(refusal.contains("`fizz rollback shop 2 --with-data`"), "{refusal}");
    assert_eq!(harness.images("web"), ["app:3"]);
}

#[test]
fn a_snapshot_that_is_still_awaited_is_not_skipped() {
    let mut harness = updated_to(2);
    up(&mut harness, version(3), |_| ());
    let refusal = try_roll_back_with_data(&mut harness, None).unwrap_err();
    assert!(refusal.contains("still waits for its snapshot"), "{refusal}");
}

#[test]
fn a_rollback_without_data_does_not_count_as_an_update() {
    let mut harness = updated_to(2);
    harness.roll_back(None, None).unwrap();
    harness.advance(60_000);
    let plan = try_roll_back_with_data(&mut harness, None).unwrap();
    assert!(plan[0].starts_with("returns to its snapshot of version 1 on "), "{plan:?}");
}

#[test]
fn the_plan_for_a_named_version_lists_each_snapshot_that_it_skips() {
    let mut harness = updated_to(4);
    let plan = try_roll_back_with_data(&mut harness, Some(1)).unwrap();
    assert_eq!(plan.len(), 3, "{plan:?}");
    assert!(plan[0].starts_with("returns to its snapshot of version 1 on "), "{plan:?}");
    assert!(plan[1].starts_with("skips its newer snapshot of version 2, from "), "{plan:?}");
    assert!(plan[2].starts_with("skips its newer snapshot of version 3, from "), "{plan:?}");
}

//! Which scheduled backup a node makes next.

use fizz_model::WallTime;
use serde_json::json;

use super::harness::{Harness, sealed};
use crate::{BackupPlan, BackupSource, ScheduleProgress, plan_backups};

const AT_THREE: &str = "0 3 * * *";

/// `AT_THREE` as the daemons of all releases store it.
const STORED_AT_THREE: &str = r#"Some("0 3 * * *")"#;

/// A time, in hours after a midnight.
fn hour(hours: u64) -> WallTime {
    WallTime((20_000 * 24 + hours) * 60 * 60 * 1000)
}

/// A node with the volumes `shop_a` and `shop_b`, which are backed up on a schedule, or only on request.
fn node_with_backups(schedule: Option<&str>) -> Harness {
    let mut backup = json!({"to": "/backups", "secrets": {"password": "word"}});
    if let Some(schedule) = schedule {
        backup["schedule"] = json!(schedule);
    }
    let volume = |name: &str| json!({"name": name, "x-fizz": {"backup": backup}});
    let mount = |key: &str| json!({"type": "volume", "source": key, "target": format!("/{key}")});
    let services = json!({"db": {"image": "db", "volumes": [mount("a"), mount("b")]}});
    let mut harness = Harness::new();
    let deployed = harness.deploy(services, |request| {
        request.model["volumes"] = json!({"a": volume("shop_a"), "b": volume("shop_b")});
        request.model["secrets"] = json!({"word": {}});
        request.secrets.insert("word".to_owned(), sealed("secret"));
    });
    deployed.unwrap();
    harness
}

fn handled_until(hours: u64) -> ScheduleProgress {
    let schedule = STORED_AT_THREE.to_owned();
    ScheduleProgress { schedule, handled_until: hour(hours), awaits_data: false }
}

/// The plan of a node whose schedules have all made the same progress.
fn plan(harness: &Harness, progress: &ScheduleProgress, now: WallTime) -> BackupPlan {
    plan_backups(&harness.view(), |_| progress.clone(), now)
}

fn next_due(plan: &BackupPlan) -> Option<&str> {
    plan.next_due.as_ref().map(BackupSource::as_str)
}

#[test]
fn a_backup_stays_due_from_its_tick_until_it_is_handled() {
    let harness = node_with_backups(Some(AT_THREE));
    assert_eq!(next_due(&plan(&harness, &handled_until(1), hour(2))), None);
    let late = plan(&harness, &handled_until(1), hour(4));
    assert_eq!((next_due(&late), &late.own[0].progress), (Some("shop_a"), &handled_until(1)));
    assert_eq!(next_due(&plan(&harness, &handled_until(4), hour(5))), None);
}

#[test]
fn the_backup_that_has_waited_longest_is_next() {
    let view = node_with_backups(Some(AT_THREE)).view();
    let progress =
        |source: &BackupSource| handled_until(if source.as_str() == "shop_b" { 1 } else { 2 });
    assert_eq!(next_due(&plan_backups(&view, progress, hour(4))), Some("shop_b"));
}

#[test]
fn a_schedule_begins_now_if_it_is_new_or_changed_or_the_clock_was_set_back() {
    let harness = node_with_backups(Some(AT_THREE));
    let changed = ScheduleProgress { schedule: "None".to_owned(), ..handled_until(1) };
    for progress in [ScheduleProgress::default(), changed, handled_until(100)] {
        let plan = plan(&harness, &progress, hour(4));
        assert_eq!((next_due(&plan), &plan.own[0].progress), (None, &handled_until(4)));
    }
}

#[test]
fn the_first_data_after_an_empty_tick_is_backed_up_at_once() {
    let progress = ScheduleProgress { awaits_data: true, ..handled_until(4) };
    for (schedule, expected) in [(Some(AT_THREE), Some("shop_a")), (None, None)] {
        let mut harness = node_with_backups(schedule);
        assert_eq!(next_due(&plan(&harness, &progress, hour(5))), None);
        harness.fill_data();
        let plan = plan(&harness, &progress, hour(5));
        assert_eq!((next_due(&plan), plan.own.len()), (expected, 2));
    }
}

#[test]
fn a_removed_project_has_no_backups() {
    let mut harness = node_with_backups(Some(AT_THREE));
    harness.down();
    let nothing = BackupPlan { own: vec![], next_due: None };
    assert_eq!(plan(&harness, &handled_until(1), hour(4)), nothing);
}

//! Plans and notices for a service that no longer gets its used data where it had it.

use fizz_cluster::state::{DataFinding, DataIdentity, NoticeKind};
use serde_json::{Value, json};

use super::harness::Harness;
use crate::{DataReport, Event};

/// A service with mounts in the short syntax.
fn service(mounts: &[&str]) -> Value {
    let mounts = mounts.iter().map(|text| {
        let (source, target) = text.split_once(':').unwrap();
        let kind = if source.starts_with('/') { "bind" } else { "volume" };
        json!({"type": kind, "source": source, "target": target})
    });
    json!({"image": "postgres", "volumes": mounts.collect::<Value>()})
}

/// Deploys services, which then fill their data. Returns the lines under `Data:`.
fn up(harness: &mut Harness, services: Value) -> String {
    let plan = harness.deploy(services, |request| {
        request.remove_orphans = true;
        request.model["volumes"] = json!({
            "data": {"name": "shop_data"},
            "own": {"name": "shop_own", "x-fizz": {"sharing": "per_replica"}},
            "other": {"name": "shop_other"},
            "cache": {"name": "shop_cache", "x-fizz": {"disposable": true}},
        });
    });
    let view = harness.view();
    let findings = view.state.all_data().map(|(key, record)| {
        let finding = DataFinding::Filled(DataIdentity::Volume("1".into()));
        (key.name.clone(), (record.since, finding))
    });
    let report = DataReport { findings: findings.collect(), survey: None };
    harness.deliver(Event::DataReported(Box::new(report)));
    harness.advance(1_000);
    plan.unwrap().data.iter().map(|it| format!("{} {}\n", it.subject, it.message)).collect()
}

fn notices(harness: &Harness) -> Vec<String> {
    let view = harness.view();
    let notices = view.state.notices().iter().filter_map(|(_, notice)| {
        let NoticeKind::StartedEmpty { service, target } = &notice.kind else { return None };
        Some(format!("{service} {}:{target}", notice.data))
    });
    notices.collect()
}

#[test]
fn a_changed_target_is_in_the_plan_and_is_a_notice_but_its_reversal_is_no_notice() {
    let mut harness = Harness::new();
    up(&mut harness, json!({"db": service(&["data:/pg/data"])}));
    let lines = up(&mut harness, json!({"db": service(&["data:/pg"])}));
    assert!(
        lines.starts_with("volume shop_data is mounted at /pg instead of /pg/data;"),
        "{lines}"
    );
    assert_eq!(up(&mut harness, json!({"db": service(&["data:/pg"])})), "");
    up(&mut harness, json!({"db": service(&["data:/pg/data"])}));
    assert_eq!(notices(&harness), ["db shop_data:/pg/data"]);
}

#[test]
fn a_service_that_starts_empty_beside_its_data_is_a_notice() {
    let mut subpath = service(&["data:/d"]);
    subpath["volumes"][0]["volume"] = json!({"subpath": "v2"});
    for (before, after, expected) in [
        ("data:/d", json!({"db": service(&["other:/d"])}), "db shop_data:/d"),
        ("data:/d", json!({"db": service(&[])}), "db shop_data:/d"),
        ("data:/d", json!({"db": subpath}), "db shop_data:/d"),
        ("data:/d", json!({"pg": service(&["data:/e"])}), "pg shop_data:/d"),
        ("data:/d", json!({"pg": service(&["other:/d"])}), "pg shop_data:/d"),
        ("/srv/db:/d", json!({"db": service(&["/srv/db:/e"])}), "db /srv/db:/d"),
        ("own:/d", json!({"db": service(&["own:/e"])}), "db shop_own-1:/d"),
        ("data:/d", json!({"db": service(&["own:/d"])}), "db shop_data:/d"),
        ("/srv/db:/d", json!({"db": service(&["data:/d"])}), "db /srv/db:/d"),
    ] {
        let mut harness = Harness::new();
        up(&mut harness, json!({"db": service(&[before])}));
        assert_ne!(up(&mut harness, after.clone()), "", "{after}");
        assert_eq!(notices(&harness), [expected], "{after}");
    }
}

#[test]
fn a_volume_that_is_renamed_while_the_project_is_down_is_a_notice() {
    let mut harness = Harness::new();
    up(&mut harness, json!({"db": service(&["data:/d"]), "web": service(&[])}));
    harness.try_down_service("db");
    up(&mut harness, json!({"db": service(&["other:/d"]), "web": service(&[])}));
    assert_eq!(notices(&harness), ["db shop_data:/d"]);
}

#[test]
fn a_target_that_is_changed_while_the_service_is_down_is_in_the_plan_and_is_a_notice() {
    for source in ["data", "own", "/srv/db"] {
        let mut harness = Harness::new();
        let services =
            |target| json!({"db": service(&[&format!("{source}:{target}")]), "web": service(&[])});
        up(&mut harness, services("/pg/data"));
        harness.try_down_service("db");
        harness.advance(1_000);
        assert_eq!(up(&mut harness, services("/pg/data/")), "");
        harness.try_down_service("db");
        harness.advance(1_000);
        let lines = up(&mut harness, services("/pg"));
        assert!(lines.contains("is mounted at /pg instead of /pg/data;"), "{lines}");
        assert_eq!(notices(&harness).len(), 1, "{source}");
    }
}

#[test]
fn ordinary_changes_are_no_notice() {
    let db = |mounts: &[&str]| json!({"db": service(mounts)});
    let mut told = db(&["data:/e"]);
    told["db"]["environment"] = json!({"PGDATA": "/e"});
    let shared = json!({"db": service(&["data:/d"]), "web": service(&["data:/d"])});
    for (before, after) in [
        (db(&["data:/d"]), db(&["data:/d", "other:/cache"])),
        (db(&["data:/d"]), db(&["data:/d", "data:/e"])),
        (db(&["own:/d"]), db(&["own:/d", "other:/cache"])),
        (db(&["data:/d"]), told),
        (db(&["data:/d"]), json!({"pg": service(&["data:/d"])})),
        (db(&["data:/d"]), json!({"web": service(&["other:/www"])})),
        (db(&["data:/d", "cache:/c"]), db(&["data:/d", "cache:/e"])),
        (db(&["data:/d", "cache:/c"]), db(&["data:/d"])),
        (db(&["/srv/src:/app"]), db(&[])),
        (db(&["/srv/v1:/www"]), db(&["/srv/v2:/www"])),
        (db(&["/srv/a.conf:/etc/a.conf"]), db(&["/srv/a.conf:/etc/b.conf"])),
        (shared, json!({"db": service(&["data:/d"]), "web": service(&[])})),
    ] {
        let mut harness = Harness::new();
        up(&mut harness, before);
        up(&mut harness, after.clone());
        assert_eq!(notices(&harness), [""; 0], "{after}");
    }
}

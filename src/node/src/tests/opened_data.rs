//! An automatic rollback leaves a service with data on the version that has opened that data.

use serde_json::{Value, json};

use super::{
    automatic::{fail, shop},
    harness::Harness,
};
use crate::sources::{AutomaticRollout, Provenance};

fn server(image: &str) -> Value {
    json!({"image": image, "restart": "always"})
}

fn writer(image: &str) -> Value {
    let mut service = server(image);
    service["volumes"] = json!([{"type": "volume", "source": "data", "target": "/data"}]);
    service
}

/// Deploys like a source, and lets the rollout succeed or fail.
fn push(harness: &mut Harness, services: Value) {
    let view = harness.view();
    let deployed = harness.deploy(services, |request| {
        request.remove_orphans = true;
        request.model["volumes"] = json!({"data": {"name": "shop_data"}});
        Provenance::default().add_to(&mut request.model);
        AutomaticRollout::mark(&view, &shop(), "it".to_owned(), &mut request.model);
    });
    deployed.unwrap();
    harness.advance(120_000);
}

fn after_rollback(harness: &mut Harness) -> String {
    harness.advance(60_000);
    harness.running_images().join(" ")
}

fn failure(harness: &Harness) -> String {
    harness.view().failed_rollout(&shop()).unwrap().reason.clone()
}

#[test]
fn a_source_restores_all_but_the_service_that_has_opened_its_data() {
    let mut harness = Harness::new();
    push(&mut harness, json!({"db": writer("db:1"), "web": server("web:1")}));
    harness.refuse_image("web:2");
    let mut db = writer("db:2");
    db["depends_on"] = json!({"cache": {"condition": "service_started", "required": true}});
    let services =
        json!({"db": db, "cache": server("cache"), "mail": server("mail"), "web": server("web:2")});
    push(&mut harness, services);

    assert_eq!(fail(&mut harness), Some(1));
    assert_eq!(after_rollback(&mut harness), "cache db:2 web:1");
    assert!(failure(&harness).contains("the new version of db may have changed its data"));
    let model = harness.view().state.deployments().get(&shop()).unwrap().model.clone();
    assert_eq!(Provenance::of(&model).unwrap().later_services, ["db".to_owned()].into());

    harness.roll_back(None, Some(1)).unwrap();
    assert_eq!(after_rollback(&mut harness), "db:1 web:1", "a person may go back");
}

#[test]
fn a_service_with_data_returns_if_its_new_version_has_never_run() {
    let version = |number: u32| {
        let mut web = writer(&format!("web:{number}"));
        web["x-fizz"] = json!({"pre_deploy": {"service": "migrate"}});
        let mut migrate = writer(&format!("migrate:{number}"));
        migrate["restart"] = json!("no");
        migrate["x-fizz"] = json!({"job": {"retries": 0}});
        json!({"web": web, "migrate": migrate})
    };
    let mut harness = Harness::new();
    harness.exit_immediately("migrate", 0);
    push(&mut harness, version(1));
    harness.exit_immediately("migrate", 1);
    push(&mut harness, version(2));
    harness.clear_log();

    assert_eq!(fail(&mut harness), Some(1));
    assert_eq!(after_rollback(&mut harness), "web:1");
    assert!(!harness.log().iter().any(|line| line.starts_with("start")), "{:?}", harness.log());
    assert!(harness.is_ready("web") && harness.is_ready("migrate"));
}

#[test]
fn a_failed_service_with_data_stays_through_later_failures() {
    let mut harness = Harness::new();
    push(&mut harness, json!({"db": writer("db:1")}));
    harness.exit_immediately("db", 1);
    push(&mut harness, json!({"db": writer("db:2")}));
    assert_eq!(fail(&mut harness), None);
    assert!(failure(&harness).contains("only `fizz rollback` returns"), "{}", failure(&harness));

    harness.refuse_image("db:3");
    push(&mut harness, json!({"db": writer("db:3")}));
    assert_eq!(fail(&mut harness), None);
    harness.advance(60_000);
    assert!(!harness.images("db").contains(&"db:1".to_owned()));
}

#[test]
fn data_does_not_return_to_the_earlier_name_of_its_service() {
    let mut harness = Harness::new();
    push(&mut harness, json!({"db": writer("db:1"), "web": server("web:1")}));
    harness.refuse_image("web:2");
    push(&mut harness, json!({"pg": writer("db:2"), "web": server("web:2")}));

    assert_eq!(fail(&mut harness), None);
    assert!(failure(&harness).contains("pg may have changed volume shop_data"));
    assert_eq!(after_rollback(&mut harness), "db:2 web:1");
}

#[test]
fn failure_action_pauses_instead_once_the_new_version_has_opened_data() {
    for (is_disposable, can_start, expected) in
        [(false, true, "db:2"), (false, false, "db:1"), (true, true, "db:1")]
    {
        let mut harness = Harness::new();
        let up = |harness: &mut Harness, image: &str| {
            let mut db = writer(image);
            db["deploy"] = json!({"update_config": {"failure_action": "rollback"}});
            let volume = json!({"name": "shop_data", "x-fizz": {"disposable": is_disposable}});
            let volumes = json!({"data": volume});
            harness.deploy(json!({"db": db}), |it| it.model["volumes"] = volumes).unwrap();
            harness.advance(120_000);
        };
        up(&mut harness, "db:1");
        if can_start {
            harness.exit_immediately("db", 1);
        } else {
            harness.refuse_image("db:2");
        }
        up(&mut harness, "db:2");

        assert_eq!(harness.images("db"), [expected], "{is_disposable} {can_start}");
    }
}

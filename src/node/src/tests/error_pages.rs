//! The page that the view has for a service, through deployments and rollbacks.

use fizz_model::ServiceKey;
use serde_json::{Value, json};

use super::harness::Harness;

/// A service as the API stores it. The page's content stands for its digest.
fn site(image: &str, page: &str) -> Value {
    let update = json!({"failure_action": "rollback", "monitor": "1s"});
    json!({"image": image, "x-fizz": {"error_page": {"source": "sorry", "digest": page}},
        "deploy": {"update_config": update, "rollback_config": {"monitor": "1s"}}})
}

/// Deploys `web` and `blog` with the same page, and waits until the rollout has ended.
fn up(harness: &mut Harness, web_image: &str, page: &str) {
    let services = json!({"web": site(web_image, page), "blog": site("blog:1", page)});
    let configs = json!({"sorry": {"name": "shop_sorry", "content": page}});
    harness.deploy(services, |request| request.model["configs"] = configs).unwrap();
    harness.advance(60_000);
}

fn pages(harness: &Harness) -> [String; 2] {
    let view = harness.view();
    ["web", "blog"].map(|service| {
        let key =
            ServiceKey { project: "shop".parse().unwrap(), service: service.parse().unwrap() };
        String::from_utf8(view.error_page(&key).unwrap().to_vec()).unwrap()
    })
}

#[test]
fn another_page_replaces_no_container_and_a_rollback_restores_the_earlier_one() {
    for (service, expected) in [(None, ["first", "first"]), (Some("web"), ["first", "second"])] {
        let mut harness = Harness::new();
        for page in ["first", "second"] {
            up(&mut harness, "web:1", page);
            assert_eq!(pages(&harness), [page; 2]);
        }
        harness.roll_back(service, None).unwrap();
        harness.advance(60_000);
        assert_eq!(pages(&harness), expected);
        harness.restart_daemon();
        assert_eq!(pages(&harness), expected);
        assert_eq!(harness.created_count(), 2);
    }
}

#[test]
fn a_failed_rollout_returns_to_the_page_of_its_service() {
    let mut harness = Harness::new();
    up(&mut harness, "web:1", "first");
    harness.refuse_image("web:2");
    up(&mut harness, "web:2", "second");
    assert_eq!(pages(&harness), ["first", "second"]);
}

#[test]
fn a_deployment_of_other_services_keeps_the_page() {
    let mut harness = Harness::new();
    up(&mut harness, "web:1", "first");
    harness.up(json!({"db": {"image": "db"}}));
    harness.advance(60_000);
    assert_eq!(pages(&harness), ["first"; 2]);
}

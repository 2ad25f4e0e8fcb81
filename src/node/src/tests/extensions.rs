//! The keys of a service that travel beside its spec.

use fizz_compose::diff::template_hash;
use fizz_model::{TemplateHash, spec::HealthTest};
use serde_json::{Value, json};

use super::harness::Harness;
use crate::{ParsedCompose, projects::definition::mesh_template_hash};

fn web(image: &str, test: &str) -> Value {
    json!({"web": {"image": image, "x-fizz": {"monitor": {"test": test}}}})
}

/// The test of the monitor that each running container has.
fn monitors(harness: &Harness) -> Vec<HealthTest> {
    let view = harness.view();
    let running = view.state.containers().filter(|container| container.state.is_up());
    let monitors = running.map(|it| view.extension_of(it).unwrap().monitor.clone().unwrap());
    monitors.map(|monitor| monitor.test).collect()
}

#[test]
fn another_monitor_replaces_no_container() {
    let mut harness = Harness::new();
    for test in ["first", "second"] {
        harness.up(web("web:1", test));
        harness.advance(60_000);
        assert_eq!(monitors(&harness), [HealthTest::Shell(test.into())]);
    }
    assert_eq!(harness.created_count(), 1);
}

#[test]
fn a_container_has_the_monitor_of_the_template_that_it_runs() {
    let mut harness = Harness::new();
    harness.up(web("web:1", "first"));
    harness.advance(60_000);
    harness.hang_pull("web:2");
    harness.up(web("web:2", "second"));
    harness.advance(1_000);
    assert_eq!(monitors(&harness), [HealthTest::Shell("first".into())]);
    harness.restart_daemon();
    assert_eq!(monitors(&harness), [HealthTest::Shell("first".into())]);
    harness.finish_pull("web:2");
    harness.advance(60_000);
    assert_eq!(monitors(&harness), [HealthTest::Shell("second".into())]);
}

#[test]
fn the_template_hash_in_the_mesh_has_the_sorted_engine_networks() {
    let hash = |keys: &[&str]| {
        let model = json!({
            "name": "shop",
            "services": {"web": {
                "image": "web",
                "networks": {"lan": null, "proxy": null},
                "x-fizz": {"engine_networks": keys},
            }},
            "networks": {"lan": {"external": true}, "proxy": {"external": true}},
        });
        let project = ParsedCompose::parse(&model).unwrap().extended_project();
        let web = project.service(&"web".parse().unwrap()).unwrap();
        mesh_template_hash(TemplateHash(0), &web.base, &web.extension).0
    };
    let in_mesh = 0x6f76_6572_6c61_7900_0000_0000_0000_0000;
    assert_eq!(hash(&[]), in_mesh);
    let networks = template_hash(&json!({"engine_networks": ["lan", "proxy"]}), std::iter::empty());
    assert_eq!(hash(&["proxy", "lan", "proxy"]), in_mesh ^ networks.0);
}

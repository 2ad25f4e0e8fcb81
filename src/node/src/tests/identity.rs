//! What containers are told about themselves, and the deployments that cannot have a primary.

use serde_json::{Value, json};

use super::harness::Harness;

fn db(settings: Value) -> Value {
    json!({"db": {
        "image": "db", "hostname": "db{{.Task.Slot}}", "deploy": {"replicas": 2}, "x-fizz": settings,
        "environment": {"PLACE": "{{.Service.Name}} on {{ .Node.Hostname }}", "FORMAT": "{{.Name}}"},
    }})
}

#[test]
fn placeholders_are_expanded_only_after_a_deployment_has_turned_them_on() {
    let mut harness = Harness::new();
    harness.up(db(json!({})));
    harness.restart_daemon();
    harness.up_again();
    assert_eq!(harness.created_count(), 2);
    let literal = "db{{.Task.Slot}} FIZZ_REPLICA=2 FORMAT={{.Name}} PLACE={{.Service.Name}} on {{ .Node.Hostname }}";
    assert_eq!(harness.identity("shop-db-2"), literal);
    harness.up(db(json!({"placeholders": true})));
    harness.advance(60_000);
    assert_eq!(
        harness.identity("shop-db-2"),
        "db2 FIZZ_REPLICA=2 FORMAT={{.Name}} PLACE=shop_db on here"
    );
}

#[test]
fn a_primary_check_is_refused_without_a_mesh() {
    let services = db(json!({"primary": {"tcp": {"port": 1}}}));
    let error = Harness::new().deploy(services, |_| {}).unwrap_err().to_string();
    assert!(error.contains("x-fizz.primary") && error.contains("run `fizz init`"), "{error}");
}

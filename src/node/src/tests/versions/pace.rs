//! A rollout waits for the monitor period after its first batch and after its last.

use serde_json::{Value, json};

use super::{Harness, deploy, stage};

fn web(version: u32, keys: &Value) -> Value {
    let update = json!({"parallelism": 2, "monitor": "10s"});
    let mut web = json!({
        "image": format!("web:{version}"),
        "restart": "always",
        "deploy": {"replicas": 8, "update_config": update},
    });
    web.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    json!({"web": web})
}

fn updating(keys: &Value) -> Harness {
    let mut harness = Harness::new();
    deploy(&mut harness, web(1, keys));
    harness.advance(30_000);
    deploy(&mut harness, web(2, keys));
    harness
}

fn updated(harness: &Harness) -> usize {
    harness.running_images().iter().filter(|image| *image == "web:2").count()
}

#[test]
fn only_the_first_and_the_last_batch_wait() {
    let mut harness = updating(&json!({}));
    harness.advance(9_000);
    assert_eq!(updated(&harness), 2);
    harness.advance(2_000);
    assert_eq!(updated(&harness), 8);
    harness.advance(8_000);
    assert!(stage(&harness).is_some());
    harness.advance(2_000);
    assert_eq!(stage(&harness), None);
}

#[test]
fn a_failure_in_a_later_batch_still_stops_the_rollout() {
    let mut harness = updating(&json!({}));
    harness.advance(9_000);
    harness.exit_immediately("web", 1);
    harness.advance(60_000);
    assert_eq!(harness.running_images().iter().filter(|image| *image == "web:1").count(), 4);
    assert!(harness.stuck_reason("web").contains("paused"));
}

#[test]
fn a_delay_still_separates_the_batches() {
    let update = json!({"parallelism": 2, "monitor": "10s", "delay": "3s"});
    let mut harness = updating(&json!({"deploy": {"replicas": 8, "update_config": update}}));
    harness.advance(12_000);
    for expected in [4, 6, 8] {
        assert_eq!(updated(&harness), expected);
        harness.advance(3_000);
    }
}

#[test]
fn each_batch_waits_if_the_service_has_data_or_nothing_tells_when_it_listens() {
    for keys in [
        json!({"volumes": [{"type": "volume", "source": "data", "target": "/data"}]}),
        json!({"ports": [{"target": 80, "protocol": "tcp"}]}),
    ] {
        let mut harness = updating(&keys);
        harness.advance(15_000);
        assert_eq!(updated(&harness), 4, "{keys}");
    }
}

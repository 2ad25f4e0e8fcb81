//! Replicas that an earlier release has started from another image than the pinned one.

use serde_json::{Value, json};

use super::harness::Harness;
use crate::Event;

/// Starts `web` from another image than its pin, and reports that. Returns the number of replacements.
fn replacements_after_mismatch(web: Value, prepare: fn(&mut Harness)) -> u32 {
    let mut harness = Harness::new();
    prepare(&mut harness);
    let pin = fizz_model::ImageId(format!("sha256:{}", "a".repeat(64)).into());
    harness.remove_image(&pin);
    assert_eq!(harness.up_with_build(json!({"web": web}), 'a'), pin);
    harness.advance(60_000);
    let running = harness.running();
    let record = harness.record(&running[0]);
    assert_ne!(record.image, Some(pin));
    let created = harness.created_count();
    harness.deliver(Event::ImageMismatchFound(record.id));
    harness.advance(60_000);
    assert_eq!(harness.running(), running);
    assert!(harness.is_ready("web"));
    harness.created_count() - created
}

#[test]
fn a_replica_is_replaced_once_while_another_serves() {
    let web = json!({"image": "web", "deploy": {"replicas": 2}});
    assert_eq!(replacements_after_mismatch(web, |_| {}), 1);
}

#[test]
fn the_only_replica_and_one_with_data_are_left_to_a_user() {
    assert_eq!(replacements_after_mismatch(json!({"image": "web"}), |_| {}), 0);
    let mut web = json!({"image": "web", "deploy": {"replicas": 2}});
    assert_eq!(replacements_after_mismatch(web.clone(), Harness::declare_volumes_in_images), 0);
    web["volumes"] = json!([{"type": "bind", "source": "/srv/web", "target": "/data"}]);
    assert_eq!(replacements_after_mismatch(web, |_| {}), 0);
}

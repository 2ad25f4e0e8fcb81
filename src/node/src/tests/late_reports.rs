//! Reports of the runtime that arrive late or are outdated.

use fizz_model::ContainerState as S;
use serde_json::json;

use super::harness::Harness;

#[test]
fn a_late_exit_event_does_not_end_the_new_run() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web"}}));
    harness.exit_container("shop-web-1", 1);
    let exit_event = harness.observation_event("shop-web-1");
    harness.advance(1_000);
    harness.up_again();
    harness.deliver(exit_event);
    assert_eq!((harness.state("shop-web-1"), harness.start_count("shop-web-1")), (S::Running, 2));
}

#[test]
fn an_exit_counts_even_after_the_clock_was_set_back() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web"}}));
    harness.turn_clock_back(100_000);
    harness.exit_container("shop-web-1", 1);
    assert_eq!(harness.state("shop-web-1"), S::Failed);
}

#[test]
fn an_outdated_list_removes_no_newer_container() {
    let mut harness = Harness::new();
    let outdated = harness.listing();
    harness.up(json!({"web": {"image": "web"}}));
    harness.deliver(outdated);
    assert_eq!((harness.created_count(), harness.running().len()), (1, 1));
}

#[test]
fn a_late_event_does_not_restore_a_removed_container() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web"}}));
    let observation = harness.observation_event("shop-web-1");
    let listing = harness.listing();
    harness.down();
    harness.up_again();
    let runtime_ids = harness.runtime_ids();
    harness.deliver(observation);
    harness.deliver(listing);
    assert_eq!(harness.runtime_ids(), runtime_ids);
    assert_eq!(harness.view().state.containers().count(), 1);
}

#[test]
fn a_container_lost_while_the_daemon_was_down_is_recreated() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web"}, "db": {"image": "db"}}));
    harness.lose_runtime();
    harness.remove_any_externally(0);
    harness.restore_runtime();
    assert_eq!((harness.created_count(), harness.running().len()), (3, 2));
}

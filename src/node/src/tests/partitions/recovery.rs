//! What runs where after a reboot and during a drain, without any further command.

use fizz_cluster::state::Stage;
use serde_json::{Value, json};

use super::cluster::Cluster;
use crate::Spreading;

fn service(keys: Value) -> Value {
    let mut service = json!({"image": "app", "network_mode": "none"});
    service.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    service
}

#[test]
fn a_drain_starts_the_new_container_first_unless_the_file_rules_that_out() {
    let stop_first = json!({"deploy": {"update_config": {"order": "stop-first"}}});
    for (keys, running) in [(json!({}), 2), (stop_first, 1), (json!({"container_name": "one"}), 1)]
    {
        let mut cluster = Cluster::new(3);
        cluster.set_running_max(2);
        cluster.advance(15_000);
        cluster.up(0, json!({"api": service(keys)}));
        cluster.advance(6_000);
        // The old container never ends, so a new one runs only if it does not wait for that.
        cluster.hang_stops();
        cluster.drain(cluster.running()[0]);
        cluster.advance(8_000);
        assert_eq!(cluster.running().len(), running, "{}", cluster.describe());
    }
}

#[test]
fn replicas_that_a_power_cut_has_piled_up_spread_out_after_five_minutes() {
    for first in 0..3 {
        let mut cluster = Cluster::new(3);
        cluster.set_running_max(6);
        cluster.advance(15_000);
        cluster.up(0, json!({"web": service(json!({"deploy": {"replicas": 3}}))}));
        cluster.advance(6_000);
        for node in 0..3 {
            cluster.power_off(node);
        }
        cluster.boot(first);
        cluster.advance(20_000);
        let start = crate::ServiceVerb::Start;
        cluster.request(first, crate::Request::Services("shop".parse().unwrap(), vec![], start));
        cluster.advance(100_000);
        assert_eq!(cluster.running(), [first; 3], "{}", cluster.describe());
        for node in (0..3).filter(|node| *node != first) {
            cluster.boot(node);
        }
        cluster.advance(280_000);
        assert_eq!(cluster.running(), [first; 3], "{}", cluster.describe());
        cluster.advance(90_000);
        assert_eq!(cluster.running(), [0, 1, 2], "{}", cluster.describe());
    }
}

#[test]
fn a_server_that_has_exited_fails_over_like_any_other() {
    let mut cluster = Cluster::new(3);
    cluster.advance(15_000);
    cluster.up(0, json!({"web": service(json!({"expose": ["80"]}))}));
    cluster.advance(6_000);
    let node = cluster.running()[0];
    cluster.complete_containers(node);
    cluster.advance(2_000);
    cluster.power_off(node);
    cluster.advance(60_000);
    assert_eq!(cluster.running().len(), 1, "{}", cluster.describe());
}

#[test]
fn replicas_on_one_node_are_reported_and_spread_out_after_an_uncordon() {
    let mut cluster = Cluster::new(2);
    cluster.set_running_max(4);
    cluster.advance(15_000);
    cluster.drain(1);
    cluster.up(0, json!({"web": service(json!({"deploy": {"replicas": 2}}))}));
    let reported =
        |cluster: &Cluster| Vec::from_iter(cluster.view(0).base.services_on_one_node.into_values());
    cluster.advance(30_000);
    assert_eq!((cluster.running(), reported(&cluster)), (vec![0, 0], vec![]));
    cluster.uncordon(1);
    cluster.advance(30_000);
    assert_eq!((cluster.running(), reported(&cluster)), (vec![0, 0], vec![Spreading::Automatic]));
    // A daemon that restarts has lost its timer, and says so instead of waiting for ever.
    for node in 0..2 {
        cluster.restart_daemon(node, 100);
    }
    cluster.advance(400_000);
    let expected = [(vec![0, 0], vec![Spreading::Manual]), (vec![0, 1], vec![])];
    assert!(expected.contains(&(cluster.running(), reported(&cluster))), "{}", cluster.describe());
    cluster.drain(1);
    cluster.advance(30_000);
    cluster.uncordon(1);
    cluster.advance(340_000);
    assert_eq!((cluster.running(), reported(&cluster)), (vec![0, 1], vec![]));
}

#[test]
fn a_dependent_waits_for_a_rebooted_node_whose_runtime_starts_slowly() {
    let mut cluster = Cluster::new(2);
    cluster.set_running_max(2);
    cluster.advance(15_000);
    let on = |node: usize| json!({"placement": {"nodes": [cluster.node_names()[node]]}});
    let db = service(json!({"x-fizz": on(1)}));
    let after = json!({"db": {"condition": "service_started", "required": true}});
    let app = service(json!({"x-fizz": on(0), "depends_on": after}));
    cluster.up(0, json!({"db": db}));
    cluster.advance(6_000);
    cluster.power_off(1);
    cluster.advance(40_000);
    cluster.up(0, json!({"db": db, "app": app}));
    cluster.boot_before_runtime(1, 20_000);
    for _ in 0..400 {
        cluster.advance(100);
        assert_ne!(cluster.running(), [0], "{}", cluster.describe());
    }
    assert_eq!(cluster.running(), [0, 1], "{}", cluster.describe());
}

#[test]
fn a_migration_that_completes_during_a_long_outage_of_the_runtime_releases_its_dependents() {
    let mut cluster = Cluster::new(1);
    cluster.advance(15_000);
    let after =
        json!({"migrate": {"condition": "service_completed_successfully", "required": true}});
    cluster.up(
        0,
        json!({"migrate": service(json!({})), "web": service(json!({"depends_on": after}))}),
    );
    cluster.advance(6_000);
    cluster.lose_runtime(0);
    cluster.advance(600_000);
    cluster.restore_runtime(0);
    cluster.complete_where(0, |container| container.service.as_str() == "migrate");
    cluster.advance(6_000);
    assert_eq!((cluster.running(), cluster.start_count()), (vec![0], 2), "{}", cluster.describe());
}

#[test]
fn a_reboot_fails_a_rollout_only_if_the_container_may_not_start_again() {
    for (restart, stage) in [("always", Stage::Done), ("no", Stage::Paused)] {
        let mut cluster = Cluster::new(1);
        cluster.advance(15_000);
        for image in ["app:1", "app:2"] {
            cluster.advance(10_000);
            cluster.up(0, json!({"web": service(json!({"image": image, "restart": restart}))}));
        }
        cluster.advance(2_000);
        cluster.power_off(0);
        cluster.boot(0);
        cluster.advance(60_000);
        let state = cluster.view(0).base.state;
        let stages = Vec::from_iter(state.services().iter().map(|(_, it)| it.rollout.stage));
        assert_eq!(stages, [stage], "{}", cluster.describe());
    }
}

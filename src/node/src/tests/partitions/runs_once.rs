//! Services that never run twice although their file does not ask for that. After each event, the cluster checks how many
//! containers run.

use fizz_cluster::state::EncodingVersion;
use serde_json::{Value, json};

use super::{cluster::Cluster, others};
use crate::{DeployRequest, NodeInventory, Request, Response, ServiceVerb};

const NOWHERE: [usize; 0] = [];

fn upgraded_cluster(node_count: usize) -> Cluster {
    let mut cluster = Cluster::on_day(node_count, 20_000);
    for node in 0..node_count {
        cluster.upgrade(node, EncodingVersion::NEWEST);
    }
    cluster.advance(15_000);
    cluster
}

/// A cluster that runs one container of these services, and the index of its node.
fn cluster_with(node_count: usize, services: Value) -> (Cluster, usize) {
    let mut cluster = upgraded_cluster(node_count);
    for node in 0..node_count {
        let network_mounts = ["/nas".to_owned()].into();
        cluster.set_resources(node, NodeInventory { network_mounts, ..NodeInventory::default() });
    }
    cluster.up(0, services);
    cluster.advance(500);
    let [node] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
    cluster.advance(6_000);
    (cluster, node)
}

fn worker() -> Value {
    json!({"worker": {"image": "worker", "restart": "always"}})
}

fn shared_writer() -> Value {
    let volumes = json!([{"type": "bind", "source": "/nas/db", "target": "/d"}]);
    json!({"db": {"image": "db", "restart": "always", "expose": ["5432"], "volumes": volumes}})
}

/// A migration with this name, and a service without replicas that waits for it.
fn migration(name: &str) -> Value {
    let awaited = json!({name: {"condition": "service_completed_successfully", "required": true}});
    json!({
        name: {"image": name, "network_mode": "none"},
        "web": {"image": "web", "network_mode": "none", "depends_on": awaited, "scale": 0},
    })
}

fn schedule() -> Value {
    json!({"invoices": {"image": "invoices", "x-fizz": {"cron": {"schedule": "* * * * *"}}}})
}

/// Advances the time to this many milliseconds after the next full minute.
fn advance_into_next_minute(cluster: &mut Cluster, millis: u64) {
    cluster.advance(60_000 - cluster.wall().0 % 60_000 + millis);
}

/// Completes the run of the next minute, and returns the nodes that had one.
fn next_run(cluster: &mut Cluster) -> Vec<usize> {
    advance_into_next_minute(cluster, 20_000);
    let nodes = cluster.running();
    nodes.iter().for_each(|node| cluster.complete_containers(*node));
    nodes
}

#[test]
fn a_writer_and_a_migration_stay_on_a_silent_node_until_it_is_removed() {
    for services in [shared_writer(), migration("migrate")] {
        let (mut cluster, node) = cluster_with(3, services);
        let other = others(3, node)[0];
        cluster.restart_daemon(node, 300_000);
        cluster.advance(20_000);
        cluster.partition(&[node]);
        cluster.advance(300_000);
        assert_eq!((cluster.running(), cluster.start_count()), (vec![node], 1));
        let reason = cluster.stuck_reasons(other);
        assert!(reason.contains(&format!("run `fizz node rm n{node}`")), "{reason}");

        cluster.power_off(node);
        cluster.remove_node(other, node);
        cluster.advance(1_000);
        let [new_node] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
        assert_ne!(new_node, node);
    }
}

#[test]
fn another_migration_does_not_start_beside_one_on_a_silent_node() {
    let (mut cluster, node) = cluster_with(3, migration("migrate"));
    let other = others(3, node)[0];
    cluster.partition(&[node]);
    cluster.advance(20_000);
    cluster.up(other, migration("schema"));
    cluster.advance(120_000);
    assert_eq!(cluster.start_count(), 1, "{}", cluster.describe());
}

#[test]
fn a_drain_and_an_update_stop_the_old_container_first_and_take_no_time() {
    let mut starts_first = shared_writer();
    starts_first["db"]["deploy"] = json!({"update_config": {"order": "start-first"}});
    for mut services in [worker(), shared_writer(), starts_first] {
        let (mut cluster, node) = cluster_with(3, services.clone());
        cluster.drain(node);
        cluster.advance(500);
        let [new_node] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
        assert_ne!(new_node, node);

        cluster.advance(10_000);
        services.as_object_mut().unwrap().values_mut().for_each(|it| it["image"] = json!("new"));
        cluster.up(0, services);
        cluster.advance(500);
        assert_eq!((cluster.running().len(), cluster.start_count()), (1, 3));
    }
}

#[test]
fn a_worker_stops_on_the_minority_before_the_majority_takes_it_over() {
    let (mut cluster, node) = cluster_with(3, worker());
    cluster.partition(&[node]);
    cluster.advance(20_000);
    assert_eq!(cluster.running(), NOWHERE);
    assert!(cluster.stuck_reasons(node).starts_with("waits for a majority"));
    cluster.advance(25_000);
    let [new_node] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
    assert_ne!(new_node, node);

    // Neither an update nor the old node's return waits for that node again.
    cluster.up(new_node, json!({"worker": {"image": "worker:2", "restart": "always"}}));
    cluster.advance(500);
    assert_eq!((cluster.running(), cluster.start_count()), (vec![new_node], 3));
    cluster.heal();
    cluster.advance(30_000);
    assert_eq!((cluster.running(), cluster.container_count()), (vec![new_node], 1));
}

#[test]
fn a_worker_stays_on_half_of_the_nodes_and_on_the_only_node_that_may_run_it() {
    let mut pinned = worker();
    pinned["worker"]["x-fizz"] = json!({"placement": {"nodes": ["n1"]}});
    for (node_count, mut services) in [(2, worker()), (4, worker()), (3, pinned)] {
        let (mut cluster, node) = cluster_with(node_count, services.clone());
        let side = [node, (node + 1) % node_count];
        cluster.partition(&side[..node_count / 2]);
        cluster.advance(300_000);
        assert_eq!((cluster.running(), cluster.start_count()), (vec![node], 1), "{node_count}");

        services["worker"]["image"] = json!("worker:2");
        cluster.up(node, services);
        cluster.advance(500);
        assert_eq!((cluster.running(), cluster.start_count()), (vec![node], 2), "{node_count}");
    }
}

#[test]
fn a_worker_does_not_fail_over_from_a_runtime_that_does_not_respond() {
    let (mut cluster, node) = cluster_with(3, worker());
    cluster.lose_runtime(node);
    cluster.advance(300_000);
    assert_eq!((cluster.running(), cluster.start_count()), (vec![node], 1));
}

#[test]
fn a_service_with_clients_fails_over_at_once() {
    let client = |keys: Value| {
        let mut client = json!({"image": "client", "scale": 0, "network_mode": "none"});
        client.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
        json!({"api": {"image": "api"}, "client": client})
    };
    for services in [
        json!({"api": {"image": "api", "expose": ["80"]}}),
        json!({"api": {"image": "api", "x-fizz": {"partition": "available"}}}),
        client(json!({"depends_on": {"api": {"condition": "service_started", "required": true}}})),
        client(json!({"environment": {"URL": "http://api/v1"}})),
        client(json!({"environment": {"API_HOST": "api"}})),
    ] {
        let (mut cluster, node) = cluster_with(3, services.clone());
        cluster.set_running_max(2);
        cluster.partition(&[node]);
        cluster.advance(8_000);
        assert_eq!(cluster.running().len(), 2, "{services}");
    }
}

#[test]
fn each_tick_runs_once_whenever_a_partition_begins() {
    for cut_off in 0..3 {
        for before_tick in [30_000, 3_000, 500, 1] {
            let mut cluster = upgraded_cluster(3);
            cluster.up(0, schedule());
            advance_into_next_minute(&mut cluster, 1_000);
            cluster.complete_containers(cluster.running()[0]);
            cluster.advance(59_000 - before_tick);
            cluster.partition(&[cut_off]);
            for _ in 0..5 {
                let nodes = next_run(&mut cluster);
                assert!(nodes.len() == 1 && nodes != [cut_off], "{}", cluster.describe());
            }
            cluster.heal();
            cluster.advance(30_000);
            assert_eq!(cluster.start_count(), 6, "{}", cluster.describe());
        }
    }
}

#[test]
fn in_a_cluster_of_two_a_schedule_stays_with_its_last_run() {
    let mut cluster = upgraded_cluster(2);
    cluster.up(0, schedule());
    let last = next_run(&mut cluster);
    cluster.advance(5_000);
    cluster.partition(&[0]);
    for _ in 0..5 {
        assert_eq!(next_run(&mut cluster), last, "{}", cluster.describe());
    }
}

#[test]
fn the_survivor_of_two_runs_what_is_deployed_after_the_other_has_died() {
    for services in [worker(), migration("migrate")] {
        let mut cluster = upgraded_cluster(2);
        cluster.power_off(1);
        cluster.advance(20_000);
        cluster.up(0, services);
        cluster.advance(500);
        assert_eq!(cluster.running(), [0], "{}", cluster.describe());
    }
}

#[test]
fn a_worker_waits_for_a_node_that_was_removed_while_it_ran() {
    let (mut cluster, node) = cluster_with(3, worker());
    let id = cluster.view(node).me;
    let removal = Request::RemoveNode { node: id, force: true, rotation: None };
    cluster.request(others(3, node)[0], removal);
    cluster.advance(40_000);
    let [new_node] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
    assert_ne!(new_node, node);
}

#[test]
fn a_node_that_boots_without_a_majority_starts_only_what_it_had() {
    let mut cluster = upgraded_cluster(3);
    cluster.set_running_max(6);
    cluster.up(0, json!({"web": {"image": "web", "restart": "always", "scale": 3}}));
    cluster.advance(10_000);
    assert_eq!(cluster.running(), [0, 1, 2]);
    (0..3).for_each(|node| cluster.power_off(node));
    cluster.boot(0);
    cluster.advance(120_000);
    assert_eq!(cluster.running(), [0]);
    assert!(cluster.stuck_reasons(0).contains("run `fizz -p shop start web`"));

    cluster.request(0, Request::Services("shop".parse().unwrap(), vec![], ServiceVerb::Start));
    cluster.advance(1_000);
    assert_eq!(cluster.running(), [0, 0, 0]);
}

#[test]
fn the_plan_and_the_explanation_say_what_runs_once() {
    let mut cluster = upgraded_cluster(2);
    cluster.set_running_max(2);
    let mut services = worker();
    services["web"] = json!({"image": "web", "expose": ["80"], "command": ["celery", "worker"]});
    let model = json!({"name": "shop", "services": services});
    let request = DeployRequest { model, ..DeployRequest::default() };
    let Response::Planned(plan) = cluster.response(0, Request::Deploy(Box::new(request))) else {
        panic!("no plan")
    };
    assert_eq!(plan.runs_once.iter().map(ToString::to_string).collect::<Vec<_>>(), ["worker"]);

    let key = cluster.view(0).state.services().iter().last().unwrap().0.clone();
    let Response::Explained(explanation) = cluster.response(0, Request::Explain(key)) else {
        panic!("no explanation")
    };
    let expected = "It never runs twice, because it has one replica, and nothing connects to it. To allow that, set \
                    `x-fizz.partition: available`.";
    assert!(explanation.nature.iter().any(|it| it == expected), "{:?}", explanation.nature);
}

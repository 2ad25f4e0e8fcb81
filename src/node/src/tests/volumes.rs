//! The volumes that a node advertises.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::{Change, ClusterState, NodeRecord, WriterId};
use fizz_model::{NodeId, NodeState, WallTime};
use serde_json::json;

use super::harness::Harness;
use crate::{Event, NodeInventory, Request, host::advertised_inventory::paths_and_images};

fn names(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn advertised(harness: &Harness) -> BTreeSet<String> {
    let view = harness.view();
    view.state.nodes().get(&view.me).unwrap().local_resources.clone()
}

fn set_volumes(harness: &mut Harness, project_volumes: &[&str], external_volumes: &[&str]) {
    harness.deliver(Event::NodeInventory(NodeInventory {
        project_volumes: names(project_volumes),
        external_volumes: names(external_volumes),
        ..NodeInventory::default()
    }));
}

#[test]
fn volumes_of_deployments_are_published_and_others_only_if_a_project_uses_them() {
    let mut harness = Harness::new();
    set_volumes(&mut harness, &["shop_data"], &["old", "private"]);
    assert_eq!(advertised(&harness), names(&["shop_data"]));
    let external = json!({"data": {"name": "old", "external": true}});
    let web = json!({"web": {"image": "web"}});
    harness.deploy(web.clone(), |request| request.model["volumes"] = external).unwrap();
    assert_eq!(advertised(&harness), names(&["old", "shop_data"]));
    harness.down();
    assert_eq!(advertised(&harness), names(&["shop_data"]));
}

#[test]
fn a_removed_volume_is_no_longer_published() {
    let mut harness = Harness::new();
    set_volumes(&mut harness, &["shop_data", "shop_cache"], &[]);
    harness.request(Request::VolumeRemoved("shop_cache".to_owned())).unwrap();
    assert_eq!(advertised(&harness), names(&["shop_data"]));
    set_volumes(&mut harness, &[], &[]);
    assert_eq!(advertised(&harness), names(&[]));
}

#[test]
fn a_restarted_daemon_keeps_its_volumes_until_the_first_list() {
    let mut harness = Harness::new();
    set_volumes(&mut harness, &["shop_data"], &[]);
    harness.restart_daemon();
    assert_eq!(advertised(&harness), names(&["shop_data"]));
    set_volumes(&mut harness, &[], &[]);
    assert_eq!(advertised(&harness), names(&[]));
}

#[test]
fn the_last_container_of_a_project_stays_until_its_volumes_are_removed() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web", "deploy": {"replicas": 2}}}));
    harness.fail_teardowns(true);
    harness.down();
    assert_eq!(harness.running().len(), 0);
    assert_eq!(
        harness.view().state.containers().count(),
        1,
        "other nodes would consider the removal as finished"
    );
    harness.fail_teardowns(false);
    harness.advance(2_000);
    let view = harness.view();
    assert_eq!((view.state.containers().count(), view.state.deployments().iter().count()), (0, 0));
}

#[test]
fn a_path_published_by_an_earlier_version_is_normalised() {
    let me = NodeId(7);
    let mut state = ClusterState::new(WriterId(1));
    let record = NodeRecord {
        local_resources: names(&["data", "/srv//db/."]),
        ..NodeRecord::without_machine_facts("here".parse().unwrap(), NodeState::Alive, WallTime(0))
    };
    let _update = state.write_change(Change::Node(me, Some(Arc::new(record))), WallTime(0));
    assert_eq!(paths_and_images(me, &state), names(&["/srv//db/.", "/srv/db"]));
}

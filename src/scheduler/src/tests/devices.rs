//! Devices and generic resources in placement, and the choice of a container's devices.

use fizz_model::{
    Device, NVIDIA_GPU,
    spec::{NetworkSpec, ServiceExtension},
};
use serde_json::{Value, json};

use super::harness::{Harness, project};
use crate::{DeviceHolder, DeviceHolderRelation, NodeDevices, Schedulability, select_devices};

fn gpus(count: usize) -> NodeDevices {
    let gpu = |index: usize| Device {
        kind: NVIDIA_GPU.into(),
        name: index.to_string(),
        aliases: vec![format!("GPU-{index}")],
    };
    NodeDevices { devices: (0..count).map(gpu).collect(), ..NodeDevices::default() }
}

/// A cluster whose nodes have these numbers of GPUs.
fn cluster(counts: &[usize], services: &Value) -> Harness {
    let mut harness = Harness::with_nodes(counts.len() as u128).with_services(services);
    for (id, count) in (1..).zip(counts) {
        harness.node(id).local_resources.extend(gpus(*count).to_resources());
    }
    harness
}

fn service(replicas: u32, count: i64) -> Value {
    json!({"gpus": [{"driver": "nvidia", "count": count}], "deploy": {"replicas": replicas}})
}

fn counts(harness: &Harness) -> Vec<usize> {
    harness.nodes.keys().map(|id| harness.container_count(id.0)).collect()
}

#[test]
fn published_devices_round_trip() {
    let node = NodeDevices { generic: [("a=b".to_owned(), 3)].into(), ..gpus(2) };
    let resources = node.to_resources().chain(["data".to_owned(), "/device/a=b".to_owned()]);
    assert_eq!(NodeDevices::from_resources(&resources.collect()), node);
}

#[test]
fn an_engine_network_is_advertised_as_before_and_is_no_device() {
    let node = NodeDevices { engine_networks: ["proxy".to_owned()].into(), ..gpus(1) };
    let resources: Vec<String> = node.to_resources().collect();
    assert_eq!(resources, ["device/nvidia.com/gpu=0,GPU-0", "device/fizz.internal/network=proxy"]);
    assert!(resources.iter().all(|resource| NodeDevices::is_resource(resource)));
    assert_eq!(NodeDevices::from_resources(&resources.into_iter().collect()), node);
}

#[test]
fn in_the_mesh_a_replica_runs_only_where_its_engine_network_is() {
    let services = json!({"web": {"deploy": {"replicas": 2}}});
    let mut harness = cluster(&[0, 0], &services);
    harness.node(2).local_resources.insert("device/fizz.internal/network=edge".to_owned());
    let mut project = project(&services, &json!({}));
    let network = NetworkSpec { name: "edge".to_owned(), ..NetworkSpec::default() };
    project.networks.insert("proxy".to_owned(), network);
    let engine_networks = ["proxy".to_owned()].into();
    let extension = ServiceExtension { engine_networks, ..ServiceExtension::default() };
    let rules = harness.service("web").rules.clone();
    assert_eq!(rules.clone().with_extension(&extension, &project, false), rules);
    harness.service("web").rules = rules.with_extension(&extension, &project, true);
    assert_eq!(harness.nodes_of("web"), [2, 2]);
    assert_eq!(harness.rejections("web", 1), "its Docker has no network `edge`");
}

#[test]
fn a_replica_runs_only_where_a_device_is_left_for_it() {
    let mut harness = cluster(&[2, 0, 1], &json!({"web": service(4, 1)}));
    assert_eq!((harness.settle(), counts(&harness)), (1, vec![2, 0, 1]));
    assert_eq!(harness.rejections("web", 1), "1 nvidia gpu requested, 0 free of 2");
    assert_eq!(harness.rejections("web", 2), "it has no nvidia gpu");
    let mut harness = cluster(&[5, 1], &json!({"web": service(3, 2)}));
    assert_eq!((harness.settle(), counts(&harness)), (1, vec![2, 0]));
}

#[test]
fn an_update_needs_no_spare_device() {
    let mut harness = cluster(&[2, 0], &json!({"web": service(2, 1)}));
    harness.settle();
    harness.service("web").containers.iter_mut().for_each(|container| container.is_current = false);
    assert_eq!(harness.nodes_of("web"), [1, 1]);
}

#[test]
fn services_share_devices_only_where_none_is_unused() {
    let services = json!({"a": service(1, 1), "b": service(3, 1), "c": service(1, 1)});
    let mut harness = cluster(&[1, 1, 3, 0], &services);
    assert_eq!((harness.settle(), counts(&harness)), (0, vec![1, 1, 3, 0]));
    let services = json!({"a": service(1, 1), "b": service(1, 1), "c": service(2, -1)});
    let mut harness = cluster(&[0, 1], &services);
    assert_eq!((harness.settle(), counts(&harness)), (0, vec![0, 4]));
}

#[test]
fn on_one_machine_no_replica_waits_and_running_ones_stay_when_a_node_joins() {
    let mut harness = cluster(&[1], &json!({"web": service(3, 1)}));
    assert_eq!(harness.settle(), 0);
    let joined = super::harness::node(2);
    harness.nodes.insert(joined.id, joined);
    assert_eq!(harness.nodes_of("web"), [1, 1, 1]);
}

#[test]
fn devices_that_no_allowed_node_has_are_left_to_the_runtime() {
    assert_eq!(cluster(&[0, 0], &json!({"web": service(4, 1)})).settle(), 0);
    let mut pinned = service(2, 1);
    pinned["x-fizz"] = json!({"placement": {"nodes": ["n2"]}});
    assert_eq!(cluster(&[2, 0], &json!({"web": pinned})).nodes_of("web"), [2, 2]);
}

#[test]
fn a_service_waits_for_the_dead_node_that_has_its_devices() {
    let mut harness = cluster(&[1, 0], &json!({"web": service(1, -1)}));
    harness.node(1).schedulability = Schedulability::Dead;
    assert_eq!(harness.settle(), 1);
}

#[test]
fn named_devices_and_global_services_select_the_nodes_that_have_them() {
    let services = json!({
        "by-id": {"gpus": [{"device_ids": ["GPU-1"]}], "deploy": {"replicas": 2}},
        "by-cdi-name": {"devices": [{"source": "nvidia.com/gpu=1"}]},
        "exporter": {"gpus": [{"count": -1}], "deploy": {"mode": "global"}},
    });
    let harness = cluster(&[1, 0, 2], &services);
    assert_eq!(harness.nodes_of("by-id"), [3, 3]);
    assert_eq!(harness.rejections("by-id", 1), "it has no gpu GPU-1");
    assert_eq!(harness.nodes_of("by-cdi-name"), [3]);
    assert_eq!(harness.nodes_of("exporter"), [1, 3]);
    assert!(harness.place("exporter").unplaced.is_empty());
}

#[test]
fn colocated_services_move_to_the_devices_that_one_of_them_starts_to_need() {
    let mut harness = cluster(&[0, 0], &json!({"a": {}, "b": {}}));
    harness.settle_as(true);
    let other = if harness.container_count(1) == 0 { 1 } else { 2 };
    harness.node(other).local_resources.extend(gpus(1).to_resources());
    harness.deploy(&json!({"b": service(1, 1)}), &json!({}));
    assert_eq!((harness.settle_as(true), harness.container_count(other)), (0, 2));
}

#[test]
fn generic_resources_are_never_shared() {
    let reserving = |replicas: u32, value: u32| {
        let generic = json!([{"discrete_resource_spec": {"kind": "licence", "value": value}}]);
        let resources = json!({"reservations": {"generic_resources": generic}});
        json!({"deploy": {"replicas": replicas, "resources": resources}})
    };
    let services = json!({"a": reserving(1, 2), "b": reserving(2, 1)});
    assert_eq!(cluster(&[0], &services).settle(), 0, "no node lists the kind");
    for (colocated, nodes) in [(false, 1), (false, 2), (true, 2)] {
        let mut harness = cluster(&vec![0; nodes], &services);
        harness.node(1).local_resources.insert("generic/licence=3".to_owned());
        assert_ne!(harness.settle_as(colocated), 0);
        if !colocated {
            assert_eq!(harness.container_count(1), 2);
            assert_eq!(
                harness.rejections("b", 1),
                "1 generic resource licence requested, 0 free of 3"
            );
        }
    }
}

#[test]
fn a_container_avoids_its_siblings_devices_and_keeps_those_of_its_predecessor() {
    use DeviceHolderRelation::{Predecessor, Sibling, Unrelated};
    let node = gpus(3);
    let select = |count: i64, containers: &[(DeviceHolderRelation, bool, usize)]| {
        let project = project(&json!({"web": service(1, count)}), &json!({}));
        let spec = project.services.values().next().unwrap();
        let container =
            |(relation, is_active, index): &(DeviceHolderRelation, bool, usize)| DeviceHolder {
                relation: *relation,
                is_active: *is_active,
                devices: vec![node.devices[*index].qualified_name()],
            };
        let containers: Vec<_> = containers.iter().map(container).collect();
        let request = &spec.container.resources.device_requests[0];
        let selected = select_devices(request, &node.devices, &containers)?;
        Some(selected.iter().map(|device| device.name.as_str()).collect::<String>())
    };
    assert_eq!(select(1, &[(Sibling, true, 0), (Unrelated, true, 1)]).unwrap(), "2");
    assert_eq!(select(2, &[(Sibling, true, 0), (Unrelated, true, 1)]).unwrap(), "21");
    assert_eq!(select(1, &[(Predecessor, true, 1), (Unrelated, true, 1)]).unwrap(), "1");
    let all_taken = [(Sibling, true, 0), (Sibling, false, 1), (Sibling, true, 2)];
    assert_eq!(select(1, &all_taken).unwrap(), "1", "a job that has ended");
    assert_eq!(select(-1, &[]).unwrap(), "012");
    assert_eq!((select(4, &[]), select(0, &[])), (None, None));
}

//! Each placement rule by itself.

use fizz_model::NodeId;
use serde_json::{Value, json};

use super::harness::{GIB, Harness, node, project};
use crate::{Placement, PlacementRules, RuntimeAvailability, Schedulability};

/// The nodes on which a global service with this placement runs.
fn eligible_nodes(harness: &Harness, placement: &Value) -> Vec<u128> {
    let mut harness = harness.clone();
    let mut service = json!({"deploy": {"mode": "global"}});
    service["deploy"]["placement"] = placement["deploy"].clone();
    service["x-fizz"] = json!({"placement": placement["x"]});
    if let Some(platform) = placement.get("platform") {
        service["platform"] = platform.clone();
    }
    harness.deploy(&json!({"web": service}), &json!({}));
    harness.nodes_of("web")
}

/// Four nodes, of which three have a zone.
fn cluster_with_zones() -> Harness {
    let mut harness = Harness::with_nodes(4);
    for (node, zone) in [(1, "a"), (2, "a"), (3, "b")] {
        harness.node(node).labels = [("zone".to_owned(), zone.to_owned())].into();
    }
    harness.node(3).architecture = "aarch64".to_owned();
    harness
}

#[test]
fn constraints_work_as_in_docker() {
    let id = NodeId(3).to_string();
    for (constraint, nodes) in [
        ("node.labels.zone == a", vec![1, 2]),
        ("node.labels.zone == A", vec![1, 2]),
        ("node.labels.zone != a", vec![3, 4]),
        ("engine.labels.zone == b", vec![3]),
        ("node.hostname == N4", vec![4]),
        ("node.hostname != n4", vec![1, 2, 3]),
        (&format!("node.id == {id}"), vec![3]),
        ("node.role == manager", vec![1, 2, 3, 4]),
        ("node.role == worker", vec![1, 2, 3, 4]),
        ("node.role != manager", vec![]),
        ("node.platform.os == linux", vec![1, 2, 3, 4]),
        ("node.platform.os == windows", vec![]),
        ("node.platform.arch == amd64", vec![1, 2, 4]),
        ("node.platform.arch == x86_64", vec![1, 2, 4]),
        ("node.platform.arch != arm64", vec![1, 2, 4]),
        ("node.ip == 10.0.0.1", vec![]),
        ("node.ip != 10.0.0.1", vec![]),
    ] {
        let rule = json!({"deploy": {"constraints": [constraint]}});
        assert_eq!(eligible_nodes(&cluster_with_zones(), &rule), nodes, "{constraint}");
    }
    let constraints = ["node.labels.zone == a", "node.hostname != n1"];
    assert_eq!(
        eligible_nodes(&cluster_with_zones(), &json!({"deploy": {"constraints": constraints}})),
        [2]
    );
}

#[test]
fn labels_names_and_platforms_choose_nodes() {
    for (rule, nodes) in [
        (json!({"x": {"labels": {"zone": "a"}}}), vec![1, 2]),
        (json!({"x": {"nodes": ["n4", "n2"]}}), vec![2, 4]),
        (json!({"platform": "linux/arm64/v8"}), vec![3]),
        (json!({"platform": "linux/amd64"}), vec![1, 2, 4]),
        (json!({"platform": "linux/arm/v7"}), vec![3]),
        (json!({"platform": "amd64"}), vec![1, 2, 4]),
        (json!({"platform": "linux"}), vec![1, 2, 3, 4]),
        (json!({"platform": "windows/amd64"}), vec![]),
    ] {
        assert_eq!(eligible_nodes(&cluster_with_zones(), &rule), nodes, "{rule}");
    }
}

#[test]
fn a_node_without_a_runtime_gets_nothing() {
    let mut harness = cluster_with_zones();
    harness.node(1).runtime = RuntimeAvailability::None;
    harness.node(2).runtime = RuntimeAvailability::Unavailable;
    assert_eq!(eligible_nodes(&harness, &json!({})), [3, 4]);
    harness.deploy(&json!({"web": {}}), &json!({}));
    assert_eq!(harness.rejections("web", 1), "it has no container runtime (runtime.kind: none)");
    assert_eq!(harness.rejections("web", 2), "its container runtime is not responding");
}

#[test]
fn replicas_are_spread_over_the_values_of_a_label_then_of_the_next() {
    let mut harness = Harness::with_nodes(6);
    for (id, zone, rack) in
        [(1, "a", "1"), (2, "a", "1"), (3, "a", "1"), (4, "a", "2"), (5, "b", "1")]
    {
        let label = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        harness.node(id).labels = [label("zone", zone), label("rack", rack)].into();
    }
    let spread = json!([{"spread": "node.labels.zone"}, {"spread": "node.labels.rack"}]);
    let placement = json!({"replicas": 12, "placement": {"preferences": spread}});
    harness.deploy(&json!({"web": {"deploy": placement}}), &json!({}));
    let nodes = harness.nodes_of("web");
    let count_on = |ids: &[u128]| nodes.iter().filter(|id| ids.contains(id)).count();
    // Nodes without the label are one more value of it.
    assert_eq!([count_on(&[1, 2, 3, 4]), count_on(&[5]), count_on(&[6])], [4, 4, 4]);
    assert_eq!([count_on(&[1, 2, 3]), count_on(&[4])], [2, 2]);
}

#[test]
fn max_replicas_per_node_is_respected() {
    let placement = json!({"replicas": 5, "placement": {"max_replicas_per_node": 2}});
    let harness = Harness::with_nodes(2).with_services(&json!({"web": {"deploy": placement}}));
    let Placement { assignments, unplaced } = harness.place("web");
    assert_eq!((assignments.len(), unplaced.len()), (4, 1));
    assert_eq!(unplaced[0].rejections.len(), 2);
    assert_eq!(
        harness.rejections("web", 1),
        "it already has 2 replicas, which is the limit per node"
    );
}

#[test]
fn affinity_and_anti_affinity_are_respected() {
    let near = json!({"placement": {"affinity": ["db"]}});
    let away = json!({"placement": {"anti_affinity": ["db"]}});
    let services = json!({
        "db": {}, "near": {"deploy": {"replicas": 3}, "x-fizz": near},
        "away": {"deploy": {"replicas": 4}, "x-fizz": away},
    });
    let mut harness = Harness::with_nodes(3).with_services(&services);
    assert_eq!(harness.place("near").unplaced.len(), 3);
    assert_eq!(harness.rejections("near", 1), "it does not run db, which is required by affinity");
    harness.settle();
    harness.settle();
    let db = harness.nodes_of("db")[0];
    assert_eq!(harness.nodes_of("near"), [db; 3]);
    let away = harness.nodes_of("away");
    assert!(away.len() == 4 && !away.contains(&db));
    assert_eq!(harness.rejections("away", db), "it runs db, which is ruled out by anti-affinity");
    // A service that others have an anti-affinity for does not wait for them. They move.
    harness.node(db).schedulability = Schedulability::Dead;
    assert_eq!(harness.settle(), 0);
    let db = harness.nodes_of("db")[0];
    assert!(away.contains(&db));
    assert_eq!(harness.nodes_of("away").len(), 4);
    assert!(!harness.nodes_of("away").contains(&db));
    // It prefers a node without them.
    harness.nodes.insert(NodeId(4), node(4));
    harness.node(db).schedulability = Schedulability::Dead;
    harness.settle();
    assert_eq!(harness.nodes_of("db"), [4]);
}

#[test]
fn mutual_affinity_places_services_around_the_first() {
    let affinity_for = |service: &str| json!({"x-fizz": {"placement": {"affinity": [service]}}});
    let services = json!({"a": affinity_for("b"), "b": affinity_for("c"), "c": affinity_for("a"), "d": affinity_for("c")});
    let mut harness = Harness::with_nodes(5).with_services(&services);
    assert_eq!(harness.settle(), 0);
    let nodes: Vec<_> = harness.assignments().into_values().collect();
    assert_eq!(nodes, [nodes[0]; 4]);
}

#[test]
fn anti_affinity_to_itself_limits_a_service_to_one_replica_per_node() {
    let away = json!({"placement": {"anti_affinity": ["web"]}});
    let harness = Harness::with_nodes(2)
        .with_services(&json!({"web": {"deploy": {"replicas": 3}, "x-fizz": away}}));
    assert_eq!(harness.place("web").unplaced.len(), 1);
    assert_eq!(
        harness.rejections("web", 1),
        "it already has a replica, and the limit is 1 per node"
    );
}

#[test]
fn a_slot_waits_until_its_reservation_fits() {
    let resources = json!({
        "reservations": {"memory": "512m", "cpus": "1.5"}, "limits": {"memory": "100g"},
    });
    let services = json!({"web": {"deploy": {"replicas": 4, "resources": resources}}});
    let mut harness = Harness::with_nodes(2).with_services(&services);
    harness.node(1).memory_bytes = 2 * GIB;
    harness.node(2).memory_bytes = 900 << 20;
    assert_eq!(harness.settle(), 1);
    assert_eq!((harness.container_count(1), harness.container_count(2)), (2, 1));
    let rejection = "1.5 CPUs requested, 1 free of 4";
    assert_eq!(harness.rejections("web", 1), rejection);
    assert_eq!(
        harness.rejections("web", 2),
        "512 MiB of memory requested, 388 MiB free of 900 MiB"
    );
    assert_eq!(harness.usage.reserved(NodeId(1)), (3000, 1 << 30));
    harness.nodes.insert(NodeId(3), node(3));
    assert_eq!(harness.settle(), 0);
}

#[test]
fn a_host_port_is_used_once_per_node() {
    let port = |ip: &str, port: &str, protocol: &str| json!([{"target": 80, "published": port, "protocol": protocol, "host_ip": ip}]);
    let mut harness = Harness::with_nodes(2).with_services(&json!({
        "a": {"ports": port("", "80", "tcp"), "deploy": {"replicas": 3}},
        "b": {"ports": port("10.0.0.1", "80", "tcp")},
        "c": {"ports": port("", "80", "udp")},
        "d": {"ports": port("", "8000-8009", "tcp"), "deploy": {"replicas": 3}},
        "e": {"ports": port("10.0.0.1", "90", "tcp"), "deploy": {"replicas": 2}},
        "f": {"ports": port("10.0.0.2", "90", "tcp"), "deploy": {"replicas": 2}},
        "g": {"ports": port("0.0.0.0", "91", "tcp"), "deploy": {"replicas": 2}},
        "h": {"ports": port("::", "91", "tcp"), "deploy": {"replicas": 2}},
    }));
    // The third replica of `a`, and `b`, remain unplaced.
    assert_eq!(harness.settle(), 2);
    let a = harness.place("a").assignments[0].node.0;
    assert_eq!(harness.rejections("b", a), "host port 80 is taken by shop-a-1");
    assert_eq!(harness.place("f").assignments.len(), 2);
    assert_eq!(harness.place("h").assignments.len(), 2, "each family has its own port");
}

#[test]
fn a_port_published_by_all_nodes_conflicts_with_no_container() {
    let port = |port: &str, mode: &str| json!({"target": 80, "published": port, "mode": mode});
    let ports = json!([port("80", "ingress"), port("81", "host")]);
    let bridge_service = json!({"ports": ports, "network_mode": "bridge"});
    let project = project(&json!({"a": {"ports": ports}, "b": bridge_service}), &json!({}));
    let claimed_ports = |name: &str, uses_mesh: bool| -> Vec<u16> {
        let spec = &project.services[&name.parse().unwrap()];
        let rules = PlacementRules::from_spec(spec, &project);
        let rules = if uses_mesh { rules.with_overlay(spec) } else { rules };
        rules.resource_claim().ports.iter().map(|port| port.port).collect()
    };
    assert_eq!((claimed_ports("a", false), claimed_ports("a", true)), (vec![80, 81], vec![81]));
    assert_eq!(claimed_ports("b", true), [80, 81], "its runtime publishes them");
}

#[test]
fn a_service_stays_with_its_volume() {
    let volume = |partition: Value| {
        let mount = json!([{"type": "volume", "source": "data", "target": "/data"}]);
        json!({"db": {"volumes": mount, "x-fizz": partition}})
    };
    let volumes = json!({"data": {"name": "shop_data"}});
    let mut harness = Harness::with_nodes(4);
    harness.node(3).local_resources = ["shop_data".to_owned()].into();
    harness.deploy(&volume(json!({})), &volumes);
    assert_eq!(harness.nodes_of("db"), [3]);
    assert_eq!(harness.rejections("db", 1), "its volume shop_data is on n3");
    harness.settle();
    harness.node(3).schedulability = Schedulability::Dead;
    assert!(harness.place("db").assignments.is_empty());
    assert_eq!(harness.rejections("db", 1), "its volume shop_data is on n3, which is dead");
    harness.deploy(&volume(json!({"partition": "available"})), &volumes);
    assert_ne!(harness.nodes_of("db"), [3]);
    assert_eq!(harness.place("db").assignments.len(), 1);
    let nfs = json!({"data": {"name": "shop_data", "driver_opts": {"type": "nfs"}}});
    harness.deploy(&volume(json!({})), &nfs);
    assert_eq!(harness.place("db").assignments.len(), 1);
}

#[test]
fn a_service_is_placed_with_its_existing_volume() {
    let mount = json!([{"type": "volume", "source": "data", "target": "/data"}]);
    let volumes = json!({"data": {"name": "old", "external": true}});
    let mut harness = Harness::with_nodes(4);
    harness.deploy(&json!({"db": {"volumes": mount}}), &volumes);
    assert_eq!(harness.rejections("db", 1), "", "a volume that no node advertises rejects no node");
    harness.node(3).local_resources = ["old".to_owned()].into();
    assert_eq!(harness.nodes_of("db"), [3]);
    assert_eq!(harness.rejections("db", 1), "its volume old is on n3");
}

#[test]
fn a_global_service_has_a_volume_on_each_node() {
    let mut harness = Harness::with_nodes(3);
    harness.node(3).local_resources = ["shop_data".to_owned()].into();
    let mount = json!([{"type": "volume", "source": "data", "target": "/data"}]);
    let volumes = json!({"data": {"name": "shop_data"}});
    harness.deploy(&json!({"log": {"volumes": mount, "deploy": {"mode": "global"}}}), &volumes);
    assert_eq!(harness.nodes_of("log"), [1, 2, 3]);
}

#[test]
fn a_global_service_reports_the_nodes_where_it_cannot_run() {
    let resources = json!({"reservations": {"memory": "1g"}});
    let placement = json!({"constraints": ["node.hostname != n4"]});
    let deploy = json!({"mode": "global", "resources": resources, "placement": placement});
    let mut harness = Harness::with_nodes(4).with_services(&json!({"log": {"deploy": deploy}}));
    harness.node(2).memory_bytes = GIB / 2;
    harness.node(3).schedulability = Schedulability::Cordoned;
    let Placement { assignments, unplaced } = harness.place("log");
    assert_eq!(assignments.iter().map(|assignment| assignment.node.0).collect::<Vec<_>>(), [1]);
    assert_eq!(
        unplaced.iter().map(|unplaced| unplaced.node).collect::<Vec<_>>(),
        [Some(NodeId(2))]
    );
    assert_eq!(harness.rejections("log", 3), "cordoned");
    assert_eq!(
        harness.rejections("log", 4),
        "node.hostname is n4, but a constraint requires node.hostname != n4"
    );
    assert_eq!(harness.rejections("log", 1), "");
}

#[test]
fn an_explanation_names_every_reason() {
    let mut harness = cluster_with_zones();
    harness.node(3).schedulability = Schedulability::Draining;
    let placement = json!({"constraints": ["node.labels.zone == a"]});
    let x = json!({"placement": {"labels": {"disk": "ssd"}, "nodes": ["n1", "n4"]}});
    let web = json!({"deploy": {"placement": placement}, "x-fizz": x, "platform": "linux/amd64"});
    harness.deploy(&json!({"web": web}), &json!({}));
    assert_eq!(
        harness.rejections("web", 3),
        "it is linux/arm64, but platform linux/amd64 is required; \
         x-fizz.placement.nodes allows only n1, n4; \
         it has no label disk, but x-fizz.placement.labels requires ssd; \
         label zone is b, but a constraint requires node.labels.zone == a; draining"
    );
}

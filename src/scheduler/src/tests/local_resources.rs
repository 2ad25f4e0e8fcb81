//! Local resources that bind services to nodes.

use fizz_model::{ImageId, NodeId};
use serde_json::{Value, json};

use super::harness::{Harness, project};
use crate::{Schedulability, data_paths, local_image_key};

fn bind(source: &str, read_only: bool) -> Value {
    json!({"type": "bind", "source": source, "target": "/data", "read_only": read_only})
}

fn paths_of(service: &str, services: Value, volumes: Value) -> Vec<String> {
    let project = project(&services, &volumes);
    data_paths(&project.services[&service.parse().unwrap()], &project)
}

#[test]
fn a_written_path_binds_its_writers_and_readers_to_the_node() {
    let services = json!({
        "db": {"volumes": [bind("/srv/shop/db/", false), bind("/srv/shop/db.conf", true)]},
        "backup": {"volumes": [bind("/srv/shop", true)]},
        "web": {"volumes": [bind("/srv/shop/html", true)]},
        "agent": {"volumes": [bind("/srv/shop/html", false)], "deploy": {"mode": "global"}},
    });
    let paths = |service| paths_of(service, services.clone(), json!({}));
    assert_eq!(paths("db"), ["/srv/shop/db"]);
    assert_eq!(paths("backup"), ["/srv/shop/db"]);
    assert_eq!(paths("web"), <[&str; 0]>::default());
    assert_eq!(paths("agent"), <[&str; 0]>::default());
}

#[test]
fn different_spellings_of_a_path_are_one_resource() {
    let services = json!({
        "app": {"volumes": [bind("/srv/shop//data", false)]},
        "worker": {"volumes": [bind("/srv/./shop/data/files/", true)]},
    });
    for service in ["app", "worker"] {
        assert_eq!(paths_of(service, services.clone(), json!({})), ["/srv/shop/data"], "{service}");
    }
}

#[test]
fn system_paths_bind_no_service() {
    let system_paths =
        ["/", "/dev/ttyUSB0", "/etc/localtime", "/var/run/docker.sock", "/tmp", "/run/dbus/x"];
    for path in system_paths {
        let services = json!({"db": {"volumes": [bind(path, false)]}});
        assert_eq!(paths_of("db", services, json!({})), <[&str; 0]>::default(), "{path}");
    }
    for path in ["/run/shop", "/tmp/shop", "/library", "/etc/letsencrypt"] {
        let services = json!({"db": {"volumes": [bind(path, false)]}});
        assert_eq!(paths_of("db", services, json!({})), [path]);
    }
}

#[test]
fn a_volume_with_a_bind_option_counts_as_its_path() {
    for flags in ["bind", "rbind", "rw,bind"] {
        let volumes = json!({"data": {"name": "shop_data", "driver": "local",
        "driver_opts": {"type": "none", "o": flags, "device": "/srv/shop/data"}}});
        let mount = json!([{"type": "volume", "source": "data", "target": "/data"}]);
        let paths = paths_of("db", json!({"db": {"volumes": mount}}), volumes);
        assert_eq!(paths, ["/srv/shop/data"], "{flags}");
    }
}

#[test]
fn an_image_is_identified_by_its_id_unless_a_registry_has_it() {
    let id = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
    assert_eq!(local_image_key(&ImageId(id.into())).unwrap(), "image:0123456789abcdef");
    assert_eq!(local_image_key(&ImageId("redis@sha256:0123".into())), None);
}

#[test]
fn a_service_runs_where_its_data_is_and_stays_there() {
    let mut harness = Harness::with_nodes(4);
    harness.node(3).local_resources = ["/srv/db".to_owned()].into();
    harness.deploy(&json!({"db": {"volumes": [bind("/srv/db", false)]}}), &json!({}));
    assert_eq!(harness.nodes_of("db"), [3]);
    assert_eq!(harness.rejections("db", 1), "its data /srv/db is on n3");
    harness.settle();
    harness.node(3).schedulability = Schedulability::Draining;
    assert_eq!(harness.nodes_of("db"), [3]);
    harness.node(3).schedulability = Schedulability::Dead;
    assert!(harness.place("db").assignments.is_empty());
}

#[test]
fn a_built_image_is_required_only_where_a_container_starts() {
    let image = Some("image:1".to_owned());
    for mode in ["replicated", "global"] {
        let mut harness =
            Harness::with_nodes(3).with_services(&json!({"app": {"deploy": {"mode": mode}}}));
        harness.node(2).local_resources = ["image:1".to_owned()].into();
        let rules = harness.service("app").rules.clone().with_image(image.clone());
        harness.service("app").rules = rules;
        assert_eq!(harness.nodes_of("app"), [2], "{mode}");
        assert_eq!(harness.rejections("app", 1), "its built image is on n2");
        harness.settle();
        harness.node(2).local_resources.clear();
        harness.node(1).local_resources = ["image:1".to_owned()].into();
        assert!(harness.nodes_of("app").contains(&2), "{mode}: running containers need no image");
        harness.service("app").containers[0].is_current = false;
        assert_eq!(harness.nodes_of("app"), [1], "{mode}");
        let unplaced_nodes: Vec<_> =
            harness.place("app").unplaced.iter().map(|slot| slot.node).collect();
        let expected = (mode == "global").then_some(Some(NodeId(2)));
        assert_eq!(
            unplaced_nodes,
            Vec::from_iter(expected),
            "{mode}: a container without a successor stays"
        );
    }
}

//! Settings that follow from others: implied dependencies, names and defaults.

use std::collections::BTreeMap;

use crate::{
    lexical::clean,
    secret_variables,
    tree::{Entry, Map, Node, Position, Value},
    tree_query,
};

/// Adds the default network, the names of resources, implied dependencies, and the values of variables that are only
/// named. Without an `environment`, those variables stay without values. The function is idempotent.
pub fn normalise(root: &mut Node, project: &str, environment: Option<&BTreeMap<String, String>>) {
    join_default_network(root);
    secret_variables::mark_generated(root);
    tree_query::visit_each(root, "services.*", &mut |node, _| {
        let position = node.position;
        if let Some(service) = node.as_map_mut() {
            replace_pull_policy_alias(service);
            complete_build(service);
            if let Some(environment) = environment {
                let args = service
                    .get_mut("build")
                    .and_then(|entry| entry.node.as_map_mut()?.get_mut("args"));
                fill_variables(args, environment, true);
                fill_variables(service.get_mut("environment"), environment, false);
            }
            copy_scale_to_replicas(service);
            add_implied_dependencies(service, position);
            clean_mount_targets(service);
            inherit_image(service);
        }
    });
    for section in ["networks", "volumes", "configs", "secrets"] {
        tree_query::visit_each(root, &format!("{section}.*"), &mut |node, path| {
            if let Some(key) = path.last_key() {
                name_resource(node, key, project);
            }
        });
    }
}

fn text<'a>(map: &'a Map, key: &str) -> Option<&'a str> {
    map.get(key)?.node.as_text()
}

fn insert(map: &mut Map, key: &str, node: Node) {
    map.insert(key.to_owned(), Entry { key_position: node.position, node });
}

/// Attaches services without networks to the default network, and adds that network if a service uses it.
fn join_default_network(root: &mut Node) {
    let mut used_at = None;
    tree_query::visit_each(root, "services.*", &mut |node, _| {
        let position = node.position;
        let Some(service) = node.as_map_mut() else { return };
        if service.contains_key("provider") || service.contains_key("network_mode") {
            return;
        }
        let networks = service.get("networks").and_then(|entry| entry.node.as_map());
        if networks.is_none_or(Map::is_empty) {
            let mut map = Map::new();
            insert(&mut map, "default", Node::new(Value::Null, position));
            insert(service, "networks", Node::new(Value::Map(map), position));
            used_at = Some(position);
        } else if networks.is_some_and(|network| network.contains_key("default")) {
            used_at = Some(position);
        }
    });
    let (Some(position), Some(root)) = (used_at, root.as_map_mut()) else { return };
    let networks = root.entry("networks".to_owned()).or_insert_with(|| Entry {
        key_position: position,
        node: Node::new(Value::Map(Map::new()), position),
    });
    if let Some(networks) = networks.node.as_map_mut() {
        let null_entry = Entry { key_position: position, node: Node::new(Value::Null, position) };
        networks.entry("default".to_owned()).or_insert(null_entry);
    }
}

fn replace_pull_policy_alias(service: &mut Map) {
    if text(service, "pull_policy") == Some("if_not_present") {
        let position =
            service.get("pull_policy").map_or(Position::default(), |entry| entry.node.position);
        insert(service, "pull_policy", Node::string("missing", position));
    }
}

fn complete_build(service: &mut Map) {
    let Some(build) = service.get_mut("build") else { return };
    let position = build.node.position;
    let Some(build) = build.node.as_map_mut() else { return };
    build
        .entry("context".to_owned())
        .or_insert(Entry { key_position: position, node: Node::string(".", position) });
    if !build.contains_key("dockerfile") && !build.contains_key("dockerfile_inline") {
        insert(build, "dockerfile", Node::string("Dockerfile", position));
    }
    if let Some(Value::Map(keys)) = build.get("ssh").map(|entry| &entry.node.value) {
        let list = keys.iter().map(|(id, entry)| match entry.node.as_text() {
            Some(path) => Node::string(format!("{id}={path}"), entry.node.position),
            None => Node::string(id, entry.node.position),
        });
        let list = Node::new(Value::List(list.collect()), position);
        insert(build, "ssh", list);
    }
}

/// Sets variables without a value to their value in the environment, if they have one there.
fn fill_variables(
    map: Option<&mut Entry>,
    environment: &BTreeMap<String, String>,
    drop_unset: bool,
) {
    let Some(map) = map.and_then(|entry| entry.node.as_map_mut()) else { return };
    for (name, entry) in map.iter_mut() {
        if let (Value::Null, Some(value)) = (&entry.node.value, environment.get(name)) {
            entry.node = Node::string(value, entry.node.position);
        }
    }
    if drop_unset {
        map.retain(|_, entry| entry.node.value != Value::Null);
    }
}

/// Copies `scale`, the older form of `deploy.replicas`, to `deploy` if there is one without `replicas`.
fn copy_scale_to_replicas(service: &mut Map) {
    let Some(scale) = service.get("scale").map(|entry| entry.node.clone()) else { return };
    let deploy = service.get_mut("deploy").and_then(|entry| entry.node.as_map_mut());
    if let Some(deploy) = deploy.filter(|deploy| !deploy.contains_key("replicas")) {
        insert(deploy, "replicas", scale);
    }
}

/// Adds dependencies on the services that this one links to, shares a namespace with, or mounts volumes from.
fn add_implied_dependencies(service: &mut Map, position: Position) {
    let mut dependencies: Vec<(String, bool, Position)> = Vec::new();
    for link in items(service, "links") {
        let Some(name) = link.as_text() else { continue };
        let service = name.split_once(':').map_or(name, |(service, _)| service);
        dependencies.push((service.to_owned(), true, link.position));
    }
    for key in ["network_mode", "ipc", "pid", "uts", "cgroup"] {
        let mode = text(service, key).and_then(|text| text.strip_prefix("service:"));
        dependencies.extend(mode.map(|mode| (mode.to_owned(), true, position)));
    }
    for source in items(service, "volumes_from") {
        let Some(name) = source.as_text().filter(|text| !text.starts_with("container:")) else {
            continue;
        };
        let service = name.split_once(':').map_or(name, |(service, _)| service);
        dependencies.push((service.to_owned(), false, source.position));
    }
    if dependencies.is_empty() {
        return;
    }
    let depends_on = service.entry("depends_on".to_owned()).or_insert_with(|| Entry {
        key_position: position,
        node: Node::new(Value::Map(Map::new()), position),
    });
    let Some(depends_on) = depends_on.node.as_map_mut() else { return };
    for (name, restart, position) in dependencies {
        depends_on.entry(name).or_insert_with(|| Entry {
            key_position: position,
            node: dependency(restart, position),
        });
    }
}

fn items<'a>(service: &'a Map, key: &str) -> &'a [Node] {
    service.get(key).and_then(|entry| entry.node.as_list()).unwrap_or_default()
}

fn dependency(restart: bool, position: Position) -> Node {
    let mut map = Map::new();
    insert(&mut map, "condition", Node::string("service_started", position));
    insert(&mut map, "required", Node::bool(true, position));
    insert(&mut map, "restart", Node::bool(restart, position));
    Node::new(Value::Map(map), position)
}

fn clean_mount_targets(service: &mut Map) {
    let Some(volumes) = service.get_mut("volumes") else { return };
    let Value::List(volumes) = &mut volumes.node.value else { return };
    for volume in volumes.iter_mut().filter_map(Node::as_map_mut) {
        if let Some(Value::Scalar(target)) =
            volume.get_mut("target").map(|entry| &mut entry.node.value)
        {
            target.text = clean(&target.text);
        }
    }
}

/// Sets the service's image for `pre_start` steps without an image.
fn inherit_image(service: &mut Map) {
    let Some(image) = service.get("image").map(|entry| entry.node.clone()) else { return };
    if image.as_text().is_none_or(str::is_empty) {
        return;
    }
    let Some(steps) = service.get_mut("pre_start") else { return };
    let Value::List(steps) = &mut steps.node.value else { return };
    for step in steps.iter_mut().filter_map(Node::as_map_mut) {
        if !step.contains_key("image") {
            insert(step, "image", image.clone());
        }
    }
}

/// Names a resource without a name: by its key if it is external, else by `PROJECT_KEY`.
fn name_resource(node: &mut Node, key: &str, project: &str) {
    if node.value == Value::Null {
        node.value = Value::Map(Map::new());
    }
    let position = node.position;
    let external = node.get("external").and_then(Node::as_text) == Some("true");
    let Some(resource) = node.as_map_mut() else { return };
    if !resource.contains_key("name") {
        let name = if external { key.to_owned() } else { format!("{project}_{key}") };
        insert(resource, "name", Node::string(name, position));
    }
}

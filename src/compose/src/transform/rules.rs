//! The rules that expand the short syntax of each key.

use super::{
    pairs, ports,
    transformer::{Transformer, WORDS_MAX, new_mapping, set, set_if_missing},
    volumes, words,
};
use crate::tree::{Entry, Map, Node, PathRef, Position, Value};

type Rule = fn(&mut Node, &PathRef<'_>, &mut Transformer<'_>);

/// The rules with the patterns of their values. Outer values are first, because a rule can create values that a later
/// one expands.
pub(super) const RULES: &[(&str, Rule)] = &[
    ("include.[]", expand_include),
    ("include.[].path", to_list),
    ("include.[].env_file", to_list),
    ("services.*.annotations", pairs::expand_labels),
    ("services.*.build", |node, _, _| build_to_map(node)),
    ("services.*.build.additional_contexts", pairs::expand_contexts),
    ("services.*.build.args", pairs::expand_variables),
    ("services.*.build.extra_hosts", pairs::expand_hosts),
    ("services.*.build.labels", pairs::expand_labels),
    ("services.*.build.no_cache_filter", to_list),
    ("services.*.build.secrets.[]", expand_file_reference),
    ("services.*.build.ssh", pairs::expand_ssh_keys),
    ("services.*.configs.[]", expand_file_reference),
    ("services.*.depends_on", |node, _, _| dependencies_to_map(node)),
    ("services.*.deploy.labels", pairs::expand_labels),
    ("services.*.deploy.resources.reservations.devices.[].options", pairs::expand_labels),
    ("services.*.develop.watch.[].exec.environment", pairs::expand_variables),
    ("services.*.develop.watch.[].ignore", to_list),
    ("services.*.develop.watch.[].include", to_list),
    ("services.*.devices.[]", expand_device),
    ("services.*.dns", expand_name_servers),
    ("services.*.dns_search", to_list),
    ("services.*.env_file", to_list),
    ("services.*.env_file.[]", expand_env_file),
    ("services.*.environment", pairs::expand_variables),
    ("services.*.extends", expand_extends),
    ("services.*.extra_hosts", pairs::expand_hosts),
    ("services.*.gpus", expand_gpus),
    ("services.*.gpus.[].options", pairs::expand_labels),
    ("services.*.healthcheck.test", expand_test),
    ("services.*.label_file", to_list),
    ("services.*.labels", pairs::expand_labels),
    ("services.*.logging.options", pairs::expand_labels),
    ("services.*.models", |node, _, _| names_to_map(node)),
    ("services.*.networks", |node, _, _| names_to_map(node)),
    ("services.*.ports", expand_ports),
    ("services.*.post_start.[].environment", pairs::expand_variables),
    ("services.*.pre_start.[].environment", pairs::expand_variables),
    ("services.*.pre_stop.[].environment", pairs::expand_variables),
    ("services.*.provider.options.*", expand_option),
    ("services.*.secrets.[]", expand_file_reference),
    ("services.*.storage_opt", pairs::expand_labels),
    ("services.*.sysctls", pairs::expand_labels),
    ("services.*.tmpfs", to_list),
    ("services.*.volumes.[]", expand_mount),
    ("services.*.volumes.[].volume.labels", pairs::expand_labels),
    ("configs.*", expand_external),
    ("configs.*.labels", pairs::expand_labels),
    ("networks.*", expand_external),
    ("networks.*.labels", pairs::expand_labels),
    ("secrets.*", expand_external),
    ("secrets.*.labels", pairs::expand_labels),
    ("volumes.*", expand_external),
    ("volumes.*.labels", pairs::expand_labels),
];

/// The patterns of command lines, which are split after all files are merged.
pub(super) const COMMANDS: [&str; 6] = [
    "services.*.command",
    "services.*.develop.watch.[].exec.command",
    "services.*.entrypoint",
    "services.*.post_start.[].command",
    "services.*.pre_start.[].command",
    "services.*.pre_stop.[].command",
];

type AddDefaults = fn(&mut Map, Position);

/// The functions that add defaults, with the patterns of their values.
pub(super) const DEFAULTS: &[(&str, AddDefaults)] = &[
    ("services.*.build", |map, position| {
        set_if_missing(map, "context", Node::string(".", position))
    }),
    ("services.*.secrets.[]", set_secret_target),
    ("services.*.ports.[]", |map, position| {
        set_if_missing(map, "protocol", Node::string("tcp", position));
        set_if_missing(map, "mode", Node::string("ingress", position));
    }),
    ("services.*.deploy.resources.reservations.devices.[]", request_all_devices),
    ("services.*.gpus.[]", request_all_devices),
    ("services.*.volumes.[].bind", |map, position| {
        set_if_missing(map, "create_host_path", Node::bool(true, position));
    }),
];

fn set_secret_target(map: &mut Map, position: Position) {
    let source = map.get("source").and_then(|entry| entry.node.as_text());
    let Some(target) = source.map(|source| format!("/run/secrets/{source}")) else { return };
    set_if_missing(map, "target", Node::string(target, position));
}

fn request_all_devices(map: &mut Map, position: Position) {
    if !map.contains_key("device_ids") {
        set_if_missing(map, "count", Node::int(-1, position));
    }
}

fn is_scalar(node: &Node) -> bool {
    matches!(node.value, Value::Scalar(_))
}

/// Replaces a value by a list with the value as its only item.
fn wrap_in_list(node: &mut Node) {
    let inner = Node { tag: None, ..node.clone() };
    node.value = Value::List(vec![inner]);
}

/// Converts a scalar to a list with one item.
fn to_list(node: &mut Node, _: &PathRef<'_>, _: &mut Transformer<'_>) {
    if is_scalar(node) {
        wrap_in_list(node);
    }
}

/// Converts a scalar option of a provider to a list with one item.
fn expand_option(node: &mut Node, path: &PathRef<'_>, transformer: &mut Transformer<'_>) {
    to_list(node, path, transformer);
}

/// Converts name servers to a list without empty items, which unset variables cause.
fn expand_name_servers(node: &mut Node, path: &PathRef<'_>, transformer: &mut Transformer<'_>) {
    to_list(node, path, transformer);
    if let Value::List(list) = &mut node.value {
        list.retain(|item| item.as_text() != Some(""));
    }
}

fn expand_include(node: &mut Node, _: &PathRef<'_>, _: &mut Transformer<'_>) {
    wrap_in_mapping(node, "path");
}

fn expand_extends(node: &mut Node, _: &PathRef<'_>, _: &mut Transformer<'_>) {
    wrap_in_mapping(node, "service");
}

fn expand_file_reference(node: &mut Node, _: &PathRef<'_>, _: &mut Transformer<'_>) {
    wrap_in_mapping(node, "source");
}

/// Converts a build that is only a context to a mapping.
pub(crate) fn build_to_map(node: &mut Node) {
    wrap_in_mapping(node, "context");
}

/// Replaces a scalar by a mapping with the scalar under this key.
fn wrap_in_mapping(node: &mut Node, key: &str) {
    if is_scalar(node) {
        let inner = Node { tag: None, ..node.clone() };
        *node = new_mapping(node, [(key, inner)]);
    }
}

/// Converts a list of names to a mapping from each name to null.
pub(crate) fn names_to_map(node: &mut Node) {
    let Value::List(list) = &node.value else { return };
    let Some(map) = names_to_entries(list, |item| Node::new(Value::Null, item.position)) else {
        return;
    };
    node.value = Value::Map(map);
}

/// Converts a list of dependencies to a mapping with their conditions.
pub(crate) fn dependencies_to_map(node: &mut Node) {
    if let Value::List(list) = &node.value {
        let Some(map) = names_to_entries(list, |item| new_mapping(item, [])) else { return };
        node.value = Value::Map(map);
    }
    for entry in node.as_map_mut().into_iter().flat_map(Map::values_mut) {
        let position = entry.node.position;
        if let Some(map) = entry.node.as_map_mut() {
            set_if_missing(map, "condition", Node::string("service_started", position));
            set_if_missing(map, "required", Node::bool(true, position));
        }
    }
}

fn names_to_entries(list: &[Node], value: impl Fn(&Node) -> Node) -> Option<Map> {
    list.iter()
        .map(|item| {
            let name = item.as_text()?.to_owned();
            Some((name, Entry { key_position: item.position, node: value(item) }))
        })
        .collect()
}

/// Splits a command line into its words.
pub(super) fn split_command(
    node: &mut Node,
    path: &PathRef<'_>,
    transformer: &mut Transformer<'_>,
) {
    let Some(line) = node.as_text() else { return };
    let Some(command) = words::split(line) else {
        let message = "unclosed quote or parenthesis; write the command as a list of arguments";
        return transformer.error(node, path, message);
    };
    if let Some(ignored) = command.ignored {
        let message = format!(
            "{ignored:?} is ignored, because the command does not run in a shell; write [\"sh\", \"-c\", \"...\"]"
        );
        transformer.problems.warn(node.position, path, message);
    }
    let Some(words_left) = transformer.words_left.checked_sub(command.words.len()) else {
        let message = format!("more than {WORDS_MAX} words in commands; shorten them");
        return transformer.problems.error(node.position, path, message);
    };
    transformer.words_left = words_left;
    let position = node.position;
    node.value =
        Value::List(command.words.into_iter().map(|word| Node::string(word, position)).collect());
}

fn expand_test(node: &mut Node, _: &PathRef<'_>, _: &mut Transformer<'_>) {
    if is_scalar(node) {
        wrap_in_list(node);
        if let Value::List(list) = &mut node.value {
            list.insert(0, Node::string("CMD-SHELL", node.position));
        }
    }
}

fn expand_env_file(node: &mut Node, _: &PathRef<'_>, _: &mut Transformer<'_>) {
    wrap_in_mapping(node, "path");
    let position = node.position;
    if let Some(map) = node.as_map_mut() {
        set_if_missing(map, "required", Node::bool(true, position));
    }
}

fn expand_gpus(node: &mut Node, _: &PathRef<'_>, _: &mut Transformer<'_>) {
    if is_scalar(node) {
        let request = new_mapping(node, [("count", Node::int(-1, node.position))]);
        node.value = Value::List(vec![Node { tag: None, ..request }]);
    }
}

/// Expands a device: `SOURCE[:TARGET[:PERMISSIONS]]`.
fn expand_device(node: &mut Node, path: &PathRef<'_>, transformer: &mut Transformer<'_>) {
    let Some(text) = node.as_text() else { return };
    let fields: Vec<&str> = text.split(':').collect();
    let (source, target, permissions) = match fields[..] {
        [source] => (source, source, "rwm"),
        [source, target] => (source, target, "rwm"),
        [source, target, permissions] => (source, target, permissions),
        _ => {
            let message =
                format!("{text:?} has too many colons; use source, target and permissions as keys");
            return transformer.error(node, path, message);
        }
    };
    let target = if target.is_empty() { source } else { target };
    let text = |text| Node::string(text, node.position);
    let entries =
        [("source", text(source)), ("target", text(target)), ("permissions", text(permissions))];
    *node = new_mapping(node, entries);
}

fn expand_ports(node: &mut Node, path: &PathRef<'_>, transformer: &mut Transformer<'_>) {
    let Value::List(list) = &mut node.value else { return };
    let mut expanded = Vec::with_capacity(list.len());
    for (index, item) in std::mem::take(list).into_iter().enumerate() {
        let Some(text) = item.as_text() else {
            expanded.push(item);
            continue;
        };
        match ports::parse(text) {
            Ok(ports) if ports.len() > transformer.ports_left => {
                let message = format!("more than {} ports; publish fewer", super::PORTS_MAX);
                transformer.problems.error(item.position, &path.index(index), message);
            }
            Ok(ports) => {
                transformer.ports_left -= ports.len();
                expanded.extend(ports.into_iter().map(|port| port_node(port, &item)));
            }
            Err(message) => {
                transformer.error(&item, &path.index(index), message);
                expanded.push(item);
            }
        }
    }
    *list = expanded;
}

fn port_node(port: ports::Port, short_node: &Node) -> Node {
    let text = |text: &str| Node::string(text, short_node.position);
    let mut node = new_mapping(
        short_node,
        [
            ("mode", text("ingress")),
            ("protocol", text(&port.protocol)),
            ("target", Node::int(i64::from(port.target), short_node.position)),
        ],
    );
    if let Some(map) = node.as_map_mut() {
        for (key, value) in [("host_ip", &port.host_ip), ("published", &port.published)] {
            if !value.is_empty() {
                set(map, key, text(value));
            }
        }
    }
    node
}

fn expand_mount(node: &mut Node, path: &PathRef<'_>, transformer: &mut Transformer<'_>) {
    let Some(text) = node.as_text() else { return };
    let mount = match volumes::parse(text) {
        Ok(mount) => mount,
        Err(message) => return transformer.error(node, path, message),
    };
    for option in &mount.unknown {
        let message = format!("{option:?} is not a mount option and is ignored");
        transformer.problems.warn(node.position, path, message);
    }
    let text = |text: &str| Node::string(text, node.position);
    let kind = if mount.is_bind() { "bind" } else { "volume" };
    let target = crate::lexical::clean(&mount.target);
    let mut expanded = new_mapping(node, [("type", text(kind)), ("target", text(&target))]);
    let mut bind = new_mapping(node, []);
    let mut volume = new_mapping(node, []);
    if let (Some(bind), Some(volume)) = (bind.as_map_mut(), volume.as_map_mut()) {
        for (key, value) in [("propagation", &mount.propagation), ("selinux", &mount.selinux)] {
            if let Some(value) = value {
                set(bind, key, text(value));
            }
        }
        if mount.is_bind() {
            set(bind, "create_host_path", Node::bool(true, node.position));
        }
        if mount.no_copy {
            set(volume, "nocopy", Node::bool(true, node.position));
        }
    }
    if let Some(map) = expanded.as_map_mut() {
        if let Some(source) = &mount.source {
            set(map, "source", text(source));
        }
        if mount.read_only {
            set(map, "read_only", Node::bool(true, node.position));
        }
        for (key, options) in [("bind", bind), ("volume", volume)] {
            if key == kind || options.as_map().is_some_and(|map| !map.is_empty()) {
                set(map, key, options);
            }
        }
    }
    *node = expanded;
}

/// Replaces the deprecated `external: {name: N}` by `external: true` and `name: N`.
fn expand_external(node: &mut Node, path: &PathRef<'_>, transformer: &mut Transformer<'_>) {
    let Some(map) = node.as_map_mut() else { return };
    let Some(entry) = map.get_mut("external") else { return };
    let Value::Map(mapping) = &mut entry.node.value else { return };
    let position = entry.node.position;
    let old_name = mapping.remove("name");
    entry.node.value = Node::bool(true, position).value;
    let Some(old_name) = old_name else { return };
    let message = "external.name is deprecated; use name together with external: true";
    transformer.problems.warn(old_name.key_position, &path.key("external").key("name"), message);
    match map.get("name") {
        Some(name) if name.node.as_text() != old_name.node.as_text() => {
            let message = "name and external.name have different values; keep only name";
            transformer.problems.error(old_name.key_position, path, message);
        }
        Some(_) => {}
        None => {
            map.insert("name".to_owned(), old_name);
        }
    }
}

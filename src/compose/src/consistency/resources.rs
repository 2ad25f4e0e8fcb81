//! Checks volumes, secrets and configs on their own.

use crate::{
    problem::Problems,
    tree::{Map, Node, PathRef},
    tree_query,
};

/// Checks all volumes, secrets and configs.
pub(super) fn check(root: &Node, problems: &mut Problems) {
    let root_path = PathRef::default();
    let [volumes, configs, secrets] =
        ["volumes", "configs", "secrets"].map(|section| root_path.key(section));
    for (name, volume) in tree_query::section(root, "volumes") {
        if let Some(map) = volume.as_map() {
            check_external(map, &volumes.key(name), problems);
        }
    }
    for (name, config) in tree_query::section(root, "configs") {
        check_source(config, &["file", "environment", "content"], &configs.key(name), problems);
    }
    for (name, secret) in tree_query::section(root, "secrets") {
        check_source(secret, &["file", "environment"], &secrets.key(name), problems);
    }
}

/// Reports properties of an external volume, which Fizz does not create.
fn check_external(map: &Map, path: &PathRef<'_>, problems: &mut Problems) {
    if !tree_query::is_external(map) {
        return;
    }
    for (key, entry) in map {
        if !matches!(key.as_str(), "name" | "external") && !key.starts_with("x-") {
            let message = format!("`{key}` conflicts with external: true; remove one of them");
            problems.error(entry.key_position, &path.key(key), message);
        }
    }
}

/// Whether a key was written by the user. A key that the loader added has the same position as its value, which no
/// written key has.
fn is_written(map: &Map, key: &str) -> bool {
    map.get(key).is_some_and(|entry| entry.key_position != entry.node.position)
}

/// Checks that a secret or config has exactly one source.
fn check_source(node: &Node, keys: &[&str], path: &PathRef<'_>, problems: &mut Problems) {
    let Some(map) = node.as_map() else { return };
    let sources: Vec<&str> = keys.iter().copied().filter(|key| is_written(map, key)).collect();
    if sources.len() > 1 {
        let position = map.get(sources[1]).map_or(node.position, |entry| entry.key_position);
        let message = format!("{} are mutually exclusive; keep one", sources.join(" and "));
        problems.error(position, path, message);
    }
    // A config may come from its driver. A secret may not, as in `docker compose`.
    let is_secret = keys.len() == 2;
    let has_driver = map.contains_key("driver") && !is_secret;
    if sources.is_empty() && !has_driver && !tree_query::is_external(map) {
        let kind = if is_secret { "secret" } else { "config" };
        let message = format!("this {kind} has no source; set one of {}", keys.join(", "));
        problems.error(node.position, path, message);
    }
}

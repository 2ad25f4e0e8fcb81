//! Checks the consistency of a project: references must resolve, settings must not exclude each other, and dependencies
//! must have no cycles.
//!
//! The YAML tree must be normalised. The checks follow those of compose-go, but all problems are reported at once.

mod cycles;
mod project;
mod resources;
mod service;

use std::collections::{BTreeMap, BTreeSet};

use super::{
    problem::Problems,
    tree::{Entry, Map, Node, Path, PathRef, Position},
    tree_query,
};
use project::ProjectNames;

/// Checks a whole project. References are checked only for the `active` services, those that the profiles enable; other
/// services may refer to missing ones.
pub fn check(root: &Node, active: &BTreeSet<String>, problems: &mut Problems) {
    resources::check(root, problems);
    let project = ProjectNames {
        services: tree_query::section(root, "services").collect(),
        active_services: active,
        resources: ["networks", "volumes", "secrets", "configs", "models"]
            .map(|name| (name, tree_query::section(root, name).map(|(key, _)| key).collect()))
            .into(),
    };
    let root_path = PathRef::default();
    let services = root_path.key("services");
    for (name, node) in &project.services {
        let path = &services.key(name);
        if let Some(map) = node.as_map() {
            let mut service = Service { name, map, position: node.position, path, problems };
            service.check_values();
            if active.contains(*name) {
                service.check_references(&project);
            }
        }
    }
    check_container_names(&project, problems);
    cycles::check(&project, problems);
}

/// The service that is being checked.
struct Service<'a> {
    name: &'a str,
    map: &'a Map,
    position: Position,
    path: &'a PathRef<'a>,
    problems: &'a mut Problems,
}

impl<'a> Service<'a> {
    fn get(&self, key: &str) -> Option<&'a Node> {
        let entry: Option<&'a Entry> = self.map.get(key);
        entry.map(|entry| &entry.node)
    }

    fn text(&self, key: &str) -> Option<&'a str> {
        self.get(key)?.as_text()
    }

    fn list(&self, key: &str) -> &'a [Node] {
        self.get(key).and_then(Node::as_list).unwrap_or_default()
    }

    /// Adds an error at the position of a key.
    fn error(&mut self, key: &str, message: impl Into<String>) {
        let position = self.map.get(key).map_or(self.position, |entry| entry.key_position);
        self.problems.error(position, &self.path.key(key), message);
    }
}

/// The value at a path of keys below a node.
fn value_at<'a>(node: &'a Node, keys: &[&str]) -> Option<&'a Node> {
    keys.iter().try_fold(node, |node, key| node.get(key))
}

fn check_container_names(project: &ProjectNames<'_>, problems: &mut Problems) {
    let mut owners: BTreeMap<&str, &str> = BTreeMap::new();
    for (name, service) in &project.services {
        if !project.active_services.contains(*name) {
            continue;
        }
        let Some(container_name) = service.get("container_name") else { continue };
        let Some(text) = container_name.as_text().filter(|text| !text.is_empty()) else { continue };
        if let Some(other) = owners.insert(text, name) {
            let path = Path::default().key("services").key(*name).key("container_name");
            let message =
                format!("{text:?} is already the container_name of {other:?}; use a unique name");
            problems.error(container_name.position, &path, message);
        }
    }
}

#[cfg(test)]
mod tests;

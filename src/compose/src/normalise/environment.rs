//! Reads the variables and labels of services from files.

use std::collections::BTreeMap;

use crate::{
    problem::Problems,
    tree::{Entry, Map, Node, Path, Position, Value},
};

/// A request to read a file with variables or labels.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The file's absolute path.
    pub path: &'a str,
    /// The file's format; `None` for the default one.
    pub format: Option<&'a str>,
    /// Looks up a `$NAME` in the file. It has priority over the variables that were read before.
    pub lookup: &'a dyn Fn(&str) -> Option<String>,
}

/// Reads a file into a map of variables. Returns false if the file does not exist.
pub type ReadVariables<'a> =
    dyn FnMut(Request<'_>, &mut BTreeMap<String, String>) -> Result<bool, String> + 'a;

/// Adds the variables of each service's `env_file`s to its `environment`, whose own variables have priority, and
/// removes `env_file`. A file with `required: false` may be missing.
pub fn read_env_files(
    root: &mut Node,
    project: &BTreeMap<String, String>,
    read: &mut ReadVariables<'_>,
    problems: &mut Problems,
) {
    each_service(root, |service, path| {
        let Some(files) = service.remove("env_file") else { return };
        let service_variables = text_values(service.get("environment"));
        let mut variables = service_variables.clone();
        let lookup =
            |name: &str| project.get(name).or_else(|| service_variables.get(name)).cloned();
        for file in FileReference::of(&files.node, &path.key("env_file")) {
            let request = Request { path: file.name, format: file.format, lookup: &lookup };
            let result = read(request, &mut variables);
            file.report(result, problems);
        }
        add_missing(service, "environment", variables, files.key_position);
    });
}

/// Adds the labels of each service's `label_file`s to its `labels`, which have priority, and removes `label_file`.
pub fn read_label_files(root: &mut Node, read: &mut ReadVariables<'_>, problems: &mut Problems) {
    each_service(root, |service, path| {
        let Some(files) = service.remove("label_file") else { return };
        let mut labels = BTreeMap::new();
        for file in FileReference::of(&files.node, &path.key("label_file")) {
            let earlier_labels = labels.clone();
            let lookup = |name: &str| earlier_labels.get(name).cloned();
            let request = Request { path: file.name, format: None, lookup: &lookup };
            let result = read(request, &mut labels);
            file.report(result, problems);
        }
        add_missing(service, "labels", labels, files.key_position);
    });
}

fn each_service(root: &mut Node, mut visit: impl FnMut(&mut Map, &Path)) {
    let services = root.as_map_mut().and_then(|map| map.get_mut("services"));
    let Some(services) = services.and_then(|service| service.node.as_map_mut()) else { return };
    let path = Path::default().key("services");
    for (name, entry) in services {
        if let Some(service) = entry.node.as_map_mut() {
            visit(service, &path.key(name));
        }
    }
}

/// The entries of a mapping that have a value.
fn text_values(map: Option<&Entry>) -> BTreeMap<String, String> {
    let entries = map.and_then(|entry| entry.node.as_map()).into_iter().flatten();
    entries
        .filter_map(|(key, entry)| Some((key.clone(), entry.node.as_text()?.to_owned())))
        .collect()
}

/// Adds those values to the mapping under `key` whose keys it does not have yet.
fn add_missing(service: &mut Map, key: &str, values: BTreeMap<String, String>, position: Position) {
    if values.is_empty() {
        return;
    }
    let entry = service.entry(key.to_owned()).or_insert_with(|| Entry {
        key_position: position,
        node: Node::new(Value::Map(Map::new()), position),
    });
    let Some(map) = entry.node.as_map_mut() else { return };
    for (key, value) in values {
        map.entry(key)
            .or_insert(Entry { key_position: position, node: Node::string(value, position) });
    }
}

/// A reference from a service to an `env_file` or `label_file`.
struct FileReference<'a> {
    name: &'a str,
    format: Option<&'a str>,
    required: bool,
    position: Position,
    path: Path,
}

impl<'a> FileReference<'a> {
    fn of(list: &'a Node, path: &Path) -> Vec<Self> {
        let items = list.as_list().unwrap_or_default().iter().enumerate();
        items
            .filter_map(|(index, item)| {
                Some(FileReference {
                    name: item.as_text().or_else(|| item.get("path")?.as_text())?,
                    format: item.get("format").and_then(Node::as_text),
                    required: item.get("required").and_then(Node::as_text) != Some("false"),
                    position: item.position,
                    path: path.index(index),
                })
            })
            .collect()
    }

    /// Adds an error if the file could not be read, or is missing though required.
    fn report(&self, result: Result<bool, String>, problems: &mut Problems) {
        let message = match result {
            Ok(true) => return,
            Ok(false) if !self.required => return,
            Ok(false) => format!("file {} not found; create it, or set required: false", self.name),
            Err(message) => format!("{}: {message}", self.name),
        };
        problems.error(self.position, &self.path, message);
    }
}

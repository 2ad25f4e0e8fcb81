//! `extends`: a service that inherits the settings of another one, in the same file or in another.
//!
//! The *resets* of a file are the paths of its values with the tag `!reset` or `!override`.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::{
    lexical, merge,
    reader::{Folder, Reader, Scope},
    reset,
    tree::{self, Entry, Map, Node, PathRef, Position, Value},
};

/// The maximum length of a chain of services that extend each other.
pub(super) const CHAIN_MAX: usize = 100;

/// The maximum number of values that the services of one file inherit in total.
pub(super) const INHERITED_VALUES_MAX: usize = 30_000;

/// Merges every service of a document with the service that it extends.
pub(super) fn apply(
    reader: &mut Reader<'_>,
    document: &mut Node,
    resets: Vec<tree::Path>,
    path: &Path,
    scope: Scope<'_>,
) {
    let Some(services) = document.as_map_mut().and_then(|map| map.get_mut("services")) else {
        return;
    };
    let Value::Map(map) = &mut services.node.value else { return };
    if map.values().all(|entry| entry.node.get("extends").is_none()) {
        return;
    }
    let names: Vec<String> = map.keys().cloned().collect();
    let file = ExtendedFile { path: path.into(), services: std::mem::take(map), resets };
    let mut resolver = ExtendsResolver {
        reader,
        scope,
        files: vec![file],
        chain: Vec::new(),
        too_long: BTreeSet::new(),
        budget: INHERITED_VALUES_MAX,
    };
    for name in names {
        resolver.resolve(0, &name);
    }
    *map = resolver.files.swap_remove(0).services;
}

/// A file with services that other services can extend.
struct ExtendedFile {
    path: PathBuf,
    services: Map,
    resets: Vec<tree::Path>,
}

struct ExtendsResolver<'r, 'a> {
    reader: &'r mut Reader<'a>,
    scope: Scope<'r>,
    /// The document itself, followed by the files that `extends` refers to.
    files: Vec<ExtendedFile>,
    /// The chain of services being resolved, as indices into `files` and names. Each extends the next one.
    chain: Vec<(usize, String)>,
    /// The services in chains longer than [`CHAIN_MAX`], so that each chain is reported once.
    too_long: BTreeSet<(usize, String)>,
    /// How many more values services may inherit.
    budget: usize,
}

/// The parsed value of `extends`.
struct Reference {
    service: String,
    file: Option<String>,
    position: Position,
}

impl ExtendsResolver<'_, '_> {
    /// Resolves the `extends` of a service, after that of the service that it extends. Returns `None` after an error.
    fn resolve(&mut self, file: usize, name: &str) -> Option<()> {
        if self.too_long.contains(&(file, name.to_owned())) {
            return None;
        }
        let root = PathRef::default();
        let services = root.key("services");
        let service = services.key(name);
        let tree_path = service.key("extends");
        let entry = self.files[file].services.get(name)?;
        let Some(extends) = entry.node.get("extends") else { return Some(()) };
        let reference = match parse_reference(extends, name) {
            Ok(reference) => reference,
            Err(message) => {
                let position = extends.position;
                self.reader.error(position, &tree_path, message);
                return None;
            }
        };
        let position = reference.position;
        let target = match &reference.file {
            Some(path) => self.open_file(path, position, &tree_path)?,
            None => file,
        };
        if !self.files[target].services.contains_key(&reference.service) {
            let message = format!(
                "cannot extend service {name:?}: service {:?} not found in {}; use one of: {}",
                reference.service,
                self.reader.display_name(&self.files[target].path),
                self.files[target]
                    .services
                    .keys()
                    .map(String::as_str)
                    .collect::<Vec<_>>()
                    .join(", ")
            );
            self.reader.error(position, &tree_path, message);
            return None;
        }
        self.chain.push((file, name.into()));
        let checked = self.check_chain(target, &reference.service, position, &tree_path);
        let resolved = checked.and_then(|()| self.resolve(target, &reference.service));
        self.chain.pop();
        resolved?;
        self.merge_service(file, name, target, &reference, &tree_path)
    }

    /// Checks that extending a service creates neither a cycle nor a chain longer than [`CHAIN_MAX`]. Returns `None`
    /// after an error.
    fn check_chain(
        &mut self,
        target: usize,
        service: &str,
        position: Position,
        tree_path: &PathRef<'_>,
    ) -> Option<()> {
        let path_of = |file: usize| &self.files[file].path;
        let cycle_start = self
            .chain
            .iter()
            .position(|(file, name)| name == service && path_of(*file) == path_of(target));
        if let Some(first) = cycle_start {
            let chain: Vec<String> = self.chain[first..]
                .iter()
                .map(|(file, name)| {
                    format!("{name} in {}", self.reader.display_name(path_of(*file)))
                })
                .collect();
            let message = format!(
                "circular reference: {} extends {service} again; break the cycle",
                chain.join(" extends ")
            );
            self.reader.error(position, tree_path, message);
            return None;
        }
        if self.chain.len() > CHAIN_MAX {
            let message = format!("more than {CHAIN_MAX} services extend each other; use fewer");
            self.reader.error(position, tree_path, message);
            self.too_long.extend(self.chain.iter().cloned());
            return None;
        }
        Some(())
    }

    fn merge_service(
        &mut self,
        file: usize,
        name: &str,
        target: usize,
        reference: &Reference,
        tree_path: &PathRef<'_>,
    ) -> Option<()> {
        let base = &self.files[target].services.get(&reference.service)?.node;
        if base.value == Value::Null {
            return Some(());
        }
        let Some(remaining) = self.budget.checked_sub(count_values(base)) else {
            let message = format!(
                "services inherit more than {INHERITED_VALUES_MAX} values through `extends`; use smaller base services"
            );
            self.reader.error(reference.position, tree_path, message);
            return None;
        };
        self.budget = remaining;
        let base = base.clone();
        let file = &mut self.files[file];
        let Entry { key_position, node: service } = file.services.remove(name)?;
        let base = without_resets(base, name, &file.resets);
        let mut merged = merge::extend(name, base, service, &mut self.reader.problems);
        if let Some(map) = merged.as_map_mut() {
            map.remove("extends");
        }
        file.services.insert(name.into(), Entry { key_position, node: merged });
        Some(())
    }

    /// Returns the index of an extended file in `files`. Reads the file when a service first extends it.
    fn open_file(
        &mut self,
        name: &str,
        position: Position,
        tree_path: &PathRef<'_>,
    ) -> Option<usize> {
        let folder = self.scope.folder;
        let path = folder.locate(name);
        if let Some(index) = self.files[1..].iter().position(|file| file.path == path) {
            return Some(index + 1);
        }
        let tree_path = tree_path.key("file");
        if let Some(message) = remote_file_error(name) {
            self.reader.error(position, &tree_path, message);
            return None;
        }
        let file = self.reader.read_file(path.clone(), position, &tree::Path::from(&tree_path))?;
        let file_folder = folder.folder_of(&path);
        let (mut model, resets) =
            self.reader.merge_extended_file(file, &file_folder.prefix, self.scope.environment);
        let services = model.as_map_mut().and_then(|map| map.remove("services"));
        let Some(Value::Map(services)) = services.map(|service| service.node.value) else {
            let display_name = self.reader.display_name(&path);
            let message =
                format!("{display_name} has no `services` mapping; extend a file that has one");
            self.reader.error(position, &tree_path, message);
            return None;
        };
        self.files.push(ExtendedFile { path, services, resets });
        Some(self.files.len() - 1)
    }
}

fn parse_reference(extends: &Node, name: &str) -> Result<Reference, String> {
    let position = extends.position;
    let service = match &extends.value {
        Value::Scalar(scalar) => {
            return Ok(Reference { service: scalar.text.clone(), file: None, position });
        }
        Value::Map(map) => map.get("service").and_then(|entry| entry.node.as_text()),
        Value::Null | Value::List(_) => None,
    };
    let file = extends.get("file").filter(|node| node.value != Value::Null);
    let path = file.map(|node| node.as_text().ok_or("`file` must be a path string"));
    match service {
        Some(service) => Ok(Reference {
            service: service.into(),
            file: path.transpose()?.map(str::to_owned),
            position,
        }),
        None => Err(format!(
            "extends.{name}.service is required; write the service's name, or `service:` and `file:`"
        )),
    }
}

/// The error message for a file name that is a URL or another remote reference; `None` for a local path.
pub(super) fn remote_file_error(name: &str) -> Option<String> {
    if name.starts_with(crate::recipe::SCHEME) {
        return Some(format!(
            "{name} is a recipe; make it the first path of its own item in `include`"
        ));
    }
    let is_remote = name.contains("://") || name.starts_with("git@") || name.starts_with("oci:");
    is_remote.then(|| {
        format!("{name} is not a local file; download it first and refer to the local copy")
    })
}

/// Removes from a base service the values that the extending service `name` marks with `!reset`.
fn without_resets(service: Node, name: &str, resets: &[tree::Path]) -> Node {
    let entry = |key: &str, node| {
        let entry = Entry { key_position: Position::default(), node };
        Node::new(Value::Map(Map::from([(key.to_owned(), entry)])), Position::default())
    };
    let mut root = entry("services", entry(name, service));
    reset::apply(&mut root, resets);
    let services = root.as_map_mut().and_then(|map| map.remove("services"));
    let service = services.and_then(|mut services| services.node.as_map_mut()?.remove(name));
    service.map_or_else(
        || Node::new(Value::Map(Map::new()), Position::default()),
        |service| service.node,
    )
}

/// The number of values in a tree.
pub(super) fn count_values(node: &Node) -> usize {
    match &node.value {
        Value::Null | Value::Scalar(_) => 1,
        Value::List(list) => 1 + list.iter().map(count_values).sum::<usize>(),
        Value::Map(map) => 1 + map.values().map(|entry| count_values(&entry.node)).sum::<usize>(),
    }
}

impl Folder {
    /// The absolute path of a file that is named relative to this directory.
    pub(super) fn locate(&self, name: &str) -> PathBuf {
        lexical::clean_local(&self.path.join(name).to_string_lossy()).into()
    }

    /// The directory of a file, with its prefix relative to this one.
    pub(super) fn folder_of(&self, file: &Path) -> Folder {
        let path = file.parent().unwrap_or(Path::new("/")).to_path_buf();
        let prefix = relative_path(&self.path, &path);
        Folder { path, prefix }
    }
}

/// The relative path from one absolute directory to another.
pub(super) fn relative_path(from: &Path, to: &Path) -> String {
    let shared_count = from.components().zip(to.components()).take_while(|(a, b)| a == b).count();
    let up = from.components().skip(shared_count).map(|_| "..".to_owned());
    let down = to
        .components()
        .skip(shared_count)
        .map(|component| component.as_os_str().to_string_lossy().into_owned());
    let components: Vec<String> = up.chain(down).collect();
    if components.is_empty() { ".".into() } else { components.join("/") }
}

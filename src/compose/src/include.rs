//! `include`: adds the services and resources of other projects. Each has its own directory and variables.
//!
//! The *resets* of a document are the paths of its values with the tag `!reset` or `!override`.

use std::path::{Path, PathBuf};

use super::{
    extends::{relative_path, remote_file_error},
    json, merge,
    reader::{Folder, Reader, Scope},
    recipe, reset,
    tree::{self, Map, Node, Position, Value},
};

/// The sections that are taken over from an included project.
const SECTIONS: [&str; 6] = ["services", "volumes", "networks", "secrets", "configs", "models"];

/// The maximum depth to which projects include each other.
pub(super) const DEPTH_MAX: usize = 50;

/// Adds the projects that a document includes to it.
pub(super) fn apply(
    reader: &mut Reader<'_>,
    document: &mut Node,
    resets: &[tree::Path],
    path: &Path,
    scope: Scope<'_>,
) {
    let Some(include) = document.as_map_mut().and_then(|map| map.remove("include")) else { return };
    let tree_path = tree::Path::default().key("include");
    let items = match include.node.value {
        Value::List(items) => items,
        Value::Null => return,
        Value::Scalar(_) | Value::Map(_) => {
            let message = "`include` must be a list of files; put a `- ` before it";
            return reader.error(include.node.position, &tree_path, message);
        }
    };
    let mut include_chain = scope.include_chain.to_vec();
    include_chain.push(path.into());
    let scope = Scope { include_chain: &include_chain, ..scope };
    let mut included: Option<Node> = None;
    for (index, item) in items.iter().enumerate() {
        let tree_path = tree_path.index(index);
        let Some(item) = parse_item(reader, item, &tree_path) else { continue };
        let Some(model) = load_included(reader, &item, &tree_path, scope) else { continue };
        included = Some(match included {
            Some(earlier) => merge_included(reader, model, earlier, &[]),
            None => model,
        });
    }
    if let Some(included) = included {
        let overriding = std::mem::replace(document, Node::new(Value::Null, document.position));
        *document = merge_included(reader, included, overriding, resets);
    }
}

/// A parsed item of `include`.
struct IncludeItem {
    paths: Vec<String>,
    folder: Option<String>,
    env_files: Vec<String>,
    position: Position,
}

impl IncludeItem {
    /// The reference to a recipe, if the first path is one.
    fn recipe(&self) -> Option<&str> {
        self.paths.first().map(String::as_str).filter(|path| path.starts_with(recipe::SCHEME))
    }
}

fn parse_item(reader: &mut Reader<'_>, item: &Node, tree_path: &tree::Path) -> Option<IncludeItem> {
    let mut parsed = IncludeItem {
        paths: Vec::new(),
        folder: None,
        env_files: Vec::new(),
        position: item.position,
    };
    let map = match &item.value {
        Value::Map(map) => map,
        Value::Scalar(scalar) => {
            parsed.paths.push(scalar.text.clone());
            return Some(parsed);
        }
        Value::Null | Value::List(_) => {
            let message =
                format!("expected a path or a mapping with `path:`, found {}", item.kind());
            reader.error(item.position, tree_path, message);
            return None;
        }
    };
    let mut is_valid = true;
    for (key, entry) in map {
        let node = &entry.node;
        let tree_path = tree_path.key(key.as_str());
        let texts = text_list(node);
        match (key.as_str(), texts) {
            ("path", Some(paths)) => parsed.paths = paths,
            ("env_file", Some(paths)) => parsed.env_files = paths,
            ("project_directory", Some(mut paths)) if paths.len() < 2 => {
                parsed.folder = paths.pop()
            }
            ("path" | "env_file" | "project_directory", _) => {
                reader.error(
                    node.position,
                    &tree_path,
                    format!("expected a path, found {}", node.kind()),
                );
                is_valid = false;
            }
            (key, _) if key.starts_with("x-") => {}
            (key, _) => {
                let message = format!(
                    "unknown key `{key}` is ignored; valid keys are path, env_file and project_directory"
                );
                reader.problems.warn(entry.key_position, &tree_path, message);
            }
        }
    }
    if parsed.paths.is_empty() && is_valid {
        reader.error(item.position, tree_path, "`path` is missing; specify the file to include");
        is_valid = false;
    }
    parsed.folder = parsed.folder.filter(|folder| !folder.is_empty());
    is_valid.then_some(parsed)
}

/// The texts of a list, or a single text as a list.
fn text_list(node: &Node) -> Option<Vec<String>> {
    match &node.value {
        Value::Null => Some(Vec::new()),
        Value::Scalar(scalar) => Some(vec![scalar.text.clone()]),
        Value::List(list) => list.iter().map(|item| item.as_text().map(str::to_owned)).collect(),
        Value::Map(_) => None,
    }
}

/// The merged model of an included project, with its paths relative to the directory of the including one.
fn load_included(
    reader: &mut Reader<'_>,
    item: &IncludeItem,
    tree_path: &tree::Path,
    scope: Scope<'_>,
) -> Option<Node> {
    let position = item.position;
    let local_paths = &item.paths[usize::from(item.recipe().is_some())..];
    if let Some(message) = local_paths.iter().find_map(|path| remote_file_error(path)) {
        reader.error(position, tree_path, message);
        return None;
    }
    let paths: Vec<PathBuf> = local_paths.iter().map(|path| scope.folder.locate(path)).collect();
    if let Some(main) = paths.first()
        && (scope.include_chain.contains(main) || scope.include_chain.len() > DEPTH_MAX)
    {
        let chain: Vec<String> = scope
            .include_chain
            .iter()
            .chain([main])
            .map(|path| reader.display_name(path))
            .collect();
        let message = format!("include cycle detected: {}; remove one", chain.join(" includes "));
        reader.error(position, tree_path, message);
        return None;
    }
    let folder = match &item.folder {
        // A recipe has no directory, so the paths in its override files are relative to the including project.
        None if item.recipe().is_some() => {
            Folder { path: scope.folder.path.clone(), prefix: ".".to_owned() }
        }
        None => scope.folder.folder_of(paths.first()?),
        Some(name) => {
            let path = scope.folder.locate(name);
            let prefix = if name.starts_with('/') {
                name.clone()
            } else {
                relative_path(&scope.folder.path, &path)
            };
            Folder { path, prefix }
        }
    };
    let mut environment = scope.environment.clone();
    let env_files = env_files(reader, item, &folder, scope);
    let read =
        reader.read_env_files(&env_files, scope.environment, position, &tree_path.key("env_file"));
    for (name, value) in read {
        environment.entry(name).or_insert(value);
    }
    let mut files = Vec::with_capacity(item.paths.len());
    if let Some(reference) = item.recipe() {
        files.push(reader.read_recipe(reference, &mut environment, position, tree_path)?);
    }
    for path in paths {
        files.push(reader.read_file(path, position, tree_path)?);
    }
    let included_scope =
        Scope { folder: &folder, environment: &environment, include_chain: scope.include_chain };
    let mut model = reader.merge_files(files, included_scope);
    reader.resolve_paths(&mut model, &folder.prefix, &environment);
    if let Some(map) = model.as_map_mut() {
        map.retain(|key, _| SECTIONS.contains(&key.as_str()) || key == "x-fizz");
        // Imports are like services. The other settings would apply to the whole project.
        if let Some(settings) = map.get_mut("x-fizz").and_then(|entry| entry.node.as_map_mut()) {
            for (key, entry) in settings.iter().filter(|(key, _)| key.as_str() != "import") {
                let path = tree::Path::default().key("x-fizz").key(key.as_str());
                reader.problems.warn(
                    entry.key_position,
                    &path,
                    "is ignored in an included file; set it in the main file",
                );
            }
            settings.retain(|key, _| key == "import");
        }
    }
    Some(model)
}

fn env_files(
    reader: &Reader<'_>,
    item: &IncludeItem,
    folder: &Folder,
    scope: Scope<'_>,
) -> Vec<PathBuf> {
    if item.env_files.is_empty() && item.recipe().is_none() {
        let default = folder.path.join(".env");
        let is_file = reader.files.exists(&default) && !reader.files.is_dir(&default);
        return is_file.then_some(default).into_iter().collect();
    }
    let names = item.env_files.iter().filter(|env_file| *env_file != "/dev/null");
    names.map(|name| scope.folder.locate(name)).collect()
}

/// Removes the entries of `base` that are equal in `overriding`. Two included projects can include the same third one,
/// and merging that with itself would repeat the items of its lists.
fn drop_duplicates(base: &mut Node, overriding: &Node) {
    for (kind, entry) in base.as_map_mut().into_iter().flatten() {
        let Some(map) = entry.node.as_map_mut() else { continue };
        map.retain(|name, entry| {
            let other = overriding.get(kind).and_then(|node| node.get(name));
            other.is_none_or(|node| json::from_tree(node) != json::from_tree(&entry.node))
        });
    }
}

/// Merges a document into the model that it includes. The document's resets apply to the services and resources that
/// both define.
fn merge_included(
    reader: &mut Reader<'_>,
    mut base: Node,
    overriding: Node,
    resets: &[tree::Path],
) -> Node {
    let defines =
        |kind: &str, name: &str| overriding.get(kind).is_some_and(|node| node.get(name).is_some());
    let shared_resets: Vec<tree::Path> = resets
        .iter()
        .filter(|tree_path| match tree_path.segments() {
            [tree::PathSegment::Key(kind), tree::PathSegment::Key(name), ..] => defines(kind, name),
            _ => false,
        })
        .cloned()
        .collect();
    reset::apply(&mut base, &shared_resets);
    drop_duplicates(&mut base, &overriding);
    let is_mergeable = |kind: &str| overriding.get(kind).is_none_or(|node| node.as_map().is_some());
    if let Some(map) = base.as_map_mut() {
        // A section of the document that is not a mapping is reported by the schema check.
        map.retain(|kind, entry| {
            is_mergeable(kind) && entry.node.as_map().is_some_and(|map: &Map| !map.is_empty())
        });
    }
    merge::merge(base, overriding, &mut reader.problems)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{
        LoadRequest, LoadedProject, decode,
        files::MemoryFiles,
        load,
        problem::Problems,
        test_util::{json_at, problem_lines},
    };

    fn load_files(files: &[(&str, &str)]) -> (LoadedProject, MemoryFiles) {
        let files = files.iter().map(|(path, text)| (path.into(), text.as_bytes().to_vec()));
        let files = MemoryFiles(files.collect());
        let request = LoadRequest { working_dir: "/p".into(), ..LoadRequest::default() };
        (load(&request, &files).unwrap_or_else(|problems| panic!("{problems}")), files)
    }

    #[test]
    fn imports_are_included_like_services() {
        let import =
            |name: &str| format!("import: {{{name}: {{service: shop/{name}, from: [rome]}}}}");
        let main = format!("{{include: [a.yaml], x-fizz: {{{}}}}}", import("db"));
        let included = format!(
            "{{services: {{a: {{image: a}}}}, x-fizz: {{partition: singleton, {}}}}}",
            import("search")
        );
        let (loaded, _) = load_files(&[("/p/compose.yaml", &main), ("/p/a.yaml", &included)]);
        let imports = ["db", "search"]
            .map(|name| json!({"service": format!("shop/{name}"), "from": ["rome"]}));
        assert_eq!(
            json_at(&loaded.model, "x-fizz"),
            json!({"import": {"db": imports[0], "search": imports[1]}})
        );
    }

    #[test]
    fn a_project_included_twice_is_merged_once() {
        let common = "
services:
  db:
    image: db
    security_opt: ['no-new-privileges:true']
    volumes: ['./data:/data']
    post_start: [{command: [warm]}]
";
        let (loaded, _) = load_files(&[
            ("/p/compose.yaml", "{include: [a/compose.yaml, b.yaml], services: {db: {tty: true}}}"),
            (
                "/p/a/compose.yaml",
                "{include: [../db.yaml], services: {a: {image: a, depends_on: [db]}}}",
            ),
            ("/p/b.yaml", "{include: [db.yaml], services: {b: {image: b, depends_on: [db]}}}"),
            ("/p/db.yaml", common),
        ]);
        let db = |key: &str| json_at(&loaded.model, &format!("services.db.{key}"));
        assert_eq!(db("security_opt"), json!(["no-new-privileges:true"]));
        assert_eq!(db("post_start"), json!([{"command": ["warm"]}]));
        assert_eq!(db("tty"), json!(true));
        assert_eq!(problem_lines(&loaded.problems), Vec::<String>::new());
    }

    #[test]
    fn a_secret_of_an_included_project_uses_its_own_variables() {
        let project_file = |name: &str| {
            format!(
                "{{services: {{{name}: {{image: i, secrets: [{name}]}}}}, \
                 secrets: {{{name}: {{environment: KEY}}}}}}"
            )
        };
        let (loaded, files) = load_files(&[
            (
                "/p/compose.yaml",
                "include: [a/compose.yaml, {path: b/compose.yaml, env_file: [b/1.env, b/2.env]}]",
            ),
            ("/p/a/compose.yaml", &project_file("a")),
            ("/p/a/.env", "KEY=of a"),
            ("/p/b/compose.yaml", &project_file("b")),
            ("/p/b/1.env", "KEY=old"),
            ("/p/b/2.env", "KEY=of b"),
        ]);
        let mut problems = Problems::default();
        let secrets =
            decode::secret_values(&loaded.model, &files, &loaded.content_variables, &mut problems);
        assert!(!problems.has_errors(), "{problems}");
        let expected = [("a", b"of a".to_vec()), ("b", b"of b".to_vec())];
        assert_eq!(secrets, expected.map(|(key, bytes)| (key.to_owned(), bytes)).into());
        assert_eq!(loaded.environment.get("KEY"), None, "it is no variable of the project");
    }
}

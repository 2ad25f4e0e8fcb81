//! Finds values in the tree by path pattern, such as `services.*.ports.[].target`: `*` is any key of a mapping, and
//! `[]` any item of a list. Tables of such patterns say which rule applies to which values.
//!
//! The recursion is as deep as the pattern is long, however deep the file is.

use super::tree::{Map, Node, PathRef, Value};

/// Calls `visit` with every value whose path matches the pattern. `visit` may change the value.
pub(super) fn visit_each(
    root: &mut Node,
    pattern: &str,
    visit: &mut dyn FnMut(&mut Node, &PathRef<'_>),
) {
    let segments: Vec<&str> = pattern.split('.').collect();
    descend(root, &PathRef::default(), &segments, visit);
}

fn descend(
    node: &mut Node,
    path: &PathRef<'_>,
    segments: &[&str],
    visit: &mut dyn FnMut(&mut Node, &PathRef<'_>),
) {
    let Some((segment, remaining)) = segments.split_first() else { return visit(node, path) };
    match (&mut node.value, *segment) {
        (Value::Map(map), "*") => {
            for (key, entry) in map {
                descend(&mut entry.node, &path.key(key), remaining, visit);
            }
        }
        (Value::List(list), "[]") => {
            for (index, item) in list.iter_mut().enumerate() {
                descend(item, &path.index(index), remaining, visit);
            }
        }
        (Value::Map(map), key) => {
            if let Some(entry) = map.get_mut(key) {
                descend(&mut entry.node, &path.key(key), remaining, visit);
            }
        }
        (Value::Null | Value::Scalar(_) | Value::List(_), _) => {}
    }
}

/// Whether a path matches a pattern.
pub(super) fn matches_pattern(path: &[String], pattern: &str) -> bool {
    let mut segments = pattern.split('.');
    path.iter().all(|key| segments.next().is_some_and(|segment| segment == "*" || segment == key))
        && segments.next().is_none()
}

/// The names and values in a top-level section such as `services`. Empty if the section is missing.
pub(super) fn section<'a>(root: &'a Node, name: &str) -> impl Iterator<Item = (&'a str, &'a Node)> {
    entries_of(root.get(name)).into_iter().flatten()
}

/// Whether a network, volume, config or secret is `external`: it exists outside the project.
pub(super) fn is_external(resource: &Map) -> bool {
    resource.get("external").and_then(|entry| entry.node.as_text()) == Some("true")
}

fn entries_of(node: Option<&Node>) -> Option<impl Iterator<Item = (&str, &Node)>> {
    let map: &Map = node?.as_map()?;
    Some(map.iter().map(|(key, entry)| (key.as_str(), &entry.node)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::{Entry, Path, Position};

    #[test]
    fn visit_each_visits_every_match() {
        let position = Position::default();
        let list = Value::List(vec![Node::int(80, position), Node::int(443, position)]);
        let service = [(
            "ports".to_owned(),
            Entry { key_position: position, node: Node::new(list, position) },
        )];
        let mut services = Map::new();
        for name in ["db", "web"] {
            let node = Node::new(Value::Map(service.clone().into()), position);
            services.insert(name.to_owned(), Entry { key_position: position, node });
        }
        let node = Node::new(Value::Map(services), position);
        let root = [("services".to_owned(), Entry { key_position: position, node })];
        let mut root = Node::new(Value::Map(root.into()), position);
        let mut visited = Vec::new();
        visit_each(&mut root, "services.*.ports.[]", &mut |_, path| {
            visited.push(Path::from(path).to_string())
        });
        let expected =
            ["services.db.ports[0]", "services.db.ports[1]", "services.web.ports[0]"].to_vec();
        assert_eq!(visited[..3], expected);
        assert_eq!(visited.len(), 4);
    }

    #[test]
    fn a_pattern_matches_only_paths_of_its_length() {
        let path = ["services", "web", "build"].map(str::to_owned);
        assert!(matches_pattern(&path, "services.*.build"));
        assert!(!matches_pattern(&path, "services.*"));
        assert!(!matches_pattern(&path, "services.*.build.args"));
    }
}

//! The state while the short syntax of one Compose file is expanded, and functions that create values.

use super::super::{
    problem::Problems,
    tree::{Entry, Map, Node, PathRef, Value},
    yaml,
};

/// The maximum number of ports of all services together. A short range can expand to many ports.
pub const PORTS_MAX: usize = 1 << 13;

/// The maximum number of words in all command lines together. It is the same as for commands that are written as lists.
pub(super) const WORDS_MAX: usize = yaml::NODES_MAX;

/// The state of the expansion of one file.
pub(super) struct Transformer<'a> {
    pub(super) problems: &'a mut Problems,
    /// Whether variables are not interpolated yet.
    pub(super) is_uninterpolated: bool,
    pub(super) ports_left: usize,
    pub(super) words_left: usize,
}

impl<'a> Transformer<'a> {
    pub(super) fn new(problems: &'a mut Problems, is_uninterpolated: bool) -> Self {
        Self { problems, is_uninterpolated, ports_left: PORTS_MAX, words_left: WORDS_MAX }
    }

    /// Adds an error about an invalid value, unless it has variables that are not interpolated yet.
    pub(super) fn error(&mut self, node: &Node, path: &PathRef<'_>, message: impl Into<String>) {
        let has_variable = node.as_text().is_some_and(|text| text.contains('$'));
        if !(self.is_uninterpolated && has_variable) {
            self.problems.error(node.position, path, message);
        }
    }
}

/// Creates a mapping that replaces a value. It has the position and the tag of that value.
pub(super) fn new_mapping<const N: usize>(replaced: &Node, entries: [(&str, Node); N]) -> Node {
    let entry = |(key, node): (&str, Node)| {
        (key.to_owned(), Entry { key_position: replaced.position, node })
    };
    Node {
        tag: replaced.tag,
        ..Node::new(Value::Map(Map::from(entries.map(entry))), replaced.position)
    }
}

/// Sets a key of a mapping.
pub(super) fn set(map: &mut Map, key: &str, node: Node) {
    map.insert(key.to_owned(), Entry { key_position: node.position, node });
}

/// Sets a key of a mapping, unless the mapping already has it.
pub(super) fn set_if_missing(map: &mut Map, key: &str, node: Node) {
    map.entry(key.to_owned()).or_insert(Entry { key_position: node.position, node });
}

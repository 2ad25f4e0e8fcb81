//! The second pass of parsing YAML: constructs the tree from raw nodes. It follows aliases and merges `<<`.

use std::collections::btree_map::Entry as MapEntry;

use super::{
    super::{
        problem::Problems,
        tree::{Entry, Map, Node, Path, PathSegment, Position, Scalar, ScalarKind, Tag, Value},
    },
    DEPTH_MAX, EXPANDED_NODES_MAX, Keys, TREE_BYTES_MAX,
    raw::{RawNode, RawValue},
    scalar,
};

/// Constructs the tree of one document. `None` if it exceeds a budget.
pub(super) fn tree(nodes: &[RawNode<'_>], keys: Keys, problems: &mut Problems) -> Option<Node> {
    let mut constructor = Constructor {
        nodes,
        keys,
        problems,
        path: Vec::new(),
        alias_depth: 0,
        node_count: 0,
        aliased_count: 0,
        merged_count: 0,
        byte_count: 0,
    };
    if nodes.is_empty() {
        return Some(Node::new(Value::Null, Position::default()));
    }
    constructor.construct_node(0)
}

struct Constructor<'a> {
    nodes: &'a [RawNode<'a>],
    keys: Keys,
    problems: &'a mut Problems,
    /// The path of the current value. It is only converted to a [`Path`] for a problem.
    path: Vec<PathSegment<&'a str>>,
    /// The number of aliases that lead to the current value.
    alias_depth: usize,
    /// The number of nodes so far.
    node_count: usize,
    /// The number of nodes so far that aliases repeat.
    aliased_count: usize,
    /// The number of entries that `<<` has added so far.
    merged_count: usize,
    /// The estimated memory of all values so far, in bytes.
    byte_count: usize,
}

impl<'a> Constructor<'a> {
    fn construct_node(&mut self, index: u32) -> Option<Node> {
        let raw = &self.nodes[index as usize];
        self.count_node(raw.position)?;
        self.count_bytes(raw)?;
        let tag = raw.tag.as_deref().map(|tag| (tag.handle(), tag.suffix()));
        let merge_tag = match tag {
            Some(("!", "reset")) => Some(Tag::Reset),
            Some(("!", "override")) => Some(Tag::Override),
            _ => None,
        };
        let value = match &raw.value {
            _ if merge_tag == Some(Tag::Reset) => Value::Null,
            RawValue::Scalar { text, plain } => self.construct_scalar(raw, text, *plain),
            RawValue::List(items) => self.construct_list(items)?,
            RawValue::Map(entries) => Value::Map(self.construct_map(entries)?),
            RawValue::Alias(target) => {
                self.alias_depth += 1;
                let node = self.construct_node(*target);
                self.alias_depth -= 1;
                return node;
            }
            RawValue::InvalidAlias => Value::Null,
        };
        Some(Node { value, position: raw.position, tag: merge_tag })
    }

    /// Counts a node. `None` if a limit is exceeded. The allowed share of nodes from aliases is that of go-yaml, so
    /// that both refuse the same files.
    fn count_node(&mut self, position: Position) -> Option<()> {
        self.node_count += 1;
        self.aliased_count += usize::from(self.alias_depth > 0);
        let has_too_many_nodes = self.node_count + self.merged_count > EXPANDED_NODES_MAX
            || self.aliased_count > 100
                && self.node_count > 1000
                && self.aliased_count * 100 > self.node_count * 99;
        let is_too_deep = self.path.len() + self.alias_depth > DEPTH_MAX;
        if has_too_many_nodes {
            let message = "excessive aliasing: the aliases expand to too much data; use fewer or smaller anchors";
            self.error(position, message);
        } else if is_too_deep {
            self.error(
                position,
                format!("values are nested more than {DEPTH_MAX} levels deep; flatten them"),
            );
        }
        (!has_too_many_nodes && !is_too_deep).then_some(())
    }

    /// Adds the estimated memory of a value. `None` if the limit is exceeded. A mapping is a B-tree, whose smallest
    /// node has space for eleven entries, so that a small mapping can be a thousand times larger than its text.
    fn count_bytes(&mut self, raw: &RawNode<'_>) -> Option<()> {
        const VALUE_BYTES: usize = 100;
        const SMALL_MAP_BYTES: usize = 1200;
        self.byte_count += match &raw.value {
            RawValue::Scalar { text, .. } => VALUE_BYTES + text.len(),
            RawValue::Map(entries) if !entries.is_empty() => {
                SMALL_MAP_BYTES + VALUE_BYTES * entries.len()
            }
            RawValue::Map(_) | RawValue::List(_) | RawValue::Alias(_) | RawValue::InvalidAlias => {
                VALUE_BYTES
            }
        };
        if self.byte_count > TREE_BYTES_MAX {
            let message =
                format!("the file's values need more than {TREE_BYTES_MAX} bytes; split it");
            self.error(raw.position, message);
            return None;
        }
        Some(())
    }

    fn error(&mut self, position: Position, message: impl Into<String>) {
        self.problems.error(position, self.path.iter().copied().collect::<Path>(), message);
    }

    fn construct_scalar(&mut self, raw: &RawNode<'_>, text: &str, plain: bool) -> Value {
        let string = |text: &str| Scalar { text: text.into(), kind: ScalarKind::String };
        let Some(tag) = raw.tag.as_deref() else {
            return if plain { scalar::resolve(text) } else { Value::Scalar(string(text)) };
        };
        let expected = match tag.core_suffix() {
            Some(suffix @ ("null" | "bool" | "int" | "float")) => suffix,
            _ if tag.suffix_in_namespace("tag:yaml.org,2002:").as_deref() == Some("binary") => {
                self.error(
                    raw.position,
                    "!!binary is not supported in a Compose file; use plain text",
                );
                return Value::Null;
            }
            _ => return Value::Scalar(string(text)),
        };
        let resolved = scalar::resolve(text);
        let matches_tag = match &resolved {
            Value::Null => expected == "null",
            Value::Scalar(scalar) => match scalar.kind {
                ScalarKind::Bool(_) => expected == "bool",
                ScalarKind::Int(_) => matches!(expected, "int" | "float"),
                ScalarKind::Float(_) => expected == "float",
                ScalarKind::String => false,
            },
            Value::List(_) | Value::Map(_) => false,
        };
        if !matches_tag {
            self.error(
                raw.position,
                format!("`{text}` does not match its tag !!{expected}; fix the value or the tag"),
            );
        }
        resolved
    }

    fn construct_list(&mut self, items: &'a [u32]) -> Option<Value> {
        let mut list = Vec::with_capacity(items.len());
        for (index, item) in items.iter().enumerate() {
            self.path.push(PathSegment::Index(index));
            list.push(self.construct_node(*item)?);
            self.path.pop();
        }
        Some(Value::List(list))
    }

    /// Constructs a mapping from all its entries at once. This fills the nodes of the B-tree twice as densely as single
    /// insertions.
    fn construct_map(&mut self, entries: &'a [(u32, u32)]) -> Option<Map> {
        let mut own_entries = Vec::with_capacity(entries.len());
        let mut merged: Option<(Position, Node)> = None;
        for (key, value) in entries {
            let key_position = self.nodes[*key as usize].position;
            let Some(name) = self.key_text(*key) else { continue };
            self.count_node(key_position)?;
            if name == "<<" && self.is_plain(*key) {
                let node = self.construct_node(*value)?;
                if let Some((earlier, _)) = merged.replace((key_position, node)) {
                    self.report_duplicate(name, earlier, key_position);
                }
                continue;
            }
            self.path.push(PathSegment::Key(name));
            let node = self.construct_node(*value)?;
            self.path.pop();
            own_entries.push((name.to_owned(), Entry { key_position, node }));
        }
        own_entries.sort_by(|(a, _), (b, _)| a.cmp(b));
        for pair in own_entries.windows(2).filter(|pair| pair[0].0 == pair[1].0) {
            self.report_duplicate(&pair[1].0, pair[0].1.key_position, pair[1].1.key_position);
        }
        let mut map: Map = own_entries.into_iter().collect();
        if let Some((key_position, value)) = merged {
            self.merge_entries(&mut map, key_position, value);
        }
        Some(map)
    }

    /// Reports a duplicate key, unless it is in an alias and was reported at the anchor.
    fn report_duplicate(&mut self, key: &str, earlier: Position, position: Position) {
        if self.alias_depth > 0 {
            return;
        }
        let message =
            format!("duplicate key \"{key}\", already defined at line {}; keep one", earlier.line);
        let segments =
            self.path.iter().copied().chain((key != "<<").then_some(PathSegment::Key(key)));
        self.problems.error(position, segments.collect::<Path>(), message);
    }

    /// The text of a key. `None` after an error, if the value cannot be a key.
    fn key_text(&mut self, index: u32) -> Option<&'a str> {
        let nodes = self.nodes;
        let mut raw = &nodes[index as usize];
        if let RawValue::Alias(target) = raw.value {
            raw = &nodes[target as usize];
        }
        let description = match &raw.value {
            RawValue::Scalar { text, .. } if self.keys == Keys::Scalar => return Some(text),
            RawValue::Scalar { text, plain: true }
                if raw.tag.is_none() && scalar::is_text(text) =>
            {
                return Some(text);
            }
            RawValue::Scalar { text, plain } => match self.construct_scalar(raw, text, *plain) {
                Value::Scalar(Scalar { kind: ScalarKind::String, .. }) => return Some(text),
                Value::Null => "null".into(),
                Value::Scalar(_) | Value::List(_) | Value::Map(_) => text.to_string(),
            },
            RawValue::List(_) => "a list".into(),
            RawValue::Map(_) => "a mapping".into(),
            RawValue::Alias(_) | RawValue::InvalidAlias => return None,
        };
        self.error(raw.position, format!("non-string key: {description}; put it in quotes"));
        None
    }

    fn is_plain(&self, index: u32) -> bool {
        matches!(self.nodes[index as usize].value, RawValue::Scalar { plain: true, .. })
    }

    /// Adds the entries of a `<<` value. The mapping's own entries have priority, then those of earlier mappings in a
    /// list.
    fn merge_entries(&mut self, map: &mut Map, key_position: Position, value: Node) {
        let sources = match value.value {
            Value::List(list) => list,
            Value::Null | Value::Scalar(_) | Value::Map(_) => vec![value],
        };
        for source in sources {
            let Value::Map(source) = source.value else {
                let message =
                    "the merge key << takes a mapping or a list of mappings, inline or as an alias";
                self.error(key_position, message);
                continue;
            };
            self.merged_count += source.len();
            for (key, mut entry) in source {
                let mut existing = match map.entry(key) {
                    MapEntry::Vacant(vacant) => {
                        vacant.insert(entry);
                        continue;
                    }
                    MapEntry::Occupied(existing) => existing,
                };
                let tag = &mut existing.get_mut().node.tag;
                if *tag == Some(Tag::Reset) {
                    // `!reset` concerns earlier files; values merged by `<<` belong to this one.
                    entry.node.tag = Some(Tag::Override);
                    existing.insert(entry);
                } else if entry.node.tag.is_some() && tag.is_none() {
                    *tag = Some(Tag::Override);
                }
            }
        }
    }
}

//! Merges a Compose file into the files before it, and a service into the one that it extends.
//!
//! The rules are those of the Compose specification's chapter on merging: mappings are merged, lists are appended,
//! single values are replaced, and some keys have their own rules. Values in short syntax are expanded first where
//! their rule needs that. The recursion is as deep as the shallower tree, which the YAML reader bounds.

mod rules;

use std::collections::{BTreeMap, BTreeSet};

use super::{
    problem::Problems,
    transform,
    tree::{Entry, Map, Node, Path, Tag, Value},
};
use rules::Rule;

/// Merges a file into the files before it.
#[must_use]
pub fn merge(base: Node, overriding: Node, problems: &mut Problems) -> Node {
    let mut merged = Merger { problems, keys: Vec::new() }.merge_nodes(base, overriding);
    transform::drop_duplicates(&mut merged);
    merged
}

/// Merges the service `name` into the one that it extends.
#[must_use]
pub fn extend(name: &str, base: Node, overriding: Node, problems: &mut Problems) -> Node {
    Merger { problems, keys: vec!["services".to_owned(), name.to_owned()] }
        .merge_nodes(base, overriding)
}

struct Merger<'a> {
    problems: &'a mut Problems,
    /// The keys from the root to the current value. Items of lists have the key `[]`.
    keys: Vec<String>,
}

impl Merger<'_> {
    fn merge_nodes(&mut self, mut base: Node, mut overriding: Node) -> Node {
        let rule = rules::rule_for(&self.keys);
        if overriding.tag == Some(Tag::Override) || rule == Rule::Replace {
            return overriding;
        }
        if overriding.value == Value::Null {
            return base;
        }
        for side in [&mut base, &mut overriding] {
            rules::prepare(rule, side);
        }
        let position = base.position;
        let tag = base.tag;
        match (base.value, overriding.value) {
            (Value::Map(base), Value::Map(overriding)) => {
                Node { value: Value::Map(self.merge_maps(base, overriding, rule)), position, tag }
            }
            (Value::List(base), Value::List(overriding)) => {
                Node { value: Value::List(self.merge_lists(base, overriding, rule)), position, tag }
            }
            (Value::Null | Value::Scalar(_), value) => Node { value, ..overriding },
            (Value::Map(_) | Value::List(_), value) => {
                self.report_conflict(Node { value, ..overriding })
            }
        }
    }

    fn merge_maps(&mut self, base: Map, overriding: Map, rule: Rule) -> Map {
        if rule == Rule::SameDriver && !rules::same_driver(&base, &overriding) {
            return overriding;
        }
        let mut merged = base;
        for (key, entry) in overriding {
            if entry.node.tag == Some(Tag::Reset) {
                merged.remove(&key);
                continue;
            }
            let Some(Entry { key_position, node }) = merged.remove(&key) else {
                merged.insert(key, entry);
                continue;
            };
            if rule == Rule::KeyValues {
                merged.insert(key, entry);
                continue;
            }
            self.keys.push(key.clone());
            let node = self.merge_nodes(node, entry.node);
            self.keys.pop();
            merged.insert(key, Entry { key_position, node });
        }
        merged
    }

    fn merge_lists(&mut self, base: Vec<Node>, overriding: Vec<Node>, rule: Rule) -> Vec<Node> {
        let mut merged = base;
        match rule {
            Rule::Hosts => {
                let mut known_hosts: BTreeSet<_> = merged.iter().filter_map(rules::host).collect();
                for node in overriding {
                    let is_new = match rules::host(&node) {
                        Some(host) => known_hosts.insert(host),
                        None => true,
                    };
                    if is_new {
                        merged.push(node);
                    }
                }
            }
            Rule::Subnets => self.merge_address_pools(&mut merged, overriding),
            Rule::Merge
            | Rule::Replace
            | Rule::KeyValues
            | Rule::Texts
            | Rule::Build
            | Rule::Dependencies
            | Rule::Names
            | Rule::SameDriver => merged.extend(overriding),
        }
        merged
    }

    /// Merges address pools with the same subnet, and appends the others.
    fn merge_address_pools(&mut self, merged: &mut Vec<Node>, overriding: Vec<Node>) {
        let subnet_of = |node: &Node| node.get("subnet").and_then(Node::as_text).map(str::to_owned);
        let mut indices: BTreeMap<String, usize> = merged
            .iter()
            .enumerate()
            .filter_map(|(index, node)| Some((subnet_of(node)?, index)))
            .collect();
        for pool in overriding {
            let key = subnet_of(&pool);
            match key.as_ref().and_then(|key| indices.get(key)) {
                Some(index) => {
                    let earlier = std::mem::replace(
                        &mut merged[*index],
                        Node::new(Value::Null, pool.position),
                    );
                    merged[*index] = self.merge_items(earlier, pool);
                }
                None => {
                    indices.extend(key.map(|key| (key, merged.len())));
                    merged.push(pool);
                }
            }
        }
    }

    fn merge_items(&mut self, base: Node, overriding: Node) -> Node {
        self.keys.push("[]".to_owned());
        let node = self.merge_nodes(base, overriding);
        self.keys.pop();
        node
    }

    /// Reports two values whose types cannot be merged. Returns the later one, so that it is checked, too.
    fn report_conflict(&mut self, overriding: Node) -> Node {
        let path = self.keys.iter().fold(Path::default(), |path, key| path.key(key));
        let message = format!(
            "cannot merge {} with the earlier value; use !override to replace it",
            overriding.kind()
        );
        self.problems.error(overriding.position, &path, message);
        overriding
    }
}

#[cfg(test)]
mod tests;

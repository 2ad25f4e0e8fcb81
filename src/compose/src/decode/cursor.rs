//! A cursor into the YAML tree of a Compose project that is being decoded. It has the path of its value for error
//! messages.
//!
//! A missing or null value has a cursor, too. Its methods return nothing and report no errors, so that decoders need no
//! checks for missing values.

use std::{cell::RefCell, collections::BTreeMap, fmt::Display, str::FromStr};

use fizz_model::InvalidName;

use crate::{
    problem::Problems,
    suggest,
    tree::{Map, Node, PathRef, Position, ScalarKind, Value},
};

/// A value in the tree, with its path for error messages. It borrows from the cursor of its parent.
#[derive(Clone, Copy)]
pub(crate) struct Cursor<'a> {
    /// The value; `None` if it is missing or null.
    node: Option<&'a Node>,
    /// The value's position, or that of the closest existing parent.
    position: Position,
    path: PathRef<'a>,
    problems: &'a RefCell<Problems>,
}

impl<'a> Cursor<'a> {
    /// A cursor at the root of a tree.
    pub(crate) fn root(node: &'a Node, problems: &'a RefCell<Problems>) -> Self {
        Self { node: Some(node), position: node.position, path: PathRef::default(), problems }
    }

    /// The value under a key of a mapping.
    pub(crate) fn key<'b>(&'b self, key: &'b str) -> Cursor<'b> {
        let entry = self.node.and_then(Node::as_map).and_then(|map| map.get(key));
        let node = entry.map(|entry| &entry.node).filter(|node| node.value != Value::Null);
        let position = entry.map_or(self.position, |entry| entry.node.position);
        Cursor { node, position, path: self.path.key(key), problems: self.problems }
    }

    /// Whether there is a value.
    pub(crate) fn is_set(&self) -> bool {
        self.node.is_some()
    }

    /// Whether this mapping has a key, even if its value is null.
    pub(crate) fn has_key(&self, key: &str) -> bool {
        self.node.and_then(Node::as_map).is_some_and(|map| map.get(key).is_some())
    }

    /// The value as it is in the tree.
    pub(crate) fn node(&self) -> Option<&'a Node> {
        self.node
    }

    /// The keys of a mapping, with cursors at their values.
    pub(crate) fn entries(&self) -> Vec<(&str, Cursor<'_>)> {
        self.iter_entries().collect()
    }

    fn iter_entries(&self) -> impl Iterator<Item = (&str, Cursor<'_>)> {
        let map = self.node.and_then(Node::as_map);
        if let (Some(node), None) = (self.node, map) {
            self.error(format!("is {}; it must be a mapping", node.kind()));
        }
        let keys = map.into_iter().flat_map(Map::keys);
        keys.map(|key| (key.as_str(), self.key(key)))
    }

    /// The items of a list.
    pub(crate) fn items(&self) -> Vec<Cursor<'_>> {
        self.iter_items().collect()
    }

    fn iter_items(&self) -> impl Iterator<Item = Cursor<'_>> {
        let list = self.node.and_then(Node::as_list);
        if let (Some(node), None) = (self.node, list) {
            self.error(format!("is {}; it must be a list", node.kind()));
        }
        list.unwrap_or_default().iter().enumerate().map(|(index, node)| Cursor {
            node: Some(node).filter(|node| node.value != Value::Null),
            position: node.position,
            path: self.path.index(index),
            problems: self.problems,
        })
    }

    /// The text of a scalar of any kind.
    pub(crate) fn text(&self) -> Option<&'a str> {
        let node = self.node?;
        if node.as_text().is_none() {
            self.error(format!("is {}; it must be a single value", node.kind()));
        }
        node.as_text()
    }

    /// The text, unless it is empty: in Compose, an empty string means that a value is not set.
    pub(crate) fn string(&self) -> Option<String> {
        self.text().filter(|text| !text.is_empty()).map(str::to_owned)
    }

    /// The texts of a list.
    pub(crate) fn strings(&self) -> Vec<String> {
        self.iter_items().filter_map(|item| item.text().map(str::to_owned)).collect()
    }

    /// A mapping to texts. A key without a value gets an empty text.
    pub(crate) fn pairs(&self) -> BTreeMap<String, String> {
        let text = |cursor: Cursor<'_>| cursor.text().unwrap_or_default().to_owned();
        self.iter_entries().map(|(key, cursor)| (key.to_owned(), text(cursor))).collect()
    }

    /// A mapping to texts. A key without a value gets `None`.
    pub(crate) fn variables(&self) -> BTreeMap<String, Option<String>> {
        let text = |cursor: Cursor<'_>| cursor.text().map(str::to_owned);
        self.iter_entries().map(|(key, cursor)| (key.to_owned(), text(cursor))).collect()
    }

    /// Parses the text, unless it is empty. If `parse` returns `None`, the error message says that the text is not
    /// `expected`.
    pub(crate) fn parse<T>(
        &self,
        expected: impl Display,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Option<T> {
        let text = self.text().filter(|text| !text.is_empty())?;
        let value = parse(text);
        if value.is_none() {
            self.error(format!("`{text}` is not {expected}"));
        }
        value
    }

    /// Parses each item of a list, as [`Self::parse`] does.
    pub(crate) fn parse_items<T>(
        &self,
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Vec<T> {
        self.iter_items().filter_map(|item| item.parse(expected, &parse)).collect()
    }

    /// Converts a keyword to its value. Another text is an error.
    pub(crate) fn keyword<T: Copy>(&self, keywords: &[(&str, T)]) -> Option<T> {
        let text = self.text().filter(|text| !text.is_empty())?;
        let value = keywords.iter().find(|(keyword, _)| *keyword == text).map(|(_, value)| *value);
        if value.is_none() {
            let names: Vec<&str> = keywords.iter().map(|(keyword, _)| *keyword).collect();
            self.error(format!(
                "`{text}` is not a valid value; {}",
                suggest::correction(text, &names)
            ));
        }
        value
    }

    /// Parses a name by the rules of its type.
    pub(crate) fn name<T: FromStr<Err = InvalidName>>(&self) -> Option<T> {
        let text = self.text().filter(|text| !text.is_empty())?;
        text.parse().map_err(|error: InvalidName| self.error(error.to_string())).ok()
    }

    /// A boolean, or a string with one.
    pub(crate) fn flag(&self) -> Option<bool> {
        if let Value::Scalar(scalar) = &self.node?.value
            && let ScalarKind::Bool(value) = scalar.kind
        {
            return Some(value);
        }
        self.parse("`true` or `false`", |text| text.parse().ok())
    }

    /// An integer from `min` to `max`.
    pub(crate) fn integer<T: TryFrom<i64>>(&self, min: i64, max: i64) -> Option<T> {
        let range = match max {
            i64::MAX => format!("an integer of at least {min}"),
            max => format!("an integer from {min} to {max}"),
        };
        self.parse(range, |text| {
            let number = text.parse().ok().filter(|number| (min..=max).contains(number))?;
            T::try_from(number).ok()
        })
    }

    /// Adds an error about this value.
    pub(crate) fn error(&self, message: impl Into<String>) {
        self.problems.borrow_mut().error(self.position, &self.path, message);
    }

    /// Adds a warning about this value: it is accepted, but its effect may differ from what the user expects.
    pub(crate) fn warn(&self, message: impl Into<String>) {
        self.problems.borrow_mut().warn(self.position, &self.path, message);
    }

    /// Adds an error for every key of a mapping except these, with a suggestion.
    pub(crate) fn allow_only(&self, keys: &[&str]) {
        let entries = self.node.and_then(Node::as_map).into_iter().flatten();
        for (key, entry) in entries.filter(|(key, _)| !keys.contains(&key.as_str())) {
            let message = format!("unknown key; {}", suggest::correction(key, keys));
            self.problems.borrow_mut().error(entry.key_position, &self.path.key(key), message);
        }
    }
}

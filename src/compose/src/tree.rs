//! A Compose file as a tree of values with positions. It is read, interpolated, merged and normalised in this form;
//! only [`super::decode`] turns it into typed specs.
//!
//! Scalars keep their raw text beside their kind, because the key decides what a text means: `0440` is a file mode
//! under one key and a number under another.

use std::{collections::BTreeMap, fmt};

/// The source of a position: an index into the loader's list of sources.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceId(pub u16);

/// A position in a source. Line 0 marks a value that is in no source because loading created it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The source that the position is in.
    pub source: SourceId,
    /// The line, from one.
    pub line: u32,
    /// The column in characters, from one.
    pub column: u32,
}

/// A value with its position, and its tag if that matters to merging.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    /// The value itself.
    pub value: Value,
    /// The position of its first character.
    pub position: Position,
    /// The value's tag, `!reset` or `!override`.
    pub tag: Option<Tag>,
}

/// The tags that have a meaning in Compose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tag {
    /// `!reset`: remove the value of earlier files.
    Reset,
    /// `!override`: replace the value of earlier files instead of merging with it.
    Override,
}

/// The value of a node.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// `null`, `~` or an empty value.
    Null,
    /// A single value, such as a string or a number.
    Scalar(Scalar),
    /// A list.
    List(Vec<Node>),
    /// A mapping.
    Map(Map),
}

/// A single value: its text without quotes, and its type in YAML.
#[derive(Clone, Debug, PartialEq)]
pub struct Scalar {
    /// The text, without quotes.
    pub text: String,
    /// Its type in YAML.
    pub kind: ScalarKind,
}

/// The type of a scalar by YAML's core schema. Quoted scalars are strings.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ScalarKind {
    /// A string.
    String,
    /// A boolean.
    Bool(bool),
    /// An integer.
    Int(i64),
    /// A number with a fraction or an exponent, or too large for an integer.
    Float(f64),
}

/// A mapping. Compose gives the order of keys no meaning, so they are sorted.
pub type Map = BTreeMap<String, Entry>;

/// A value in a mapping, with the position of its key.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    /// The position of the key.
    pub key_position: Position,
    /// The key's value.
    pub node: Node,
}

impl Node {
    /// A value without a tag.
    #[must_use]
    pub fn new(value: Value, position: Position) -> Self {
        Self { value, position, tag: None }
    }

    /// A string without a tag.
    #[must_use]
    pub fn string(text: impl Into<String>, position: Position) -> Self {
        Self::new(Value::Scalar(Scalar { text: text.into(), kind: ScalarKind::String }), position)
    }

    /// An integer without a tag.
    #[must_use]
    pub fn int(number: i64, position: Position) -> Self {
        let kind = ScalarKind::Int(number);
        Self::new(Value::Scalar(Scalar { text: number.to_string(), kind }), position)
    }

    /// A boolean without a tag.
    #[must_use]
    pub fn bool(value: bool, position: Position) -> Self {
        let kind = ScalarKind::Bool(value);
        Self::new(Value::Scalar(Scalar { text: value.to_string(), kind }), position)
    }

    /// The mapping, if the value is one.
    #[must_use]
    pub fn as_map(&self) -> Option<&Map> {
        match &self.value {
            Value::Map(map) => Some(map),
            Value::Null | Value::Scalar(_) | Value::List(_) => None,
        }
    }

    /// The mapping as a mutable reference, if the value is one.
    pub fn as_map_mut(&mut self) -> Option<&mut Map> {
        match &mut self.value {
            Value::Map(map) => Some(map),
            Value::Null | Value::Scalar(_) | Value::List(_) => None,
        }
    }

    /// The list, if the value is one.
    #[must_use]
    pub fn as_list(&self) -> Option<&[Node]> {
        match &self.value {
            Value::List(list) => Some(list),
            Value::Null | Value::Scalar(_) | Value::Map(_) => None,
        }
    }

    /// The text of a scalar of any kind.
    #[must_use]
    pub fn as_text(&self) -> Option<&str> {
        match &self.value {
            Value::Scalar(scalar) => Some(&scalar.text),
            Value::Null | Value::List(_) | Value::Map(_) => None,
        }
    }

    /// The value under a key, if this is a mapping that has it.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Node> {
        self.as_map()?.get(key).map(|entry| &entry.node)
    }

    /// The name of this kind of value in messages.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match &self.value {
            Value::Null => "null",
            Value::List(_) => "a list",
            Value::Map(_) => "a mapping",
            Value::Scalar(scalar) => match scalar.kind {
                ScalarKind::String => "a string",
                ScalarKind::Bool(_) => "a boolean",
                ScalarKind::Int(_) => "an integer",
                ScalarKind::Float(_) => "a number",
            },
        }
    }
}

/// The path of a value in the tree: `services.web.ports[0]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Path(Vec<PathSegment>);

/// One segment of a path: a key or an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PathSegment<K = String> {
    /// The value under a key of a mapping.
    Key(K),
    /// An item of a list, counted from 0.
    Index(usize),
}

/// A borrowed path. Each segment borrows its parent, so that walking a tree allocates nothing; only the path of a
/// reported problem becomes a [`Path`].
#[derive(Clone, Copy, Debug, Default)]
pub struct PathRef<'a>(Option<(&'a PathRef<'a>, PathSegment<&'a str>)>);

impl<'a> PathRef<'a> {
    /// The path of the value under `key`.
    #[must_use]
    pub fn key(&'a self, key: &'a str) -> Self {
        Self(Some((self, PathSegment::Key(key))))
    }

    /// The path of the list's item `index`, counted from 0.
    #[must_use]
    pub fn index(&'a self, index: usize) -> Self {
        Self(Some((self, PathSegment::Index(index))))
    }

    /// The key of the mapping that the value is in, if it is in one.
    #[must_use]
    pub fn last_key(&self) -> Option<&'a str> {
        match self.0?.1 {
            PathSegment::Key(key) => Some(key),
            PathSegment::Index(_) => None,
        }
    }
}

impl From<&PathRef<'_>> for Path {
    fn from(path_ref: &PathRef<'_>) -> Self {
        let segments = std::iter::successors(path_ref.0, |(parent, _)| parent.0);
        let mut path: Self = segments.map(|(_, segment)| segment).collect();
        path.0.reverse();
        path
    }
}

impl From<&Path> for Path {
    fn from(path: &Path) -> Self {
        path.clone()
    }
}

impl<'a> FromIterator<PathSegment<&'a str>> for Path {
    fn from_iter<I: IntoIterator<Item = PathSegment<&'a str>>>(segments: I) -> Self {
        let owned = segments.into_iter().map(|segment| match segment {
            PathSegment::Key(key) => PathSegment::Key(key.to_owned()),
            PathSegment::Index(index) => PathSegment::Index(index),
        });
        Self(owned.collect())
    }
}

impl Path {
    /// The path of the value under `key`.
    #[must_use]
    pub fn key(&self, key: impl Into<String>) -> Self {
        let mut segments = self.0.clone();
        segments.push(PathSegment::Key(key.into()));
        Self(segments)
    }

    /// The path of the list's item `index`, counted from 0.
    #[must_use]
    pub fn index(&self, index: usize) -> Self {
        let mut segments = self.0.clone();
        segments.push(PathSegment::Index(index));
        Self(segments)
    }

    /// The segments, from the root.
    #[must_use]
    pub fn segments(&self) -> &[PathSegment] {
        &self.0
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (depth, segment) in self.0.iter().enumerate() {
            match segment {
                PathSegment::Key(key) if depth == 0 => f.write_str(key)?,
                PathSegment::Key(key) => write!(f, ".{key}")?,
                PathSegment::Index(index) => write!(f, "[{index}]")?,
            }
        }
        Ok(())
    }
}

//! A filter for the values of a key.

use super::super::tree::{Node, Scalar, ScalarKind, Value};

/// The values of a key that are ignored or refused. All other values are honoured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueFilter {
    /// All values except null, `false` and empty ones.
    Set,
    /// One of these values.
    OneOf(&'static [&'static str]),
    /// All values except these.
    NoneOf(&'static [&'static str]),
}

impl ValueFilter {
    /// Whether the filter accepts a value.
    pub(super) fn matches(self, node: &Node) -> bool {
        let text = node.as_text();
        match self {
            Self::Set => match &node.value {
                Value::Null => false,
                Value::Scalar(Scalar { text, kind }) => {
                    !text.is_empty() && *kind != ScalarKind::Bool(false)
                }
                Value::List(items) => !items.is_empty(),
                Value::Map(map) => !map.is_empty(),
            },
            Self::OneOf(texts) => text.is_some_and(|text| texts.contains(&text)),
            Self::NoneOf(texts) => {
                text.is_some_and(|text| !text.is_empty() && !texts.contains(&text))
            }
        }
    }
}

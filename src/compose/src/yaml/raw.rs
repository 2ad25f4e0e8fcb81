//! Raw YAML nodes, whose aliases are not followed yet, and the limits of a file.

use std::borrow::Cow;

use granit_parser::Tag as YamlTag;

use super::super::tree::Position;

/// The maximum number of values in one file. It is ten times that of the largest known projects, and takes a tenth of a
/// second to process.
pub const NODES_MAX: usize = 30_000;

/// The maximum number of documents in one file.
pub const DOCUMENTS_MAX: usize = 1000;

/// The maximum number of values of a file after its aliases are expanded.
pub const EXPANDED_NODES_MAX: usize = 60_000;

/// The maximum memory for the values of one document, in bytes, as estimated by `construct`.
pub const TREE_BYTES_MAX: usize = 32 << 20;

/// The maximum nesting depth after aliases are followed.
pub const DEPTH_MAX: usize = 200;

/// One value whose aliases are not followed yet.
pub(super) struct RawNode<'a> {
    pub(super) position: Position,
    /// Boxed, because most values have no tag.
    pub(super) tag: Option<Box<YamlTag>>,
    pub(super) value: RawValue<'a>,
}

pub(super) enum RawValue<'a> {
    Scalar {
        text: Cow<'a, str>,
        plain: bool,
    },
    List(Vec<u32>),
    Map(Vec<(u32, u32)>),
    Alias(u32),
    /// An invalid alias. Its error is already reported.
    InvalidAlias,
}

/// The scalars that a mapping accepts as keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// Strings, as Compose has it: `1`, `true` and `null` are written in quotes.
    String,
    /// Any scalar, by its text.
    Scalar,
}

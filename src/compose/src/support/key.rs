//! A key of the Compose specification, and what Fizz does with its values.

use super::{confinement::Confinement, value_filter::ValueFilter};

/// A key of the Compose specification, and how Fizz supports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key {
    /// The key's path, such as `services.*.ports[].target`: `*` is any name, and `[]` any item.
    pub path: &'static str,
    /// How Fizz supports it.
    pub support: Support,
    /// The values that are warned about or refused.
    pub value_filter: ValueFilter,
    /// Whether its values stay inside their project, or can give access to the nodes or to other projects.
    pub confinement: Confinement,
}

/// How Fizz supports a key. A warning or a refusal covers all keys below.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    /// The key works as the specification says.
    Honoured,
    /// The key works, with this difference.
    Differs(&'static str),
    /// The key is ignored. The text says why, and what to do.
    Warned(&'static str),
    /// The file is refused. The text says why, and what to do.
    Refused(&'static str),
}

//! The types with which [`super::table`] describes the schema of Compose files.

/// The values that a key accepts.
#[derive(Clone, Copy, Debug)]
pub enum Schema {
    /// Any value.
    Any,
    /// Only null.
    Null,
    /// A string.
    Text,
    /// A string that satisfies a predicate, with a description of such strings.
    Matching(fn(&str) -> bool, &'static str),
    /// One of these strings.
    Enum(&'static [&'static str]),
    /// A string, or a scalar of one of these types, which is converted to a string.
    StringFrom(&'static [ScalarType]),
    /// `true` or `false`.
    Bool,
    /// `true` or `false`, or a string that means one of them.
    BoolOrString,
    /// An integer from the first bound to the second, or a string with one.
    Integer(i64, i64),
    /// An integer that is not in quotes.
    PlainInteger,
    /// A number, or a string with one.
    Number,
    /// A duration: `1m30s`.
    Duration,
    /// A number of bytes, at least this many: `512m`.
    Bytes(i64),
    /// A file mode in octal: `0440`.
    Mode,
    /// A number of devices, or `all`.
    Devices,
    /// A list.
    List(&'static Schema),
    /// A list without repeated items.
    Set(&'static Schema),
    /// A mapping whose keys are names chosen by the user, and whose values have this schema.
    NamedValues(NameRule, &'static Schema),
    /// A mapping with these keys, and any keys that begin with `x-`.
    Mapping(&'static [Key]),
    /// A mapping with these keys and no others.
    ClosedMapping(&'static [Key]),
    /// The first of these schemas that accepts the type of the value.
    OneOf(&'static [Schema]),
}

/// The types of scalars that a [`Schema::StringFrom`] accepts besides strings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScalarType {
    /// An integer.
    Integer,
    /// Any number, with or without a fraction.
    Number,
    /// A boolean.
    Bool,
    /// Null, which stays null.
    Null,
}

/// The rule for names that users choose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameRule {
    /// Letters, digits, `.`, `_` and `-`.
    Restricted,
    /// Any name that is not empty.
    Any,
}

/// One key of a mapping.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// The key's name.
    pub name: &'static str,
    /// The values that it accepts.
    pub schema: Schema,
    /// Whether the mapping must have it.
    pub required: bool,
}

/// An optional key.
pub(super) const fn optional(name: &'static str, schema: Schema) -> Key {
    Key { name, schema, required: false }
}

/// A required key.
pub(super) const fn required(name: &'static str, schema: Schema) -> Key {
    Key { name, schema, required: true }
}

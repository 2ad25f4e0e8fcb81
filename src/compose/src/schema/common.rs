//! Schemas that many keys share.

use super::language::{NameRule, ScalarType, Schema};

/// The schema of a string.
pub(super) const TEXT: Schema = Schema::Text;

/// A string, or a list of strings without duplicates.
pub(super) const TEXT_OR_LIST: Schema = Schema::OneOf(&[TEXT, Schema::Set(&TEXT)]);

/// The options of a driver.
pub(super) const OPTIONS: Schema =
    Schema::NamedValues(NameRule::Any, &Schema::StringFrom(&[ScalarType::Number]));

/// `KEY: value` as a mapping, or `KEY=value` as a list.
pub(super) const PAIRS: Schema = Schema::OneOf(&[
    Schema::NamedValues(
        NameRule::Any,
        &Schema::StringFrom(&[ScalarType::Number, ScalarType::Bool, ScalarType::Null]),
    ),
    Schema::Set(&TEXT),
]);

/// A mapping from resource names to values of this schema.
pub(super) const fn named(schema: &'static Schema) -> Schema {
    Schema::NamedValues(NameRule::Restricted, schema)
}

//! The schema of Compose files, and the check of a tree against it.
//!
//! The schema follows that of the Compose specification (compose-spec, 2025). It also says which strings can be
//! numbers, booleans, durations or sizes. The check converts these, so that an interpolated string becomes a value of
//! the expected type.

mod cast;
mod check;
mod common;
mod language;
mod service;
mod table;

use std::collections::BTreeSet;

use super::{problem::Problems, tree::Node};

pub use language::{Key, NameRule, ScalarType, Schema};
pub use table::ROOT;

/// Checks a whole file. Reports every violation, and converts valid values to the types in the schema.
pub fn check(root: &mut Node, problems: &mut Problems) {
    check::run(root, &ROOT, check::Variables::Interpolated, problems);
}

/// Checks a file whose variables are not interpolated yet. Texts with a `$` are accepted everywhere.
pub fn check_uninterpolated(root: &mut Node, problems: &mut Problems) {
    check::run(root, &ROOT, check::Variables::Uninterpolated, problems);
}

/// The path of every key in the schema, sorted: `services.*.ports[].target`.
pub fn key_paths() -> impl Iterator<Item = String> {
    let mut paths = BTreeSet::new();
    collect("", &ROOT, &mut paths);
    paths.into_iter()
}

fn collect(parent_path: &str, schema: &Schema, paths: &mut BTreeSet<String>) {
    match schema {
        Schema::Mapping(keys) | Schema::ClosedMapping(keys) => {
            for key in *keys {
                let dot = if parent_path.is_empty() { "" } else { "." };
                let path = format!("{parent_path}{dot}{}", key.name);
                collect(&path, &key.schema, paths);
                paths.insert(path);
            }
        }
        Schema::NamedValues(_, nested) => collect(&format!("{parent_path}.*"), nested, paths),
        Schema::List(nested) | Schema::Set(nested) => {
            collect(&format!("{parent_path}[]"), nested, paths)
        }
        Schema::OneOf(alternatives) => {
            for schema in *alternatives {
                collect(parent_path, schema, paths);
            }
        }
        Schema::Any
        | Schema::Null
        | Schema::Text
        | Schema::Matching(..)
        | Schema::Enum(_)
        | Schema::StringFrom(_)
        | Schema::Bool
        | Schema::BoolOrString
        | Schema::Integer(..)
        | Schema::PlainInteger
        | Schema::Number
        | Schema::Duration
        | Schema::Bytes(_)
        | Schema::Mode
        | Schema::Devices => {}
    }
}

#[cfg(test)]
mod tests;

//! Reads the kinds of values that several keys of an HTTP route have.

use fizz_model::ServiceName;

use super::values;
use crate::{decode::cursor::Cursor, tree::Node};

/// Looks up the service that a value names.
pub(super) type FindService<'a> = &'a dyn Fn(&Cursor<'_>) -> Option<ServiceName>;

/// The items of a list, or a value that stands for a list of one.
pub(super) fn one_or_many<'a>(cursor: &'a Cursor<'_>) -> Vec<Cursor<'a>> {
    match cursor.node().map(Node::as_list) {
        None => Vec::new(),
        Some(None) => vec![*cursor],
        Some(Some(_)) => cursor.items(),
    }
}

/// A path, unless it is invalid, which is reported at the cursor.
pub(super) fn checked_path(cursor: &Cursor<'_>, path: &str) -> Option<String> {
    if let Err(rule) = values::check_path(path) {
        cursor.error(format!("`{path}` is not a path; {rule}"));
        return None;
    }
    Some(path.to_owned())
}

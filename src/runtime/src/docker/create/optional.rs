//! Optional lists and maps of a request: an empty one is left out.

use std::collections::BTreeMap;

/// A list, or `None` if it is empty.
pub(super) fn non_empty_list(values: &[String]) -> Option<Vec<String>> {
    (!values.is_empty()).then(|| values.to_vec())
}

/// A map, or `None` if it is empty.
pub(super) fn non_empty_map<T: FromIterator<(String, String)>>(
    values: BTreeMap<String, String>,
) -> Option<T> {
    (!values.is_empty()).then(|| values.into_iter().collect())
}

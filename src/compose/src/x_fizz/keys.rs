//! Checks the keys of the mappings in `x-fizz`.

use crate::decode::cursor::Cursor;

/// Checks that a value is a mapping with only these keys, and returns its cursor.
pub(super) fn mapping_with_keys<'a>(cursor: &Cursor<'a>, keys: &[&str]) -> Cursor<'a> {
    cursor.entries();
    cursor.allow_only(keys);
    *cursor
}

//! Decodes `x-fizz` of a top-level volume.

use super::{backup, keys::mapping_with_keys};
use crate::{
    compose::decode::{cursor::Cursor, declared_names::DeclaredNames},
    model::spec::VolumeExtension,
};

/// The keys of a volume's `x-fizz`.
const KEYS: [&str; 1] = ["backup"];

/// Decodes `x-fizz` of a volume. No container depends on it, so a change replaces none.
pub(in crate::compose) fn decode(
    volume: &Cursor<'_>,
    names: &DeclaredNames<'_>,
) -> VolumeExtension {
    let cursor = mapping_with_keys(&volume.key("x-fizz"), &KEYS);
    VolumeExtension { backup: backup::decode(&cursor.key("backup"), names) }
}

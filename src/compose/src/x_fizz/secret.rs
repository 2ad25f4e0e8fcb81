//! Decodes `x-fizz` of a top-level secret.

use super::keys::mapping_with_keys;
use crate::decode::cursor::Cursor;

/// The number of characters of a generated secret: the least, which is the default, and the most.
const LENGTH_MIN: u16 = 32;
const LENGTH_MAX: u16 = 256;

/// The length of a secret's value, if Fizz is to generate it.
pub(crate) fn generated_length(secret: &Cursor<'_>) -> Option<usize> {
    let x_fizz = secret.key("x-fizz");
    let settings = mapping_with_keys(&x_fizz, &["generate", "length"]);
    let generate = settings.key("generate");
    let length = settings.key("length");
    let characters = length.integer(LENGTH_MIN.into(), LENGTH_MAX.into());
    if generate.flag() != Some(true) {
        if length.is_set() {
            length.error("is only for a secret with `generate: true`; remove it");
        }
        return None;
    }
    if secret.key("file").is_set()
        || secret.key("environment").is_set()
        || secret.key("external").flag() != Some(true)
    {
        generate
            .error("conflicts with `file`, `environment` and `external: false`; keep one of them");
        return None;
    }
    if length.is_set() { characters } else { Some(LENGTH_MIN.into()) }
}

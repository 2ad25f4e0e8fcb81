//! Checks `x-fizz` of a top-level secret. The API reads it from the model when it creates the secret.

use super::keys::mapping_with_keys;
use crate::{decode::cursor::Cursor, secret_variables::GENERATED_LENGTHS};

pub(crate) fn check(secret: &Cursor<'_>) {
    let settings = mapping_with_keys(&secret.key("x-fizz"), &["generate", "length"]);
    let (generate, length) = (settings.key("generate"), settings.key("length"));
    let [min, max] = [GENERATED_LENGTHS.start(), GENERATED_LENGTHS.end()].map(|it| *it as i64);
    length.integer::<usize>(min, max);
    if generate.flag() != Some(true) {
        if length.is_set() {
            length.error("is only for a secret with `generate: true`; remove it");
        }
    } else if secret.key("file").is_set()
        || secret.key("environment").is_set()
        || secret.key("external").flag() != Some(true)
    {
        generate
            .error("conflicts with `file`, `environment` and `external: false`; keep one of them");
    }
}

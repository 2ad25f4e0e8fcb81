//! Recognises anonymous volumes: those that a runtime creates for a container, and names at random.

use std::collections::BTreeMap;

use serde_json::Value;

/// The lengths of their names, in hexadecimal digits: 64 in Docker and Podman, 32 in Fizz's own volumes on containerd.
const NAME_CHARS: [usize; 2] = [64, 32];

/// Whether a volume is anonymous. Engines have a label for that only since Docker 23.
#[must_use]
pub fn is_anonymous_volume(name: &str) -> bool {
    NAME_CHARS.contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The anonymous volumes in the inspection of a container, by the paths at which it mounts them.
#[must_use]
pub fn anonymous_mounts(inspection: &Value) -> BTreeMap<String, String> {
    let mounts = inspection.get("Mounts").and_then(Value::as_array).into_iter().flatten();
    let anonymous = mounts.filter_map(|mount| {
        let text = |key| mount.get(key).and_then(Value::as_str);
        let name = text("Name")
            .filter(|name| text("Type") == Some("volume") && is_anonymous_volume(name))?;
        Some((text("Destination")?.to_owned(), name.to_owned()))
    });
    anonymous.collect()
}

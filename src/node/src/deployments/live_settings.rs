//! The settings of a service that apply to its running containers, and so are not part of its template hash.

use fizz_cluster::state::Template;
use serde_json::{Value, json};

const HEALTH_CHECKS: [&str; 2] = ["/healthcheck", "/x-fizz/health"];
const ALL: [&str; 6] =
    ["/depends_on", "/deploy", "/healthcheck", "/pre_stop", "/restart", "/x-fizz"];

/// Whether two templates differ in such settings. The number of replicas does not count, as no rollback restores it.
#[doc(hidden)]
#[must_use]
pub fn has_other_settings(first: &Template, second: &Template) -> bool {
    differ(&first.definition, &second.definition, &ALL)
}

/// Whether two definitions check the health of their containers differently.
pub(super) fn has_other_health_check(first: &str, second: &str) -> bool {
    differ(first, second, &HEALTH_CHECKS)
}

fn differ(first: &str, second: &str, pointers: &[&str]) -> bool {
    first != second && settings(first, pointers) != settings(second, pointers)
}

fn settings(definition: &str, pointers: &[&str]) -> Vec<Option<Value>> {
    let mut definition: Value = definition.parse().unwrap_or_default();
    if let Some(deploy) = definition.get_mut("deploy").and_then(Value::as_object_mut) {
        deploy.shift_remove("replicas");
    }
    let value =
        |pointer: &&str| definition.pointer(pointer).filter(|it| **it != json!({})).cloned();
    pointers.iter().map(value).collect()
}

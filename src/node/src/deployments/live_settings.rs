//! The settings of a service that apply to its running containers, and so are not part of its template hash.

use fizz_cluster::state::Template;
use fizz_model::spec::ServiceSpec;
use serde_json::{Value, json};

use crate::projects::parsed_compose::Definition;

const HEALTH_CHECKS: [&str; 2] = ["/healthcheck", "/x-fizz/health"];
const ALL: [&str; 6] =
    ["/depends_on", "/deploy", "/healthcheck", "/pre_stop", "/restart", "/x-fizz"];

/// Whether two templates differ in such settings. The number of replicas does not count, as no rollback restores it.
#[must_use]
pub fn has_other_settings(first: &Template, second: &Template) -> bool {
    differ(&first.definition, &second.definition, &ALL)
}

/// Whether two definitions check the health of their containers differently.
pub(super) fn has_other_health_check(first: &str, second: &str) -> bool {
    differ(first, second, &HEALTH_CHECKS)
}

/// The number that changes the template hash if only a service's health check changes. A check belongs to its version, so it is
/// tried in a rollout, which can fail. Otherwise a wrong one would take all replicas away. A job would run again for it.
pub(super) fn health_check_nonce(
    spec: &ServiceSpec,
    current: &Template,
    definition: &Definition,
) -> Option<u64> {
    let needs_trial =
        !spec.deploy.mode.is_job() && has_other_health_check(&current.definition, &definition.text);
    // It is the same on all nodes, as both sides of a partition may deploy the same commit.
    let hash = needs_trial
        .then(|| definition.hasher.template_hash([definition.text.as_bytes()].into_iter()))?;
    u64::try_from(hash.0 >> u64::BITS).ok()
}

fn differ(first: &str, second: &str, pointers: &[&str]) -> bool {
    first != second && settings(first, pointers) != settings(second, pointers)
}

fn settings(definition: &str, pointers: &[&str]) -> Vec<Option<Value>> {
    let mut definition: Value = definition.parse().unwrap_or_default();
    if let Some(deploy) = definition.get_mut("deploy").and_then(Value::as_object_mut) {
        deploy.shift_remove("replicas");
    }
    pointers
        .iter()
        .map(|pointer| definition.pointer(pointer).filter(|it| **it != json!({})).cloned())
        .collect()
}

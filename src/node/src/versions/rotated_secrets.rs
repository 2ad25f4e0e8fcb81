//! Whether an update gives a database and its client a new value of the same secret.

use fizz_cluster::state::ServiceRecord;
use fizz_compose::decode::SECRET_VERSION;
use fizz_model::spec::{ProjectSpec, ServiceSpec};
use serde_json::Value;

/// Other services that share a secret with a migration, such as workers, may run code that needs it to have completed.
pub(super) fn is_replicated_database(spec: &ServiceSpec) -> bool {
    spec.x_fizz.group.is_some() || spec.x_fizz.primary.is_some()
}

/// Whether the rollout of `server`, whose record this is, changes the value of a secret that `client` has, too.
pub(super) fn share_rotated_secret(
    project: &ProjectSpec,
    client: &ServiceSpec,
    server: &ServiceSpec,
    record: &ServiceRecord,
) -> bool {
    let saved = record.previous.as_ref().and_then(|it| it.old_resource_definitions.as_deref());
    let Some(Ok(before)) = saved.map(str::parse::<Value>) else { return false };
    let mut keys = server.container.secrets.iter().map(|mount| &mount.source);
    keys.any(|key| {
        let is_shared = client.container.secrets.iter().any(|mount| mount.source == *key);
        let old = before["secrets"][key][SECRET_VERSION].as_str();
        let new = project.secrets.get(key).and_then(|secret| secret.version);
        is_shared && old.zip(new).is_some_and(|(old, new)| old != new.to_string())
    })
}

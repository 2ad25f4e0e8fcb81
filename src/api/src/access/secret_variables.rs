//! Keeps the secrets that a node has filled into variables out of the runtime's description of a container.

use std::collections::BTreeSet;

use fizz_cluster::state::{ClusterState, ContainerRecord};
use fizz_compose::{hide::HIDDEN, secret_variables::referring_variables};
use serde_json::Value;

/// Hides each variable that refers to a secret in any version of the container's service.
pub(crate) fn hide(state: &ClusterState, container: &ContainerRecord, description: &mut Value) {
    let key = &container.service;
    let service = state.services().get(key);
    let current =
        service.into_iter().flat_map(|it| [&it.template].into_iter().chain(it.previous.as_deref()));
    let earlier =
        state.revisions_of(&key.project).filter_map(|(_, it)| it.services.get(&key.service));
    let definitions = current.chain(earlier).map(|template| &*template.definition);
    let mut names = BTreeSet::new();
    for definition in definitions.chain(container.one_off.iter().map(|it| &*it.definition)) {
        let definition: Value = definition.parse().unwrap_or_default();
        names.extend(referring_variables(&definition).cloned());
    }
    hide_variables(&names, description);
}

/// Each runtime has the variables in another place, as `NAME=VALUE`.
fn hide_variables(names: &BTreeSet<String>, value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for field in fields.values_mut() {
                hide_variables(names, field);
            }
        }
        Value::Array(items) => {
            for item in items {
                hide_variables(names, item);
            }
        }
        Value::String(text) => {
            if let Some((name, _)) = text.split_once('=').filter(|(name, _)| names.contains(*name))
            {
                *text = format!("{name}={HIDDEN}");
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

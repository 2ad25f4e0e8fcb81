//! As with Docker Compose, the proxies of whoever deploys apply only to the containers that the deployment creates.
//!
//! A service that keeps its containers also keeps its variables. Otherwise a replica would get other ones in its next
//! failover, which no rollout has tried.

use std::{collections::BTreeMap, sync::Arc};

use fizz_compose::decode::PROXY_VARIABLES;
use fizz_model::{ServiceKey, ServiceName};
use serde_json::{Map, Value};

use super::decision::ServiceDecision;
use crate::{ParsedCompose, Refusal, store::Store};

/// The project in which the services that keep their containers have their deployed variables. `None` if they have them
/// already.
pub(super) fn with_deployed_proxies(
    store: &Store,
    requested: &ParsedCompose,
    decisions: &[ServiceDecision],
) -> Result<Option<Arc<ParsedCompose>>, Refusal> {
    let project = &requested.project;
    let mut corrections: BTreeMap<&ServiceName, Option<Value>> = BTreeMap::new();
    for ServiceDecision { plan, record } in decisions {
        let key = ServiceKey { project: project.name.clone(), service: plan.service.clone() };
        let Some(current) = store.state.services().get(&key) else { continue };
        // An init container is derived from its service, with that one's variables.
        let is_derived =
            project.services.get(&plan.service).is_some_and(|it| it.init_container_of().is_some());
        let deployed = variables_of(&current.template.definition);
        if !is_derived
            && current.template.is_same(&record.template)
            && deployed != variables_of(&record.template.definition)
        {
            corrections.insert(&plan.service, deployed);
        }
    }
    if corrections.is_empty() {
        return Ok(None);
    }

    let mut services = Map::new();
    for (name, definition) in &requested.definitions {
        let mut definition: Map<String, Value> =
            serde_json::from_str(&definition.text).unwrap_or_default();
        if let Some(deployed) = corrections.remove(name) {
            definition.shift_remove(PROXY_VARIABLES);
            definition.extend(deployed.map(|variables| (PROXY_VARIABLES.to_owned(), variables)));
        }
        services.insert(name.to_string(), Value::Object(definition));
    }
    let mut model = requested.model_without_services.clone();
    model["services"] = Value::Object(services);
    Ok(Some(Arc::new(ParsedCompose::parse(&model)?)))
}

fn variables_of(definition: &str) -> Option<Value> {
    // Most definitions have none, and a project can have a thousand of them.
    if !definition.contains(PROXY_VARIABLES) {
        return None;
    }
    definition.parse::<Value>().ok()?.get(PROXY_VARIABLES).cloned()
}

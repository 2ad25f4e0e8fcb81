//! Service definitions: decodes the Compose *model* (a project's merged and normalized files, stored as JSON) into
//! *specs*, its typed form. Also derives container names, replica counts and template hashes.

use fizz_cluster::state::Template;
use fizz_compose::{
    decode::{self, DecodeMode},
    json,
    problem::Problems,
    support,
    tree::Node,
};
use fizz_model::{
    ContainerName, InvalidName, ServiceKey, ServiceName, Slot, TemplateHash,
    spec::{DeployMode, ExtendedProject, NetworkMode, REPLICAS_MAX, ServiceExtension, ServiceSpec},
};
use serde_json::{Map, Value};

use crate::Refusal;

/// The model without its services, each of which has a record of its own.
pub(crate) fn without_services(model: &Value) -> Value {
    let members = model.as_object().into_iter().flatten();
    // There may be thousands of services, so they are not copied.
    let mut map: Map<String, Value> = members
        .map(|(key, value)| {
            (key.clone(), if key == "services" { Value::Null } else { value.clone() })
        })
        .collect();
    map.remove("services");
    Value::Object(map)
}

/// The sections of a model that services refer to.
const SECTIONS: [&str; 4] = ["networks", "volumes", "configs", "secrets"];

/// A copy of a template that still creates the same containers after its deployment's model changes from `before` to
/// `after`.
///
/// The template keeps the old definition of each network, volume, config and secret that it refers to and that the new
/// model changes. A referenced definition that the new model lacks is added to the model, as all references must be
/// declared.
pub(crate) fn save_top_level_entries(
    template: &Template,
    before: &Value,
    after: &mut Value,
) -> Template {
    if template.old_resource_definitions.is_none() && before == after {
        return template.clone();
    }
    let mut before = before.clone();
    apply_referenced_definitions(&mut before, template.old_resource_definitions.as_deref());
    let mut snapshot = Value::Object(Map::new());
    let definition: Value = template.definition.parse().unwrap_or_default();
    for (name, key) in references(&definition) {
        let new_section = section_mut(after, name);
        let Some(old) = before[name].get(key) else { continue };
        let Some(new_section) = new_section else { continue };
        if new_section.entry(key).or_insert_with(|| old.clone()) != old
            && let Some(section) = section_mut(&mut snapshot, name)
        {
            section.insert(key.to_owned(), old.clone());
        }
    }
    let has_changes = snapshot.as_object().is_some_and(|sections| !sections.is_empty());
    Template {
        old_resource_definitions: has_changes.then(|| snapshot.to_string().into()),
        ..template.clone()
    }
}

/// Removes what [`save_top_level_entries`] may have added to a `stored` model, so that it can be compared with a `new` one.
pub(crate) fn remove_saved_entries(stored: &mut Value, new: &Value) {
    let Some(stored) = stored.as_object_mut() else { return };
    for name in SECTIONS {
        if new.get(name).is_none() {
            stored.shift_remove(name);
        } else if let Some(Value::Object(section)) = stored.get_mut(name) {
            section.retain(|key, _| new[name].get(key).is_some());
        }
    }
}

/// A section of a model, which is created if the model lacks it.
fn section_mut<'a>(model: &'a mut Value, name: &str) -> Option<&'a mut Map<String, Value>> {
    let sections = model.as_object_mut()?;
    sections.entry(name).or_insert_with(|| Value::Object(Map::new())).as_object_mut()
}

/// The references in a service's definition to networks, volumes, configs and secrets of its project. Each is a section
/// and a key in it.
pub(crate) fn references(definition: &Value) -> impl Iterator<Item = (&'static str, &str)> {
    let error_page = definition.pointer("/x-fizz/error_page").and_then(referenced_key);
    let of_containers = SECTIONS.into_iter().flat_map(|section| {
        let names: Vec<&str> = match definition.get(section) {
            Some(Value::Object(map)) => map.keys().map(String::as_str).collect(),
            Some(Value::Array(list)) => list.iter().filter_map(referenced_key).collect(),
            // A service without networks joins the project's default network.
            None if section == "networks" => vec!["default"],
            Some(_) | None => vec![],
        };
        names.into_iter().map(move |name| (section, name))
    });
    of_containers.chain(error_page.map(|key| ("configs", key)))
}

/// The key that an entry of a list refers to. The entry may have the short or the long form.
fn referenced_key(entry: &Value) -> Option<&str> {
    entry.as_str().or_else(|| entry.get("source")?.as_str())
}

/// Replaces definitions in a model with those that a template has copied ([`Template::old_resource_definitions`]).
fn apply_referenced_definitions(model: &mut Value, referenced: Option<&str>) {
    let Some(Ok(Value::Object(referenced))) = referenced.map(str::parse) else { return };
    for (name, entries) in referenced {
        if let (Some(section), Value::Object(entries)) = (section_mut(model, &name), entries) {
            section.extend(entries);
        }
    }
}

/// Decodes a project without its services, with the definitions that a template has copied.
pub(super) fn decode_without_services(
    model: &str,
    referenced: Option<&str>,
) -> Result<ExtendedProject, Refusal> {
    let mut model: Value = model.parse().map_err(invalid_json)?;
    apply_referenced_definitions(&mut model, referenced);
    decode_with_services(model, std::iter::empty())
}

fn invalid_json(error: serde_json::Error) -> Refusal {
    Refusal::Invalid(vec![error.to_string()])
}

/// Decodes a deployment's stored model together with the definitions of its services. A reference of a service may be
/// missing in the model.
pub(crate) fn decode_deployment<'a>(
    model: &str,
    services: impl Iterator<Item = (ServiceName, &'a str)>,
) -> Result<ExtendedProject, Refusal> {
    decode_with_services(model.parse().map_err(invalid_json)?, services)
}

fn decode_with_services<'a>(
    mut model: Value,
    services: impl Iterator<Item = (ServiceName, &'a str)>,
) -> Result<ExtendedProject, Refusal> {
    let mut definitions = Map::new();
    for (name, definition) in services {
        definitions
            .insert(name.to_string(), serde_json::from_str(definition).map_err(invalid_json)?);
    }
    if let Some(model) = model.as_object_mut() {
        model.insert("services".to_owned(), Value::Object(definitions));
    }
    decode_with(&model, |root, problems| {
        decode::extended_project(root, problems, DecodeMode::Stored)
    })
}

/// Decodes a model into specs. The error lists all its problems.
pub(crate) fn decode_project(model: &Value) -> Result<ExtendedProject, Refusal> {
    decode_with(model, |root, problems| {
        support::check_init_containers(root, problems);
        decode::extended_project(root, problems, DecodeMode::Complete)
    })
}

fn decode_with(
    model: &Value,
    decode: fn(&Node, &mut Problems) -> Option<ExtendedProject>,
) -> Result<ExtendedProject, Refusal> {
    let mut problems = Problems::default();
    match decode(&json::to_tree(model), &mut problems) {
        Some(project) if !problems.has_errors() => Ok(project),
        Some(_) | None => {
            let lines = problems
                .sorted()
                .into_iter()
                .map(|problem| problems.format_line(problem))
                .collect();
            Err(Refusal::Invalid(lines))
        }
    }
}

/// The name of the container in a slot.
pub(crate) fn container_name(
    key: &ServiceKey,
    slot: Slot,
    spec: &ServiceSpec,
) -> Result<ContainerName, InvalidName> {
    match &spec.container_name {
        Some(name) => Ok(name.clone()),
        None => format!("{}-{}-{slot}", key.project, key.service).parse(),
    }
}

/// The number of replicas that a service's mode asks for; 1 for a global service.
pub(crate) fn replica_count(mode: DeployMode) -> u32 {
    match mode {
        DeployMode::Replicated(count) | DeployMode::ReplicatedJob(count) => count,
        DeployMode::Global | DeployMode::GlobalJob => 1,
    }
}

/// Refuses a number of replicas that a service cannot have.
pub(crate) fn check_scale(spec: &ServiceSpec, replicas: u32) -> Result<(), Refusal> {
    let service = &spec.name;
    let reason = match spec.deploy.mode {
        DeployMode::Replicated(_) | DeployMode::ReplicatedJob(_) if replicas > REPLICAS_MAX => {
            format!("`{service}` cannot have {replicas} containers: the limit is {REPLICAS_MAX}")
        }
        DeployMode::Global | DeployMode::GlobalJob => format!(
            "`{service}` runs once on each node, so it cannot be scaled: set its `deploy.mode` to `replicated`, then \
             run `fizz up`"
        ),
        DeployMode::Replicated(_) | DeployMode::ReplicatedJob(_)
            if replicas > 1 && spec.x_fizz.cron.is_some() =>
        {
            format!(
                "`{service}` runs one container on a schedule: scale it to 0 to suspend it, or to 1 to resume it"
            )
        }
        DeployMode::Replicated(_) | DeployMode::ReplicatedJob(_)
            if replicas > 1 && spec.container_name.is_some() =>
        {
            format!(
                "`{service}` has a `container_name`, so it cannot have {replicas} containers: remove the name from the \
                 file, then run `fizz up`"
            )
        }
        DeployMode::Replicated(_) | DeployMode::ReplicatedJob(_) => return Ok(()),
    };
    Err(Refusal::Conflict(reason))
}

/// The template hash for a forced replacement of containers. It is new, as `nonce` was never used before.
pub(crate) fn forced_template_hash(base: TemplateHash, nonce: u64) -> TemplateHash {
    TemplateHash(base.0 ^ u128::from(nonce).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835))
}

/// The template hash of a service in the mesh, from the hash of the same definition with local networks.
pub(crate) fn mesh_template_hash(
    base: TemplateHash,
    spec: &ServiceSpec,
    extension: &ServiceExtension,
) -> TemplateHash {
    match &spec.container.network {
        NetworkMode::Networks(_) => {
            let mut hash = base.0 ^ 0x6f76_6572_6c61_7900_0000_0000_0000_0000;
            // Engine networks make no difference to a container outside the mesh, so the base hash leaves them out.
            let keys = &extension.engine_networks;
            if !keys.is_empty() {
                let networks = serde_json::json!({"engine_networks": keys});
                hash ^= fizz_compose::diff::template_hash(&networks, std::iter::empty()).0;
            }
            TemplateHash(hash)
        }
        NetworkMode::None
        | NetworkMode::Host
        | NetworkMode::Bridge
        | NetworkMode::Service(_)
        | NetworkMode::Container(_)
        | NetworkMode::Named(_) => base,
    }
}

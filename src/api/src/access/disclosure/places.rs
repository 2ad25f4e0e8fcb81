//! The fields of the API's types that not every token may see, and where they are in the response of each route. The
//! places are derived from the OpenAPI document.

use std::{collections::BTreeMap, sync::LazyLock};

use axum::http::{Method, StatusCode};
use serde_json::Value;

use crate::{routes, table};

/// The fields, by the name of their type and their own.
const FIELDS: [(&str, &str, Rule); 6] = [
    ("Container", "command", Rule::Definition("command")),
    ("Container", "labels", Rule::Definition("labels")),
    ("HttpRoute", "shadowed_by", Rule::Service),
    ("Service", "definition", Rule::Definition("")),
    ("Volume", "labels", Rule::Definition("labels")),
    ("Volume", "options", Rule::Options),
];

/// The type of a stream that is passed on as it is: containers write it, at a high rate.
const LOG_LINE: &str = "#/components/schemas/LogLine";

/// What a field contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// The part of a service's definition at this path.
    Definition(&'static str),
    /// The options of a driver, such as those of a mount with its password.
    Options,
    /// A service of any project.
    Service,
}

/// Where a response has one of the [`FIELDS`].
#[derive(Debug)]
pub(super) struct Place {
    path: Vec<Step>,
    pub(super) rule: Rule,
}

#[derive(Clone, Debug)]
enum Step {
    Field(String),
    /// Each item of a list, or each value of a map.
    Each,
}

impl Place {
    /// Calls a function with each value at this place.
    pub(super) fn visit(&self, document: &mut Value, function: &impl Fn(&mut Value)) {
        visit(&self.path, document, function);
    }
}

fn visit(path: &[Step], value: &mut Value, function: &impl Fn(&mut Value)) {
    let Some((step, rest)) = path.split_first() else { return function(value) };
    match (step, value) {
        (Step::Field(name), Value::Object(fields)) => {
            if let Some(field) = fields.get_mut(name) {
                visit(rest, field, function);
            }
        }
        (Step::Each, Value::Object(fields)) => {
            for field in fields.values_mut() {
                visit(rest, field, function);
            }
        }
        (Step::Each, Value::Array(items)) => {
            for item in items {
                visit(rest, item, function);
            }
        }
        (Step::Field(_) | Step::Each, _) => {}
    }
}

/// The places of each successful response, by `METHOD PATH STATUS`. `None` if it is not filtered.
static RESPONSES: LazyLock<BTreeMap<String, Option<Vec<Place>>>> = LazyLock::new(|| {
    let document = serde_json::to_value(table::document(routes::table())).unwrap_or_default();
    let mut responses = BTreeMap::new();
    for (path, item) in entries(&document["paths"]) {
        for (method, operation) in entries(item) {
            for (status, response) in entries(&operation["responses"]) {
                let schema = entries(&response["content"]).find_map(|(_, it)| it.get("schema"));
                let schema = schema.filter(|schema| schema["$ref"] != LOG_LINE);
                let key = format!("{} {path} {status}", method.to_uppercase());
                responses.insert(key, schema.map(|schema| find(&document, schema, &[])));
            }
        }
    }
    responses
});

/// The places in a successful response. `None` if the response is not Fizz's own: a log, or a document of the runtime.
pub(super) fn of(route: &str, method: &Method, status: StatusCode) -> Option<&'static [Place]> {
    let method = if method == Method::HEAD { &Method::GET } else { method };
    let response = RESPONSES.get(&format!("{method} {route} {}", status.as_u16()));
    response.map_or(Some(&[]), Option::as_deref)
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

/// The places in a schema. `outer` has the types that contain it, so that a recursive type ends the search.
fn find(document: &Value, schema: &Value, outer: &[&str]) -> Vec<Place> {
    if let Some(name) = schema["$ref"].as_str().and_then(|target| target.rsplit('/').next()) {
        if outer.contains(&name) {
            return vec![];
        }
        let schema = &document["components"]["schemas"][name];
        let own = FIELDS.iter().filter(|(owner, ..)| *owner == name).map(|(_, field, rule)| {
            Place { path: vec![Step::Field((*field).to_owned())], rule: *rule }
        });
        return own.chain(find(document, schema, &[outer, &[name]].concat())).collect();
    }
    let fields =
        entries(&schema["properties"]).map(|(key, it)| (Some(Step::Field(key.clone())), it));
    let items = ["items", "additionalProperties"].into_iter().filter_map(|key| schema.get(key));
    let variants = ["allOf", "anyOf", "oneOf"].into_iter().filter_map(|key| schema[key].as_array());
    let children = fields
        .chain(items.map(|item| (Some(Step::Each), item)))
        .chain(variants.flatten().map(|variant| (None, variant)));
    let mut places = vec![];
    for (step, child) in children {
        for Place { path, rule } in find(document, child, outer) {
            places.push(Place { path: step.iter().cloned().chain(path).collect(), rule });
        }
    }
    places
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn is_untyped(schema: &Value) -> bool {
        let keys = ["$ref", "allOf", "oneOf", "properties", "additionalProperties"];
        keys.iter().all(|key| schema.get(key).is_none())
            && schema.get("type").is_none_or(|kind| kind.to_string().contains("object"))
    }

    #[test]
    fn every_field_exists_and_every_untyped_field_has_a_rule() {
        let document = serde_json::to_value(crate::document()).unwrap();
        let schemas = &document["components"]["schemas"];
        for (owner, field, _) in FIELDS {
            assert!(schemas[owner]["properties"][field].is_object(), "{owner}.{field}");
        }
        let mut untyped = vec![];
        for (owner, schema) in entries(schemas).filter(|(name, _)| !name.starts_with("Backup")) {
            let fields = entries(&schema["properties"]).filter(|(_, schema)| is_untyped(schema));
            untyped.extend(fields.map(|(field, _)| format!("{owner}.{field}")));
        }
        // A request, the plans and backups that `read` does not get, and a field with a rule.
        let known = [
            "Deploy.model",
            "FieldChange.after",
            "FieldChange.before",
            "SavedProject.model",
            "SavedRevision.model",
            "SavedTemplate.definition",
            "SavedTemplate.resources",
            "Service.definition",
        ];
        untyped.sort();
        assert_eq!(
            untyped, known,
            "a field for any JSON may hold a definition: add it to `FIELDS`"
        );
    }

    #[test]
    fn a_type_is_found_inside_lists_and_other_types() {
        let mut response = json!([{"services": [{"name": "web", "definition": {}}]}]);
        for place in of("/v1/deployments", &Method::GET, StatusCode::OK).unwrap() {
            place.visit(&mut response, &|value| *value = "found".into());
        }
        assert_eq!(response, json!([{"services": [{"name": "web", "definition": "found"}]}]));
        assert!(of("/v1/logs", &Method::GET, StatusCode::OK).is_none());
    }
}

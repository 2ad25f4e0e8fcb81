//! The table of routes in `docs/guide/api.md`, generated from the OpenAPI document.

use serde_json::Value;

use super::page::{assert_generated, cell};

const METHODS: [&str; 4] = ["get", "post", "put", "delete"];

#[test]
fn the_guide_has_every_route() {
    let document = serde_json::to_value(fizz_api::document()).unwrap();
    let mut text = String::from(
        "| Route | What it does | Query | Body | Answer | Token |\n|---|---|---|---|---|---|\n",
    );
    let paths = document["paths"].as_object().unwrap();
    for (path, item) in paths.iter().filter(|(path, _)| !path.starts_with("/v1/plans/")) {
        let plans = &document["paths"][format!("/v1/plans{}", path.trim_start_matches("/v1"))];
        for method in METHODS {
            let Some(operation) = item.get(method) else { continue };
            text.push_str(&format!(
                "| `{} {path}`{} | {} | {} | {} | {} | {} |\n",
                method.to_uppercase(),
                if plans.get(method).is_some() { "†" } else { "" },
                cell(operation["summary"].as_str().unwrap()),
                query(operation),
                body_types(&operation["requestBody"]),
                answer_types(operation),
                required_role(operation),
            ));
        }
    }
    assert_generated(
        "docs/guide/api.md",
        "src/api/src/routes by tests/documents.rs",
        text.trim_end(),
    );
}

/// The role that an access token needs, and whether it must be for all projects.
fn required_role(operation: &Value) -> String {
    let required = &operation["x-fizz-right"];
    match (required["role"].as_str().unwrap(), required["scope"].as_str().unwrap()) {
        (_, "visitor") => "No token".to_owned(),
        ("admin", _) => "`admin`".to_owned(),
        (role, "cluster") => format!("`{role}`, for all projects"),
        (role, "engine") => format!("`{role}`, with the right `build` or trusted"),
        (role, _) => format!("`{role}`"),
    }
}

fn query(operation: &Value) -> String {
    let parameters = operation["parameters"].as_array().into_iter().flatten();
    let names = parameters.filter(|parameter| parameter["in"] == "query");
    names.map(|name| format!("`{}`", name["name"].as_str().unwrap())).collect::<Vec<_>>().join(", ")
}

fn answer_types(operation: &Value) -> String {
    let responses = operation["responses"].as_object().unwrap().iter();
    let types = responses.filter(|(status, _)| *status != "default").map(|(status, answer)| {
        let types = body_types(answer);
        if status == "101" { "a session".to_owned() } else { types }
    });
    types.filter(|answer| !answer.is_empty()).collect::<Vec<_>>().join(" or ")
}

/// The types of a body, with their names in the OpenAPI document.
fn body_types(body: &Value) -> String {
    let media_types = body["content"].as_object().into_iter().flatten();
    let types = media_types.map(|(media_type, content)| {
        let schema = &content["schema"];
        match (media_type.as_str(), schema_name(schema), schema_name(&schema["items"])) {
            ("application/json", Some(schema), _) => format!("`{schema}`"),
            ("application/json", None, Some(item)) => format!("list of `{item}`"),
            ("application/json", None, None) => "JSON".to_owned(),
            ("application/x-ndjson", Some(line), _) => format!("lines of `{line}`"),
            ("text/event-stream", Some(event), _) => format!("stream of `{event}`"),
            ("text/plain", ..) => "text".to_owned(),
            ("application/x-tar", ..) => "tar".to_owned(),
            (other, ..) => format!("`{other}`"),
        }
    });
    types.collect::<Vec<_>>().join(" or ")
}

fn schema_name(schema: &Value) -> Option<&str> {
    schema["$ref"].as_str()?.rsplit('/').next()
}

//! The OpenAPI document has the same routes as the router.

use std::collections::BTreeSet;

use hyper::Method;
use serde_json::Value;

use crate::{client::request, harness::Harness};

const METHODS: [&str; 5] = ["get", "post", "put", "delete", "patch"];

fn operations(document: &Value) -> BTreeSet<(String, String)> {
    let mut operations = BTreeSet::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        for method in METHODS.iter().filter(|method| item.get(**method).is_some()) {
            operations.insert((method.to_uppercase(), path.clone()));
        }
    }
    operations
}

#[tokio::test]
async fn exactly_the_documented_operations_exist() {
    let harness = Harness::new();
    let document = harness.get("/v1/openapi.json").await.json();
    assert_eq!(document["openapi"], "3.1.0");
    let documented = operations(&document);
    assert!(documented.len() > 35, "{} operations", documented.len());
    let paths: BTreeSet<_> = documented.iter().map(|(_, path)| path.clone()).collect();
    for path in paths {
        let example = path.replace("{project}", "p").replace("{service}", "s");
        let example = example.replace("{id}", "x").replace("{name}", "x");
        for method in METHODS.map(str::to_uppercase) {
            let method = Method::from_bytes(method.as_bytes()).unwrap();
            if method == Method::GET && path == "/v1/events" {
                continue; // This response never ends. Other tests cover it.
            }
            let response = harness.send(request(method.clone(), &example, None)).await;
            let is_documented = documented.contains(&(method.to_string(), path.clone()));
            assert_eq!(
                response.status != 405,
                is_documented,
                "{method} {path}: {}",
                response.status
            );
            if response.status == 404 {
                let problem: Value = response.json();
                assert_eq!(problem["type"], "urn:fizz:not-found", "{method} {path}");
            }
        }
    }
}

#[test]
fn every_reference_in_the_document_resolves() {
    fn collect_references(value: &Value, references: &mut BTreeSet<String>) {
        match value {
            Value::Object(map) => {
                if let Some(Value::String(target)) = map.get("$ref") {
                    references.insert(target.clone());
                }
                map.values().for_each(|value| collect_references(value, references));
            }
            Value::Array(list) => {
                list.iter().for_each(|value| collect_references(value, references))
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }
    let document = serde_json::to_value(fizz_api::document()).unwrap();
    let before = &document["components"]["schemas"]["FieldChange"]["properties"]["before"];
    assert!(before.is_object() && before.get("type").is_none(), "it is any JSON value: {before}");
    let mut references = BTreeSet::new();
    collect_references(&document, &mut references);
    assert!(references.len() > 20, "{references:?}");
    for reference in references {
        let pointer = reference.strip_prefix('#').unwrap();
        assert!(document.pointer(pointer).is_some(), "{reference} has no target");
    }
    for (method, path) in operations(&document) {
        let operation = &document["paths"][&path][method.to_lowercase()];
        assert!(operation["summary"].is_string(), "{method} {path} has no summary");
        assert!(operation["responses"].as_object().unwrap().len() > 1, "{method} {path}");
    }
}

#[test]
fn every_released_schema_keeps_its_name() {
    let document = serde_json::to_value(fizz_api::document()).unwrap();
    let released = include_str!("../released/0.6/openapi-schemas.txt").lines();
    let missing = Vec::from_iter(
        released.filter(|name| document["components"]["schemas"].get(name).is_none()),
    );
    assert_eq!(missing, [""; 0]);
}

//! Converts the canonical model between a YAML tree and JSON. `fizz up` sends the JSON to the daemon, which decodes it.
//!
//! A `$` is not escaped, because the model is already interpolated.

use serde_json::{Number, Value as Json};

use super::tree::{Entry, Map, Node, Position, Scalar, ScalarKind, Value};

/// Converts a JSON value to a tree without positions.
#[must_use]
pub fn to_tree(json: &Json) -> Node {
    let position = Position::default();
    let value = match json {
        Json::Null => Value::Null,
        Json::Bool(value) => return Node::bool(*value, position),
        Json::String(text) => return Node::string(text, position),
        Json::Number(number) => {
            let float = ScalarKind::Float(number.as_f64().unwrap_or(f64::NAN));
            let kind = number.as_i64().map_or(float, ScalarKind::Int);
            Value::Scalar(Scalar { text: number.to_string(), kind })
        }
        Json::Array(items) => Value::List(items.iter().map(to_tree).collect()),
        Json::Object(entries) => {
            let entry = |json| Entry { key_position: position, node: to_tree(json) };
            let map: Map = entries.iter().map(|(key, json)| (key.clone(), entry(json))).collect();
            Value::Map(map)
        }
    };
    Node::new(value, position)
}

/// Converts a tree to JSON. Numbers that JSON cannot represent become strings.
#[must_use]
pub fn from_tree(node: &Node) -> Json {
    match &node.value {
        Value::Null => Json::Null,
        Value::Scalar(scalar) => from_scalar(scalar),
        Value::List(items) => Json::Array(items.iter().map(from_tree).collect()),
        Value::Map(map) => Json::Object(
            map.iter().map(|(key, entry)| (key.clone(), from_tree(&entry.node))).collect(),
        ),
    }
}

fn from_scalar(scalar: &Scalar) -> Json {
    let as_string = || Json::String(scalar.text.clone());
    match scalar.kind {
        ScalarKind::String => as_string(),
        ScalarKind::Bool(value) => Json::Bool(value),
        ScalarKind::Int(number) => Json::Number(number.into()),
        ScalarKind::Float(number) => {
            let integer = scalar.text.parse::<u64>().ok().map(Number::from);
            integer.or_else(|| Number::from_f64(number)).map_or_else(as_string, Json::Number)
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_model_survives_a_round_trip() {
        let model = json!({
            "name": "shop",
            "services": {"web": {
                "command": null, "cpus": 0.001, "init": false, "ports": [{"target": 80}],
                "environment": {"PRICE": "5$"}, "large": u64::MAX, "deploy": {"replicas": -1},
            }},
        });
        assert_eq!(from_tree(&to_tree(&model)), model);
    }

    #[test]
    fn a_number_that_json_cannot_represent_becomes_a_string() {
        let scalar = Scalar { text: ".inf".to_owned(), kind: ScalarKind::Float(f64::INFINITY) };
        let node = Node::new(Value::Scalar(scalar), Position::default());
        assert_eq!(from_tree(&node), json!(".inf"));
    }
}

//! Helpers of tests: trees from YAML, and trees as JSON that can be compared.

use serde_json::{Value as Json, json};

use super::{
    problem::Problems,
    schema, transform,
    tree::{Node, ScalarKind, SourceId, Value},
    yaml,
};

/// The tree of one YAML document.
pub(super) fn tree(text: &str) -> Node {
    let mut problems = Problems::default();
    let mut documents = yaml::parse(text.as_bytes(), SourceId(0), &mut problems).unwrap();
    assert!(!problems.has_errors(), "{problems}");
    documents.pop().unwrap()
}

/// A checked tree in the canonical form.
pub(super) fn canonical(text: &str) -> Node {
    let mut problems = Problems::default();
    let mut root = tree(text);
    schema::check(&mut root, &mut problems);
    transform::canonical(&mut root, &mut problems);
    transform::split_commands(&mut root, false, &mut problems);
    assert!(!problems.has_errors(), "{problems}");
    root
}

/// The service `web` of [`file_with_service`], checked and in the canonical form.
pub(super) fn canonical_service(lines: &str) -> Node {
    canonical(&file_with_service(lines)).get("services").unwrap().get("web").unwrap().clone()
}

/// The text of a Compose file whose service `web` has an image and these lines.
pub(super) fn file_with_service(lines: &str) -> String {
    let lines: Vec<String> = lines.lines().map(|line| format!("    {line}")).collect();
    format!("services:\n  web:\n    image: i\n{}\n", lines.join("\n"))
}

/// A tree as JSON, without positions.
pub(super) fn to_json(node: &Node) -> Json {
    match &node.value {
        Value::Null => Json::Null,
        Value::List(list) => Json::Array(list.iter().map(to_json).collect()),
        Value::Map(map) => {
            map.iter().map(|(key, entry)| (key.clone(), to_json(&entry.node))).collect()
        }
        Value::Scalar(scalar) => match scalar.kind {
            ScalarKind::String => json!(scalar.text),
            ScalarKind::Bool(value) => json!(value),
            ScalarKind::Int(number) => json!(number),
            ScalarKind::Float(number) => json!(number),
        },
    }
}

/// The value at a path such as `services.web.image` as JSON; null if there is none.
pub(super) fn json_at(node: &Node, keys: &str) -> Json {
    let value = keys.split('.').try_fold(node, |node, key| node.get(key));
    value.map_or(Json::Null, to_json)
}

/// Each problem as a line of text.
pub(super) fn problem_lines(problems: &Problems) -> Vec<String> {
    problems.sorted().into_iter().map(|problem| problems.format_line(problem)).collect()
}

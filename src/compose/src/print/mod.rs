//! Prints a model like `docker compose config`, with the same order of keys and the same style of YAML. Every `$` is
//! doubled, so that the text can be loaded again.

mod json;
mod order;
mod yaml;

pub use json::json;
pub use yaml::yaml;

use super::{
    interpolate::template::escape,
    tree::{Entry, Map, Node, Position, Scalar, ScalarKind, Value},
    tree_query,
};
use order::OrderRule;

/// The style in which a model is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// As a loaded project: keys in the order of the types in compose-go.
    Project,
    /// As a plain tree with sorted keys. Its variables may not be interpolated yet.
    Tree,
}

impl Style {
    fn root_order(self) -> OrderRule {
        match self {
            Style::Project => OrderRule::PROJECT,
            Style::Tree => OrderRule::Sorted,
        }
    }
}

/// Sizes and durations for which 0 means the same as a missing key. They are not printed then, as in `docker compose`.
const OMITTED_ZEROS: &[(&str, &[&str])] = &[
    (
        "services.*",
        &["mem_limit", "mem_reservation", "memswap_limit", "mem_swappiness", "shm_size"],
    ),
    ("services.*.build", &["shm_size"]),
    ("services.*.deploy.resources.limits", &["memory"]),
    ("services.*.deploy.resources.reservations", &["memory"]),
    ("services.*.deploy.rollback_config", &["delay", "monitor"]),
    ("services.*.deploy.update_config", &["delay", "monitor"]),
    ("services.*.volumes.[].tmpfs", &["size"]),
];

/// Prepares a loaded model for [`Style::Project`]: doubles every `$`, omits defaults that `docker compose` omits, and
/// adds `services` if it is missing.
#[must_use]
pub fn printable(mut model: Node) -> Node {
    double_dollars(&mut model);
    for (pattern, keys) in OMITTED_ZEROS {
        tree_query::visit_each(&mut model, pattern, &mut |node, _| {
            let Some(map) = node.as_map_mut() else { return };
            map.retain(|key, entry| {
                let is_zero = matches!(entry.node.as_text(), Some("0" | "0s"));
                !(is_zero && keys.contains(&key.as_str()))
            });
        });
    }
    tree_query::visit_each(&mut model, "services.*.volumes.[]", &mut |mount, _| {
        let Some(mount) = mount.as_map_mut() else { return };
        if let Some(bind) = mount.get_mut("bind").and_then(|entry| entry.node.as_map_mut()) {
            let create_host_path =
                bind.get("create_host_path").and_then(|entry| entry.node.as_text());
            if create_host_path == Some("true") {
                bind.remove("create_host_path");
            }
        }
    });
    let Some(root) = model.as_map_mut() else { return model };
    root.entry("services".into()).or_insert_with(|| Entry {
        key_position: Position::default(),
        node: Node::new(Value::Map(Map::new()), Position::default()),
    });
    model
}

fn double_dollars(node: &mut Node) {
    match &mut node.value {
        Value::Scalar(scalar) if scalar.text.contains('$') => scalar.text = escape(&scalar.text),
        Value::Scalar(_) | Value::Null => {}
        Value::List(list) => list.iter_mut().for_each(double_dollars),
        // Keys are not interpolated, so they must not be escaped.
        Value::Map(map) => map.values_mut().for_each(|entry| double_dollars(&mut entry.node)),
    }
}

/// Formats a boolean or number for YAML and JSON. `None` for strings, and for numbers that JSON cannot represent.
fn format_unquoted(scalar: &Scalar) -> Option<String> {
    match scalar.kind {
        ScalarKind::String => None,
        ScalarKind::Bool(value) => Some(value.to_string()),
        ScalarKind::Int(number) => Some(number.to_string()),
        // Beyond 64 bits, only the text has all the digits.
        ScalarKind::Float(_) if scalar.text.bytes().all(|byte| byte.is_ascii_digit()) => {
            Some(scalar.text.clone())
        }
        ScalarKind::Float(number) if number.is_finite() => Some(number.to_string()),
        ScalarKind::Float(_) => None,
    }
}

#[cfg(test)]
mod tests;

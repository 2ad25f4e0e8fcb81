//! Prints a model as JSON, indented by two spaces.

use std::fmt::Write as _;

use super::{
    super::{
        tree::{Entry, Node, ScalarKind, Value},
        tree_query,
    },
    Style, format_unquoted,
    order::OrderRule,
};

/// Formats a model as JSON.
#[must_use]
pub fn json(model: &Node, style: Style) -> String {
    let mut out = String::new();
    match style {
        Style::Project => {
            write_node(&mut out, &with_commands(model.clone()), style.root_order(), 0)
        }
        Style::Tree => write_node(&mut out, model, style.root_order(), 0),
    }
    out.push('\n');
    out
}

/// Adds a null `command` and `entrypoint` to services without them. `docker compose` prints these in JSON only.
fn with_commands(mut model: Node) -> Node {
    tree_query::visit_each(&mut model, "services.*", &mut |service, _| {
        let position = service.position;
        for key in ["command", "entrypoint"] {
            let null_entry =
                Entry { key_position: position, node: Node::new(Value::Null, position) };
            if let Some(service) = service.as_map_mut() {
                service.entry(key.into()).or_insert(null_entry);
            }
        }
    });
    model
}

fn write_node(out: &mut String, node: &Node, order: OrderRule, depth: usize) {
    match &node.value {
        Value::Null => out.push_str("null"),
        Value::Scalar(scalar) if scalar.kind == ScalarKind::String => {
            write_quoted(out, &scalar.text)
        }
        Value::Scalar(scalar) => match format_unquoted(scalar) {
            Some(text) => out.push_str(&text),
            None => write_quoted(out, &scalar.text),
        },
        Value::List(list) if list.is_empty() => out.push_str("[]"),
        Value::Map(map) if map.is_empty() => out.push_str("{}"),
        Value::List(list) => {
            for (index, item) in list.iter().enumerate() {
                start_line(out, if index == 0 { "[" } else { "," }, depth + 1);
                write_node(out, item, order.for_items(), depth + 1);
            }
            start_line(out, "", depth);
            out.push(']');
        }
        Value::Map(map) => {
            for (index, (key, value)) in order.sort_entries(map).into_iter().enumerate() {
                start_line(out, if index == 0 { "{" } else { "," }, depth + 1);
                write_quoted(out, &order.json_key(key));
                out.push_str(": ");
                write_node(out, value, order.for_value(key), depth + 1);
            }
            start_line(out, "", depth);
            out.push('}');
        }
    }
}

/// Writes a text at the end of the current line, and begins an indented one.
fn start_line(out: &mut String, text: &str, depth: usize) {
    out.push_str(text);
    out.push('\n');
    for _ in 0..depth {
        out.push_str("  ");
    }
}

pub(super) fn write_quoted(out: &mut String, text: &str) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c if c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}') => {
                let mut units = [0; 2];
                for unit in c.encode_utf16(&mut units) {
                    let _infallible = write!(out, "\\u{unit:04x}");
                }
            }
            c => out.push(c),
        }
    }
    out.push('"');
}

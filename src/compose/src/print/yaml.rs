//! Prints a model as YAML in block style, like go-yaml: texts are plain where that is safe and otherwise quoted, and
//! texts of several lines are literal blocks (`|`).

use super::{
    super::{
        tree::{Node, Scalar, ScalarKind, Value},
        yaml::{is_space_lookalike, plain_is_string},
    },
    Style, format_unquoted,
    json::write_quoted,
    order::OrderRule,
};

/// Formats a model as YAML.
#[must_use]
pub fn yaml(model: &Node, style: Style) -> String {
    let mut out = String::new();
    write_node(&mut out, model, style.root_order(), 0, LinePrefix::None);
    out
}

/// What precedes a value on its line.
#[derive(Clone, Copy, PartialEq)]
enum LinePrefix {
    /// Only indentation, or the dashes of list items.
    None,
    /// A key and its colon.
    Key,
}

fn write_node(out: &mut String, node: &Node, order: OrderRule, depth: usize, prefix: LinePrefix) {
    match &node.value {
        Value::Map(map) if !map.is_empty() => {
            let mut first = prefix == LinePrefix::None;
            if prefix == LinePrefix::Key {
                out.push('\n');
            }
            for (key, value) in order.sort_entries(map) {
                indent(out, if std::mem::take(&mut first) { 0 } else { depth });
                write_text(out, key, 0, true);
                out.push(':');
                write_node(out, value, order.for_value(key), depth + 1, LinePrefix::Key);
            }
        }
        Value::List(list) if !list.is_empty() => {
            let mut first = prefix == LinePrefix::None;
            if prefix == LinePrefix::Key {
                out.push('\n');
            }
            for item in list {
                indent(out, if std::mem::take(&mut first) { 0 } else { depth });
                out.push_str("- ");
                write_node(out, item, order.for_items(), depth + 1, LinePrefix::None);
            }
        }
        Value::Null | Value::Scalar(_) | Value::List(_) | Value::Map(_) => {
            if prefix == LinePrefix::Key {
                out.push(' ');
            }
            write_leaf(out, node, depth);
            out.push('\n');
        }
    }
}

fn indent(out: &mut String, depth: usize) {
    for _ in 0..depth {
        out.push_str("  ");
    }
}

fn write_leaf(out: &mut String, node: &Node, depth: usize) {
    match &node.value {
        Value::Null => out.push_str("null"),
        Value::List(_) => out.push_str("[]"),
        Value::Map(_) => out.push_str("{}"),
        Value::Scalar(Scalar { text: string, kind: ScalarKind::String }) => {
            write_text(out, string, depth, false);
        }
        Value::Scalar(scalar) => match format_unquoted(scalar) {
            Some(text) => out.push_str(&text),
            None => out.push_str(&scalar.text),
        },
    }
}

fn write_text(out: &mut String, text: &str, depth: usize, is_key: bool) {
    if text.contains('\n') && !is_key && fits_literal(text) {
        return write_literal(out, text, depth);
    }
    if !plain_is_string(text) || text.contains(is_special) || text.contains(" \n") {
        return write_quoted(out, text);
    }
    if fits_plain(text) {
        out.push_str(text);
    } else if text.starts_with(' ') || text.ends_with(' ') || !text.contains('\n') {
        out.push('\'');
        out.push_str(&text.replace('\'', "''"));
        out.push('\'');
    } else {
        write_quoted(out, text);
    }
}

/// Whether a character can only be written in double quotes.
fn is_special(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}')
}

/// Whether a text can be written as a literal block.
fn fits_literal(text: &str) -> bool {
    !text.chars().any(|c| is_special(c) && c != '\n' && c != '\t')
        && !text.contains(" \n")
        && !text.ends_with(' ')
        && !text.starts_with(['\n', '\t'])
        && text != "\n"
}

fn write_literal(out: &mut String, text: &str, depth: usize) {
    out.push('|');
    if text.starts_with(' ') {
        // Without this indicator, the first line would set the indentation.
        out.push('2');
    }
    let body = text.trim_end_matches('\n');
    match text.len() - body.len() {
        0 => out.push('-'),
        1 => {}
        _ => out.push('+'),
    }
    let mut lines = text.split('\n').collect::<Vec<_>>();
    if text.ends_with('\n') {
        lines.pop();
    }
    for line in lines {
        out.push('\n');
        if !line.is_empty() {
            indent(out, depth);
            out.push_str(line);
        }
    }
}

/// Whether a text of one line can be written without quotes.
fn fits_plain(text: &str) -> bool {
    let first = text.chars().next();
    let second = text.chars().nth(1);
    let has_plain_start = match first {
        None => return false,
        Some(
            '#' | ',' | '[' | ']' | '{' | '}' | '&' | '*' | '!' | '|' | '>' | '\'' | '"' | '%'
            | '@' | '`',
        ) => {
            return false;
        }
        Some('-' | '?' | ':') => second.is_some_and(|c| c != ' '),
        Some(' ') => false,
        Some(_) => true,
    };
    has_plain_start
        && !text.starts_with("---")
        && !text.starts_with("...")
        && !text.ends_with([' ', ':'])
        && !text.contains(": ")
        && !text.contains(" #")
        && !text.contains('\n')
        // The parser would take an unquoted no-break space or the like for a copy-and-paste mistake.
        && !text.contains(is_space_lookalike)
}

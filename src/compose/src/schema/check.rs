//! Checks a tree against a schema. The recursion is only as deep as the schema.

use std::collections::BTreeSet;

use super::{
    cast::{self, Cast},
    language::{Key, NameRule, ScalarType, Schema},
};
use crate::{
    problem::Problems,
    suggest,
    transform::has_duplicates,
    tree::{Map, Node, PathRef, Position, Scalar, ScalarKind, Value},
};

/// The maximum number of unknown keys that get a suggestion, as each is compared with all known keys.
const SUGGESTIONS_MAX: u32 = 100;

/// Whether variables are already interpolated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Variables {
    Interpolated,
    Uninterpolated,
}

/// Checks a tree against a schema.
pub(super) fn run(root: &mut Node, schema: &Schema, variables: Variables, problems: &mut Problems) {
    Checker { variables, problems, suggestions_left: SUGGESTIONS_MAX }.check_value(
        root,
        schema,
        &PathRef::default(),
    );
}

struct Checker<'a> {
    variables: Variables,
    problems: &'a mut Problems,
    suggestions_left: u32,
}

impl Checker<'_> {
    fn check_value(&mut self, node: &mut Node, schema: &Schema, path: &PathRef<'_>) {
        let Some(schema) = matching_schema(schema, node) else {
            return self.report_type(node, schema, path);
        };
        if self.is_uninterpolated(node) {
            return;
        }
        match (&mut node.value, schema) {
            (Value::Map(map), Schema::Mapping(keys)) => {
                self.check_keys(map, keys, true, node.position, path)
            }
            (Value::Map(map), Schema::ClosedMapping(keys)) => {
                self.check_keys(map, keys, false, node.position, path)
            }
            (Value::Map(map), Schema::NamedValues(names, nested)) => {
                self.check_named_values(map, *names, nested, path)
            }
            (Value::List(list), Schema::List(nested)) => self.check_items(list, nested, path),
            (Value::List(list), Schema::Set(nested)) => {
                self.check_items(list, nested, path);
                self.check_duplicates(list, path);
            }
            (Value::Scalar(_), _) => self.check_scalar(node, schema, path),
            (Value::Null | Value::Map(_) | Value::List(_), _) => {}
        }
    }

    fn is_uninterpolated(&self, node: &Node) -> bool {
        self.variables == Variables::Uninterpolated
            && node.as_text().is_some_and(|text| text.contains('$'))
    }

    fn check_keys(
        &mut self,
        map: &mut Map,
        keys: &[Key],
        extensible: bool,
        position: Position,
        path: &PathRef<'_>,
    ) {
        for (name, entry) in map.iter_mut() {
            let key_path = path.key(name);
            if let Some(key) = keys.iter().find(|key| key.name == name) {
                self.check_value(&mut entry.node, &key.schema, &key_path);
            } else if !(extensible && name.starts_with("x-")) {
                let message = self.unknown_key_message(name, keys, extensible);
                self.problems.error(entry.key_position, &key_path, message);
            }
        }
        for key in keys.iter().filter(|key| key.required && !map.contains_key(key.name)) {
            self.problems.error(position, path, format!("`{}` is missing here", key.name));
        }
    }

    fn unknown_key_message(&mut self, name: &str, keys: &[Key], extensible: bool) -> String {
        let can_suggest = self.suggestions_left > 0;
        self.suggestions_left = self.suggestions_left.saturating_sub(1);
        if let Some(suggestion) =
            can_suggest.then(|| suggest::nearest(name, keys.iter().map(|key| key.name))).flatten()
        {
            return format!("unknown key `{name}`; did you mean `{suggestion}`?");
        }
        if extensible {
            return format!("unknown key `{name}`; custom keys must begin with x-");
        }
        let known: Vec<&str> = keys.iter().map(|key| key.name).collect();
        format!("unknown key `{name}`; valid keys are {}", known.join(", "))
    }

    fn check_named_values(
        &mut self,
        map: &mut Map,
        name_rule: NameRule,
        schema: &Schema,
        path: &PathRef<'_>,
    ) {
        for (name, entry) in map.iter_mut() {
            let value_path = path.key(name);
            if let Some(message) = name_message(name, name_rule) {
                self.problems.error(entry.key_position, &value_path, message);
            }
            self.check_value(&mut entry.node, schema, &value_path);
        }
    }

    fn check_items(&mut self, list: &mut [Node], schema: &Schema, path: &PathRef<'_>) {
        for (index, item) in list.iter_mut().enumerate() {
            self.check_value(item, schema, &path.index(index));
        }
    }

    fn check_duplicates(&mut self, list: &[Node], path: &PathRef<'_>) {
        if !has_duplicates(list.iter().filter_map(Node::as_text).collect()) {
            return;
        }
        let mut texts = BTreeSet::new();
        for (index, item) in list.iter().enumerate() {
            let Some(text) = item.as_text() else { continue };
            if !texts.insert(text) {
                let message = format!("{text:?} is already in this list; remove the duplicate");
                self.problems.error(item.position, &path.index(index), message);
            }
        }
    }

    fn check_scalar(&mut self, node: &mut Node, schema: &Schema, path: &PathRef<'_>) {
        let Value::Scalar(scalar) = &node.value else { return };
        let cast: Cast = match schema {
            Schema::Matching(test, description) if !test(&scalar.text) => {
                Err(format!("{:?} is not {description}", scalar.text))
            }
            Schema::Enum(words) if !words.contains(&scalar.text.as_str()) => {
                Err(format!("{:?} is not one of {}", scalar.text, words.join(", ")))
            }
            Schema::BoolOrString => cast::flag(scalar).map(|(flag, warning)| {
                if let Some(warning) = warning {
                    self.problems.warn(node.position, path, warning);
                }
                flag
            }),
            Schema::Integer(min, max) => cast::integer(scalar, *min, *max),
            Schema::Number => cast::number(scalar),
            Schema::Duration => cast::duration(scalar),
            Schema::Bytes(min) => cast::bytes(scalar, *min),
            Schema::Mode => cast::mode(scalar),
            Schema::Devices => cast::devices(scalar),
            Schema::StringFrom(_) if scalar.kind == ScalarKind::String => return,
            Schema::StringFrom(types) => {
                cast::to_string_scalar(scalar, types).ok_or_else(|| type_message(node, schema))
            }
            Schema::Any
            | Schema::Null
            | Schema::Text
            | Schema::Matching(..)
            | Schema::Enum(_)
            | Schema::Bool
            | Schema::PlainInteger
            | Schema::List(_)
            | Schema::Set(_)
            | Schema::NamedValues(..)
            | Schema::Mapping(_)
            | Schema::ClosedMapping(_)
            | Schema::OneOf(_) => return,
        };
        match cast {
            Ok(scalar) => node.value = Value::Scalar(scalar),
            Err(message) => self.problems.error(node.position, path, message),
        }
    }

    fn report_type(&mut self, node: &Node, schema: &Schema, path: &PathRef<'_>) {
        self.problems.error(node.position, path, type_message(node, schema));
    }
}

/// The schema, or its first alternative, that accepts the type of a value.
fn matching_schema<'a>(schema: &'a Schema, node: &Node) -> Option<&'a Schema> {
    match schema {
        Schema::OneOf(alternatives) => {
            alternatives.iter().find_map(|schema| matching_schema(schema, node))
        }
        Schema::Any
        | Schema::Null
        | Schema::Text
        | Schema::Matching(..)
        | Schema::Enum(_)
        | Schema::StringFrom(_)
        | Schema::Bool
        | Schema::BoolOrString
        | Schema::Integer(..)
        | Schema::PlainInteger
        | Schema::Number
        | Schema::Duration
        | Schema::Bytes(_)
        | Schema::Mode
        | Schema::Devices
        | Schema::List(_)
        | Schema::Set(_)
        | Schema::NamedValues(..)
        | Schema::Mapping(_)
        | Schema::ClosedMapping(_) => accepts(schema, node).then_some(schema),
    }
}

/// Whether a schema accepts the type of a value.
fn accepts(schema: &Schema, node: &Node) -> bool {
    match &node.value {
        Value::Null => {
            matches!(schema, Schema::Any | Schema::Null)
                || matches!(schema, Schema::StringFrom(types) if types.contains(&ScalarType::Null))
        }
        Value::List(_) => matches!(schema, Schema::Any | Schema::List(_) | Schema::Set(_)),
        Value::Map(_) => {
            matches!(
                schema,
                Schema::Any
                    | Schema::NamedValues(..)
                    | Schema::Mapping(_)
                    | Schema::ClosedMapping(_)
            )
        }
        Value::Scalar(scalar) => accepts_scalar(schema, scalar),
    }
}

fn accepts_scalar(schema: &Schema, scalar: &Scalar) -> bool {
    match schema {
        Schema::Any => true,
        Schema::Text | Schema::Matching(..) | Schema::Enum(_) | Schema::Duration => {
            scalar.kind == ScalarKind::String
        }
        Schema::Bool => matches!(scalar.kind, ScalarKind::Bool(_)),
        Schema::PlainInteger => matches!(scalar.kind, ScalarKind::Int(_)),
        Schema::BoolOrString => matches!(scalar.kind, ScalarKind::Bool(_) | ScalarKind::String),
        Schema::Integer(..)
        | Schema::Number
        | Schema::Bytes(_)
        | Schema::Mode
        | Schema::Devices => !matches!(scalar.kind, ScalarKind::Bool(_)),
        Schema::StringFrom(types) => cast::is_string_or(scalar, types),
        Schema::Null
        | Schema::List(_)
        | Schema::Set(_)
        | Schema::NamedValues(..)
        | Schema::Mapping(_)
        | Schema::ClosedMapping(_)
        | Schema::OneOf(_) => false,
    }
}

/// The error message for a value of the wrong type.
fn type_message(node: &Node, schema: &Schema) -> String {
    let actual = match &node.value {
        Value::Scalar(scalar) if scalar.kind != ScalarKind::String => {
            format!("{} ({})", node.kind(), scalar.text)
        }
        Value::Null | Value::Scalar(_) | Value::List(_) | Value::Map(_) => node.kind().to_owned(),
    };
    let mut types = BTreeSet::new();
    collect_types(schema, &mut types);
    let types: Vec<&str> = types.into_iter().collect();
    let expected = match types.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} or {last}", rest.join(", ")),
        Some((last, _)) => (*last).to_owned(),
        None => "nothing".to_owned(),
    };
    let needs_quotes = matches!(&node.value, Value::Scalar(scalar) if scalar.kind != ScalarKind::String)
        && types.contains(&"a string");
    let hint = if needs_quotes { "; put it in quotes" } else { "" };
    format!("this is {actual}, but must be {expected}{hint}")
}

/// Collects the names of the types that a schema accepts.
fn collect_types(schema: &Schema, types: &mut BTreeSet<&'static str>) {
    let type_name = match schema {
        Schema::OneOf(alternatives) => {
            return alternatives.iter().for_each(|schema| collect_types(schema, types));
        }
        Schema::StringFrom(scalar_types) => {
            types.extend(scalar_types.iter().map(|type_name| match type_name {
                ScalarType::Integer => "an integer",
                ScalarType::Number => "a number",
                ScalarType::Bool => "a boolean",
                ScalarType::Null => "null",
            }));
            "a string"
        }
        Schema::Any => "anything",
        Schema::Null => "null",
        Schema::Text | Schema::Enum(_) => "a string",
        Schema::Matching(_, description) => description,
        Schema::Bool | Schema::BoolOrString => "a boolean",
        Schema::Integer(..) | Schema::PlainInteger => "an integer",
        Schema::Number => "a number",
        Schema::Duration => "a duration such as 1m30s",
        Schema::Bytes(_) => "a size such as 512m",
        Schema::Mode => "a file mode",
        Schema::Devices => "a number of devices",
        Schema::List(_) | Schema::Set(_) => "a list",
        Schema::NamedValues(..) | Schema::Mapping(_) | Schema::ClosedMapping(_) => "a mapping",
    };
    types.insert(type_name);
}

/// The error message for a name that the rule does not allow.
fn name_message(name: &str, name_rule: NameRule) -> Option<String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    match name_rule {
        _ if name.is_empty() => Some("a name must not be empty".to_owned()),
        NameRule::Restricted if !name.chars().all(is_allowed) => {
            Some(format!("{name:?} is not a valid name; use letters, digits, `.`, `_` and `-`"))
        }
        NameRule::Restricted | NameRule::Any => None,
    }
}

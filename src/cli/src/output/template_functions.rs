//! The functions of Go templates: most of <https://pkg.go.dev/text/template#hdr-Functions>, and Docker's own ones.

use std::cmp::Ordering;

use serde_json::Value;

use super::printf::{printf, text};

/// The implementation of a function. It returns `None` if the arguments are invalid.
type Implementation = fn(&[Value]) -> Option<Value>;

/// A function and its name in templates.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Function(&'static str, Implementation);

/// All functions, sorted by name.
const FUNCTIONS: [Function; 23] = [
    Function("and", |arguments| {
        arguments.iter().find(|value| !is_true(value)).or(arguments.last()).cloned()
    }),
    Function("eq", |arguments| {
        let (first, others) = arguments.split_first().filter(|(_, others)| !others.is_empty())?;
        let equal: Option<Vec<bool>> = others.iter().map(|other| are_equal(first, other)).collect();
        Some(equal?.contains(&true).into())
    }),
    Function("ge", |arguments| compare(arguments, Ordering::is_ge)),
    Function("gt", |arguments| compare(arguments, Ordering::is_gt)),
    Function("index", |arguments| {
        let (value, keys) = arguments.split_first()?;
        keys.iter().try_fold(value.clone(), |value, key| item(&value, key))
    }),
    Function("join", |arguments| {
        let (Value::Array(list), separator) = pair(arguments)? else { return None };
        Some(list.iter().map(text).collect::<Vec<_>>().join(separator.as_str()?).into())
    }),
    Function("json", |arguments| single(arguments).map(|value| value.to_string().into())),
    Function("le", |arguments| compare(arguments, Ordering::is_le)),
    Function("len", |arguments| match single(arguments)? {
        Value::Array(list) => Some(list.len().into()),
        Value::String(text) => Some(text.len().into()),
        Value::Object(fields) => Some(fields.len().into()),
        Value::Null | Value::Bool(_) | Value::Number(_) => None,
    }),
    Function("lower", |arguments| single(arguments).map(|value| text(value).to_lowercase().into())),
    Function("lt", |arguments| compare(arguments, Ordering::is_lt)),
    Function("ne", |arguments| pair(arguments).and_then(|(a, b)| Some((!are_equal(a, b)?).into()))),
    Function("not", |arguments| single(arguments).map(|value| (!is_true(value)).into())),
    Function("or", |arguments| {
        arguments.iter().find(|value| is_true(value)).or(arguments.last()).cloned()
    }),
    Function("pad", |arguments| {
        let [text, before, after] = arguments else { return None };
        let spaces = |count: &Value| Some(" ".repeat(u8::try_from(count.as_u64()?).ok()?.into()));
        match text.as_str()? {
            "" => Some("".into()),
            text => Some(format!("{}{text}{}", spaces(before)?, spaces(after)?).into()),
        }
    }),
    Function("print", |arguments| {
        let mut printed = String::new();
        for (index, value) in arguments.iter().enumerate() {
            let previous = index.checked_sub(1).and_then(|index| arguments.get(index));
            if previous.is_some_and(|previous| !previous.is_string() && !value.is_string()) {
                printed.push(' ');
            }
            printed.push_str(&text(value));
        }
        Some(printed.into())
    }),
    Function("printf", |arguments| printf(arguments, false).map(Value::from)),
    Function("println", |arguments| {
        Some(format!("{}\n", arguments.iter().map(text).collect::<Vec<_>>().join(" ")).into())
    }),
    Function("slice", slice),
    Function("split", |arguments| {
        let (list, separator) = pair(arguments)?;
        Some(list.as_str()?.split(separator.as_str()?).collect::<Vec<_>>().into())
    }),
    Function("title", |arguments| {
        let mut title = String::new();
        let mut is_in_word = false;
        for letter in text(single(arguments)?).chars() {
            if is_in_word {
                title.push(letter)
            } else {
                title.extend(letter.to_uppercase())
            }
            is_in_word = letter.is_alphanumeric() || letter == '_';
        }
        Some(title.into())
    }),
    Function("truncate", |arguments| {
        let (text, length) = pair(arguments)?;
        let length = usize::try_from(length.as_u64()?).ok()?;
        Some(text.as_str()?.chars().take(length).collect::<String>().into())
    }),
    Function("upper", |arguments| single(arguments).map(|value| text(value).to_uppercase().into())),
];

impl Function {
    /// Finds a function by its name. The error lists all functions.
    pub(crate) fn find(name: &str) -> Result<Self, String> {
        FUNCTIONS.into_iter().find(|function| function.0 == name).ok_or_else(|| {
            let names = FUNCTIONS.map(|function| function.0).join(", ");
            format!(
                "unknown function `{name}`; available functions: {names}, plus `if`, `range` and `with`"
            )
        })
    }

    /// Whether this argument decides `and` or `or`. Later arguments are then not evaluated, because that may fail.
    pub(crate) fn is_decided_by(&self, value: &Value) -> bool {
        match self.0 {
            "and" => !is_true(value),
            "or" => is_true(value),
            _ => false,
        }
    }

    /// Calls the function.
    pub(crate) fn call(&self, values: &[Value]) -> Result<Value, String> {
        self.1(values).ok_or_else(|| {
            let arguments = values.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
            format!("invalid arguments for `{}`: `{arguments}`", self.0)
        })
    }

    /// Calls the function with headings of a table. `printf` formats them; all others return the first one unchanged.
    pub(crate) fn call_with_headings(&self, values: &[Value]) -> Value {
        let formatted = if self.0 == "printf" { printf(values, true) } else { None };
        formatted
            .map(Value::from)
            .or_else(|| values.iter().find(|value| value.is_string()).cloned())
            .unwrap_or_default()
    }
}

/// The value of a slice with exactly one.
fn single(values: &[Value]) -> Option<&Value> {
    if let [value] = values { Some(value) } else { None }
}

/// The values of a slice with exactly two.
fn pair(values: &[Value]) -> Option<(&Value, &Value)> {
    if let [first, second] = values { Some((first, second)) } else { None }
}

/// The order of two texts or two numbers. `None` for other values.
fn order(left: &Value, right: &Value) -> Option<Ordering> {
    match (left, right) {
        (Value::String(left), Value::String(right)) => Some(left.cmp(right)),
        (Value::Number(left), Value::Number(right)) => match (left.as_i64(), right.as_i64()) {
            (Some(left), Some(right)) => Some(left.cmp(&right)),
            _ => left.as_f64()?.partial_cmp(&right.as_f64()?),
        },
        _ => None,
    }
}

/// Whether the order of two values matches a condition.
fn compare(values: &[Value], is_match: fn(Ordering) -> bool) -> Option<Value> {
    let (left, right) = pair(values)?;
    order(left, right).map(|order| is_match(order).into())
}

/// Whether two values are equal. Values of different types cannot be compared, except with null.
fn are_equal(left: &Value, right: &Value) -> Option<bool> {
    match (left, right) {
        (Value::Bool(left), Value::Bool(right)) => Some(left == right),
        (Value::Null, _) | (_, Value::Null) => Some(left == right),
        _ => order(left, right).map(Ordering::is_eq),
    }
}

/// An item of a list by its index, or a field of an object by its name.
fn item(collection: &Value, key: &Value) -> Option<Value> {
    match collection {
        Value::Array(items) => items.get(usize::try_from(key.as_u64()?).ok()?).cloned(),
        Value::Object(fields) => Some(fields.get(key.as_str()?).cloned().unwrap_or_default()),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
    }
}

/// A part of a list or a text, from a start index up to, but not including, an end index. Both are optional.
fn slice(values: &[Value]) -> Option<Value> {
    let (value, bounds) = values.split_first()?;
    let length = value.as_str().map(str::len).or_else(|| value.as_array().map(Vec::len))?;
    let bound = |value: &Value| usize::try_from(value.as_u64()?).ok();
    let range = match bounds {
        [] => 0..length,
        [start] => bound(start)?..length,
        [start, end] => bound(start)?..bound(end)?,
        _ => return None,
    };
    match value.as_array() {
        Some(list) => Some(list.get(range)?.to_vec().into()),
        None => Some(value.as_str()?.get(range)?.into()),
    }
}

/// Whether a value counts as true: it is not false, 0, "", null or without items.
#[must_use]
pub(crate) fn is_true(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(value) => *value,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
    }
}

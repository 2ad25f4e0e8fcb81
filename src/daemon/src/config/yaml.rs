//! Deserializes the daemon's configuration from YAML, with errors for users.
//!
//! The YAML parser of Compose files turns the text into a tree, and serde deserializes the settings from the tree.

use std::{collections::btree_map, fmt};

use fizz_compose::{
    problem::Problems,
    tree::{Entry, Node, Position, Scalar, ScalarKind, Value},
    yaml::{self, Keys},
};
use serde::{
    Deserialize, Deserializer,
    de::{
        DeserializeOwned, DeserializeSeed, Error, IntoDeserializer, MapAccess, Visitor,
        value::BorrowedStrDeserializer,
    },
    forward_to_deserialize_any,
};

const NOT_A_MAPPING: &str =
    "this must be a mapping; write it as `{key: value}`, or put each `key: value` on its own line";
const NOT_A_SCALAR: &str = "this must be a single value, not a list or a mapping";
const NO_VALUE: &str = "this has no value; add one, or remove the key";

/// An error in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct YamlError {
    /// The position of the error, as `file:line:column`.
    pub(crate) position: String,
    /// What is wrong, and how to correct it, as text for users.
    pub(crate) why: String,
}

/// Reads the settings of a file. An empty file sets nothing.
pub(crate) fn read<T: DeserializeOwned + Default>(
    bytes: &[u8],
    name: &str,
) -> Result<T, YamlError> {
    let format_position =
        |position: Position| format!("{name}:{}:{}", position.line, position.column);
    let mut problems = Problems::default();
    let source = problems.add_source(name);
    let documents = yaml::parse_with(bytes, source, Keys::Scalar, &mut problems);
    if problems.has_errors()
        && let Some(problem) = problems.sorted().first()
    {
        let why = match problem.path.segments() {
            [] => problem.message.clone(),
            _ => format!("{}: {}", problem.path, problem.message),
        };
        return Err(YamlError { position: format_position(problem.position), why });
    }
    match documents.as_deref().unwrap_or_default() {
        [] => Ok(T::default()),
        [root] => {
            Option::deserialize(Setting(root)).map(Option::unwrap_or_default).map_err(|error| {
                YamlError {
                    position: format_position(error.position.unwrap_or(root.position)),
                    why: error.why,
                }
            })
        }
        [_, second, ..] => {
            let why =
                "a second YAML document starts here; put all settings in one document".to_owned();
            Err(YamlError { position: format_position(second.position), why })
        }
    }
}

/// Deserializes a section that may have no keys.
pub(crate) fn optional_section<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// Parses a value from its text. A key without a value sets nothing.
pub(crate) fn parse_optional<'de, D: Deserializer<'de>, T>(
    deserializer: D,
    parse: impl FnOnce(&str) -> Result<T, String>,
) -> Result<Option<T>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?;
    text.map(|text| parse(&text)).transpose().map_err(D::Error::custom)
}

/// Why a setting is invalid, and its position.
#[derive(Debug)]
struct SettingError {
    /// `None` until the surrounding mapping adds it.
    position: Option<Position>,
    why: String,
}

impl SettingError {
    fn with_default_position(self, position: Position) -> Self {
        Self { position: self.position.or(Some(position)), ..self }
    }
}

impl Error for SettingError {
    fn custom<T: fmt::Display>(why: T) -> Self {
        Self { position: None, why: why.to_string() }
    }
}

impl fmt::Display for SettingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

impl std::error::Error for SettingError {}

/// A value for serde: a mapping, a whole number, a boolean, or text. No setting is a list or a fraction.
#[derive(Clone, Copy)]
struct Setting<'de>(&'de Node);

impl<'de> Setting<'de> {
    fn text(self) -> Result<&'de str, SettingError> {
        match &self.0.value {
            Value::Scalar(scalar) => Ok(&scalar.text),
            Value::Null => Err(Error::custom(NO_VALUE)),
            Value::List(_) | Value::Map(_) => Err(Error::custom(NOT_A_SCALAR)),
        }
    }

    fn number(self, max: u64) -> Result<u64, SettingError> {
        let text = self.text()?;
        if text.len() > 1 && text.starts_with('0') && text.bytes().all(|byte| byte.is_ascii_digit())
        {
            return Err(Error::custom("write this number without a leading zero"));
        }
        let number = match &self.0.value {
            Value::Scalar(Scalar { kind: ScalarKind::Int(number), .. }) => {
                u64::try_from(*number).ok()
            }
            Value::Scalar(_) | Value::Null | Value::List(_) | Value::Map(_) => text.parse().ok(),
        };
        number.filter(|number| *number <= max).ok_or_else(|| match max {
            ..=0xffff => Error::custom(format!("this must be a whole number from 0 to {max}")),
            _ => Error::custom("this must be a whole number, like 1500"),
        })
    }
}

impl<'de> Deserializer<'de> for Setting<'de> {
    type Error = SettingError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        visitor.visit_borrowed_str(self.text()?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        match self.0.value {
            Value::Null => visitor.visit_none(),
            Value::Scalar(_) | Value::List(_) | Value::Map(_) => visitor.visit_some(self),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        match self.text()? {
            "true" => visitor.visit_bool(true),
            "false" => visitor.visit_bool(false),
            _ => Err(Error::custom("this must be `true` or `false`")),
        }
    }

    fn deserialize_u8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        visitor.visit_u64(self.number(u8::MAX.into())?)
    }

    fn deserialize_u16<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        visitor.visit_u64(self.number(u16::MAX.into())?)
    }

    fn deserialize_u32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        visitor.visit_u64(self.number(u32::MAX.into())?)
    }

    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        visitor.visit_u64(self.number(u64::MAX)?)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        let map = self.0.as_map().ok_or_else(|| SettingError::custom(NOT_A_MAPPING))?;
        visitor.visit_map(Settings { entries: map.iter(), value: None })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, SettingError> {
        self.deserialize_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, SettingError> {
        visitor.visit_enum(self.text()?.into_deserializer())
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 i128 u128 f32 f64 char str string bytes byte_buf unit unit_struct newtype_struct seq tuple
        tuple_struct identifier ignored_any
    }
}

/// The keys of a mapping, each with its value.
struct Settings<'de> {
    entries: btree_map::Iter<'de, String, Entry>,
    value: Option<&'de Node>,
}

impl<'de> MapAccess<'de> for Settings<'de> {
    type Error = SettingError;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, SettingError> {
        let Some((key, entry)) = self.entries.next() else { return Ok(None) };
        self.value = Some(&entry.node);
        let key = seed.deserialize(BorrowedStrDeserializer::new(key));
        key.map(Some).map_err(|error: SettingError| error.with_default_position(entry.key_position))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(
        &mut self,
        seed: V,
    ) -> Result<V::Value, SettingError> {
        let node = self.value.take().ok_or_else(|| SettingError::custom(NO_VALUE))?;
        seed.deserialize(Setting(node)).map_err(|error| error.with_default_position(node.position))
    }
}

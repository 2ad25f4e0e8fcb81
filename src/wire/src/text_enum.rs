//! Fields with a fixed set of values: enums in Rust, text in JSON.

/// Defines the enum of such a field, with the text of each value in JSON.
///
/// A newer daemon may have more values. An unknown value is read as `Other` and written unchanged, so that older
/// clients continue to work, and older nodes can forward it. Handlers refuse requests with unknown values, and name the
/// known ones. The default is the empty text. An attribute of the enum, such as `#![non_exhaustive]`, goes before its values.
///
/// A released enum can't get another variant. Its new values are the variants of a second enum, which follows it and begins with
/// `added`. They convert to `Other`, and are otherwise values like the first ones.
macro_rules! text_enum {
    (
        $(#[doc = $description:literal])+
        $vis:vis enum $name:ident {
            $(#![$attribute:meta])?
            $($(#[doc = $value_description:literal])+ $value:ident = $text:literal,)+
        }
        $(
            $(#[doc = $added_description:literal])+
            added enum $added_name:ident {
                $($(#[doc = $added_value_description:literal])+ $added:ident = $added_text:literal,)*
            }
        )?
    ) => {
        $(#[doc = $description])+
        #[derive(Clone, Debug, PartialEq, Eq)]
        $(#[$attribute])?
        $vis enum $name {
            $($(#[doc = $value_description])+ $value,)+
            /// The text of a value that this version does not know. Only `from` creates it.
            Other(String),
        }

        impl $name {
            /// The texts of all values that this version knows.
            $vis const SPELLINGS: &'static [&'static str] = &[$($text,)+ $($($added_text,)*)?];

            /// The text in JSON.
            #[must_use]
            $vis fn as_str(&self) -> &str {
                match self {
                    $(Self::$value => $text,)+
                    Self::Other(text) => text,
                }
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                match text {
                    $($text => Self::$value,)+
                    other => Self::Other(other.to_owned()),
                }
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                Self::from(text.as_str())
            }
        }

        impl Default for $name {
            fn default() -> Self {
                Self::Other(String::new())
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl Ord for $name {
            /// Compares the texts, as that is the order of a map's keys in JSON.
            fn cmp(&self, other: &Self) -> std::cmp::Ordering {
                self.as_str().cmp(other.as_str())
            }
        }

        impl PartialOrd for $name {
            fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
                Some(self.cmp(other))
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = <String as serde::Deserialize>::deserialize(deserializer)?;
                Ok(Self::from(text))
            }
        }

        impl utoipa::PartialSchema for $name {
            fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
                let description = concat!(
                    $($description, "\n",)+
                    $("\n- `", $text, "`:", $($value_description,)+)+
                    $($("\n- `", $added_text, "`:", $($added_value_description,)+)*)?
                    "\n\nLater versions may add values."
                );
                utoipa::openapi::ObjectBuilder::new()
                    .schema_type(utoipa::openapi::schema::Type::String)
                    .description(Some(description.trim_start()))
                    .enum_values(Some(Self::SPELLINGS.iter().copied()))
                    .into()
            }
        }

        impl utoipa::ToSchema for $name {}

        $(
            $(#[doc = $added_description])+
            #[derive(Clone, Copy, Debug, PartialEq, Eq)]
            $vis enum $added_name {
                $($(#[doc = $added_value_description])+ $added,)*
            }

            impl $added_name {
                /// The added value that a field has, if it has one.
                #[must_use]
                $vis fn of(value: &$name) -> Option<Self> {
                    let all: &[Self] = &[$(Self::$added),*];
                    all.iter().copied().find(|added| added.as_str() == value.as_str())
                }

                /// The text in JSON.
                #[must_use]
                $vis fn as_str(self) -> &'static str {
                    match self {
                        $(Self::$added => $added_text,)*
                    }
                }
            }

            impl From<$added_name> for $name {
                fn from(added: $added_name) -> Self {
                    Self::from(added.as_str())
                }
            }
        )?
    };
}

pub(super) use text_enum;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::json;
    use utoipa::PartialSchema;

    text_enum! {
        /// How a light is.
        enum Light {
            /// Go.
            Green = "green",
            /// Soon red.
            /// Or soon green.
            Amber = "a-m.ber",
        }
        /// How a newer light is.
        added enum AddedLight {
            /// Stop.
            Red = "red",
        }
    }

    #[test]
    fn an_added_value_is_read_and_written_like_the_others() {
        let red = serde_json::from_value::<Light>(json!("red")).unwrap();
        assert_eq!(red, AddedLight::Red.into());
        assert_eq!(AddedLight::of(&red), Some(AddedLight::Red));
        assert_eq!(serde_json::to_value(&red).unwrap(), json!("red"));
        assert_eq!([Light::Green, "violet".into()].map(|it| AddedLight::of(&it)), [None, None]);
    }

    #[test]
    fn a_value_is_text_in_json_and_an_unknown_one_is_preserved() {
        for (text, value) in [
            ("green", Light::Green),
            ("a-m.ber", Light::Amber),
            ("violet", Light::Other("violet".to_owned())),
            ("Green", Light::Other("Green".to_owned())),
            ("", Light::default()),
        ] {
            assert_eq!(serde_json::from_value::<Light>(json!(text)).unwrap(), value);
            assert_eq!(serde_json::to_value(&value).unwrap(), json!(text));
            assert_eq!((value.to_string(), Light::from(text)), (text.to_owned(), value));
        }
        assert!(serde_json::from_value::<Light>(json!(1)).is_err());
    }

    #[test]
    fn keys_of_a_map_are_sorted_by_their_text() {
        let text = r#"{"a-m.ber":1,"blue":2,"green":3}"#;
        let map: BTreeMap<Light, u32> = serde_json::from_str(text).unwrap();
        assert_eq!(map[&Light::Green], 3);
        assert_eq!(serde_json::to_string(&map).unwrap(), text);
    }

    #[test]
    fn the_schema_describes_all_values() {
        let schema = serde_json::to_value(Light::schema()).unwrap();
        assert_eq!(schema["type"], "string");
        assert_eq!(schema["enum"], json!(["green", "a-m.ber", "red"]));
        let description = schema["description"].as_str().unwrap();
        assert!(description.starts_with("How a light is.\n"), "{description}");
        assert!(description.contains("\n- `a-m.ber`: Soon red. Or soon green.\n"), "{description}");
        assert!(description.contains("\n- `red`: Stop.\n"), "{description}");
    }
}

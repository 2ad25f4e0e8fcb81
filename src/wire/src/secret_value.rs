//! A secret's value in JSON.

use std::{fmt, str};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error, MapAccess, Visitor},
    ser::SerializeMap,
};
use zeroize::Zeroizing;

/// The key of the JSON object that represents a secret that is not text.
const BINARY: &str = "base64";

/// A secret in the clear: text, or an object whose `base64` has its bytes. `Debug` does not show it, and its memory is
/// wiped.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SecretValue(pub Zeroizing<Vec<u8>>);

impl fmt::Debug for SecretValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretValue({} bytes)", self.0.len())
    }
}

impl Serialize for SecretValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Ok(text) = str::from_utf8(&self.0) {
            return serializer.serialize_str(text);
        }
        let mut map = serializer.serialize_map(Some(1))?;
        map.serialize_entry(BINARY, &*Zeroizing::new(BASE64.encode(&*self.0)))?;
        map.end()
    }
}

impl<'de> Deserialize<'de> for SecretValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct SecretVisitor;
        impl<'de> Visitor<'de> for SecretVisitor {
            type Value = SecretValue;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("text, or an object with `base64`")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<SecretValue, E> {
                Ok(SecretValue(Zeroizing::new(text.as_bytes().to_vec())))
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<SecretValue, A::Error> {
                let Some((BINARY, text)) = map.next_entry::<&str, String>()? else {
                    return Err(A::Error::custom("a binary secret must have only `base64`"));
                };
                let bytes = BASE64.decode(Zeroizing::new(text).as_bytes());
                bytes.map(|bytes| SecretValue(Zeroizing::new(bytes))).map_err(A::Error::custom)
            }
        }
        deserializer.deserialize_any(SecretVisitor)
    }
}

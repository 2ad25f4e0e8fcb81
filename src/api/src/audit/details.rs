//! The parts of a request that the audit trail keeps. Everything else may contain secrets.

use std::collections::BTreeMap;

use axum::{extract::Query, http::Uri};
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::Value;

/// The query parameters and the fields of a body that are kept. They are names, numbers and switches.
const KEPT: &[&str] = &[
    "action",
    "address",
    "adopt",
    "all",
    "allow",
    "availability",
    "client_id",
    "code",
    "copy",
    "dry_run",
    "force",
    "force_recreate",
    "from",
    "groups_claim",
    "host",
    "hosts",
    "images",
    "index",
    "kind",
    "max_role",
    "name",
    "node",
    "nodes",
    "on_move",
    "path",
    "port",
    "privileged",
    "project",
    "projects",
    "reference",
    "registry",
    "remove_orphans",
    "role",
    "rolling",
    "scale",
    "scope",
    "service",
    "services",
    "snapshot",
    "stop",
    "subject",
    "to",
    "trusted",
    "ttl_ms",
    "version",
    "volume",
    "volumes",
    "with_data",
];

const VALUE_CHARS_MAX: usize = 256;

/// All tokens and secrets of Fizz are longer than this.
const CREDENTIAL_CHARS_MIN: usize = 48;

/// What is kept of a JSON body.
#[derive(Debug, Default)]
pub(super) struct BodyDetails {
    pub(super) is_dry_run: bool,
    /// The name in a Compose model.
    pub(super) project: Option<String>,
    pub(super) details: BTreeMap<String, String>,
    /// Its keys, separated by commas.
    pub(super) keys: String,
}

/// A text as it is stored. It ends before a URL or one of Fizz's credentials, which a user may have typed in place of a
/// name.
pub(super) fn shortened(text: &str) -> String {
    let url = text.find("://").or_else(|| text.to_ascii_uppercase().find("%3A%2F%2F"));
    let mut starts = text.match_indices("fizz-").map(|(start, _)| start);
    let credential = starts.find(|start| starts_with_credential(&text[*start..]));
    match url.into_iter().chain(credential).min() {
        Some(start) => text[..start].chars().take(VALUE_CHARS_MAX).chain(['…']).collect(),
        None => text.chars().take(VALUE_CHARS_MAX).collect(),
    }
}

/// Whether the first word of a text is as long as a credential.
fn starts_with_credential(text: &str) -> bool {
    let word = text.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(byte));
    word.take(CREDENTIAL_CHARS_MIN).count() >= CREDENTIAL_CHARS_MIN
}

pub(super) fn of_query(uri: &Uri) -> BTreeMap<String, String> {
    let Ok(Query(pairs)) = Query::<Vec<(String, String)>>::try_from_uri(uri) else {
        return BTreeMap::new();
    };
    let kept = pairs.into_iter().filter(|(key, value)| {
        KEPT.contains(&key.as_str()) && !["", "false"].contains(&value.as_str())
    });
    kept.map(|(key, value)| (key, shortened(&value))).collect()
}

/// Nothing is kept of a body that is not a JSON object.
pub(super) fn of_body(json: &[u8]) -> BodyDetails {
    serde_json::Deserializer::from_slice(json).deserialize_map(BodyVisitor).unwrap_or_default()
}

/// Skips the other fields, so that their values are not copied.
struct BodyVisitor;

impl<'de> Visitor<'de> for BodyVisitor {
    type Value = BodyDetails;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<BodyDetails, A::Error> {
        #[derive(serde::Deserialize)]
        struct Model {
            name: String,
        }
        let mut body = BodyDetails::default();
        while let Some(key) = map.next_key::<String>()? {
            if body.keys.len() < VALUE_CHARS_MAX {
                body.keys.push_str(if body.keys.is_empty() { "" } else { "," });
                body.keys.push_str(&shortened(&key));
            }
            if key == "model" {
                body.project = Some(shortened(&map.next_value::<Model>()?.name));
            } else if KEPT.contains(&key.as_str()) {
                let value: Value = map.next_value()?;
                body.is_dry_run |= key == "dry_run" && value == true;
                body.details.extend(text_of(&key, &value).map(|text| (key, shortened(&text))));
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(body)
    }
}

/// `None` for a default value, and for a definition such as that of a mount.
fn text_of(key: &str, value: &Value) -> Option<String> {
    let items: Vec<String> = match value {
        Value::Null | Value::Bool(false) => vec![],
        Value::Bool(true) | Value::Number(_) => vec![value.to_string()],
        Value::String(text) => vec![text.clone()],
        Value::Array(items) => {
            items.iter().filter_map(|item| item.as_str().map(str::to_owned)).collect()
        }
        Value::Object(counts) if key == "scale" => counts
            .iter()
            .filter_map(|(name, count)| Some(format!("{name}:{}", count.as_u64()?)))
            .collect(),
        Value::Object(_) => vec![],
    };
    Some(items.join(",")).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_and_switches_are_kept() {
        let body = of_body(
            br#"{"model": {"name": "shop", "services": {"x": "hidden"}}, "secrets": {"a": "hidden"}, "value": "hidden",
            "command": ["hidden"], "url": "hidden", "volumes": [{"source": "hidden"}], "images": {"web": "hidden"},
            "services": ["web", "db"], "scale": {"web": 2}, "force": false, "dry_run": false}"#,
        );
        assert_eq!((body.project.as_deref(), body.is_dry_run), (Some("shop"), false));
        assert_eq!(format!("{:?}", body.details), r#"{"scale": "web:2", "services": "web,db"}"#);
        let query = of_query(&"/?request=hidden&volumes=true&force=false".parse().unwrap());
        assert_eq!(format!("{query:?}"), r#"{"volumes": "true"}"#);
        assert_eq!(shortened(&format!("/v1/tokens/fizz-token-{}", "a".repeat(60))), "/v1/tokens/…");
        assert_eq!(shortened("/v1/deployments/fizz-demo"), "/v1/deployments/fizz-demo");
    }
}

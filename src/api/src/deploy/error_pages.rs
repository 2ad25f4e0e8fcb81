//! Writes the digest of each `x-fizz.error_page` into its service's definition.
//!
//! Plans, the history and rollbacks compare definitions. With the digest they see another page as they see any other setting
//! that replaces no container.

use fizz_model::registry::Digest;
use serde_json::{Value, json};

/// Replaces each page by its config's key and the digest of that config. The node reports the invalid ones.
pub(super) fn add_digests(model: &mut Value) {
    let services = model["services"].as_object().into_iter().flatten();
    let digests: Vec<(String, String, String)> = services
        .filter_map(|(name, service)| {
            let page = &service["x-fizz"]["error_page"];
            let key = page.get("source").unwrap_or(page).as_str()?;
            let digest = Digest::of(model["configs"][key]["content"].as_str()?.as_bytes());
            Some((name.clone(), key.to_owned(), format!("{:.16}", digest.hex())))
        })
        .collect();
    for (name, key, digest) in digests {
        let page = &mut model["services"][name]["x-fizz"]["error_page"];
        if page.is_string() {
            *page = json!({"source": key});
        }
        page["digest"] = digest.into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(page: &Value, content: &str) -> Value {
        let mut model = json!({
            "services": {"web": {"x-fizz": {"error_page": page}}, "db": {}},
            "configs": {"sorry": {"content": content}},
        });
        add_digests(&mut model);
        assert_eq!(model["services"]["db"], json!({}));
        model["services"]["web"]["x-fizz"]["error_page"].take()
    }

    #[test]
    fn the_digest_follows_the_content() {
        let first = stored(&json!("sorry"), "");
        assert_eq!(first, json!({"source": "sorry", "digest": "e3b0c44298fc1c14"}));
        assert_eq!(stored(&first, ""), first);
        assert_ne!(stored(&first, "other"), first);
    }

    #[test]
    fn an_invalid_page_is_left_as_it_is() {
        for page in [json!("unknown"), json!(["sorry"]), json!({}), Value::Null] {
            assert_eq!(stored(&page, ""), page);
        }
    }
}

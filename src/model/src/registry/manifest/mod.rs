//! Manifests and indexes: OCI image specification 1.1, and Docker's image manifest version 2, which differs in media types
//! only.
//!
//! Fizz reads them in two ways. Each ignores keys that the other one checks, so neither can be derived from the other.
//!
//! | Reader | For | Rule |
//! |---|---|---|
//! | [`strict`] | Images that the cluster stores and serves | Needs version 2, one kind of document, and the SHA-256 and size of each blob |
//! | [`tolerant`] | Images of other registries, which the cluster pulls or compares | Every key may be missing, so that an entry for another platform does no harm |
//!
//! Neither writes a document again. Its digest is that of its bytes, so the bytes are what is kept.

pub mod strict;
pub mod tolerant;

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{strict::Manifest, tolerant::ImageDocument};
    use crate::registry::Digest;

    /// An index whose only entry has this key.
    fn index_with(key: &str, value: Value) -> Value {
        let mut entry = json!({"digest": Digest::of(b""), "size": 0});
        entry[key] = value;
        json!({"schemaVersion": 2, "manifests": [entry]})
    }

    /// Whether the strict and the tolerant reader accept a document.
    fn accepted(document: &Value) -> (bool, bool) {
        let bytes = document.to_string().into_bytes();
        (Manifest::parse(&bytes).is_ok(), serde_json::from_slice::<ImageDocument>(&bytes).is_ok())
    }

    #[test]
    fn only_the_tolerant_reader_accepts_what_the_cluster_could_not_store() {
        for document in [
            json!({"manifests": []}),
            json!({"schemaVersion": 2, "manifests": [{}]}),
            index_with("digest", json!("sha512:00")),
            index_with("size", json!(-1)),
            index_with("annotations", json!({"count": 1})),
        ] {
            assert_eq!(accepted(&document), (false, true), "{document}");
        }
    }

    #[test]
    fn only_the_strict_reader_ignores_what_is_needed_to_pull() {
        let config = json!({"digest": Digest::of(b""), "size": 0});
        for document in [
            json!({"schemaVersion": 2, "config": config, "layers": null}),
            index_with("platform", json!("linux")),
            index_with("urls", Value::Null),
        ] {
            assert_eq!(accepted(&document), (true, false), "{document}");
        }
    }
}

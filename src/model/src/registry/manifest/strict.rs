//! Reads a manifest or an index that the cluster is to store, and refuses what engines could misread.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::registry::{
    Digest,
    oci::{INDEX_TYPES, MANIFEST_TYPES},
};

/// The maximum number of manifests in one image. It also bounds the nesting of indexes.
pub const MANIFESTS_MAX: usize = 256;

/// The maximum number of layers in one manifest. Container engines run up to 128.
const LAYERS_MAX: usize = 512;

/// A reference to a blob.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Descriptor {
    /// The blob's media type.
    #[serde(default)]
    pub media_type: String,
    /// Its digest.
    pub digest: Digest,
    /// Its size in bytes.
    pub size: u64,
    annotations: Option<BTreeMap<String, String>>,
}

impl Descriptor {
    /// The value of an annotation.
    pub fn annotation(&self, key: &str) -> Option<&str> {
        self.annotations.as_ref()?.get(key).map(String::as_str)
    }

    /// Whether this is BuildKit's statement about another manifest, which no engine runs.
    pub fn is_attestation(&self) -> bool {
        self.annotation("vnd.docker.reference.type") == Some("attestation-manifest")
    }
}

/// A manifest of one image, or an index of manifests.
#[derive(Clone, Debug)]
pub struct Manifest {
    /// The declared media type, or else the one of OCI.
    pub media_type: &'static str,
    /// `None` in an index.
    pub config: Option<Descriptor>,
    /// The layers, the lowest first. Empty in an index.
    pub layers: Vec<Descriptor>,
    /// Empty, except in an index.
    pub manifests: Vec<Descriptor>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    schema_version: u32,
    media_type: Option<String>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
    manifests: Option<Vec<Descriptor>>,
}

impl Manifest {
    /// Reads and checks a document. The error says why it is invalid.
    pub fn parse(bytes: &[u8]) -> Result<Self, String> {
        let invalid = |why: &str| Err(why.to_owned());
        let document: Document = match serde_json::from_slice(bytes) {
            Ok(document) => document,
            Err(why) => return invalid(&why.to_string().chars().take(400).collect::<String>()),
        };
        if document.schema_version != 2 {
            return invalid("its `schemaVersion` is not 2; build the image with a newer tool");
        }
        // A document with the keys of both kinds could mean another image to each engine (CVE-2021-41190).
        let media_types = match (&document.config, &document.layers, &document.manifests) {
            (Some(_), _, None) => MANIFEST_TYPES,
            (None, None, Some(_)) => INDEX_TYPES,
            _ => return invalid("it must have either `config` and `layers`, or `manifests`"),
        };
        let declared = document.media_type.as_deref().unwrap_or(media_types[0]);
        let Some(media_type) = media_types.into_iter().find(|known| *known == declared) else {
            return invalid(&format!("its `mediaType` is not {}", media_types.join(" or ")));
        };
        let layers = document.layers.unwrap_or_default();
        let manifests = document.manifests.unwrap_or_default();
        if layers.len() > LAYERS_MAX || manifests.len() > MANIFESTS_MAX {
            return invalid(&format!(
                "it has over {LAYERS_MAX} layers or {MANIFESTS_MAX} manifests"
            ));
        }
        Ok(Self { media_type, config: document.config, layers, manifests })
    }

    /// The configuration and the layers.
    pub fn blobs(&self) -> impl Iterator<Item = &Descriptor> {
        self.config.iter().chain(&self.layers)
    }
}

/// The `index.json` of an OCI image layout. It is not stored, so only its entries are checked.
#[derive(Debug, Deserialize)]
pub struct Index {
    /// The images of the layout.
    pub manifests: Option<Vec<Descriptor>>,
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::registry::oci::{OCI_INDEX, OCI_MANIFEST};

    fn parse(document: &Value) -> Result<&'static str, String> {
        let manifest = Manifest::parse(document.to_string().as_bytes());
        manifest.map(|manifest| manifest.media_type)
    }

    #[test]
    fn the_kind_follows_from_the_keys_and_must_agree_with_the_media_type() {
        let blob = json!({ "digest": Digest::of(b""), "size": 0 });
        assert_eq!(parse(&json!({ "schemaVersion": 2, "config": blob })), Ok(OCI_MANIFEST));
        assert_eq!(parse(&json!({ "schemaVersion": 2, "manifests": [blob] })), Ok(OCI_INDEX));
        for (document, expected) in [
            (json!({ "schemaVersion": 1, "fsLayers": [] }), "is not 2"),
            (json!({ "schemaVersion": 2, "config": blob, "manifests": [] }), "either"),
            (json!({ "schemaVersion": 2, "config": blob, "mediaType": OCI_INDEX }), "`mediaType`"),
            (json!({ "schemaVersion": 2, "config": { "digest": "md5:0", "size": 0 } }), "a digest"),
            (json!({ "schemaVersion": 2, "config": blob, "layers": vec![&blob; 513] }), "over 512"),
        ] {
            let message = parse(&document).unwrap_err();
            assert!(message.contains(expected), "{message}");
        }
    }
}

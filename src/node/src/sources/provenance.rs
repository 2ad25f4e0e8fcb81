//! What a version of a project says about its source. It is a key of the version's model, so no crash can separate the
//! two, and a commit is not deployed twice.

use std::collections::BTreeMap;

use fizz_model::{ContentHash, WallTime};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const KEY: &str = "x-source";

/// Where a version came from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// The id of its commit, and the first line of the message.
    pub commit: Option<(String, String)>,
    /// When it was deployed.
    pub time_ms: u64,
    /// A keyed hash of its model, its secrets and its build contexts, in hexadecimal digits.
    pub fingerprint: String,
    /// The images that were built for it, by service.
    pub builds: BTreeMap<String, BuiltImage>,
}

/// An image, and what it was built from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuiltImage {
    /// A keyed hash of the build's settings and files.
    pub inputs: String,
    /// The image that the service is pinned to.
    pub image: String,
}

impl Provenance {
    /// Reads it from a stored model.
    #[must_use]
    pub fn of(model: &str) -> Option<Self> {
        read_key(model, KEY)
    }

    /// Writes it into a model.
    pub fn add_to(&self, model: &mut Value) {
        model[KEY] = json!(self);
    }

    /// Its time and its fingerprint, as the status of a source keeps them.
    #[must_use]
    pub fn stamp(&self) -> (WallTime, ContentHash) {
        (
            WallTime(self.time_ms),
            ContentHash(u128::from_str_radix(&self.fingerprint, 16).unwrap_or_default()),
        )
    }
}

/// Decodes a top-level key of a stored model. Most models do not have it, and need not be parsed.
pub(super) fn read_key<T: serde::de::DeserializeOwned>(model: &str, key: &str) -> Option<T> {
    let mut model: Value = model.contains(&format!("\"{key}\"")).then(|| model.parse().ok())??;
    serde_json::from_value(model.get_mut(key)?.take()).ok()
}

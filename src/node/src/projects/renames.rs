//! The pairs of a project's services that never run at once, because one may be the other under a new name.
//!
//! Only a deployment can tell which services are in one Compose file. So it stores the pairs in its model, and they are
//! part of each revision and of a backup of the cluster (`docs/protocol/state.md`, "Deployments").

use std::collections::BTreeSet;

use fizz_model::ServiceName;
use serde_json::{Value, json};

/// The top-level key of a stored model that has the pairs. Earlier releases ignore it, unless it begins with `x-fizz`.
const KEY: &str = "x-renamed-services";

/// Two services that write to the same data without being in one Compose file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rename {
    /// The service that was asked to run last. It waits for as long as the other one should run.
    pub(crate) new: ServiceName,
    /// The service that had the data before.
    pub(crate) old: ServiceName,
}

impl Rename {
    /// The same services with their roles exchanged.
    pub(crate) fn reversed(&self) -> Self {
        Self { new: self.old.clone(), old: self.new.clone() }
    }

    /// The other service, if this one is in the pair.
    pub(crate) fn other_than(&self, service: &ServiceName) -> Option<&ServiceName> {
        match service {
            _ if *service == self.new => Some(&self.old),
            _ if *service == self.old => Some(&self.new),
            _ => None,
        }
    }
}

/// The pairs in a model.
pub(crate) fn renames_in(model: &Value) -> BTreeSet<Rename> {
    let entries = model.get(KEY).and_then(Value::as_array).into_iter().flatten();
    let name = |entry: &Value, key: &str| entry.get(key)?.as_str()?.parse().ok();
    let renames = entries
        .filter_map(|entry| Some(Rename { new: name(entry, "new")?, old: name(entry, "old")? }));
    renames.filter(|rename| rename.new != rename.old).collect()
}

/// The pairs in a stored model, which is parsed only if it may have any.
pub(crate) fn stored_renames(model: &str) -> BTreeSet<Rename> {
    let model = model.contains(KEY).then(|| model.parse().ok()).flatten();
    model.as_ref().map(renames_in).unwrap_or_default()
}

/// Replaces the pairs in a model.
pub(crate) fn set_renames(model: &mut Value, renames: &BTreeSet<Rename>) {
    let Some(model) = model.as_object_mut() else { return };
    if renames.is_empty() {
        model.remove(KEY);
        return;
    }
    let entries = renames
        .iter()
        .map(|rename| json!({"new": rename.new.as_str(), "old": rename.old.as_str()}));
    model.insert(KEY.to_owned(), entries.collect());
}

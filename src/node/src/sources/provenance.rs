//! What a version of a project says about its source. It is a key of the version's model, so no crash can separate the
//! two, and a commit is not deployed twice.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{ContentHash, ProjectName, ServiceName, WallTime};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const KEY: &str = "x-source";

/// The most variables that the subject of a version names.
const NAMED_VARIABLES_MAX: usize = 5;

/// Where a version came from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// The id of its commit, and the first line of the message.
    pub commit: Option<(String, String)>,
    /// When it was deployed.
    pub time_ms: u64,
    /// A keyed hash of its model, its secrets and its build contexts, in hexadecimal digits.
    pub fingerprint: String,
    /// The images that were built for it, by service.
    pub builds: BTreeMap<String, BuiltImage>,
    /// A keyed hash of its pasted file. Release 0.5 records none.
    pub file: Option<String>,
    /// A keyed hash of each variable of the project, by name. Release 0.5 records none.
    pub variables: Option<BTreeMap<String, String>>,
    /// A hash of the settings with which its files were loaded. Release 0.5 records none.
    pub settings: Option<String>,
    /// The newer commit that it does not have, as that was rolled back.
    pub skipped: Option<SkippedCommit>,
    /// The services and targets of the mounts that stay read-only without `:ro`. Releases before 0.8 record none, so all that
    /// they have sent stays read-only.
    pub read_only_mounts: Option<BTreeSet<(String, String)>>,
    /// The author of its commit. Releases before 0.7 record none.
    pub author: Option<String>,
    /// The parent, if it is a version of a preview.
    pub preview_of: Option<ProjectName>,
    /// The full name of the tag that led to its commit. Releases before 0.8 record none.
    pub tag: Option<String>,
    /// The services that an automatic rollback has left on a later version than its files have, because of their data.
    #[serde(default)]
    pub later_services: BTreeSet<String>,
}

/// A commit that stays rolled back while variables change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedCommit {
    /// Its id.
    pub commit: String,
    /// Its fingerprint with the version's variables, unless it is invalid with them.
    pub fingerprint: Option<String>,
    /// Whether its rollout has failed. Otherwise a user has rolled it back.
    pub has_failed: bool,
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

    /// Adds to [`Self::later_services`] in a model, if that has a source.
    pub(crate) fn add_later_services(model: &mut Value, services: &BTreeSet<ServiceName>) {
        if !services.is_empty()
            && let Some(mut own) = model.get(KEY).and_then(|it| Self::deserialize(it).ok())
        {
            own.later_services.extend(services.iter().map(ToString::to_string));
            own.add_to(model);
        }
    }

    /// Removes it from a user's model, unless it is that of the running version. It names a commit that a source may deploy
    /// again, so no user must be able to choose it.
    pub fn remove_forged(model: &mut Value, running_model: Option<&str>) {
        if let Some(model) = model.as_object_mut()
            && let Some(given) = model.get(KEY)
            && running_model.and_then(|it| read_key::<Value>(it, KEY)).as_ref() != Some(given)
        {
            model.shift_remove(KEY);
        }
    }

    /// Gives a model the source of another one, or none if that has none.
    pub(crate) fn copy(from: &Value, to: &mut Value) {
        copy_key(from, to, KEY);
    }

    /// Updates it in a model that was copied from the running version, as for a newer image. That version may have got a
    /// newer source since, without another number.
    pub(crate) fn keep_newer(model: &mut Value, running_model: Option<&str>) {
        if let Some(given) = model.get(KEY).and_then(|it| it["time_ms"].as_u64())
            && let Some(running) = running_model.and_then(|it| read_key::<Value>(it, KEY))
            && running["time_ms"].as_u64() > Some(given)
        {
            model[KEY] = running;
        }
    }

    /// Its time and its fingerprint, as the status of a source keeps them.
    #[must_use]
    pub fn stamp(&self) -> (WallTime, ContentHash) {
        (WallTime(self.time_ms), parse_fingerprint(&self.fingerprint))
    }

    /// What identifies its files: the id of its commit, or the hash of its pasted file.
    pub(super) fn origin(&self) -> Option<&String> {
        self.commit.as_ref().map(|(id, _)| id).or(self.file.as_ref())
    }

    /// The names of the variables that were set, changed or removed since an earlier version, as far as that is known.
    #[must_use]
    pub fn changed_variables<'a>(&'a self, earlier: &'a Self) -> Vec<&'a str> {
        let (Some(new), Some(old)) = (&self.variables, &earlier.variables) else { return vec![] };
        let names: BTreeSet<&String> = new.keys().chain(old.keys()).collect();
        let changed = names.into_iter().filter(|name| new.get(*name) != old.get(*name));
        changed.map(String::as_str).collect()
    }

    /// What it deploys in place of the running version, in words: its files, its variables, or both.
    #[must_use]
    pub fn subject(&self, running: Option<&Self>) -> String {
        let files = match &self.commit {
            Some((id, _)) => format!("commit {id:.7}"),
            None => "pasted file".to_owned(),
        };
        let Some(running) = running else { return files };
        let changed = self.changed_variables(running);
        let variables = match changed.split_at(changed.len().min(NAMED_VARIABLES_MAX)) {
            ([], _) => return files,
            ([name], _) => format!("the new value of {name}"),
            (names, []) => format!("the new values of {}", names.join(", ")),
            (names, rest) => {
                format!("the new values of {} and {} more", names.join(", "), rest.len())
            }
        };
        if self.origin() == running.origin() {
            variables
        } else {
            format!("{files} and {variables}")
        }
    }
}

pub(super) fn parse_fingerprint(text: &str) -> ContentHash {
    ContentHash(u128::from_str_radix(text, 16).unwrap_or_default())
}

/// Sets a top-level key of a model as another model has it.
pub(super) fn copy_key(from: &Value, to: &mut Value, key: &str) {
    let Some(to) = to.as_object_mut() else { return };
    match from.get(key) {
        Some(value) => to.insert(key.to_owned(), value.clone()),
        None => to.shift_remove(key),
    };
}

/// Decodes a top-level key of a stored model. Most models do not have it, and need not be parsed.
pub(super) fn read_key<T: serde::de::DeserializeOwned>(model: &str, key: &str) -> Option<T> {
    let mut model: Value = model.contains(&format!("\"{key}\"")).then(|| model.parse().ok())??;
    serde_json::from_value(model.get_mut(key)?.take()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(commit: &str, variables: &str) -> Provenance {
        let variables = variables.split(' ').filter_map(|it| it.split_once('='));
        Provenance {
            commit: Some((commit.to_owned(), String::new())),
            variables: Some(
                variables.map(|(name, hash)| (name.to_owned(), hash.to_owned())).collect(),
            ),
            ..Provenance::default()
        }
    }

    #[test]
    fn a_subject_names_only_what_has_changed() {
        let running = version("a", "KEPT=1 MODE=1");
        for (commit, variables, subject) in [
            ("b", "KEPT=1 MODE=1", "commit b"),
            ("a", "KEPT=1 MODE=2", "the new value of MODE"),
            ("a", "KEPT=1 NEW=1", "the new values of MODE, NEW"),
            ("b", "KEPT=1", "commit b and the new value of MODE"),
            ("a", "A=1 B=1 C=1 D=1 E=1", "the new values of A, B, C, D, E and 2 more"),
        ] {
            assert_eq!(version(commit, variables).subject(Some(&running)), subject);
        }
    }

    #[test]
    fn a_user_can_keep_the_source_of_a_version_but_not_choose_it() {
        let mut running = json!({});
        version("a", "").add_to(&mut running);
        for (commit, is_kept) in [("a", true), ("b", false)] {
            let mut model = json!({});
            version(commit, "").add_to(&mut model);
            Provenance::remove_forged(&mut model, Some(&running.to_string()));
            assert_eq!(model.get(KEY).is_some(), is_kept);
            Provenance::remove_forged(&mut model, None);
            assert_eq!(model, json!({}));
        }
    }

    #[test]
    fn a_version_of_release_0_5_has_unknown_variables() {
        let model = r#"{"x-source": {"commit": ["a", ""], "time_ms": 1, "fingerprint": "1", "builds": {}}}"#;
        let running = Provenance::of(model).unwrap();
        assert_eq!(version("a", "MODE=1").subject(Some(&running)), "commit a");
    }
}

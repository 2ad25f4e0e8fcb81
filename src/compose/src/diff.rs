//! The differences between two definitions of a service (its JSON in `fizz config`), and whether its containers must be
//! replaced because of them.
//!
//! The *template hash* of a service, like the `pod-template-hash` of Kubernetes, covers everything that cannot change
//! in a running container. While it stays equal, running containers stay. It excludes
//!
//! - scheduling, scaling, start order, restarts and updates: `scale`, `restart`, `depends_on`, and all of `deploy`
//!   except `resources`;
//! - settings that Fizz itself applies while the container runs: `healthcheck`, `pre_stop`, `x-fizz` except
//!   `placeholders`, also that of a mount; a deployment forces new containers for a changed health check, so that a rollout
//!   tries it;
//! - settings for the machine that `fizz up` runs on: `build`, `develop`, `attach`, `profiles`, `pull_policy`; a rebuilt
//!   or newly pulled image is detected by its digest, not here;
//! - keys that the loader has resolved into other keys: `extends`, `env_file`, `label_file`;
//! - `x-` keys of the user, which have no effect on a container.
//!
//! The hash includes the contents of the mounted configs and secrets, because a running container keeps the files that
//! it was created with.

use std::collections::BTreeMap;

use fizz_model::TemplateHash;
use serde_json::{Map, Value};
use sha2::{Digest, Sha256};

use super::tree::Path;

/// A difference between two models.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// The path of the value in the service: `environment.LOG_LEVEL`. For a removed value, its former path.
    pub path: String,
    /// The value before; `None` when it was not set.
    pub old: Option<Value>,
    /// The value after; `None` when it is removed.
    pub new: Option<Value>,
}

/// The differences between two services, one for each changed field, sorted by path.
#[must_use]
pub fn changes(old: &Value, new: &Value) -> Vec<Change> {
    let mut changes = Vec::new();
    compare(&Path::default(), old, new, &mut changes);
    changes
}

fn compare(path: &Path, old: &Value, new: &Value, changes: &mut Vec<Change>) {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => compare_maps(path, old, new, changes),
        (Value::Array(old), Value::Array(new)) => compare_lists(path, old, new, changes),
        _ if old == new => {}
        _ => changes.push(change(path, Some(old), Some(new))),
    }
}

fn change(path: &Path, old: Option<&Value>, new: Option<&Value>) -> Change {
    Change { path: path.to_string(), old: old.cloned(), new: new.cloned() }
}

fn compare_maps(
    path: &Path,
    old: &Map<String, Value>,
    new: &Map<String, Value>,
    changes: &mut Vec<Change>,
) {
    let keys: BTreeMap<&String, ()> = old.keys().chain(new.keys()).map(|key| (key, ())).collect();
    for key in keys.into_keys() {
        let path = path.key(key);
        match (old.get(key), new.get(key)) {
            (Some(old), Some(new)) => compare(&path, old, new, changes),
            (old, new) => changes.push(change(&path, old, new)),
        }
    }
}

/// Compares lists without their common beginning and end, so that one inserted or removed item is one change.
fn compare_lists(path: &Path, old: &[Value], new: &[Value], changes: &mut Vec<Change>) {
    let is_equal = |(old, new): &(&Value, &Value)| old == new;
    let common_prefix = old.iter().zip(new).take_while(is_equal).count();
    let common_suffix = old[common_prefix..]
        .iter()
        .rev()
        .zip(new[common_prefix..].iter().rev())
        .take_while(is_equal)
        .count();
    let old = &old[common_prefix..old.len() - common_suffix];
    let new = &new[common_prefix..new.len() - common_suffix];
    for index in 0..old.len().max(new.len()) {
        let path = path.index(common_prefix + index);
        match (old.get(index), new.get(index)) {
            (Some(old), Some(new)) => compare(&path, old, new, changes),
            (old, new) => changes.push(change(&path, old, new)),
        }
    }
}

/// The keys of a service that its template hash excludes. Parts of `deploy` are included by [`INCLUDED_DEPLOY_KEYS`].
const EXCLUDED_KEYS: [&str; 15] = [
    "attach",
    "build",
    "depends_on",
    "deploy",
    "develop",
    "env_file",
    "extends",
    "healthcheck",
    "label_file",
    "pre_stop",
    "profiles",
    "pull_policy",
    "pull_refresh_after",
    "restart",
    "scale",
];

/// The setting of `x-fizz` that changes what a container gets. It is included only if it is on.
const PLACEHOLDERS_KEY: &str = "/x-fizz/placeholders";

/// The settings of `deploy.resources` that apply to the container itself. The others are for placement.
const INCLUDED_DEPLOY_KEYS: [&str; 3] = [
    "/deploy/resources/limits",
    "/deploy/resources/reservations/memory",
    "/deploy/resources/reservations/devices",
];

/// The hash of a service's definition: its template hash without the contents of configs and secrets.
#[derive(Clone, Debug)]
pub struct DefinitionHasher(Sha256);

impl DefinitionHasher {
    /// The hash of a service's definition.
    #[must_use]
    pub fn of(service: &Value) -> Self {
        let mut hash = Sha256::new();
        let entries = service.as_object().into_iter().flatten();
        // `command: null` means the same as a missing key: use the command of the image.
        let included = entries.filter(|(key, value)| {
            !EXCLUDED_KEYS.contains(&key.as_str()) && !key.starts_with("x-") && !value.is_null()
        });
        let deploy_keys =
            INCLUDED_DEPLOY_KEYS.iter().filter_map(|path| Some((*path, service.pointer(path)?)));
        let included: BTreeMap<&str, &Value> =
            included.map(|(key, value)| (key.as_str(), value)).chain(deploy_keys).collect();
        for (key, value) in included {
            hash_bytes(&mut hash, b'k', key.as_bytes());
            match key {
                "volumes" => hash_value(&mut hash, &without_x_fizz(value)),
                _ => hash_value(&mut hash, value),
            }
        }
        if service.pointer(PLACEHOLDERS_KEY).is_some_and(|it| *it == true || *it == "true") {
            hash_bytes(&mut hash, b'k', PLACEHOLDERS_KEY.as_bytes());
        }
        Self(hash)
    }

    /// The template hash, with the contents (or their versions) of the configs and secrets that the service mounts, in
    /// the order in which it names them, configs first.
    #[must_use]
    pub fn template_hash<'a>(&self, contents: impl Iterator<Item = &'a [u8]>) -> TemplateHash {
        let mut hash = self.0.clone();
        for content in contents {
            hash_bytes(&mut hash, b'c', content);
        }
        let mut prefix = [0; 16];
        prefix.copy_from_slice(&hash.finalize()[..16]);
        TemplateHash(u128::from_be_bytes(prefix))
    }
}

/// The template hash of a service, with the contents of the configs and secrets that it mounts.
#[must_use]
pub fn template_hash<'a>(
    service: &Value,
    contents: impl Iterator<Item = &'a [u8]>,
) -> TemplateHash {
    DefinitionHasher::of(service).template_hash(contents)
}

/// The mounts of a service without their `x-fizz`.
fn without_x_fizz(mounts: &Value) -> Value {
    let mut mounts = mounts.clone();
    for mount in mounts.as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut) {
        mount.shift_remove("x-fizz");
    }
    mounts
}

/// Hashes a kind, the length and the bytes, so that different models never hash the same bytes.
fn hash_bytes(hash: &mut Sha256, kind: u8, bytes: &[u8]) {
    hash.update([kind]);
    hash.update((bytes.len() as u64).to_be_bytes());
    hash.update(bytes);
}

fn hash_value(hash: &mut Sha256, value: &Value) {
    match value {
        Value::Null => hash_bytes(hash, b'0', b""),
        Value::Bool(boolean) => hash_bytes(hash, b'b', &[u8::from(*boolean)]),
        Value::Number(number) => hash_bytes(hash, b'n', number.to_string().as_bytes()),
        Value::String(text) => hash_bytes(hash, b's', text.as_bytes()),
        Value::Array(items) => {
            hash_bytes(hash, b'l', &(items.len() as u64).to_be_bytes());
            items.iter().for_each(|item| hash_value(hash, item));
        }
        Value::Object(entries) => {
            hash_bytes(hash, b'm', &(entries.len() as u64).to_be_bytes());
            let sorted: BTreeMap<&String, &Value> = entries.iter().collect();
            for (key, value) in sorted {
                hash_bytes(hash, b'k', key.as_bytes());
                hash_value(hash, value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use serde_json::json;

    use super::*;

    fn lines(old: &Value, new: &Value) -> Vec<String> {
        let text = |value: Option<Value>| value.map_or("-".to_owned(), |value| value.to_string());
        let line = |change: Change| {
            format!("{}: {} -> {}", change.path, text(change.old), text(change.new))
        };
        changes(old, new).into_iter().map(line).collect()
    }

    #[test]
    fn changes_are_listed_by_field() {
        let old = json!({
            "image": "app:1", "environment": {"A": "1", "B": "2"},
            "ports": [{"target": 80, "published": "8080"}], "tty": true,
        });
        let new = json!({
            "image": "app:2", "environment": {"A": "1", "C": null},
            "ports": [{"target": 80, "published": "9090"}], "init": true,
        });
        let expected = [
            "environment.B: \"2\" -> -",
            "environment.C: - -> null",
            "image: \"app:1\" -> \"app:2\"",
            "init: - -> true",
            "ports[0].published: \"8080\" -> \"9090\"",
            "tty: true -> -",
        ];
        assert_eq!(lines(&old, &new), expected);
        assert!(lines(&old, &old).is_empty());
    }

    #[test]
    fn an_inserted_or_removed_item_is_one_change() {
        let old = json!({"l": ["a", "b", "c"]});
        let new = json!({"l": ["a", "c"]});
        assert_eq!(lines(&old, &new), ["l[1]: \"b\" -> -"]);
        assert_eq!(lines(&new, &old), ["l[1]: - -> \"b\""]);
        let new = json!({"l": ["a", "b", "c", "c"]});
        assert_eq!(lines(&old, &new), ["l[3]: - -> \"c\""]);
        let new = json!({"l": ["a", "x", "c"]});
        assert_eq!(lines(&old, &new), ["l[1]: \"b\" -> \"x\""]);
    }

    fn service() -> Value {
        json!({
            "image": "app:1",
            "command": ["serve"],
            "environment": {"A": "1", "x-b": null},
            "deploy": {"replicas": 2, "resources": {"limits": {"cpus": 0.5}}},
        })
    }

    fn hash_of(service: &Value) -> TemplateHash {
        template_hash(service, iter::empty())
    }

    #[test]
    fn the_template_hash_is_the_same_in_all_releases() {
        // A different value would replace every container of every cluster during an upgrade of Fizz.
        let contents: [&[u8]; 2] = [b"a", b"b"];
        let golden = template_hash(&service(), contents.into_iter()).to_string();
        assert_eq!(golden, "a2f6fa6dd15e359dff9a8b6105a3db6e");
    }

    #[test]
    fn settings_outside_the_container_do_not_change_the_template_hash() {
        for (pointer, value) in [
            ("/deploy/replicas", json!(5)),
            ("/deploy/labels", json!({"a": "b"})),
            ("/deploy/update_config", json!({"parallelism": 2})),
            ("/deploy/placement", json!({"constraints": ["node.labels.a == b"]})),
            ("/deploy/restart_policy", json!({"condition": "any"})),
            ("/deploy/resources/reservations", json!({"cpus": 0.1})),
            ("/scale", json!(3)),
            ("/restart", json!("always")),
            ("/depends_on", json!({"db": {"condition": "service_started"}})),
            ("/healthcheck", json!({"test": ["CMD", "true"]})),
            ("/pull_policy", json!("always")),
            ("/build", json!({"context": "/src"})),
            ("/profiles", json!(["debug"])),
            ("/x-fizz", json!({"partition": "singleton"})),
            ("/entrypoint", json!(null)),
        ] {
            let mut changed = service();
            set(&mut changed, pointer, value);
            assert_ne!(changed, service(), "{pointer}");
            assert_eq!(hash_of(&changed), hash_of(&service()), "{pointer}");
        }
    }

    #[test]
    fn settings_of_the_container_change_the_template_hash() {
        for (pointer, value) in [
            ("/image", json!("app:2")),
            ("/command", json!([])),
            ("/environment/x-b", json!("2")),
            ("/environment/C", json!(null)),
            ("/deploy/resources/limits/cpus", json!(1)),
            ("/deploy/resources/reservations", json!({"memory": "1024"})),
            ("/labels", json!({"a": "b"})),
            ("/post_start", json!([{"command": ["x"]}])),
        ] {
            let mut changed = service();
            set(&mut changed, pointer, value);
            assert_ne!(hash_of(&changed), hash_of(&service()), "{pointer}");
        }
    }

    #[test]
    fn the_boundaries_between_contents_change_the_template_hash() {
        let hash_with = |contents: &[&[u8]]| template_hash(&service(), contents.iter().copied());
        let hashes = [
            hash_with(&[]),
            hash_with(&[b"ab"]),
            hash_with(&[b"a", b"b"]),
            hash_with(&[b"", b"ab"]),
        ];
        let distinct: BTreeMap<TemplateHash, ()> = hashes.iter().map(|hash| (*hash, ())).collect();
        assert_eq!(distinct.len(), hashes.len());
    }

    #[test]
    fn the_order_of_keys_does_not_change_the_template_hash() {
        let reversed = json!({
            "environment": {"x-b": null, "A": "1"}, "command": ["serve"], "image": "app:1",
            "deploy": {"resources": {"limits": {"cpus": 0.5}}},
        });
        assert_eq!(hash_of(&reversed), hash_of(&service()));
    }

    fn set(service: &mut Value, pointer: &str, value: Value) {
        let (parent, key) = pointer.rsplit_once('/').unwrap();
        service.pointer_mut(parent).unwrap()[key] = value;
    }
}

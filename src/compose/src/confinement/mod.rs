//! Checks that a canonical model stays inside its project: it must give no access to the cluster's machines or to other
//! projects. Otherwise, everyone who can deploy is root on every node.
//!
//! An access token without `--trusted` can only deploy such models. The table in [`super::support`] has the allowed
//! values of each key; a key that is not in the table is refused. [`check_processes`] checks a deployed model for users
//! who run commands in its containers. [`check_shared`] and [`check_images`] check the names and images that projects
//! share.

mod allowance;
mod images;
mod shared;

use fizz_model::ProjectName;

use super::{
    decode::{CONTENT_BASE64, PROXY_VARIABLES, SECRET_VERSION},
    problem::Problems,
    support::KeyTree,
    tree::{Map, Node, PathRef, Value},
};

pub use allowance::Allowance;
pub use images::{check_built_names, check_images};
pub use shared::{ResourceOwners, check_shared};

/// The message for a text where the canonical form has a mapping. The table has no rules for short syntax.
const SHORT_FORM: &str = "uses short syntax, which a canonical model can't contain; send the output of `fizz config \
     --format json`";

/// Reports each setting of a model that gives access to something outside its project. If there is none, a user who is
/// limited to that project may deploy the model.
#[must_use]
pub fn check_confinement(model: &Node, project: &ProjectName) -> Problems {
    Allowance::default().check_model(model, project)
}

/// Keys that only matter when a container or resource is created. They give no access to users who later run commands
/// or change files in the containers.
const CREATION_KEYS: &[&str] = &[
    "networks.*.driver_opts",
    "networks.*.ipam",
    "networks.*.labels",
    "services.*.blkio_config",
    "services.*.build",
    "services.*.container_name",
    "services.*.dns",
    "services.*.image",
    "services.*.labels",
    "services.*.logging",
    "services.*.ports",
    "services.*.storage_opt",
    "services.*.sysctls",
    "services.*.x-fizz.export",
    "volumes.*.labels",
    "volumes.*.x-fizz.backup",
];

/// Reports each setting of a deployed model that gives its containers' processes access to something outside the
/// project. A user who runs a command in one of them, or writes to its files, has the same access. All services are
/// checked, as they share namespaces and volumes.
#[must_use]
pub fn check_processes(model: &Node, project: &ProjectName) -> Problems {
    Allowance::default().check_processes(model, project)
}

impl Allowance {
    /// Like [`check_confinement`], for a client with these rights.
    #[must_use]
    pub fn check_model(&self, model: &Node, project: &ProjectName) -> Problems {
        check(model, project, self, &[])
    }

    /// Like [`check_processes`], for a client with these rights.
    #[must_use]
    pub fn check_processes(&self, model: &Node, project: &ProjectName) -> Problems {
        check(model, project, self, CREATION_KEYS)
    }
}

/// Checks all keys except the `skipped` ones and those below them.
fn check(
    model: &Node,
    project: &ProjectName,
    allowance: &Allowance,
    skipped: &'static [&'static str],
) -> Problems {
    let mut checker = Checker { project, allowance, skipped, problems: Problems::default() };
    checker.check_value(model, &KeyTree::table(), &PathRef::default());
    checker.problems
}

struct Checker<'a> {
    project: &'a ProjectName,
    allowance: &'a Allowance,
    skipped: &'static [&'static str],
    problems: Problems,
}

impl Checker<'_> {
    fn check_value(&mut self, node: &Node, keys: &KeyTree, path: &PathRef<'_>) {
        match (&node.value, &keys.items) {
            // Single values were checked with their keys.
            (Value::Null | Value::Scalar(_), _) => {}
            (Value::List(items), Some(keys)) => {
                for (index, item) in items.iter().enumerate() {
                    let path = path.index(index);
                    if !keys.is_empty() && item.as_map().is_none() {
                        self.problems.error(item.position, &path, SHORT_FORM);
                    }
                    self.check_value(item, keys, &path);
                }
            }
            (Value::List(_), None) if keys.is_empty() => {}
            (Value::List(_), None) => self.problems.error(node.position, path, SHORT_FORM),
            (Value::Map(_), None) if keys.is_empty() => {}
            (Value::Map(map), _) => self.check_entries(map, keys, path),
        }
    }

    fn check_entries(&mut self, map: &Map, keys: &KeyTree, path: &PathRef<'_>) {
        for (name, entry) in map {
            let path = path.key(name);
            let named_key = keys.names.get(name.as_str()).filter(|keys| keys.key.is_some());
            let Some(keys) = named_key.or(keys.any_name.as_deref()) else {
                if !is_ignored(name) {
                    let message = "is an unknown key and may give access to anything; remove it";
                    self.problems.error(entry.key_position, &path, message);
                }
                continue;
            };
            if keys.key.is_some_and(|key| self.skipped.contains(&key.path)) {
                continue;
            }
            let error = keys
                .key
                .and_then(|key| key.confinement.error_message(&entry.node, map, self.project));
            let Some((key, refusal)) = keys.key.zip(error) else {
                self.check_value(&entry.node, keys, &path);
                continue;
            };
            if let Some(message) = self.allowance.error(key.path, map, self.project, refusal) {
                self.problems.error(entry.key_position, &path, message);
            }
        }
    }
}

/// Whether a key that is not in the table gives no access: an `x-` key of the user, or a key that Fizz itself adds to
/// models, for the content of a config, the variables for proxies and the version of a secret.
fn is_ignored(name: &str) -> bool {
    [CONTENT_BASE64, PROXY_VARIABLES, SECRET_VERSION].contains(&name)
        || (name.starts_with("x-") && !name.starts_with("x-fizz"))
}

#[cfg(test)]
mod tests;

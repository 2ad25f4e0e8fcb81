//! The secrets of a build: their values, and whether a node can pass them to its engine.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use fizz_wire::{Build, BuildSecrets, SecretValue};
use serde_json::Value;

use crate::{api::Client, error::Error, project::Project};

/// The first release whose nodes accept the secrets of a build.
const FIRST_RELEASE: [u32; 2] = [0, 7];

/// An entry of `build.secrets`.
pub(super) struct BuildSecret<'a> {
    /// Its key under the top-level `secrets`.
    pub(super) key: &'a str,
    /// Its name in `RUN --mount=type=secret`.
    pub(super) id: &'a str,
}

impl<'a> BuildSecret<'a> {
    pub(super) fn all_of(build: &'a Value) -> impl Iterator<Item = Self> {
        build["secrets"].as_array().into_iter().flatten().map(|secret| {
            let key = secret["source"].as_str().unwrap_or_default();
            Self { key, id: secret["target"].as_str().unwrap_or(key) }
        })
    }

    /// Fails if it is a secret of the cluster, whose value only containers get.
    pub(super) fn refuse_external(&self, project: &Project) -> Result<(), Error> {
        let definition = &project.model["secrets"][self.key];
        if definition["file"].is_string() || definition["environment"].is_string() {
            return Ok(());
        }
        Err(Error::Failed(format!(
            "secrets.{}: a build can't use a secret that only the cluster has; define it with `environment` or `file`",
            self.key
        )))
    }

    /// The value that was read when the project was loaded.
    pub(super) fn value(&self, project: &Project) -> Result<Vec<u8>, Error> {
        self.refuse_external(project)?;
        let key = self.key;
        if let Some(value) = project.secrets.get(key).and_then(|text| BASE64.decode(text).ok()) {
            return Ok(value);
        }
        let definition = &project.model["secrets"][key];
        let variable = definition["environment"].as_str().unwrap_or_default();
        let name = &project.name;
        let needed = match definition["file"].as_str() {
            Some(file) if project.is_source => format!(
                "the file {file}, of at most 1 MiB; store it with `fizz env set -p {name} ./FILE`, or commit it"
            ),
            Some(file) => format!("the file {file}, of at most 1 MiB; make it readable"),
            None if project.is_source => {
                format!("the variable `{variable}`; run `fizz env set -p {name} {variable}`")
            }
            None => format!("the environment variable `{variable}`; set it"),
        };
        Err(Error::Failed(format!("secrets.{key}: the build needs {needed}")))
    }
}

/// The secrets of a build, for the node. `None` if it has none.
pub(super) fn of_build(project: &Project, build: &Value) -> Result<Option<BuildSecrets>, Error> {
    let mut secrets = BuildSecrets { project: project.name.clone(), ..BuildSecrets::default() };
    for secret in BuildSecret::all_of(build) {
        secrets.values.insert(secret.id.to_owned(), SecretValue(secret.value(project)?.into()));
    }
    Ok((!secrets.values.is_empty()).then_some(secrets))
}

/// Whether the daemon's node is sure to accept a build with secrets. That takes BuildKit, which not every version of
/// Docker uses for a build with limits or a network.
pub(super) async fn node_accepts(client: &Client, request: &Build) -> Result<bool, Error> {
    let has_limits = request.shm_bytes.is_some() || !request.ulimits.is_empty();
    let is_usual_network =
        matches!(request.network.as_deref(), None | Some("default" | "host" | "none"));
    if !request.buildkit || has_limits || !is_usual_network {
        return Ok(false);
    }
    let node = client.version().await?;
    let engine = node.runtime.as_deref().and_then(|runtime| runtime.split(' ').next());
    Ok(engine == Some("docker") && is_new_enough(&node.version))
}

/// Fails if the node that builds would not understand the request. Without `node`, that is the daemon's.
pub(super) async fn require_release(client: &Client, node: Option<&str>) -> Result<(), Error> {
    let version = match node {
        Some(node) => client.node(node).await?.version,
        None => client.version().await?.version,
    };
    if is_new_enough(&version) {
        return Ok(());
    }
    Err(Error::Failed(format!(
        "`build.secrets` needs Fizz 0.7 on the node that builds, which runs {version}; run `fizz cluster upgrade`"
    )))
}

fn is_new_enough(version: &str) -> bool {
    version.split('.').map_while(|number| number.parse::<u32>().ok()).ge(FIRST_RELEASE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_by_their_numbers() {
        for version in ["0.7.0", "0.7.0-rc.1", "0.10.0", "1.0.0"] {
            assert!(is_new_enough(version), "{version}");
        }
        for version in ["0.6.12", "0.1.0", ""] {
            assert!(!is_new_enough(version), "{version}");
        }
    }
}

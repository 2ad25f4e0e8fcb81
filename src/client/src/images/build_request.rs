//! Converts `build:` of a service to a request for the daemon.

use std::{collections::BTreeMap, path::Path};

use fizz_compose::recipe::{self, Recipe};
use fizz_model::spec::ServiceSpec;
use fizz_wire::Build;
use serde_json::Value;

use super::build_context::{BuildContext, Dockerfile};
use crate::error::Error;

/// The options for builds.
#[derive(Clone, Debug, Default)]
pub struct BuildFlags {
    /// Build without the cache.
    pub no_cache: bool,
    /// Pull the base images, even if they exist locally.
    pub pull: bool,
    /// Further build arguments: `NAME=value`, or `NAME` for the value in this process's environment.
    pub args: Vec<String>,
    /// Have `docker buildx` print no progress.
    pub quiet: bool,
    /// The node that builds; by default the one that the client is connected to.
    pub node: Option<String>,
}

/// The request for a build, and the files that it needs.
#[derive(Clone, Debug)]
pub(crate) struct BuildPlan {
    /// The request for the daemon.
    pub(crate) request: Build,
    /// The directory of the build context.
    pub(crate) context: String,
    /// The recipe whose files are the context, instead of a directory.
    pub(crate) recipe: Option<Recipe>,
    /// The Dockerfile.
    pub(crate) dockerfile: Dockerfile,
    /// The platforms to build for. `request` has only the first.
    pub(crate) platforms: Vec<String>,
}

impl BuildPlan {
    /// The files of the build.
    pub(crate) fn open_context(&self) -> Result<BuildContext, Error> {
        match self.recipe {
            Some(recipe) => BuildContext::of_recipe(recipe, &self.dockerfile),
            None => BuildContext::open(Path::new(&self.context), &self.dockerfile),
        }
    }
}

/// The Dockerfile of a build. That of a recipe has no path on this machine.
fn dockerfile(build: &Value, recipe: Option<Recipe>) -> Result<Dockerfile, String> {
    if let Some(text) = string(build, "dockerfile_inline") {
        return Ok(Dockerfile::Inline(text));
    }
    let path = string(build, "dockerfile").unwrap_or_else(|| "Dockerfile".into());
    let Some(recipe) = recipe else { return Ok(Dockerfile::Path(path.into())) };
    match recipe.file(&path) {
        Some(text) => Ok(Dockerfile::Inline(text.to_owned())),
        None => Err(format!(
            "dockerfile: {recipe} has no file `{path}`; to build your own, write `build: !override DIRECTORY`"
        )),
    }
}

/// Plans the build of a service from its `build:`, which must be in Compose's long syntax (a mapping).
pub(crate) fn plan_build(
    service: &ServiceSpec,
    build: &Value,
    flags: &BuildFlags,
) -> Result<BuildPlan, Error> {
    let build_error =
        |reason: String| Error::Failed(format!("services.{}.build.{reason}", service.name));
    let context = string(build, "context").unwrap_or_else(|| ".".into());
    let recipe = if recipe::is_context_of(build) {
        Some(fizz_recipes::find(&context).map_err(Error::Failed)?)
    } else {
        None
    };
    if recipe.is_none() && is_remote(&context) {
        return Err(build_error(format!(
            "context: `{context}` is remote; clone it and specify the local directory"
        )));
    }
    let dockerfile = dockerfile(build, recipe).map_err(build_error)?;
    let shm_bytes = build.get("shm_size").filter(|size| !size.is_null()).map(|size| {
        size.as_u64()
            .or_else(|| size.as_str()?.parse().ok())
            .ok_or_else(|| build_error(format!("shm_size: {size} is not a number of bytes")))
    });
    let platforms = match &service.container.platform {
        Some(platform) => vec![platform.clone()],
        None => string_list(build, "platforms"),
    };
    let mut args = string_map(build, "args");
    for arg in &flags.args {
        let (name, value) = match arg.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (arg.as_str(), std::env::var(arg).ok()),
        };
        args.insert(name.to_owned(), value);
    }
    let labels = string_map(build, "labels")
        .into_iter()
        .map(|(key, value)| (key, value.unwrap_or_default()));
    let request = Build {
        tags: tags(service, build),
        dockerfile: None,
        args,
        labels: labels.collect(),
        target: string(build, "target").filter(|text| !text.is_empty()),
        cache_from: string_list(build, "cache_from"),
        no_cache: flags.no_cache || is_true(build, "no_cache"),
        pull: flags.pull || is_true(build, "pull"),
        platform: platforms.first().cloned(),
        network: string(build, "network"),
        shm_bytes: shm_bytes.transpose()?,
        extra_hosts: extra_hosts(build).map_err(build_error)?,
        ulimits: ulimits(build).map_err(build_error)?,
        privileged: is_true(build, "privileged"),
        buildkit: false,
        bases: BTreeMap::new(),
    };
    Ok(BuildPlan { request, context, recipe, dockerfile, platforms })
}

/// All tags for the image of a service. The first is its `image:`.
pub fn tags(service: &ServiceSpec, build: &Value) -> Vec<String> {
    let image = &service.container.image;
    let further_tags = string_list(build, "tags").into_iter().filter(|tag| tag != image);
    std::iter::once(image.clone()).chain(further_tags).collect()
}

/// Whether a key has a value that changes something.
pub(crate) fn is_set(value: Option<&Value>) -> bool {
    match value {
        None | Some(Value::Null | Value::Bool(false)) => false,
        Some(Value::String(text)) => !text.is_empty() && text != "default",
        Some(Value::Array(items)) => !items.is_empty(),
        Some(Value::Object(entries)) => !entries.is_empty(),
        Some(Value::Bool(true) | Value::Number(_)) => true,
    }
}

/// Whether a context is the URL of a repository or an archive, by Docker's rules.
fn is_remote(context: &str) -> bool {
    let schemes = ["http://", "https://", "git://", "ssh://", "git@", "github.com/", "oci://"];
    schemes.iter().any(|scheme| context.starts_with(scheme)) || context.contains("://")
}

fn string(build: &Value, key: &str) -> Option<String> {
    build.get(key)?.as_str().map(str::to_owned)
}

fn is_true(build: &Value, key: &str) -> bool {
    build.get(key).and_then(Value::as_bool).unwrap_or_default()
}

/// The texts in a list of `build:`.
pub(crate) fn string_list(build: &Value, key: &str) -> Vec<String> {
    let list = build.get(key).and_then(Value::as_array).into_iter().flatten();
    list.filter_map(Value::as_str).map(str::to_owned).collect()
}

/// A mapping of names to values. Null becomes `None`.
fn string_map(build: &Value, key: &str) -> BTreeMap<String, Option<String>> {
    let entries = build.get(key).and_then(Value::as_object).into_iter().flatten();
    entries.map(|(name, value)| (name.clone(), value_text(value))).collect()
}

fn value_text(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
            Some(value.to_string())
        }
    }
}

/// The entries of `extra_hosts`, as names and addresses.
fn extra_hosts(build: &Value) -> Result<Vec<(String, String)>, String> {
    string_list(build, "extra_hosts").iter().map(|entry| parse_extra_host(entry)).collect()
}

fn parse_extra_host(entry: &str) -> Result<(String, String), String> {
    let pair = entry.split_once('=').or_else(|| entry.split_once(':'));
    pair.map(|(name, address)| (name.to_owned(), address.to_owned()))
        .ok_or_else(|| format!("extra_hosts: `{entry}` is not NAME=ADDRESS"))
}

/// The soft and the hard limit of each entry of `ulimits`. A single number is both.
fn ulimits(build: &Value) -> Result<BTreeMap<String, (i64, i64)>, String> {
    let entries = build.get("ulimits").and_then(Value::as_object).into_iter().flatten();
    entries.map(|(name, value)| parse_ulimit(name, value)).collect()
}

fn parse_ulimit(name: &str, value: &Value) -> Result<(String, (i64, i64)), String> {
    let number = |value: Option<&Value>| value.and_then(Value::as_i64);
    let limits = if value.is_object() {
        number(value.get("soft")).zip(number(value.get("hard")))
    } else {
        number(Some(value)).map(|limit| (limit, limit))
    };
    limits
        .map(|limits| (name.to_owned(), limits))
        .ok_or_else(|| format!("ulimits.{name}: both `soft` and `hard` are required"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn service() -> ServiceSpec {
        super::super::pull::tests::service("web", "shop-web", true)
    }

    #[test]
    fn every_supported_key_of_build_is_in_the_request() {
        let build = json!({
            "context": "/src", "dockerfile": "docker/Web", "target": "final", "args": {"A": "1", "B": null},
            "labels": {"x": "y"}, "cache_from": ["base"], "no_cache": true, "network": "host",
            "shm_size": "1024", "extra_hosts": ["a=1.2.3.4"], "tags": ["shop-web", "web:2"],
            "ulimits": {"nofile": 5, "nproc": {"soft": 1, "hard": 2}}, "platforms": ["linux/amd64"],
            "privileged": true,
        });
        let flags = BuildFlags { args: vec!["A=2".into()], pull: true, ..BuildFlags::default() };
        let BuildPlan { request, context, dockerfile, .. } =
            plan_build(&service(), &build, &flags).unwrap();
        assert_eq!((context.as_str(), dockerfile), ("/src", Dockerfile::Path("docker/Web".into())));
        let expected = json!({
            "tags": ["shop-web", "web:2"], "dockerfile": null, "args": {"A": "2", "B": null},
            "labels": {"x": "y"}, "target": "final", "cache_from": ["base"], "no_cache": true, "pull": true,
            "platform": "linux/amd64", "network": "host", "shm_bytes": 1024,
            "extra_hosts": [["a", "1.2.3.4"]], "ulimits": {"nofile": [5, 5], "nproc": [1, 2]}, "privileged": true,
        });
        assert_eq!(serde_json::to_value(request).unwrap(), expected);
    }

    #[test]
    fn the_error_for_an_unsupported_value_names_its_key() {
        for (build, key) in [
            (json!({"context": "https://github.com/a/b.git"}), "build.context"),
            (json!({"context": "git@example.com:a/b"}), "build.context"),
            (json!({"context": ".", "shm_size": "many"}), "build.shm_size"),
            (json!({"context": ".", "extra_hosts": ["x"]}), "build.extra_hosts"),
        ] {
            let error =
                plan_build(&service(), &build, &BuildFlags::default()).unwrap_err().to_string();
            assert!(error.contains(key), "{error}");
        }
    }
}

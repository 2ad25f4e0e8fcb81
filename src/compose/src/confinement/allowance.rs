//! What the rights `build` and `data` add to the values that the table of keys allows.

use fizz_model::{ProjectName, git::default_folder};

use crate::{
    host_paths::is_below,
    recipe,
    tree::{Map, Node},
};

/// The keys of the table that a right can allow.
const BUILD: &str = "services.*.build";
const MOUNT_TYPE: &str = "services.*.volumes[].type";

/// The keys of `build` that may have any value.
const BUILD_KEYS: &[&str] = &[
    "args",
    "context",
    "dockerfile",
    "dockerfile_inline",
    "extra_hosts",
    "labels",
    "no_cache",
    "platforms",
    "pull",
    "secrets",
    "shm_size",
    "tags",
    "target",
];

/// Parts of the names under which a node keeps copies beside the data.
const RESERVED_NAMES: [&str; 2] = [".fizz-", ".before-"];

/// What the rights of a client allow in one project.
#[derive(Clone, Debug, Default)]
pub struct Allowance {
    /// Whether services may have `build`.
    pub builds: bool,
    /// The directory below which paths may be mounted.
    pub data_directory: Option<String>,
}

impl Allowance {
    /// Judges a key that the table has refused with `refusal`. Returns the error, unless a right allows the key and all
    /// below it. `siblings` is the mapping that has the key.
    pub(super) fn error(
        &self,
        key: &str,
        siblings: &Map,
        project: &ProjectName,
        refusal: String,
    ) -> Option<String> {
        let value = |name: &str| siblings.get(name).map(|entry| &entry.node);
        if key == BUILD {
            return match value("build").and_then(Node::as_map) {
                Some(build) if self.builds => build_error(build),
                Some(build) => Some(match recipe_of(build) {
                    Some(recipe) => format!(
                        "{recipe} builds an image, which needs the right `build`; ask for an access token that was \
                         created with `--allow build`"
                    ),
                    None => format!("{refusal} or with `--allow build`"),
                }),
                None => Some(refusal),
            };
        }
        if key != MOUNT_TYPE || value("type").and_then(Node::as_text) != Some("bind") {
            return Some(refusal);
        }
        let source = value("source").and_then(Node::as_text).unwrap_or_default();
        match &self.data_directory {
            Some(directory) => bind_error(source, value("bind"), directory),
            None if is_below(source, &default_folder(project.as_str())) => {
                Some(format!("{refusal} or with `--allow data`"))
            }
            None => Some(refusal),
        }
    }
}

/// The recipe that is the context of a build.
fn recipe_of(build: &Map) -> Option<&str> {
    build.get("context")?.node.as_text().filter(|context| context.starts_with(recipe::SCHEME))
}

fn build_error(build: &Map) -> Option<String> {
    let (key, _) = build.iter().find(|(key, entry)| !is_allowed_in_build(key, &entry.node))?;
    Some(format!(
        "reaches outside the project: the right `build` does not cover this `{key}`; remove it, or ask for `--trusted`"
    ))
}

fn is_allowed_in_build(key: &str, value: &Node) -> bool {
    match key {
        "network" => matches!(value.as_text(), Some("default" | "none")),
        "privileged" => value.as_text() == Some("false"),
        _ => BUILD_KEYS.contains(&key) || key.starts_with("x-"),
    }
}

fn bind_error(source: &str, options: Option<&Node>, directory: &str) -> Option<String> {
    let relative = source.strip_prefix(directory).and_then(|rest| rest.strip_prefix('/'));
    let why = match relative.map(|path| path.strip_suffix('/').unwrap_or(path)) {
        None => format!(
            "the right `data` covers only paths below {directory}; mount one such as {directory}/data"
        ),
        Some(path) if !path.split('/').all(is_plain_name) => {
            "the right `data` covers no path with `..`, `:`, `.fizz-` or `.before-`; use another path"
                .to_owned()
        }
        Some(_) if options.is_some_and(|options| options.get("propagation").is_some()) => {
            "the right `data` does not cover `propagation`; remove it".to_owned()
        }
        Some(_) => return None,
    };
    Some(format!("reaches outside the project: {why}, or ask for `--trusted`"))
}

/// Whether the kernel, the engines and Fizz all take a part of a path for an ordinary name.
fn is_plain_name(name: &str) -> bool {
    !["", ".", ".."].contains(&name)
        && !name.contains(|c: char| c == ':' || c.is_control())
        && !RESERVED_NAMES.iter().any(|part| name.contains(part))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::json::to_tree;

    fn is_allowed(allowance: &Allowance, service: Value) -> bool {
        let model = to_tree(&json!({"services": {"web": service}}));
        !allowance.check_model(&model, &"shop".parse().unwrap()).has_errors()
    }

    fn bind(source: &str) -> Value {
        json!({"volumes": [{"type": "bind", "source": source, "target": "/data"}]})
    }

    #[test]
    fn the_right_data_covers_only_plain_paths_below_the_directory() {
        let data = Allowance { builds: false, data_directory: Some("/srv/fizz/shop".into()) };
        for path in ["/data", "/data/", "/data/.db"] {
            assert!(is_allowed(&data, bind(&format!("/srv/fizz/shop{path}"))), "{path}");
        }
        for path in ["", "/", "/.", "-2/data", "/../blog", "/a:/b", "/.fizz-mounts", "/a\nb"] {
            assert!(!is_allowed(&data, bind(&format!("/srv/fizz/shop{path}"))), "{path}");
        }
        assert!(!is_allowed(&data, json!({"build": {"context": "."}})));
    }

    #[test]
    fn the_right_build_covers_only_keys_that_stay_in_the_project() {
        let build = Allowance { builds: true, data_directory: None };
        assert!(is_allowed(&build, json!({"build": {"context": ".", "network": "none"}})));
        assert!(is_allowed(&build, json!({"build": {"secrets": [{"source": "npm"}]}})));
        for keys in [
            json!({"network": "host"}),
            json!({"network": "blog_default"}),
            json!({"privileged": true}),
            json!({"entitlements": ["network.host"]}),
            json!({"cache_from": ["blog-web"]}),
        ] {
            assert!(!is_allowed(&build, json!({"build": keys})), "{keys}");
        }
        assert!(!is_allowed(&build, bind("/srv/fizz/shop/data")));
    }
}

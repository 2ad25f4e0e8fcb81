//! The static settings of the project's service for Traefik, and those of its settings that Fizz cannot read.

use crate::{
    proxy_labels::{
        label::Service,
        original_proxy::{mount_targets, unread_reason},
    },
    tree::Node,
};

/// The directories in which Traefik looks for a file `traefik.yml`, `traefik.yaml` or `traefik.toml`.
const CONFIG_DIRECTORIES: [&str; 4] = ["/etc", "/etc/traefik", "/root", "/root/.config"];

/// The settings in the service's variables and then in its flags, with their names in lower case.
pub(super) fn settings(traefik: Service<'_>) -> Vec<(String, String)> {
    let variables = traefik.variables().filter_map(|variable| {
        Some((variable.name.strip_prefix("TRAEFIK_")?.replace('_', "."), variable.value))
    });
    let words = traefik.items("entrypoint").iter().chain(traefik.items("command"));
    let words: Vec<&str> = words.filter_map(Node::as_text).collect();
    let flags = words.iter().enumerate().filter_map(|(index, word)| {
        let flag = word.strip_prefix("--").or_else(|| word.strip_prefix('-'))?;
        let next = words.get(index + 1).copied().filter(|next| !next.starts_with('-'));
        let (name, value) = flag.split_once('=').unwrap_or((flag, next.unwrap_or("true")));
        Some((name.to_owned(), value))
    });
    variables
        .chain(flags)
        .map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned()))
        .collect()
}

/// Why the labels and flags alone do not show what Traefik allows, if they do not.
pub(in crate::proxy_labels) fn unread_settings(traefik: Service<'_>) -> Option<String> {
    let is_config = |target: &&str| {
        let (target, file) =
            (target.trim_end_matches('/'), target.rsplit('/').next().unwrap_or_default());
        CONFIG_DIRECTORIES.contains(&target)
            || ["traefik.yml", "traefik.yaml", "traefik.toml"].contains(&file)
    };
    let is_unread = |name: &String| match name.split('.').collect::<Vec<_>>()[..] {
        ["providers", "docker" | "swarm", option] => option == "constraints",
        ["providers", provider, ..] => {
            !["docker", "swarm", "providersthrottleduration"].contains(&provider)
        }
        _ => name == "configfile",
    };
    let words = traefik.items("entrypoint").iter().chain(traefik.items("command"));
    let mut programs = words.filter_map(Node::as_text).filter(|word| !word.starts_with('-'));
    let what = if let Some(target) = mount_targets(traefik).find(is_config) {
        format!("reads its configuration from `{target}`")
    } else if let Some(name) = settings(traefik).into_iter().map(|(name, _)| name).find(is_unread) {
        format!("has the setting `{name}`")
    } else if ["env_file", "label_file"].iter().any(|key| traefik.node.get(key).is_some()) {
        "has an `env_file` or a `label_file` that can't be read".to_owned()
    } else if traefik.node.get("build").is_some() || programs.any(|word| word.ends_with("sh")) {
        "has its own image or start script".to_owned()
    } else {
        return None;
    };
    Some(unread_reason(traefik, &what))
}

//! Makes relative paths absolute.

use crate::{
    lexical::{Folders, seccomp_file},
    problem::Problems,
    tree::{Node, PathRef, Value},
    tree_query,
};

/// Makes every host path in a Compose project's tree absolute.
pub fn resolve_paths(root: &mut Node, folders: Folders<'_>, problems: &mut Problems) {
    for pattern in [
        "services.*.env_file.[].path",
        "services.*.label_file.[]",
        "services.*.extends.file",
        "services.*.develop.watch.[].path",
    ] {
        replace_texts(root, pattern, &|path| folders.absolute(path));
    }
    for pattern in ["services.*.build.ssh.*", "configs.*.file", "secrets.*.file"] {
        replace_texts(root, pattern, &|path| folders.absolute_on_host(path));
    }
    for pattern in ["services.*.build.context", "services.*.build.additional_contexts.*"] {
        replace_texts(root, pattern, &|path| resolve_context(path, folders));
    }
    tree_query::visit_each(root, "services.*.security_opt.[]", &mut |option, _| {
        resolve_seccomp_profile(option, folders);
    });
    tree_query::visit_each(root, "services.*.volumes.[]", &mut |mount, path| {
        resolve_bind_source(mount, path, folders, problems);
    });
    tree_query::visit_each(root, "volumes.*", &mut |volume, _| {
        resolve_volume_device(volume, folders)
    });
}

fn replace_texts(root: &mut Node, pattern: &str, resolve: &dyn Fn(&str) -> String) {
    tree_query::visit_each(root, pattern, &mut |node, _| {
        if let Value::Scalar(scalar) = &mut node.value {
            scalar.text = resolve(&scalar.text);
        }
    });
}

fn resolve_seccomp_profile(option: &mut Node, folders: Folders<'_>) {
    if let Value::Scalar(scalar) = &mut option.value
        && let Some(file) = seccomp_file(&scalar.text)
    {
        scalar.text = format!("seccomp={}", folders.absolute(file));
    }
}

/// Resolves a build context. A URL, a repository or another service stays as it is.
fn resolve_context(text: &str, folders: Folders<'_>) -> String {
    let is_reference = text.contains("://")
        || ["service:", "github.com/", "git@"].iter().any(|prefix| text.starts_with(prefix));
    if is_reference { text.to_owned() } else { folders.absolute(text) }
}

fn resolve_bind_source(
    mount: &mut Node,
    path: &PathRef<'_>,
    folders: Folders<'_>,
    problems: &mut Problems,
) {
    if mount.get("type").and_then(Node::as_text) != Some("bind") {
        return;
    }
    let position = mount.position;
    let Some(map) = mount.as_map_mut() else { return };
    match map.get_mut("source").map(|entry| &mut entry.node.value) {
        Some(Value::Scalar(source)) => source.text = folders.absolute_on_node(&source.text),
        Some(Value::Null | Value::List(_) | Value::Map(_)) => {}
        None => {
            let message = "a bind mount needs a `source`, the path on the host";
            problems.error(position, path, message);
        }
    }
}

/// Resolves the device of a volume whose options make it a bind mount (driver `local` and `o: bind`).
fn resolve_volume_device(volume: &mut Node, folders: Folders<'_>) {
    if volume.get("driver").and_then(Node::as_text) != Some("local") {
        return;
    }
    let options = volume.as_map_mut().and_then(|map| map.get_mut("driver_opts"));
    let Some(options) = options.map(|option| &mut option.node) else { return };
    if options.get("o").and_then(Node::as_text) != Some("bind") {
        return;
    }
    let device = options.as_map_mut().and_then(|map| map.get_mut("device"));
    if let Some(Value::Scalar(device)) = device.map(|device| &mut device.node.value) {
        device.text = folders.absolute_on_node(&device.text);
    }
}

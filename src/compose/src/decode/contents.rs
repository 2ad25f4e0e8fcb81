//! Reads the contents of configs, secrets and seccomp profiles on the machine that `fizz up` runs on, as daemons have
//! no access to its files and variables.
//!
//! Configs and profiles are sent as part of the canonical model. Secrets are sent separately, so that no copy of the
//! model has them.

use std::{collections::BTreeMap, path::Path as FilePath};

use base64::{Engine, engine::general_purpose::STANDARD};

use crate::{
    files::Files,
    lexical::seccomp_file,
    problem::Problems,
    tree::{Entry, Map, Node, Path, Value},
    tree_query, variables,
};

/// The key of the canonical model for the content of a config that is not valid text.
pub(crate) const CONTENT_BASE64: &str = "x-fizz-content-base64";

/// The key of a service in which the client sends the variables for Docker's `proxies`.
pub const PROXY_VARIABLES: &str = "x-fizz-proxy-variables";

/// The key of a stored model for the version of a secret's value. Fizz sets it, not the user.
pub const SECRET_VERSION: &str = "x-fizz-secret-version";

/// The maximum size of a config or secret, in bytes. It is small because every node stores all of them and receives
/// every change.
pub const CONTENT_BYTES_MAX: usize = 1 << 20;

/// Replaces `file` and `environment` of every config by the content.
pub fn inline_config_contents(
    root: &mut Node,
    files: &dyn Files,
    environment: &BTreeMap<String, String>,
    problems: &mut Problems,
) {
    let section = root.as_map_mut().and_then(|map| map.get_mut("configs"));
    let Some(configs) = section.and_then(|entry| entry.node.as_map_mut()) else { return };
    for (key, entry) in configs {
        let path = Path::default().key("configs").key(key);
        let Some(map) = entry.node.as_map_mut() else { continue };
        let Some((source, bytes)) = read_content(map, &path, files, environment, problems) else {
            continue;
        };
        let Some(Entry { key_position, node }) = map.remove(source) else { continue };
        let (key, text) = match String::from_utf8(bytes.unwrap_or_default()) {
            Ok(text) => ("content", text),
            Err(error) => (CONTENT_BASE64, STANDARD.encode(error.as_bytes())),
        };
        map.insert(key.to_owned(), Entry { key_position, node: Node::string(text, node.position) });
    }
}

/// Replaces the file names of seccomp profiles by the profiles.
pub fn inline_seccomp_profiles(root: &mut Node, files: &dyn Files, problems: &mut Problems) {
    tree_query::visit_each(root, "services.*.security_opt.[]", &mut |option, path| {
        let Value::Scalar(scalar) = &mut option.value else { return };
        let Some(file) = seccomp_file(&scalar.text) else { return };
        match seccomp_profile(files, FilePath::new(file)) {
            Ok(profile) => scalar.text = format!("seccomp={profile}"),
            Err(message) => {
                let message = format!("{message}; specify a JSON seccomp profile, or `unconfined`");
                problems.error(option.position, path, message);
            }
        }
    });
}

/// A seccomp profile as JSON on one line.
fn seccomp_profile(files: &dyn Files, path: &FilePath) -> Result<String, String> {
    let name = path.display();
    let bytes = files.read(path).map_err(|error| format!("cannot read `{name}`: {error}"))?;
    if bytes.len() > CONTENT_BYTES_MAX {
        return Err(format!("`{name}` is larger than {CONTENT_BYTES_MAX} bytes"));
    }
    let profile: serde_json::Map<String, serde_json::Value> =
        serde_json::from_slice(&bytes).map_err(|error| format!("`{name}` is not JSON: {error}"))?;
    Ok(serde_json::Value::Object(profile).to_string())
}

/// The values of the secrets that are not external, by their keys in the Compose file.
pub fn secret_values(
    root: &Node,
    files: &dyn Files,
    environment: &BTreeMap<String, String>,
    problems: &mut Problems,
) -> BTreeMap<String, Vec<u8>> {
    let mut values = BTreeMap::new();
    for (key, entry) in root.get("secrets").and_then(Node::as_map).into_iter().flatten() {
        let Some(map) = entry.node.as_map().filter(|map| !tree_query::is_external(map)) else {
            continue;
        };
        let path = Path::default().key("secrets").key(key);
        // A build reports a missing secret itself, as most commands build nothing.
        let mut ignored = problems.empty_for_same_files();
        let problems = if is_only_for_builds(root, key) { &mut ignored } else { &mut *problems };
        if let Some((_, Some(bytes))) = read_content(map, &path, files, environment, problems) {
            values.insert(key.clone(), bytes);
        }
    }
    values
}

/// Whether a build uses a secret, and no service mounts it.
fn is_only_for_builds(root: &Node, key: &str) -> bool {
    let uses = |user: &Node| {
        let secrets = user.get("secrets").and_then(Node::as_list).unwrap_or_default();
        secrets.iter().any(|secret| secret.get("source").and_then(Node::as_text) == Some(key))
    };
    let services = || {
        root.get("services").and_then(Node::as_map).into_iter().flatten().map(|(_, it)| &it.node)
    };
    services().filter_map(|service| service.get("build")).any(uses) && !services().any(uses)
}

/// Reads the content of a config or secret. Returns its source (`file` or `environment`) and the content, which is
/// `None` if it cannot be read. That is reported as an error.
fn read_content(
    map: &Map,
    path: &Path,
    files: &dyn Files,
    environment: &BTreeMap<String, String>,
    problems: &mut Problems,
) -> Option<(&'static str, Option<Vec<u8>>)> {
    let non_empty = |key: &'static str| {
        let node = &map.get(key)?.node;
        Some((key, node.as_text().filter(|text| !text.is_empty())?, node.position))
    };
    let (key, text, position) = non_empty("file").or_else(|| non_empty("environment"))?;
    let bytes = match key {
        "file" => read_file(files, FilePath::new(text)),
        _ => {
            let value = environment
                .get(&variables::scoped_name(&path.key(key), text))
                .or_else(|| environment.get(text));
            value.map(|value| value.clone().into_bytes()).ok_or_else(|| {
                format!("environment variable `{text}` is not set; set it where `fizz up` runs")
            })
        }
    };
    let bytes = bytes.and_then(|bytes| match bytes.len() {
        0..=CONTENT_BYTES_MAX => Ok(bytes),
        // A huge file is not read to its end, so its size is unknown.
        _ => Err(format!(
            "is larger than the limit of {CONTENT_BYTES_MAX} bytes; bind-mount larger files"
        )),
    });
    let bytes = bytes.map_err(|message| problems.error(position, path.key(key), message));
    Some((key, bytes.ok()))
}

fn read_file(files: &dyn Files, path: &FilePath) -> Result<Vec<u8>, String> {
    if files.is_dir(path) {
        return Err(format!(
            "`{}` is a directory; specify a file, or bind-mount the directory under `volumes`",
            path.display()
        ));
    }
    files.read(path).map_err(|error| format!("cannot read `{}`: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{files::MemoryFiles, json, tree::Position};

    fn test_files() -> (MemoryFiles, BTreeMap<String, String>) {
        let files = [
            ("/etc/app.conf", b"debug = true".to_vec()),
            ("/etc/logo", vec![0xff, 0, 1]),
            ("/etc/large", vec![b'x'; CONTENT_BYTES_MAX + 1]),
        ];
        let files = files.map(|(path, bytes)| (path.into(), bytes)).into();
        (MemoryFiles(files), [("TOKEN".to_owned(), "t0p".to_owned())].into())
    }

    #[test]
    fn configs_from_files_and_variables_get_their_content() {
        let (files, environment) = test_files();
        let mut root = json::to_tree(&json!({"configs": {
            "app": {"name": "p_app", "file": "/etc/app.conf"},
            "logo": {"file": "/etc/logo"},
            "env": {"environment": "TOKEN"},
            "inline": {"content": "hello"},
            "theirs": {"external": true},
        }}));
        let mut problems = Problems::default();
        inline_config_contents(&mut root, &files, &environment, &mut problems);
        assert_eq!(problems.to_string(), "");
        let expected = json!({"configs": {
            "app": {"name": "p_app", "content": "debug = true"},
            "logo": {"x-fizz-content-base64": "/wAB"},
            "env": {"content": "t0p"},
            "inline": {"content": "hello"},
            "theirs": {"external": true},
        }});
        assert_eq!(json::from_tree(&root), expected);
    }

    #[test]
    fn seccomp_profiles_are_inlined_into_the_model() {
        let profile = "{\n  \"defaultAction\": \"SCMP_ACT_ALLOW\"\n}\n";
        let files = [("/p/ok.json", profile), ("/p/bad.json", "{"), ("/p/list.json", "[]")];
        let files = MemoryFiles(files.map(|(path, text)| (path.into(), text.into())).into());
        let attached = |option: &str| {
            let mut root = json::to_tree(&json!({"services": {"web": {"security_opt": [option]}}}));
            let mut problems = Problems::default();
            inline_seccomp_profiles(&mut root, &files, &mut problems);
            let model = json::from_tree(&root);
            if problems.has_errors() {
                Err(problems.to_string())
            } else {
                Ok(model["services"]["web"]["security_opt"][0].as_str().unwrap().to_owned())
            }
        };
        let inline = r#"seccomp={"defaultAction":"SCMP_ACT_ALLOW"}"#;
        assert_eq!(attached("seccomp=/p/ok.json").unwrap(), inline);
        for option in [inline, "seccomp=unconfined", "no-new-privileges:true"] {
            assert_eq!(attached(option).unwrap(), option);
        }
        for (file, message) in [
            ("/p/none.json", "cannot read `/p/none.json`"),
            ("/p/bad.json", "`/p/bad.json` is not JSON"),
            ("/p/list.json", "`/p/list.json` is not JSON: invalid type"),
        ] {
            let error = attached(&format!("seccomp={file}")).unwrap_err();
            let expected = format!("services.web.security_opt[0]: {message}");
            assert!(error.starts_with(&expected), "{error}");
        }
    }

    #[test]
    fn the_values_of_secrets_are_returned() {
        let (files, environment) = test_files();
        let root = json::to_tree(&json!({"secrets": {
            "logo": {"file": "/etc/logo"},
            "token": {"environment": "TOKEN"},
            "theirs": {"external": true},
        }}));
        let mut problems = Problems::default();
        let values = secret_values(&root, &files, &environment, &mut problems);
        assert_eq!(problems.to_string(), "");
        let expected = [("logo", vec![0xff, 0, 1]), ("token", b"t0p".to_vec())];
        assert_eq!(values, expected.map(|(key, bytes)| (key.to_owned(), bytes)).into());
    }

    #[test]
    fn unreadable_contents_are_errors_with_positions() {
        let (files, environment) = test_files();
        for (secret, message) in [
            (json!({"file": "/etc/none"}), "secrets.s.file: cannot read `/etc/none`: entity not"),
            (json!({"file": "/etc"}), "secrets.s.file: `/etc` is a directory; specify a file"),
            (json!({"file": "/etc/large"}), "secrets.s.file: is larger than the limit of 1048576"),
            (json!({"environment": "NONE"}), "secrets.s.environment: environment variable `"),
        ] {
            let mut root = json::to_tree(&json!({"secrets": {"s": secret}}));
            let mut problems = Problems::default();
            let source = problems.add_source("compose.yaml");
            set_positions(&mut root, Position { source, line: 7, column: 3 });
            assert!(secret_values(&root, &files, &environment, &mut problems).is_empty());
            let expected = format!("compose.yaml:7:3: {message}");
            assert!(problems.to_string().starts_with(&expected), "{problems}");
        }
    }

    fn set_positions(node: &mut Node, position: Position) {
        node.position = position;
        for entry in node.as_map_mut().into_iter().flatten().map(|(_, entry)| entry) {
            set_positions(&mut entry.node, position);
        }
    }
}

//! Tests of implied settings, resolved paths and variables from files.

use std::collections::BTreeMap;

use serde_json::json;

use super::*;
use crate::{
    lexical::Folders,
    problem::Problems,
    test_util::{canonical, file_with_service, json_at, problem_lines},
    transform,
    tree::Node,
};

fn env(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn normalised(text: &str) -> Node {
    let mut root = canonical(text);
    normalise(&mut root, "p", Some(&env(&[("SET", "yes")])));
    root
}

fn web_value(lines: &str, key: &str) -> serde_json::Value {
    json_at(&normalised(&file_with_service(lines)), &format!("services.web.{key}"))
}

fn dependency(restart: bool) -> serde_json::Value {
    json!({"condition": "service_started", "required": true, "restart": restart})
}

#[test]
fn implied_settings_are_added() {
    for (lines, key, expected) in [
        ("user: a", "networks", json!({"default": null})),
        ("networks: {}", "networks", json!({"default": null})),
        ("networks: [a]", "networks", json!({"a": null})),
        ("network_mode: host", "networks", json!(null)),
        ("provider: {type: a}", "networks", json!(null)),
        ("build: {context: a}", "build", json!({"context": "a", "dockerfile": "Dockerfile"})),
        (
            "build: {dockerfile_inline: a}",
            "build",
            json!({"context": ".", "dockerfile_inline": "a"}),
        ),
        ("build: {args: [SET, UNSET, A=1]}", "build.args", json!({"SET": "yes", "A": "1"})),
        ("build: {ssh: [default, a=b]}", "build.ssh", json!(["a=b", "default"])),
        ("environment: [SET, UNSET]", "environment", json!({"SET": "yes", "UNSET": null})),
        ("pull_policy: if_not_present", "pull_policy", json!("missing")),
        ("links: ['db:x']", "depends_on", json!({"db": dependency(true)})),
        ("network_mode: 'service:db'", "depends_on", json!({"db": dependency(true)})),
        ("ipc: 'service:db'", "depends_on", json!({"db": dependency(true)})),
        ("pid: 'service:db'", "depends_on", json!({"db": dependency(true)})),
        ("volumes_from: ['db:ro', 'container:x']", "depends_on", json!({"db": dependency(false)})),
        (
            "links: [db]\ndepends_on: {db: {condition: service_healthy}}",
            "depends_on",
            json!({"db": {"condition": "service_healthy", "required": true}}),
        ),
        (
            "volumes: [{type: volume, target: /a/}]",
            "volumes",
            json!([{"type": "volume", "target": "/a"}]),
        ),
        ("scale: 2\ndeploy: {mode: a}", "deploy", json!({"mode": "a", "replicas": 2})),
        (
            "pre_start: [{command: [a]}, {image: j}]",
            "pre_start",
            json!([{"command": ["a"], "image": "i"}, {"image": "j"}]),
        ),
    ] {
        assert_eq!(web_value(lines, key), expected, "{lines}");
    }
}

#[test]
fn without_an_environment_variables_stay_without_values() {
    let mut root =
        canonical(&file_with_service("build: {args: [SET, A=1]}\nenvironment: [SET, B=2]"));
    normalise(&mut root, "p", None);
    let web = root.get("services").unwrap().get("web").unwrap();
    assert_eq!(json_at(web, "build.args"), json!({"SET": null, "A": "1"}));
    assert_eq!(json_at(web, "environment"), json!({"SET": null, "B": "2"}));
}

#[test]
fn resources_are_named_by_their_key() {
    let root = normalised(
        "services: {web: {image: i, networks: [a]}}\nnetworks: {a: , b: {name: n}, c: {external: true}}\n\
         volumes: {v: }\nsecrets: {s: {file: f}}\nconfigs: {c: {external: true, name: x}}\n",
    );
    assert_eq!(
        json_at(&root, "networks"),
        json!({
        "a": {"name": "p_a"}, "b": {"name": "n"}, "c": {"external": true, "name": "c"}})
    );
    assert_eq!(json_at(&root, "volumes"), json!({"v": {"name": "p_v"}}));
    assert_eq!(json_at(&root, "secrets"), json!({"s": {"file": "f", "name": "p_s"}}));
    assert_eq!(json_at(&root, "configs"), json!({"c": {"external": true, "name": "x"}}));
}

#[test]
fn the_default_network_is_added_only_if_it_is_used() {
    let used = normalised(&file_with_service("user: a"));
    assert_eq!(json_at(&used, "networks"), json!({"default": {"name": "p_default"}}));
    let declared = normalised("services: {web: {image: i}}\nnetworks: {default: {driver: d}}\n");
    assert_eq!(
        json_at(&declared, "networks"),
        json!({"default": {"driver": "d", "name": "p_default"}})
    );
    assert_eq!(
        json_at(&normalised(&file_with_service("network_mode: none")), "networks"),
        json!(null)
    );
}

#[test]
fn normalising_twice_changes_nothing() {
    let once = normalised(&file_with_service(
        "links: [db]\nbuild: {ssh: [default], args: [SET]}\nscale: 2\ndeploy: {}",
    ));
    let mut twice = once.clone();
    normalise(&mut twice, "p", Some(&BTreeMap::new()));
    assert_eq!(once, twice);
}

#[test]
fn every_path_becomes_absolute() {
    let text = "services:\n  web:\n    image: i\n    build: {context: ./b, ssh: [k=./id], \
        additional_contexts: [a=./c, 'b=docker-image://x', 'c=service:y', 'd=https://e/f.git']}\n    \
        env_file: [a.env, /b.env]\n    label_file: l\n    security_opt: ['seccomp:./s.json']\n    extends: {service: s, file: ../f}\n    \
        volumes: ['./v:/v', '~/w:/w', 'named:/x', 'C:\\y:/y']\n    \
        develop: {watch: [{path: ./w, action: rebuild}]}\n\
        configs: {c: {file: ./c}}\nsecrets: {s: {file: ~/s}}\n\
        volumes: {v: {driver: local, driver_opts: {o: bind, device: ./d}}, \
        w: {driver: local, driver_opts: {o: ro, device: ./d}}}\n";
    let mut root = canonical(text);
    let mut problems = Problems::default();
    resolve_paths(&mut root, Folders { base: "/p", home: Some("/h") }, &mut problems);
    assert!(!problems.has_errors(), "{problems}");
    for (key, expected) in [
        ("services.web.build.context", json!("/p/b")),
        ("services.web.build.ssh", json!({"k": "/p/id"})),
        (
            "services.web.build.additional_contexts",
            json!({
            "a": "/p/c", "b": "docker-image://x", "c": "service:y", "d": "https://e/f.git"}),
        ),
        ("services.web.label_file", json!(["/p/l"])),
        ("services.web.security_opt", json!(["seccomp=/p/s.json"])),
        ("services.web.extends.file", json!("/f")),
        ("configs.c.file", json!("/p/c")),
        ("secrets.s.file", json!("/h/s")),
        ("volumes.v.driver_opts.device", json!("/p/d")),
        ("volumes.w.driver_opts.device", json!("./d")),
    ] {
        assert_eq!(json_at(&root, key), expected, "{key}");
    }
    assert_eq!(json_at(&root, "services.web.env_file")[0]["path"], json!("/p/a.env"));
    assert_eq!(json_at(&root, "services.web.env_file")[1]["path"], json!("/b.env"));
    assert_eq!(json_at(&root, "services.web.develop.watch")[0]["path"], json!("/p/w"));
    let volumes = json_at(&root, "services.web.volumes");
    let sources: Vec<&str> =
        (0..4).map(|index| volumes[index]["source"].as_str().unwrap()).collect();
    assert_eq!(sources, ["/p/v", "/h/w", "named", "C:\\y"]);
}

#[test]
fn remote_build_contexts_stay() {
    for context in
        ["https://github.com/a/b.git", "git@github.com:a/b", "github.com/a/b", "git://a", "ssh://a"]
    {
        let mut root = canonical(&file_with_service(&format!("build: '{context}'")));
        resolve_paths(&mut root, Folders { base: "/p", home: None }, &mut Problems::default());
        assert_eq!(json_at(&root, "services.web.build.context"), json!(context));
    }
}

#[test]
fn a_bind_mount_without_a_source_is_refused() {
    let mut problems = Problems::default();
    let mut root = canonical(&file_with_service("volumes: [{type: bind, target: /a}]"));
    resolve_paths(&mut root, Folders { base: "/p", home: None }, &mut problems);
    let messages = problem_lines(&problems);
    assert!(messages[0].contains("bind") && messages[0].contains("source"), "{messages:?}");
}

/// Reads from files of `KEY=VALUE` lines. A value `$NAME` is looked up.
fn test_reader<'a>(
    files: &'a [(&'a str, &'a str)],
) -> impl FnMut(Request<'_>, &mut BTreeMap<String, String>) -> Result<bool, String> + 'a {
    move |request, variables| {
        let Some((_, text)) = files.iter().find(|(path, _)| *path == request.path) else {
            return Ok(false);
        };
        for (key, value) in text.lines().filter_map(|line| line.split_once('=')) {
            let value = match value.strip_prefix('$') {
                Some(name) => (request.lookup)(name).or_else(|| variables.get(name).cloned()),
                None => Some(value.to_owned()),
            };
            variables.insert(key.to_owned(), value.unwrap_or_default());
        }
        Ok(true)
    }
}

#[test]
fn variables_of_the_service_override_those_of_files() {
    let mut root = canonical(&file_with_service("env_file: [a, b]\nenvironment: [A=own, N]"));
    let mut problems = Problems::default();
    let files = [("a", "A=1\nB=1\nC=1\nN=1"), ("b", "B=2\nD=$C\nE=$HOME\nF=$A")];
    let mut read = test_reader(&files);
    read_env_files(&mut root, &env(&[("HOME", "/h")]), &mut read, &mut problems);
    assert_eq!(
        json_at(&root, "services.web.environment"),
        json!({
        "A": "own", "B": "2", "C": "1", "D": "1", "E": "/h", "F": "own", "N": null})
    );
    assert_eq!(json_at(&root, "services.web.env_file"), json!(null));
}

#[test]
fn a_missing_required_file_is_an_error() {
    let mut root = canonical(&file_with_service(
        "env_file: [gone, {path: maybe, required: false}]\nlabel_file: lost",
    ));
    let mut problems = Problems::default();
    read_env_files(&mut root, &BTreeMap::new(), &mut test_reader(&[]), &mut problems);
    read_label_files(&mut root, &mut test_reader(&[]), &mut problems);
    let messages = problem_lines(&problems);
    assert_eq!(messages.len(), 2, "{messages:?}");
    assert!(messages[0].contains("services.web.env_file[0]: ") && messages[0].contains("gone"));
    assert!(messages[1].contains("lost"));
}

#[test]
fn labels_of_the_service_override_those_of_files() {
    let mut root = canonical(&file_with_service("label_file: [a, b]\nlabels: {A: own}"));
    let mut problems = Problems::default();
    let files = [("a", "A=1\nB=1"), ("b", "B=2\nC=$A")];
    read_label_files(&mut root, &mut test_reader(&files), &mut problems);
    assert_eq!(json_at(&root, "services.web.labels"), json!({"A": "own", "B": "2", "C": "1"}));
    assert_eq!(json_at(&root, "services.web.label_file"), json!(null));
}

#[test]
fn the_default_build_context_is_the_projects_directory() {
    let mut root = canonical(&file_with_service("build: {dockerfile: D}"));
    transform::fill_defaults(&mut root);
    resolve_paths(&mut root, Folders { base: "/p", home: None }, &mut Problems::default());
    assert_eq!(json_at(&root, "services.web.build.context"), json!("/p"));
}

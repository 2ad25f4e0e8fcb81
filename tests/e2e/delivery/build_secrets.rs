//! `build.secrets` without `docker buildx`, and the keys of `build` that no source can use.

use std::{fs, process::Command};

use serde_json::json;

use super::{
    assert_contains,
    lab::Lab,
    project::Project,
    repository::{IDLE, web},
};
use crate::{
    harness::{EngineKind, text},
    meshed::deep::markers::send,
};

/// The beginning of the values. An image has them in upper case, which proves that its build has read them.
const MARKER: &str = "marker-of-";

const FROM_VARIABLE: &str = "secrets: {npm: {environment: NPM_TOKEN}}";

/// It also prints the secret, in two parts, and mounts one that the build does not have.
const DOCKERFILE: &str = "FROM busybox
COPY . /context
RUN --mount=type=secret,id=npm --mount=type=secret,id=optional \\
    tr a-z A-Z </run/secrets/npm >/seen && test ! -s /run/secrets/optional && \\
    printf 'token: ' && head -c 5 /run/secrets/npm && sleep 0.3 && tail -c +6 /run/secrets/npm
";

fn compose(secrets: &str) -> String {
    web("image: web, build: {context: app, secrets: [npm]}") + secrets
}

/// The files of node `a`, of its engine and of their logs that contain a text.
fn files_with(lab: &Lab, part: &str) -> String {
    let paths = [lab.nodes.data_dir("a"), lab.nodes.config_path("a")];
    let mut grep = Command::new("grep");
    grep.args(["-rlF", part]).args(paths.iter().map(|path| path.parent().unwrap()));
    text(&grep.output().unwrap().stdout)
}

/// Runs `fizz` with a local Compose file, and with this value of `NPM_TOKEN`.
fn run_local(shop: &Project, value: &str, args: &[&str]) -> Result<String, String> {
    shop.repository.write("app/Dockerfile", DOCKERFILE);
    let file = shop.repository.folder.join("compose.yaml");
    let compose = compose(FROM_VARIABLE).replace("image: web", &format!("image: {}", shop.name));
    fs::write(&file, format!("{IDLE}{compose}")).unwrap();
    let options = ["-p", shop.name, "-f", file.to_str().unwrap(), "--progress", "plain"];
    let mut fizz = shop.lab.nodes.fizz("a", &[&options, args].concat());
    // Without a `PATH`, there is no `docker buildx`.
    let output = fizz.env("NPM_TOKEN", value).env("PATH", "").output().unwrap();
    if output.status.success() { Ok(text(&output.stderr)) } else { Err(text(&output.stderr)) }
}

#[test]
fn a_source_builds_with_a_variable_that_nothing_keeps() {
    let shop = Project::in_lab(Lab::start(&["a"]), "shop");
    shop.repository.write("app/Dockerfile", DOCKERFILE);
    shop.repository.commit_compose(&compose(FROM_VARIABLE));
    let add = ["git", "add", &shop.repository.url];
    assert_contains(&shop.expect_error(&add), "again with `--allow build`");
    let error = shop.expect_error(&[&add[..], &["--allow", "build"]].concat());
    assert_contains(&error, "run `fizz env set -p shop NPM_TOKEN`");

    let mut output = shop.run(&["env", "set", &format!("NPM_TOKEN={MARKER}one")]);
    output += &shop.add(&["--allow", "build"]);
    assert_contains(&output, "token: [secret]");
    assert_eq!(shop.exec("web", "cat /seen"), "MARKER-OF-ONE");
    assert_eq!(shop.exec("web", "ls -A /context"), "Dockerfile");

    // Another value builds nothing, but the next build gets it.
    let containers = shop.containers();
    output += &shop.run(&["env", "set", &format!("NPM_TOKEN={MARKER}two")]);
    output += &shop.sync();
    assert_eq!(shop.containers(), containers);
    shop.repository.write("app/Dockerfile", format!("{DOCKERFILE}# Changed\n"));
    shop.repository.commit("Change the image");
    output += &shop.sync();
    assert_eq!(shop.exec("web", "cat /seen"), "MARKER-OF-TWO");

    // Docker's own route for builds would find the address of `host-gateway`, but it stores the output.
    let hosts = "secrets: [npm], extra_hosts: ['node:host-gateway']";
    shop.repository
        .write("app/Dockerfile", format!("{DOCKERFILE}RUN grep -w node /etc/hosts >/node\n"));
    shop.repository.commit_compose(&compose(FROM_VARIABLE).replace("secrets: [npm]", hosts));
    let with_hosts = shop.sync();
    assert_contains(&with_hosts, "token: [secret]");
    output += &with_hosts;
    let by_docker =
        "docker run --rm --add-host node:host-gateway busybox grep -w -m 1 node /etc/hosts";
    assert_eq!(shop.exec("web", "cat /node"), shop.lab.shell("a", by_docker));

    let failing = "FROM busybox\nRUN --mount=type=secret,id=npm cat /run/secrets/npm && false\n";
    shop.repository.write("app/Dockerfile", failing);
    shop.repository.commit("Break the build");
    output += &shop.expect_sync_error();

    for command in [&["git", "logs"][..], &["history", "-o", "json"], &["audit", "-o", "json"]] {
        output += &shop.run(command);
    }
    let history = "docker images -aq | xargs -n 1 docker history --no-trunc";
    output += &shop.lab.shell("a", history);
    assert_contains(&output, "/run/secrets/npm >/seen");
    assert!(!output.contains(MARKER), "{output}");
    assert_contains(&files_with(&shop.lab, "MARKER-OF-TWO"), "/seen");
    assert_eq!(files_with(&shop.lab, MARKER), "");

    // A build from the command line has no memory limit, so it takes another path to BuildKit.
    run_local(&shop.sibling("typed"), "first-and-second-part", &["build"]).unwrap();
    assert_eq!(files_with(&shop.lab, "-and-second-part"), "");
}

#[test]
fn a_source_has_only_its_own_files_and_variables_as_secrets() {
    let shop = Project::new("secret-files");
    shop.repository.write("app/Dockerfile", DOCKERFILE);
    shop.repository.write("npmrc", "tracked");
    shop.repository.commit_compose(&compose("secrets: {npm: {file: npmrc}}"));
    shop.add(&["--allow", "build"]);
    assert_eq!(shop.exec("web", "cat /seen"), "TRACKED");

    // Everyone may read this file, so only the confinement protects it.
    shop.lab.shell("a", "echo node > /srv/secret-of-node; chmod a+r /srv/secret-of-node");
    shop.repository.link("link", "/srv/secret-of-node");
    for (definition, expected) in [
        ("file: /srv/secret-of-node", "the build needs the file"),
        ("file: link", "the build needs the file"),
        ("environment: PATH", "the build needs the variable `PATH`"),
        ("external: true", "a secret that only the cluster has"),
    ] {
        shop.repository.write("app/changed", definition);
        shop.repository.commit_compose(&compose(&format!("secrets: {{npm: {{{definition}}}}}")));
        assert_contains(&shop.expect_sync_error(), expected);
    }
}

#[test]
fn a_pasted_project_builds_with_a_secret() {
    let shop = Project::new("secret-pasted");
    let nodes = &shop.lab.nodes;
    let rights = ["--role", "deploy", "--project", shop.name, "--allow", "build"];
    let token = nodes.run("a", &[&["access", "create", shop.name], &rights[..]].concat());
    shop.run(&["env", "set", "NPM_TOKEN=pasted"]);
    let source = json!({
        "file": format!("{IDLE}{}", compose(FROM_VARIABLE)),
        "other_files": [{"path": "app/Dockerfile", "text": DOCKERFILE}],
        "settings": {"allow": ["build"]},
    });
    let request = ("PUT".to_owned(), format!("/v1/sources/{}", shop.name), source);
    assert_contains(&send(nodes, &token, &[request]).concat(), "HTTP/1.1 200");
    shop.sync();
    assert_eq!(shop.exec("web", "cat /seen"), "PASTED");
}

#[test]
fn the_first_message_says_that_no_right_allows_a_key() {
    let shop = Project::new("no-buildx");
    shop.repository.write("Dockerfile", "FROM busybox\n");
    for (key, value) in [
        ("ssh", "[default]"),
        ("additional_contexts", "{more: .}"),
        ("platforms", "[linux/amd64, linux/arm64]"),
    ] {
        shop.repository.commit_compose(&web(&format!("build: {{context: ., {key}: {value}}}")));
        for rights in [&[][..], &["--allow", "build"], &["--trusted"]] {
            let error =
                shop.expect_error(&[&["git", "add", &shop.repository.url], rights].concat());
            assert_contains(&error, &format!("build.{key}: a build from Git"));
            let error = error.replace(shop.name, "");
            for advice in ["--trusted", "--allow", "buildx"] {
                assert!(!error.contains(advice), "{error}");
            }
        }
    }
}

#[test]
fn the_command_line_builds_on_the_node_and_each_project_has_its_own_result() {
    for name in ["secret-staging", "secret-production"] {
        let shop = Project::new(name);
        let output = run_local(&shop, &format!("{MARKER}{name}"), &["build"]).unwrap();
        assert_contains(&output, "token: [secret]");
        run_local(&shop, "unused", &["up", "--build", "--wait"]).unwrap();
        assert_eq!(shop.exec("web", "cat /seen"), format!("{MARKER}{name}").to_uppercase());
    }
}

mod deep {
    use super::*;

    #[test]
    fn podman_gets_no_secret() {
        let shop = Project::in_lab(Lab::start_on(EngineKind::Podman, &["a"]), "shop");
        let expected = "`build.secrets` needs Docker, and this node has Podman";
        assert_contains(&run_local(&shop, MARKER, &["build"]).unwrap_err(), expected);
        shop.run(&["env", "set", &format!("NPM_TOKEN={MARKER}one")]);
        shop.repository.commit_compose(&compose(FROM_VARIABLE));
        let error = shop.expect_error(&["git", "add", &shop.repository.url, "--allow", "build"]);
        assert_contains(&error, expected);
        assert!(!error.contains("--trusted"), "{error}");
        assert_eq!(files_with(&shop.lab, MARKER), "");
    }
}

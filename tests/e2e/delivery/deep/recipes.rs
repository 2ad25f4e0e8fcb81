//! How a recipe with a build reaches the cluster: from the command line, from Git and from a pasted file.

use std::fs;

use serde_json::json;

use crate::{
    delivery::{assert_contains, lab::Lab, project::Project},
    meshed::deep::markers::send,
};

/// The recipe with idle containers, as a lab cannot install Debian's packages.
const COMPOSE: &str = r#"
include: [fizz://postgres:2]
services:
  db: &busybox
    build: {dockerfile_inline: "FROM busybox\nCOPY . /context"}
    user: !reset null
    entrypoint: !reset null
    command: [sleep, "100000"]
    stop_signal: SIGKILL
    pre_stop: !reset null
    healthcheck: !reset null
    x-fizz: !override {group: db}
  etcd: *busybox
"#;

fn assert_built_once(project: &Project, output: &str) {
    assert_eq!(output.matches("Building").count(), 1, "{output}");
    project.exec("db", "cmp /context/check-health.sh /opt/postgres/check-health.sh");
    assert_eq!(project.exec("db", "echo $POSTGRES_PROJECT"), project.name);
    assert_eq!(project.exec("db", "wc -c < /run/secrets/postgres_s3_secret_key"), "0");
}

#[test]
fn a_recipe_is_built_once_however_it_is_deployed() {
    let typed = Project::in_lab(Lab::start(&["a"]), "typed");
    assert_built_once(&typed, &typed.up(COMPOSE));
    let containers = typed.containers();
    let copy = typed.lab.folder.join("copy");
    let export = ["recipe", "export", "postgres:2", copy.to_str().unwrap()];
    typed.run(&export);
    assert!(copy.join(".env").is_file());
    assert_contains(&typed.expect_error(&export), "is not empty");
    let moved = copy.join("moved.yaml");
    fs::write(&moved, COMPOSE).unwrap();
    let output = typed.run(&["-f", moved.to_str().unwrap(), "up", "--wait"]);
    assert!(!output.contains("Building"), "{output}");
    assert_eq!(typed.containers(), containers);

    let followed = typed.sibling("followed");
    followed.repository.commit_compose(COMPOSE);
    followed.run(&["env", "set", "POSTGRES_ARCHIVE_KEY=stored-key"]);
    let refusal = followed.expect_error(&["git", "add", &followed.repository.url]);
    assert_contains(&refusal, "fizz://postgres:2 builds an image, which needs the right `build`");
    assert_built_once(&followed, &followed.add(&["--allow", "build"]));
    assert_eq!(followed.exec("db", "cat /run/secrets/postgres_archive_key"), "stored-key");
    let containers = followed.containers();
    followed.repository.commit_compose(&format!("{COMPOSE}  web: *idle\n"));
    assert!(!followed.sync().contains("Building"));
    assert!(containers.iter().all(|id| followed.containers().contains(id)));

    let pasted = typed.sibling("pasted");
    let nodes = &pasted.lab.nodes;
    let token = nodes.run(
        "a",
        &[
            "access",
            "create",
            "team",
            "--role",
            "deploy",
            "--project",
            "pasted",
            "--allow",
            "build",
        ],
    );
    let body = json!({"file": COMPOSE, "settings": {"allow": ["build"]}});
    let response =
        send(nodes, &token, &[("PUT".to_owned(), "/v1/sources/pasted".to_owned(), body)]);
    assert_contains(&response.concat(), "HTTP/1.1 200");
    nodes.wait_until("the pasted project runs", || pasted.try_run(&["exec", "db", "true"]).is_ok());
    assert_built_once(&pasted, &pasted.run(&["git", "logs"]));
}

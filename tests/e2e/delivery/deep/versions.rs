//! `fizz history` for a source, and the output of each version.

use serde_json::{Value, json};

use super::builds::{build_keys, write_dockerfile};
use crate::delivery::{assert_contains, lab::Lab, project::Project, repository::web};

#[test]
fn each_version_keeps_its_commit_its_variables_its_result_and_its_output() {
    let shop = Project::in_lab(Lab::start(&["a"]), "versions");
    let check = "healthcheck: {test: 'test $$WORD != broken', interval: 1s, retries: 1}";
    let keys = format!("{}, environment: {{LOG: '${{LOG:-info}}'}}, {check}", build_keys(&shop));
    shop.repository.commit_compose(&web(&keys));
    let commit = |word: &str| {
        write_dockerfile(&shop, word, &format!("echo building-{word}"));
        shop.repository.commit(&format!("Say {word}"));
    };
    commit("one");
    shop.add(&["--trusted"]);
    commit("broken");
    assert_contains(&shop.expect_sync_error(), "was rolled back");
    assert_eq!(shop.history()[1]["result"], "failed");
    commit("two");
    shop.sync();
    shop.run(&["env", "set", "LOG=debug"]);
    shop.sync();
    shop.repository.commit("Change nothing");
    assert_contains(&shop.sync(), "Nothing has changed");
    shop.lab.nodes.restart_daemon("a");

    let history = shop.history();
    let listed = history
        .iter()
        .map(|it| json!([it["commit"]["subject"], it["changed_variables"], it["result"]]));
    let expected = json!([
        ["Say two", ["LOG"], "deployed"],
        ["Say two", [], "replaced"],
        ["Say one", [], "replaced"],
        ["Say broken", [], "failed"],
        ["Say one", [], "replaced"],
    ]);
    assert_eq!(listed.collect::<Value>(), expected);
    let table = shop.run(&["history"]);
    for part in ["deployed (watching)   LOG", "Say broken", "Version 2 has failed: web"] {
        assert_contains(&table, part);
    }
    for (version, line) in [
        ("1", "building-one"),
        ("2", "building-broken"),
        ("3", "building-one"),
        ("4", "building-two"),
        ("5", "Changed variables: LOG"),
    ] {
        assert_contains(&shop.run(&["git", "logs", "--version", version]), line);
    }
    assert_contains(&shop.expect_error(&["git", "logs", "--version", "6"]), "fizz history");
}

#[test]
fn commits_that_build_the_same_image_are_no_versions() {
    let shop = Project::new("idle-commits");
    let keys = "image: idle-commits-web, build: ., environment: {LOG: '${LOG:-info}'}";
    shop.repository.write("Dockerfile", "FROM busybox\nCOPY app /app\n");
    shop.repository.write("app", "one");
    let first = shop.repository.commit_compose(&web(keys));
    shop.add(&["--trusted"]);
    shop.repository.write("app", "two");
    let second = shop.repository.commit("Say two");
    assert_contains(&shop.sync(), "Created version 2");

    shop.run(&["stop"]);
    for number in 0..3 {
        shop.repository.write("README.md", number.to_string());
        let commit = shop.repository.commit("Describe the shop");
        let output = shop.sync();
        assert_contains(&output, "Nothing has changed for this project. It stays at version 2.");
        assert_contains(&output, "is up to date");
        shop.wait_for_commit("a", &commit);
    }
    assert!(!shop.sync().contains("Building"));
    assert!(shop.containers().is_empty());
    assert_eq!((shop.history().len(), shop.deployments_of(&second)), (2, 1));
    assert_contains(&shop.run(&["git", "logs", "--version", "2"]), "Say two");

    shop.run(&["rollback"]);
    assert_contains(&shop.sync(), "keeps the version that a user chose");
    shop.run(&["env", "set", "LOG=debug"]);
    shop.lab.nodes.wait_until("the variable applies to the first commit", || {
        let output = shop.try_run(&["exec", "-T", "web", "sh", "-c", "echo $(cat /app) $LOG"]);
        output.is_ok_and(|it| it == "one debug")
    });
    assert_eq!(shop.source()["running"]["id"], *first);
    shop.run(&["git", "sync", "--force"]);
    assert_eq!(shop.exec("web", "echo $(cat /app) $LOG"), "two debug");
}

//! `fizz env`.

use std::fs;

use serde_json::json;

use crate::delivery::{assert_contains, project::Project, registry::OPEN, repository::web};

#[test]
fn each_change_of_variables_is_deployed() {
    let shop = Project::new("variables");
    shop.repository.write(".env", "FIRST=file\nSECOND=file\n");
    shop.repository.commit_word("${FIRST}/${SECOND}/${DB_PASSWORD:-none}");
    assert_contains(&shop.run(&["env", "set", "FIRST=a=b"]), "once variables follows a repository");
    shop.add(&[]);
    assert_eq!(shop.word(), "a=b/file/none");

    let set = ["-p", shop.name, "env", "set", "DB_PASSWORD"];
    shop.lab.nodes.run_with_input("a", &set, "p$ss {{word}}\n");
    shop.wait_for_word("web", "a=b/file/p$ss {{word}}");
    let listed = shop.run(&["env", "ls"]);
    assert!(listed.contains("DB_PASSWORD") && !listed.contains("p$ss"), "{listed}");

    let file = shop.lab.folder.join("variables.env");
    fs::write(&file, "# A comment\nSECOND=\"two words\"\nDB_PASSWORD='rotated'\n").unwrap();
    shop.run(&["env", "import", file.to_str().unwrap()]);
    shop.wait_for_word("web", "a=b/two words/rotated");

    shop.run(&["env", "unset", "FIRST", "DB_PASSWORD"]);
    shop.wait_for_word("web", "file/two words/none");
    assert_eq!(
        shop.json(&["env", "ls", "--show"]),
        json!([{"name": "SECOND", "value": "two words"}])
    );

    shop.sync();
    let containers = shop.containers();
    shop.run(&["env", "set", "UNUSED=a value that is long"]);
    shop.sync();
    assert_eq!(shop.containers(), containers);
    assert_contains(&shop.expect_error(&["env", "set", "NO NAME=1"]), "name");
}

#[test]
fn env_file_gets_the_variables_as_they_were_given() {
    let shop = Project::new("env-file");
    shop.repository.commit_compose(&web("env_file: .env"));
    let error = shop.expect_error(&["git", "add", &shop.repository.url]);
    assert_contains(&error, "fizz env import -p env-file");

    let set = ["-p", shop.name, "env", "set", "WORD"];
    shop.lab.nodes.run_with_input("a", &set, "the $first line\nthe 'second' # line\n");
    shop.sync();
    assert_eq!(shop.exec("web", "echo \"<$WORD>\""), "<the $first line\nthe 'second' # line\n>");
}

/// Sets `LOG`, and waits until the project is in a state.
fn set_log(shop: &Project, value: &str, state: &str) -> String {
    let output = shop.run(&["env", "set", &format!("LOG={value}")]);
    shop.lab
        .nodes
        .wait_until(&format!("the source is {state}"), || shop.source()["state"] == state);
    output
}

#[test]
fn a_variable_applies_to_the_commit_that_runs_after_a_rollback() {
    let shop = Project::new("held-back");
    let good = shop.repository.commit_word("good-${LOG:-info}");
    shop.add(&[]);
    shop.repository.commit_word("buggy-${LOG:-info}");
    shop.sync();
    shop.run(&["rollback"]);
    shop.wait_for_word("web", "good-info");
    shop.sync();

    assert_contains(&set_log(&shop, "debug", "overridden"), &format!("to commit {}", &good[..7]));
    shop.wait_for_word("web", "good-debug");
    shop.repository.commit("Change nothing");
    assert_contains(&shop.sync(), "Nothing has changed");
    set_log(&shop, "trace", "overridden");
    shop.wait_for_word("web", "good-trace");
    assert_eq!(shop.source()["running"]["id"], *good);

    // A fix and a variable arrive together.
    shop.repository.commit_word("fixed-${LOG:-info}");
    set_log(&shop, "warn", "current");
    assert_eq!(shop.word(), "fixed-warn");
}

#[test]
fn a_variable_applies_to_the_commit_that_runs_while_the_newest_one_fails() {
    let shop = Project::new("overtaken");
    let good = shop.repository.commit_word("good-${LOG:-info}");
    shop.add(&[]);
    shop.repository.commit_compose(&web("no_such_key: 1"));
    shop.expect_error(&["git", "sync", "--force"]);
    set_log(&shop, "debug", "failed");
    shop.wait_for_word("web", "good-debug");
    assert_contains(&shop.expect_sync_error(), "no_such_key");
    assert_eq!(shop.source()["running"]["id"], *good);
    assert_eq!(shop.history().len(), 2);

    shop.repository.commit_compose(&web(&format!("image: '{OPEN}/no-such-image'")));
    set_log(&shop, "trace", "retrying");
    shop.wait_for_word("web", "good-trace");

    shop.repository.commit_word("fixed-${LOG:-info}");
    shop.sync();
    assert_eq!(shop.word(), "fixed-trace");

    // The new settings have never been deployed, and may not suit the commit that runs.
    shop.repository.commit_compose(&web("no_such_key: 1"));
    shop.expect_error(&["--profile", "new", "git", "add", &shop.repository.url]);
    set_log(&shop, "warn", "failed");
    assert_eq!(shop.history().len(), 4);
}

#[test]
fn a_rollback_outlasts_an_invalid_commit_and_a_variable() {
    let shop = Project::new("outlasting");
    shop.repository.commit_word("good-${LOG:-info}");
    shop.add(&[]);
    shop.repository.commit_word("buggy-${LOG:-info}");
    shop.sync();
    shop.run(&["rollback"]);
    shop.repository.commit_compose(&web("no_such_key: 1"));
    set_log(&shop, "debug", "failed");
    shop.wait_for_word("web", "good-debug");
    shop.repository.commit_word("buggy-${LOG:-info}");
    assert_contains(&shop.sync(), "keeps the version that a user chose");
    assert_eq!(shop.word(), "good-debug");
}

#[test]
fn a_variable_waits_after_a_rollback_to_a_version_of_a_user() {
    let shop = Project::new("held-by-hand");
    shop.up(&web("environment: {WORD: one}"));
    shop.repository.commit_compose(&web("environment: {WORD: one, LOG: '${LOG:-info}'}"));
    shop.add(&[]);
    shop.run(&["rollback"]);
    set_log(&shop, "debug", "awaiting_approval");
    assert_contains(&shop.run(&["git", "approve", "--yes"]), "a version that a user has replaced");
    assert_eq!(shop.exec("web", "echo $LOG"), "debug");
}

#[test]
fn a_commit_waits_without_blaming_variables_when_the_last_one_has_left_the_history() {
    let shop = Project::new("forgotten");
    shop.repository.commit_word("one");
    shop.add(&[]);
    shop.run(&["down"]);
    shop.up(&web("environment: {WORD: two}"));
    shop.repository.commit_word("two");
    let error = shop.expect_error(&["git", "resume"]);
    assert_contains(&error, "that version is no longer in the history");
    assert!(!error.contains("variables"), "{error}");
    shop.run(&["git", "approve", "--yes"]);
    shop.repository.commit_word("three");
    shop.sync();
    assert_eq!(shop.word(), "three");
}

#[test]
fn a_failure_names_the_variable_that_has_changed() {
    let shop = Project::new("blamed");
    let check = "healthcheck: {test: 'test $$LOG != broken', interval: 1s, retries: 1}";
    let keys =
        format!("environment: {{LOG: '${{LOG:-info}}'}}, mem_limit: '${{MEMORY:-64m}}', {check}");
    shop.repository.commit_compose(&web(&keys));
    shop.add(&[]);
    set_log(&shop, "broken", "rolled_back");
    shop.lab.wait_for_problem("blamed could not be updated to the new value of LOG");
    assert_contains(&shop.run(&["history"]), "the new value of LOG");
    assert_contains(&shop.run(&["git", "logs"]), "Changed variables: LOG");
    set_log(&shop, "debug", "current");

    shop.run(&["env", "set", "MEMORY=much"]);
    assert_contains(&shop.expect_sync_error(), "Changed variables: MEMORY");
}

#[test]
fn a_commit_whose_rollout_has_failed_gets_new_variables_only_with_sync() {
    let shop = Project::new("retried");
    let commit = |word: &str, test: &str| {
        let check = format!("healthcheck: {{test: '{test}', interval: 1s, retries: 1}}");
        shop.repository.commit_compose(&web(&format!(
            "environment: {{WORD: '{word}-${{LOG:-info}}'}}, {check}"
        )));
    };
    commit("one", "true");
    shop.add(&[]);
    commit("two", "test $$WORD = two-debug");
    assert_contains(&shop.expect_sync_error(), "was rolled back");
    set_log(&shop, "debug", "overridden");
    shop.wait_for_word("web", "one-debug");
    shop.sync();
    assert_eq!(shop.word(), "two-debug");
}

#[test]
fn an_import_warns_about_a_value_that_loses_a_part() {
    let shop = Project::new("import");
    let script = "echo 'PASSWORD=pa$word' | fizz env import -p import /dev/stdin 2>&1";
    assert_contains(&shop.lab.shell("a", script), "the \"word\" variable is not set");
}

//! What a version keeps of its migrations, and of a crash loop after its rollout.

use serde_json::{Value, json};

use crate::delivery::{assert_contains, lab::Lab, project::Project};

/// The kind, the failure and the lines of each section of a version's output, without its build.
fn runs(shop: &Project, node: &str, version: &str) -> Value {
    let output = shop.lab.nodes.run_json(node, &["history", shop.name, "--logs", version]);
    let sections = output["sections"].as_array().unwrap().iter();
    let runs = sections.filter(|it| it["kind"] != "build");
    runs.map(|it| json!([it["kind"], it["failure"], it["lines"]])).collect()
}

#[test]
fn a_failed_migration_keeps_its_output_and_its_rollback_runs_none() {
    let shop = Project::in_lab(Lab::start(&["a", "b"]), "migrating");
    let commit = |release: u32| {
        shop.repository.commit_compose(&format!(
            "services:
  migrate:
    <<: *idle
    restart: 'no'
    environment: {{RELEASE: '{release}'}}
    command: [sh, -c, 'echo release $$RELEASE with $DB_PASSWORD; [ $$RELEASE = 1 ] || {{ echo duplicate key; exit 1; }}']
    x-fizz: {{job: {{retries: 0}}}}
  web: {{<<: *idle, x-fizz: {{pre_deploy: {{service: migrate}}}}}}"
        ))
    };
    shop.run(&["env", "set", "DB_PASSWORD=hunter2"]);
    commit(1);
    shop.add(&[]);
    commit(2);
    let error = shop.expect_sync_error();
    assert_contains(&error, "exited with status 1\nrelease 2 with [secret]\nduplicate key");
    shop.lab.wait_for_problem("`fizz history migrating --logs 2`");

    let passed = json!([["migration", null, ["release 1 with [secret]"]]]);
    shop.lab
        .nodes
        .wait_until("the rollback has ended", || shop.history()[0]["result"] == "deployed");
    assert_eq!(runs(&shop, "a", "3"), json!([]));
    let lines = ["release 2 with [secret]", "duplicate key"];
    for node in ["a", "b"] {
        assert_eq!(runs(&shop, node, "1"), passed);
        assert_eq!(runs(&shop, node, "2"), json!([["migration", "exited with status 1", lines]]));
    }
    let output = shop.run(&["git", "logs", "--version", "2"]);
    for part in ["==> Build", "Service migrate", "duplicate key"] {
        assert_contains(&output, part);
    }
}

#[test]
fn a_container_that_migrates_for_several_versions_has_each_run_in_its_version() {
    let shop = Project::new("remigrating");
    for word in ["one", "two"] {
        shop.up(&format!(
            "services:
  migrate: {{<<: *idle, restart: 'no', command: [sh, -c, 'echo >>/runs; echo run $$(wc -l </runs)']}}
  web:
    <<: *idle
    environment: {{WORD: {word}}}
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
    pre_start: [{{command: [echo, 'before {word}']}}]"
        ));
    }
    for (version, lines) in [("1", ["run 1", "before one"]), ("2", ["run 2", "before two"])] {
        let expected: Value = lines.iter().map(|line| json!(["migration", null, [line]])).collect();
        assert_eq!(runs(&shop, "a", version), expected);
    }
}

#[test]
fn a_running_migration_shows_its_output_so_far() {
    let shop = Project::new("slow-migration");
    shop.repository.commit_compose(
        "services:
  migrate: {<<: *idle, restart: 'no', command: [sh, -c, 'echo waiting for a lock; exec sleep 100000']}
  web: {<<: *idle, depends_on: {migrate: {condition: service_completed_successfully}}}",
    );
    shop.add(&["--detach"]);
    shop.lab.nodes.wait_until("the output has the migration", || {
        let output = shop.try_run(&["history", "--logs", "1"]);
        output.is_ok_and(|it| it.contains("waiting for a lock\n(It is still running.)"))
    });
}

#[test]
fn a_late_crash_loop_is_marked_on_its_version_and_its_problem_names_the_rollback() {
    let shop = Project::new("late-crash");
    let commit = |script: &str| {
        shop.repository.commit_compose(&format!(
            "services:\n  web: {{<<: *idle, restart: always, command: [sh, -c, '{script}']}}"
        ))
    };
    commit("exec sleep 100000");
    shop.add(&[]);
    let bad = commit("until [ -e /crash ]; do sleep 1; done; echo out of luck; exit 1");
    assert_contains(&shop.sync(), "is up to date");
    shop.exec("web", "touch /crash");

    shop.lab.wait_for_problem(&format!("keeps crashing since version 2 (commit {})", &bad[..7]));
    shop.lab.wait_for_problem("`fizz rollback late-crash 1`");
    assert_eq!(shop.source()["state"], "crashing");
    assert_contains(&shop.run(&["history", "--logs", "2"]), "out of luck");

    shop.run(&["rollback", "late-crash", "1"]);
    shop.lab.nodes.wait_until("the problems have ended with the version", || {
        !shop.lab.status().contains("late-crash/web")
    });
    let history = shop.history();
    let results: Vec<_> = history.iter().map(|it| &it["result"]).collect();
    assert_eq!(results, ["deployed", "crashing", "replaced"]);
    assert_contains(history[1]["failure"].as_str().unwrap(), "exited with status 1");
}

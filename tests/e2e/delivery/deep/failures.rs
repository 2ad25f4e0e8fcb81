//! Repositories, files, images and rollouts that fail.

use crate::delivery::{
    assert_contains,
    project::Project,
    registry::{self, OPEN},
    repository::web,
};

#[test]
fn nothing_changes_while_the_repository_or_its_branch_is_gone() {
    let shop = Project::new("outage");
    shop.repository.commit_word("one");
    shop.add(&["--branch", "main"]);
    let containers = shop.containers();

    shop.lab.set_flag("outage.git.down", true);
    assert_contains(&shop.expect_sync_error(), "503");
    assert_eq!(shop.source()["state"], "retrying");
    // It becomes a problem only after 15 minutes.
    assert!(!shop.lab.status().contains("outage is unavailable"));
    shop.repository.git(&["branch", "--move", "main", "other"]);
    shop.lab.set_flag("outage.git.down", false);
    assert_contains(&shop.expect_sync_error(), "has no branch main");
    assert_eq!(shop.containers(), containers);

    let commit = shop.repository.commit_word("two");
    shop.repository.git(&["branch", "--move", "other", "main"]);
    shop.wait_for_commit("a", &commit);
    assert_eq!(shop.word(), "two");
}

#[test]
fn an_invalid_file_keeps_the_running_version() {
    let shop = Project::new("invalid");
    shop.repository.commit_word("one");
    shop.add(&[]);
    let containers = shop.containers();
    shop.repository.commit_compose(&web("imagee: busybox"));
    assert_contains(&shop.expect_sync_error(), "imagee");
    assert_contains(&shop.run(&["git", "logs"]), "compose.yaml:3");
    shop.lab.wait_for_problem("the source of invalid can't be deployed");

    shop.repository.git(&["rm", "compose.yaml"]);
    shop.repository.commit("Remove the project");
    assert_contains(&shop.expect_sync_error(), "no compose.yaml");
    assert_eq!(shop.containers(), containers);

    shop.repository.commit_word("one");
    assert_contains(&shop.sync(), "up to date");
    assert_eq!(shop.containers(), containers);
    assert!(!shop.lab.status().contains("invalid can't"));
}

#[test]
fn a_commit_waits_for_an_image_that_is_not_pushed_yet() {
    let shop = Project::new("early");
    shop.repository.commit_word("one");
    shop.add(&[]);
    // No registry listens there.
    shop.repository.commit_compose(&web("image: '127.0.0.1:5009/early:2'"));
    assert_contains(&shop.expect_sync_error(), "the nodes keep trying");
    let commit = shop.repository.commit_compose(&web(&format!("image: '{OPEN}/early:2'")));
    assert_contains(&shop.expect_sync_error(), "the nodes keep trying");
    assert_eq!(shop.word(), "one");

    registry::push(&shop.lab, "early:2", "two");
    shop.wait_for_commit("a", &commit);
    assert_eq!(shop.word(), "two");
}

#[test]
fn a_failed_rollout_returns_all_services_and_its_commit_is_skipped() {
    let shop = Project::new("unhealthy");
    let commit_word = |word: &str| {
        shop.repository.commit_compose(&format!(
            "services:
  worker: {{<<: *idle, environment: {{WORD: {word}}}}}
  web:
    <<: *idle
    command: [sh, -c, 'echo I am {word}; exec sleep 100000']
    environment: {{WORD: {word}}}
    healthcheck: {{test: 'test {word} != bad', interval: 1s, retries: 1}}"
        ))
    };
    commit_word("one");
    shop.add(&[]);
    let bad = commit_word("bad");
    assert_contains(&shop.expect_sync_error(), "was rolled back");
    shop.wait_for_word("worker", "one");
    shop.wait_for_word("web", "one");
    shop.lab.wait_for_problem(&format!("unhealthy could not be updated to commit {}", &bad[..7]));
    shop.lab.wait_for_problem("`fizz history unhealthy --logs 2`");
    shop.lab.nodes.wait_until("the hint leads to the log of the failed version", || {
        shop.try_run(&["history", "--logs", "2"]).is_ok_and(|log| log.contains("I am bad"))
    });

    let versions = shop.history().len();
    let unrelated = shop.repository.commit("Change nothing");
    // It causes a poll, as `sync` does. But that would try the failed version again.
    shop.run(&["env", "set", "UNUSED=1"]);
    shop.lab.nodes.wait_until("the next commit is loaded", || {
        let source = shop.source();
        source["commit"]["id"] == *unrelated && source["state"] == "rolled_back"
    });
    assert_eq!(shop.history().len(), versions);

    commit_word("two");
    shop.sync();
    assert_eq!([shop.word(), shop.exec("worker", "echo $WORD")], ["two", "two"]);
    assert!(!shop.lab.status().contains("unhealthy could not"));
}

#[test]
fn a_first_rollout_that_fails_is_reported() {
    let shop = Project::new("first-failure");
    shop.repository.commit_compose(&web("healthcheck: {test: 'false', interval: 1s, retries: 1}"));
    shop.add(&["--detach"]);
    shop.lab.nodes.wait_until("the source has failed", || shop.source()["state"] == "failed");
    shop.repository.commit_word("one");
    shop.sync();
    assert_eq!(shop.word(), "one");
}

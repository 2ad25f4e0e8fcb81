//! A source never takes data back to an earlier version by itself.

use super::{assert_contains, project::Project, repository::web};

#[test]
fn a_failed_commit_leaves_the_database_on_the_version_that_has_converted_its_files() {
    let shop = Project::new("converted");
    let commit = |version: u32, web_command: &str| {
        shop.repository.commit_compose(&format!(
            "services:
  db:
    <<: *idle
    environment: {{WORD: '{version}'}}
    command: [sh, -c, '[ $$(cat /data/format || echo 0) -le $$WORD ] || exit 1; echo $$WORD >/data/format; exec sleep 9999']
    healthcheck: {{test: 'test $$(cat /data/format) = $$WORD', interval: 1s}}
    volumes: ['data:/data']
  web:
    <<: *idle
    environment: {{WORD: '{version}', MODE: '${{MODE:-}}'}}
    command: {web_command}
    depends_on: {{db: {{condition: service_healthy}}}}
volumes: {{data: {{}}}}"
        ))
    };
    commit(1, "sleep 9999");
    shop.add(&[]);

    commit(2, "no-such-program");
    assert_contains(&shop.expect_sync_error(), "the new version of db may have changed its data");
    shop.wait_for_word("web", "1");
    assert_eq!(shop.exec("db", "echo $WORD $(cat /data/format)"), "2 2");

    // A variable applies to the commit that runs, which has the earlier database.
    drop(shop.try_run(&["env", "set", "MODE=other"]));
    shop.lab.nodes.wait_until("the source waits", || shop.source()["state"] == "awaiting_approval");
    assert_contains(shop.source()["detail"].as_str().unwrap(), "service db: returns to an earlier");
    assert_eq!(shop.exec("db", "echo $WORD"), "2");
}

#[test]
fn a_lower_tag_waits_for_approval_after_the_highest_is_deleted() {
    let shop = Project::new("untagged");
    let release = |tag: &str| {
        shop.repository.commit_compose(&web(&format!("environment: {{WORD: {tag}}}")));
        shop.repository.git(&["tag", tag]);
    };
    release("v1");
    release("v2");
    shop.add(&["--tags", "v*"]);

    shop.repository.git(&["tag", "--delete", "v2"]);
    assert_contains(&shop.expect_sync_error(), "goes back from v2 to v1");
    assert_contains(&shop.expect_error(&["git", "approve"]), "add --yes");
    assert_eq!(shop.word(), "v2");

    shop.run(&["git", "approve", "--yes"]);
    assert_eq!(shop.word(), "v1");
    release("v3");
    shop.sync();
    assert_eq!(shop.word(), "v3");
}

//! What untrusted sources and untrusted access tokens may not do.

use crate::delivery::{assert_contains, project::Project, repository::web};

#[test]
fn only_a_trusted_source_builds_or_reaches_the_node() {
    let shop = Project::new("untrusted");
    shop.repository.write("app/Dockerfile", "FROM busybox\nENV WORD=built\n");
    shop.repository.commit_word("one");
    shop.add(&[]);
    let containers = shop.containers();
    for keys in [
        "volumes: ['/srv/untrusted:/data']",
        "volumes: ['./data:/data']",
        "privileged: true",
        "image: untrusted-web, build: app",
    ] {
        shop.repository.commit_compose(&web(keys));
        let error = shop.expect_sync_error();
        assert!(error.contains("--trusted") && !error.contains("Building"), "{keys}: {error}");
    }
    assert_eq!(shop.containers(), containers);
    shop.add(&["--trusted"]);
    assert_eq!(shop.word(), "built");
}

#[test]
fn an_untrusted_token_controls_neither_a_trusted_source_nor_a_foreign_repository() {
    let guarded = Project::new("guarded");
    guarded.repository.commit_word("one");
    guarded.add(&["--trusted"]);
    let own = Project::new("tenant");
    own.repository.commit_word("two");
    let token = |project: &str| {
        let create = ["access", "create", project, "--role", "deploy", "--project", project];
        own.lab.nodes.run("a", &create)
    };
    let run = |token: &str, args: &str| own.lab.run_with_token(token, args);

    let same_project = token("guarded");
    let replace = format!("git add {}", own.repository.url);
    for command in [
        "git sync --force",
        "git resume",
        "git webhook",
        "git rm",
        "env set WORD=changed",
        "env ls --show",
        &replace,
    ] {
        let error = run(&same_project, &format!("-p guarded {command}")).expect_err(command);
        assert_contains(&error, "trusted");
    }
    assert_eq!(guarded.source()["settings"]["url"], *guarded.repository.url);
    assert_eq!(guarded.source()["state"], "current");
    // These deploy nothing but what was pushed.
    run(&same_project, "git sync guarded").unwrap();
    run(&same_project, "git logs guarded").unwrap();
    run(&same_project, "git pause guarded").unwrap();

    let tenant = token("tenant");
    let add =
        |url: &str, options: &str| run(&tenant, &format!("-p tenant git add {url} {options}"));
    assert_contains(&add(&guarded.repository.url, "").unwrap_err(), "may not control");
    assert_contains(&add(&own.repository.url, "--trusted").unwrap_err(), "trusted");
    add(&own.repository.url, "").unwrap();
    assert_eq!(own.word(), "two");
    let listed = run(&tenant, "git ls").unwrap();
    assert!(listed.contains("tenant") && !listed.contains("guarded"), "{listed}");
    run(&tenant, "git pause guarded").unwrap_err();
}

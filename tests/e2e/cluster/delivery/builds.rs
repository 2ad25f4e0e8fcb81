//! Builds that fail, hang, or are not needed.

use super::{assert_contains, lab::SERVER, project::Project, repository::web};

/// The keys of a service that is built from the folder `app`.
pub(super) fn build_keys(project: &Project) -> String {
    format!("image: {}-web, build: {{context: app, network: host}}", project.name)
}

/// Commits a project whose image has a word in its variable `WORD`, and runs a step to build it.
fn commit_build(project: &Project, word: &str, step: &str) -> String {
    write_dockerfile(project, word, step);
    project.repository.commit_compose(&web(&build_keys(project)))
}

pub(super) fn write_dockerfile(project: &Project, word: &str, step: &str) {
    let dockerfile = format!("FROM busybox\nENV WORD={word}\nRUN {step}\n");
    project.repository.write("app/Dockerfile", dockerfile);
}

/// A command that succeeds if the lab has the flag `PROJECT.open`.
pub(super) fn gate(project: &Project) -> String {
    format!("wget -O - http://{SERVER}/{}.open", project.name)
}

#[test]
fn a_failed_build_keeps_the_running_version_and_sync_tries_again() {
    let shop = Project::new("rebuilt");
    commit_build(&shop, "one", "true");
    assert_contains(&shop.add(&["--trusted"]), "Building");
    commit_build(&shop, "two", &gate(&shop));
    shop.expect_sync_error();
    assert_eq!(shop.source()["state"], "failed");
    assert_contains(&shop.run(&["git", "logs"]), "404 Not Found");
    assert_eq!(shop.word(), "one");

    shop.lab.set_flag("rebuilt.open", true);
    shop.sync();
    assert_eq!(shop.word(), "two");

    // The context stays the same.
    let keys = build_keys(&shop);
    shop.repository.commit_compose(&web(&format!("{keys}, environment: {{PAGE: new}}")));
    let output = shop.sync();
    assert!(!output.contains("Building"), "{output}");
    assert_eq!(shop.exec("web", "echo $WORD $PAGE"), "two new");
}

#[test]
fn a_newer_commit_cancels_a_build_that_hangs() {
    let shop = Project::new("hanging");
    let hanging = commit_build(&shop, "one", "sleep 98765");
    shop.add(&["--trusted", "--detach"]);
    let is_building = || !shop.lab.shell("a", "pgrep -xf 'sleep 98765' || true").is_empty();
    shop.lab.nodes.wait_until("the build runs", is_building);
    assert_eq!(shop.source()["state"], "preparing");

    commit_build(&shop, "two", "true");
    shop.sync();
    assert_eq!(shop.word(), "two");
    shop.lab.nodes.wait_until("the first build has ended", || !is_building());
    assert_eq!(shop.deployments_of(&hanging), 0);
}

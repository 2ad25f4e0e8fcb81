//! Builds that fail, hang, use too much memory, or are not needed.

use crate::{
    delivery::{
        assert_contains,
        lab::{Lab, SERVER},
        project::Project,
        repository::web,
    },
    harness::{EngineKind, busybox_tar},
};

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

/// Commits a build that needs 300 MiB, with a limit of 64 MiB.
fn commit_greedy_build(project: &Project, build_keys: &str) {
    write_dockerfile(project, project.name, "dd if=/dev/zero of=/dev/null bs=300M count=1");
    let keys = format!("image: {}-web, build: {{context: app, {build_keys}}}", project.name);
    project.repository.commit_compose(&web(&keys));
    project.run(&["env", "set", "FIZZ_BUILD_MEMORY=64m"]);
}

fn expect_kill_until_the_limit_is_raised(project: &Project) {
    let error = project.expect_error(&["git", "add", &project.repository.url, "--trusted"]);
    assert_contains(&error, "most likely for exceeding the memory limit of 64 MiB");
    project.run(&["env", "set", "FIZZ_BUILD_MEMORY=512m"]);
    project.wait_for_word("web", project.name);
    let log = project.run(&["git", "logs"]);
    assert_contains(&log, "Memory limit: 512 MiB");
    assert!(!log.contains("No memory limit"), "{log}");
}

#[test]
fn the_memory_of_buildkit_is_limited_or_the_log_says_that_it_is_not() {
    let shop = Project::new("greedy");
    commit_greedy_build(&shop, "network: host");
    if shop.lab.shell("a", "dockerd --version").starts_with("Docker version 20.") {
        return assert_contains(&shop.add(&["--trusted"]), "No memory limit: that needs Docker 23");
    }
    expect_kill_until_the_limit_is_raised(&shop);
}

#[test]
fn the_memory_of_the_classic_builder_is_limited() {
    let shop = Project::new("greedy-classic");
    commit_greedy_build(&shop, "network: bridge");
    expect_kill_until_the_limit_is_raised(&shop);
    assert_contains(&shop.run(&["git", "logs"]), "Using the classic builder");
}

#[test]
fn the_memory_of_podmans_builder_is_limited() {
    let shop = Project::in_lab(Lab::start_on(EngineKind::Podman, &["a"]), "greedy");
    // Podman can't build on the lab's busybox, which has no history.
    std::fs::write(shop.lab.folder.join("busybox.tar"), busybox_tar()).unwrap();
    shop.lab.shell("a", "docker rmi busybox; docker import - busybox:latest < busybox.tar");
    // Podman 5 would raise these limits, which not every test machine allows.
    commit_greedy_build(&shop, "network: host, ulimits: {nofile: 1024, nproc: 1024}");
    expect_kill_until_the_limit_is_raised(&shop);
}

/// With a memory limit, Fizz passes each key to BuildKit itself.
#[test]
fn the_build_of_a_source_gets_its_options() {
    let shop = Project::new("optioned");
    let dockerfile = "FROM busybox AS first
ARG WORD
COPY page /
RUN (echo $WORD; cat /page; grep -w db /etc/hosts; ulimit -n; df -k /dev/shm | grep -o ' 2048 ' | head -n 1) > /seen
FROM first
RUN false
";
    shop.repository.write("app/Other", dockerfile);
    shop.repository.write("app/page", "copied\n");
    shop.repository.commit_compose(&web(
        "image: optioned-web, build: {context: app, dockerfile: Other, target: first, args: {WORD: given}, no_cache: true, \
         labels: {team: ops}, extra_hosts: ['db=192.0.2.1'], ulimits: {nofile: 777}, shm_size: 2m, network: none}",
    ));
    assert_contains(&shop.add(&["--trusted"]), "Memory limit: ");
    assert_eq!(shop.exec("web", "xargs < /seen"), "given copied 192.0.2.1 db 777 2048");
    let label = "docker image inspect --format '{{.Config.Labels.team}}' optioned-web";
    assert_eq!(shop.lab.shell("a", label), "ops");
}

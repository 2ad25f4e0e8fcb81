//! Which commits are deployed, and how they combine with the commands of users.

use crate::delivery::{
    assert_contains,
    lab::Lab,
    project::Project,
    repository::{IDLE, web},
};

#[test]
fn a_hundred_commits_that_do_not_touch_the_project_replace_and_start_nothing() {
    let shop = Project::new("untouched");
    shop.repository.write("app/Dockerfile", "FROM busybox\nCOPY . /app\n");
    shop.repository.write("page", "one");
    shop.repository.commit_compose(
        "services:
  web: {<<: *idle, image: untouched-web, build: app, volumes: ['./page:/page:ro']}
  stopped: *idle",
    );
    shop.add(&["--trusted"]);
    shop.run(&["stop", "stopped"]);
    let containers = shop.containers();
    assert_eq!(containers.len(), 1);
    let versions = shop.history().len();
    for number in 0..100 {
        shop.repository.write("docs/notes", number.to_string());
        let commit = shop.repository.commit("Write a note");
        shop.sync();
        assert_eq!(shop.source()["commit"]["id"], *commit);
    }
    assert_eq!(shop.containers(), containers);
    assert_eq!(shop.history().len(), versions);
}

#[test]
fn a_change_to_data_waits_for_an_approval_of_that_commit() {
    let shop = Project::new("approved");
    let commit_volume = |name: &str| {
        let service = web(&format!("volumes: ['{name}:/data']"));
        shop.repository.commit_compose(&format!("{service}volumes: {{{name}: {{}}}}"))
    };
    let write_to_volume = |name: &str| {
        shop.exec("web", "echo row >/data/rows");
        shop.lab.nodes.wait_until("the node has seen the first write", || {
            let volumes = shop.json(&["volume", "ls"]);
            let mut volumes = volumes.as_array().unwrap().iter();
            volumes.any(|it| it["name"] == name && it["data"]["used"] == true)
        });
    };
    commit_volume("first");
    shop.add(&[]);
    write_to_volume("approved_first");
    assert_contains(&shop.expect_error(&["git", "approve"]), "waits for no approval");

    commit_volume("second");
    assert_contains(&shop.expect_sync_error(), "fizz git approve approved");
    shop.lab.wait_for_problem("the source of approved waits for approval");
    assert_eq!(shop.exec("web", "ls /data"), "rows");
    assert_contains(&shop.run(&["git", "approve", "--yes"]), "approved_first");
    assert_eq!(shop.exec("web", "ls /data"), "");
    assert!(!shop.lab.status().contains("approved waits"));

    write_to_volume("approved_second");
    commit_volume("third");
    assert_contains(&shop.expect_sync_error(), "fizz git approve approved");
}

#[test]
fn a_rollback_stays_until_a_commit_changes_the_project() {
    let shop = Project::new("reverted");
    shop.repository.commit_word("one");
    shop.add(&[]);
    shop.repository.commit_word("two");
    shop.sync();
    shop.run(&["rollback"]);
    shop.wait_for_word("web", "one");
    shop.repository.commit("Change nothing");
    assert_contains(&shop.sync(), "keeps the version that a user chose");
    assert_eq!(shop.word(), "one");
    shop.run(&["git", "sync", "--force"]);
    assert_eq!(shop.word(), "two");

    shop.run(&["rollback"]);
    shop.wait_for_word("web", "one");
    shop.repository.commit_word("three");
    shop.sync();
    assert_eq!(shop.word(), "three");
}

#[test]
fn up_needs_a_pause_and_down_pauses() {
    let shop = Project::new("paused");
    shop.repository.commit_word("one");
    shop.add(&[]);
    let file = shop.repository.folder.join("compose.yaml");
    let error = shop.expect_error(&["-f", file.to_str().unwrap(), "up", "-d"]);
    assert_contains(&error, "fizz git pause paused");

    shop.run(&["git", "pause"]);
    shop.up(&web("environment: {WORD: local}"));
    shop.repository.commit_word("two");
    assert_contains(&shop.expect_sync_error(), "fizz git resume paused");
    assert_eq!(shop.word(), "local");
    assert_contains(&shop.expect_error(&["git", "resume"]), "variable WORD will change");
    shop.run(&["git", "approve", "--yes"]);
    assert_eq!(shop.word(), "two");

    shop.run(&["down"]);
    assert_eq!(shop.source()["state"], "paused");
    shop.run(&["git", "resume"]);
    assert_eq!(shop.word(), "two");
}

#[test]
fn a_project_follows_the_highest_matching_tag() {
    let shop = Project::new("tagged");
    let release = |tag: &str| {
        let commit = shop
            .repository
            .commit_compose(&web(&format!("environment: {{WORD: {tag}, COMMIT: $FIZZ_COMMIT}}")));
        shop.repository.git(&["tag", "--annotate", "--message", "Release", tag]);
        commit
    };
    release("v1.9.0");
    shop.add(&["--tags", "v*"]);
    assert_eq!(shop.word(), "v1.9.0");
    let highest = release("v1.10.0");
    for other in ["v1.9.1", "v1.10.0-rc1", "v2.0.0-beta.1", "w2.0.0"] {
        release(other);
    }
    shop.sync();
    assert_eq!(shop.exec("web", "echo $WORD $COMMIT"), format!("v1.10.0 {highest}"));

    shop.add(&["--tags", "v*", "--prereleases"]);
    assert_eq!(shop.word(), "v2.0.0-beta.1");
    shop.add(&["--tags", "v*"]);
    assert_eq!(shop.word(), "v2.0.0-beta.1");
    assert_contains(&shop.add(&["--tags", "v*", "--prereleases=false"]), "without prereleases");
    assert_eq!(shop.word(), "v1.10.0");
}

#[test]
fn two_projects_share_a_repository_and_are_deployed_separately() {
    let left = Project::new("left");
    let right = left.sibling("right");
    let commit_word = |folder: &str, word: &str| {
        let service = web(&format!("environment: {{WORD: {word}}}"));
        left.repository.write(&format!("{folder}/compose.yaml"), format!("{IDLE}{service}"));
        left.repository.commit("Change a project")
    };
    commit_word("left", "one");
    commit_word("right", "two");
    assert_contains(&left.expect_error(&["git", "add", &left.repository.url]), "-f PATH");
    left.lab.wait_for_problem("-f PATH");
    left.add(&["-f", "left/compose.yaml"]);
    assert_contains(&right.add(&["-f", "right/compose.yaml"]), "keys with left");
    let key = left.source()["age_recipient"].clone();
    assert!(key.is_string() && right.source()["age_recipient"] == key);
    assert_eq!([left.word(), right.word()], ["one", "two"]);

    // The poll for one project also finds the commit of the other.
    let containers = left.containers();
    let commit = commit_word("right", "three");
    left.sync();
    right.wait_for_commit("a", &commit);
    assert_eq!(right.word(), "three");
    assert_eq!(left.containers(), containers);

    left.run(&["git", "rm"]);
    assert_eq!(right.source()["age_recipient"], key);
}

#[test]
fn an_untrusted_source_keeps_an_image_whose_name_has_moved_on() {
    let shop = Project::new("retagged");
    let import = |word: &str| {
        let export = "docker export $(docker create busybox true)";
        shop.lab.shell("a", &format!("{export} | docker import -c 'ENV WORD={word}' - retagged"));
    };
    import("one");
    shop.repository.commit_compose(&web("image: retagged"));
    shop.add(&[]);
    import("two");
    shop.repository.commit_compose(&web("image: retagged, environment: {PAGE: new}"));
    shop.sync();
    assert_eq!(shop.exec("web", "echo $WORD $PAGE"), "one new");
}

#[test]
fn a_commit_with_a_wrong_health_check_is_rolled_back() {
    let shop = Project::new("checked");
    let checked =
        |test: &str| web(&format!("healthcheck: {{test: '{test}', interval: 1s, retries: 1}}"));
    shop.repository.commit_compose(&checked("true"));
    shop.add(&[]);
    shop.repository.commit_compose(&checked("false"));
    assert_contains(&shop.expect_sync_error(), "was rolled back");
    shop.run(&["watch"]);
    assert_contains(&shop.run(&["ps"]), "(healthy)");
}

#[test]
fn only_a_trusted_source_learns_whether_an_external_volume_exists() {
    let shop = Project::new("external-volume");
    let services = web("volumes: ['prepared:/data']");
    shop.repository.commit_compose(&format!("{services}volumes: {{prepared: {{external: true}}}}"));
    let error = shop.expect_error(&["git", "add", &shop.repository.url]);
    assert!(error.contains("--trusted") && !error.contains("not found"), "{error}");
    let error = shop.expect_error(&["git", "add", &shop.repository.url, "--trusted"]);
    assert_contains(&error, "external volume `prepared` not found");
    shop.lab.shell("a", "docker volume create prepared");
    assert_contains(&shop.sync(), "is up to date");
}

#[test]
fn a_service_starts_on_the_node_that_has_its_external_volume() {
    let shop = Project::in_lab(Lab::start(&["a", "b"]), "shop");
    let mut services = String::new();
    let mut volumes = String::new();
    // Either node may deploy the source, and new data must follow the external volume.
    for node in ["a", "b"] {
        for (kind, new_data) in [("alone", ""), ("path", "./"), ("volume", "new-")] {
            let name = format!("{kind}-{node}");
            shop.lab.shell(node, &format!("docker volume create {name}"));
            let mounts = format!("['{name}:/old', '{new_data}{name}:/new']");
            services += &format!("  {name}: {{<<: *idle, volumes: {mounts}}}\n");
            volumes += &format!("  {name}: {{external: true}}\n");
        }
        volumes += &format!("  new-volume-{node}: {{}}\n");
    }
    shop.repository.commit_compose(&format!("services:\n{services}volumes:\n{volumes}"));
    assert_contains(&shop.add(&["--trusted"]), "is up to date");
}

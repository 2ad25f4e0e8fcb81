//! A repository reads nothing but its own files and its project's variables, even if its source is trusted.

use std::fs;

use crate::delivery::{
    assert_contains,
    project::Project,
    repository::{IDLE, Repository, web},
};

const MARKER: &str = "marker-of-the-node";

/// Projects that read the files of [`write_files`] in `FOLDER`.
fn readers() -> [String; 7] {
    [
        web("env_file: FOLDER/word.env"),
        web("label_file: FOLDER/word.env"),
        web("extends: {file: FOLDER/compose.yaml, service: base}"),
        web("configs: [word]") + "configs: {word: {file: FOLDER/word.env}}",
        web("secrets: [word]") + "secrets: {word: {file: FOLDER/word.env}}",
        web("init: false") + "include: [FOLDER/compose.yaml]",
        web("image: confined-web, build: FOLDER"),
    ]
}

fn write_files(write: impl Fn(&str, String), word: &str) {
    write("word.env", format!("WORD={word}\n"));
    write("Dockerfile", format!("FROM busybox\nENV WORD={word}\n"));
    let base = format!("{{<<: *idle, environment: {{WORD: {word}}}}}");
    write("compose.yaml", format!("{IDLE}services: {{base: {base}}}\n"));
}

#[test]
fn a_repository_reads_no_file_outside_its_export() {
    let shop = Project::new("confined");
    let outside = shop.lab.folder.join("outside");
    fs::create_dir(&outside).unwrap();
    write_files(|name, text| fs::write(outside.join(name), text).unwrap(), MARKER);
    // Everyone may read these, so only the confinement protects them.
    shop.lab.shell("a", "cp -r outside /srv; chmod -R a+rX /srv/outside");
    write_files(|name, text| shop.repository.write(&format!("inside/{name}"), text), "inside");
    let absolute = "/srv/outside";
    let relative = format!("{}..{absolute}", "../".repeat(15));
    shop.repository.link("inner-link", "inside");
    shop.repository.link("absolute-link", absolute);
    shop.repository.link("relative-link", &relative);
    shop.repository.commit_word("one");
    shop.add(&["--trusted"]);

    for reader in readers() {
        shop.repository.commit_compose(&reader.replace("FOLDER", "./inner-link"));
        shop.sync();
        let versions = shop.history().len();
        for folder in [absolute, &relative, "./absolute-link", "./relative-link"] {
            let compose = reader.replace("FOLDER", folder);
            shop.repository.commit_compose(&compose);
            let error = shop.try_run(&["git", "sync"]).expect_err(&compose);
            assert!(!error.contains(MARKER), "{compose}: {error}");
            assert_eq!(shop.source()["state"], "failed", "{compose}: {error}");
        }
        assert_eq!(shop.history().len(), versions, "{reader}");
    }

    // A link that is mounted is data of the project, or is refused.
    shop.repository.commit_compose(&web("volumes: ['./absolute-link:/mounted:ro']"));
    let seen = shop.try_run(&["git", "sync"]).map(|_| shop.exec("web", "cat /mounted/* || true"));
    assert!(!format!("{seen:?}").contains(MARKER), "{seen:?}");
}

#[test]
fn a_submodule_is_not_cloned_from_the_nodes_disk() {
    let shop = Project::new("local-submodule");
    let local = Repository::new(&shop.lab, "local-only");
    local.write("word.env", format!("WORD={MARKER}\n"));
    local.commit("Add a word");
    let url = format!("file://{}", local.folder.display());
    shop.repository.git(&["-c", "protocol.file.allow=always", "submodule", "add", &url, "local"]);
    shop.repository.commit_compose(&web("env_file: local/word.env"));
    let error = shop.expect_error(&["git", "add", &shop.repository.url]);
    assert_contains(&error, "the transport of a submodule is not allowed");
    assert_eq!(shop.source()["state"], "failed");
}

#[test]
fn a_repository_sees_only_the_variables_of_its_project() {
    let shop = Project::new("blind");
    shop.sibling("blind-neighbour").run(&["env", "set", "FOREIGN=theirs"]);
    shop.run(&["env", "set", "OWN=ours"]);
    shop.repository.commit_word("${OWN}:${FOREIGN:-}:${PATH:-}:${HOME:-}");
    shop.add(&["--trusted"]);
    assert_eq!(shop.word(), "ours:::");

    let secret = "secrets: {path: {environment: PATH}}";
    shop.repository.commit_compose(&(web("secrets: [path]") + secret));
    assert_contains(&shop.expect_sync_error(), "PATH");
}

//! The files that travel with a deployment, and the paths that are data.

use std::fs;

use crate::delivery::{
    assert_contains,
    lab::Lab,
    project::Project,
    repository::{IDLE, Repository, web},
};

#[test]
fn read_only_tracked_mounts_travel() {
    let shop = Project::new("mounted");
    shop.repository.write("site/pages/index", "one");
    shop.repository.write("web.conf", "on");
    shop.repository.commit_compose(&web("volumes: ['./site:/site:ro', './web.conf:/web.conf:ro']"));
    shop.add(&[]);
    let content = || shop.exec("web", "echo $(cat /site/pages/* /web.conf)");
    assert_eq!(content(), "oneon");
    assert_contains(&shop.exec("web", "(echo off >/web.conf) 2>&1 || true"), "Read-only");

    shop.repository.git(&["mv", "site/pages/index", "site/pages/home"]);
    shop.repository.write("web.conf", "off");
    shop.repository.commit("Change only mounted files");
    shop.sync();
    assert_eq!(content(), "oneoff");
    assert_eq!(shop.exec("web", "ls /site/pages"), "home");
}

#[test]
fn other_relative_paths_are_data_in_a_stable_folder() {
    let shop = Project::new("stable");
    let commit_word = |word: &str| {
        let keys = "volumes: ['./data:/data', './uploads:/uploads']";
        shop.repository.commit_compose(&web(&format!("{keys}, environment: {{WORD: {word}}}")));
    };
    shop.repository.write("uploads/.gitkeep", "");
    commit_word("one");
    shop.add(&["--trusted"]);
    shop.exec("web", "echo row >/data/rows; echo photo >/uploads/photo");
    commit_word("two");
    shop.sync();
    assert_eq!(shop.exec("web", "echo $WORD $(cat /data/* /uploads/*)"), "two row photo");
    assert_eq!(shop.lab.shell("a", "cd /srv/fizz/stable; cat data/* uploads/*"), "row\nphoto");
}

#[test]
fn a_running_project_keeps_its_data_folder_when_git_is_attached() {
    let shop = Project::new("attached");
    let compose =
        |word: &str| web(&format!("volumes: ['./data:/data'], environment: {{WORD: {word}}}"));
    let folder = shop.lab.folder.join("attached");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("compose.yaml"), format!("{IDLE}{}", compose("one"))).unwrap();
    shop.lab.shell("a", "cd attached; fizz up --wait");
    shop.exec("web", "echo row >/data/rows");
    let containers = shop.containers();

    shop.repository.commit_compose(&compose("one"));
    shop.add(&["--trusted"]);
    assert_eq!(shop.containers(), containers);
    shop.repository.commit_compose(&compose("two"));
    shop.sync();
    shop.exec("web", "echo $WORD >>/data/rows");
    assert_eq!(fs::read_to_string(folder.join("data/rows")).unwrap(), "row\ntwo\n");
}

#[test]
fn a_submodule_is_exported_at_its_pinned_commit() {
    let shop = Project::new("nested");
    let theme = Repository::new(&shop.lab, "nested-theme");
    theme.write("style", "one");
    theme.commit("Add a style");
    let local = ["-c", "protocol.file.allow=always", "submodule"];
    shop.repository.git(&[&local[..], &["add", "../nested-theme.git", "theme"]].concat());
    theme.write("style", "two");
    theme.commit("Change the style");
    shop.repository.commit_compose(&web("volumes: ['./theme:/theme:ro']"));
    shop.add(&[]);
    assert_eq!(shop.exec("web", "echo $(ls -A /theme) $(cat /theme/style)"), "style one");

    shop.repository.git(&[&local[..], &["update", "--remote"]].concat());
    shop.repository.commit("Update the theme");
    shop.sync();
    assert_eq!(shop.exec("web", "cat /theme/style"), "two");
}

#[test]
fn a_submodule_with_an_ssh_url_is_read_over_http_from_the_same_server() {
    let shop = Project::new("rewritten");
    let theme = Repository::new(&shop.lab, "rewritten-theme");
    theme.write("style", "one");
    theme.commit("Add a style");
    let add =
        ["-c", "protocol.file.allow=always", "submodule", "add", "../rewritten-theme.git", "theme"];
    shop.repository.git(&add);
    let commit_url = |url: &str| {
        shop.repository.git(&["config", "--file=.gitmodules", "submodule.theme.url", url]);
        shop.repository.commit_compose(&web("volumes: ['./theme:/theme:ro']"));
    };
    commit_url("git@127.0.0.1:rewritten-theme.git");
    shop.add(&[]);
    assert_eq!(shop.exec("web", "cat /theme/style"), "one");

    commit_url("ssh://git@127.0.0.1:2299/rewritten-theme.git");
    assert_contains(&shop.expect_sync_error(), "give `theme` an HTTP URL, or a relative one");
    commit_url("../no-theme.git");
    assert_contains(&shop.expect_sync_error(), "submodule `theme`: ");
}

#[test]
fn a_pointer_of_git_lfs_reaches_neither_a_mount_nor_a_build() {
    let shop = Project::new("pointers");
    let pointer =
        format!("version https://git-lfs.github.com/spec/v1\noid sha256:{:064}\nsize 9\n", 0);
    shop.repository.write("pub/logo.png", pointer);
    shop.repository.write("Dockerfile", "FROM busybox\nCOPY . /app\n");
    shop.repository.commit_compose(&web("volumes: ['./pub:/pub:ro']"));
    let error = shop.expect_error(&["git", "add", &shop.repository.url, "--trusted"]);
    assert_contains(&error, "`pub/logo.png` is stored in Git LFS");

    shop.repository.commit_compose(&web("image: pointers-web, build: ."));
    assert_contains(&shop.expect_sync_error(), "build: `pub/logo.png` is stored in Git LFS");
    shop.repository.write(".dockerignore", "pub\n");
    shop.repository.commit("Keep the logo out of the image");
    shop.sync();
}

#[test]
fn a_read_only_mount_that_neither_git_nor_the_node_has_is_an_error() {
    for names in [&["a"][..], &["a", "b"]] {
        let shop = Project::in_lab(Lab::start(names), "shop");
        shop.repository.commit_compose(&web("volumes: ['./app.ini:/app.ini:ro']"));
        let error = shop.expect_error(&["git", "add", &shop.repository.url, "--trusted"]);
        assert_contains(&error, "/srv/fizz/shop/app.ini does not exist");
        for node in names {
            shop.lab.shell(node, "mkdir -p /srv/fizz/shop; echo on >/srv/fizz/shop/app.ini");
        }
        shop.sync();
        assert_eq!(shop.exec("web", "cat /app.ini"), "on");
    }
}

//! Tracked files that are large or many, or that are copied into data.

use crate::delivery::{assert_contains, lab::Lab, project::Project, repository::web};

#[test]
fn a_writable_directory_with_tracked_files_is_data() {
    let shop = Project::new("uploads");
    shop.repository.commit_compose(&web("volumes: ['./uploads:/uploads']"));
    shop.add(&["--trusted"]);
    shop.exec("web", "echo photo >/uploads/photo");
    for name in ["index", "old", "settings"] {
        shop.repository.write(&format!("uploads/{name}"), "one\n");
    }
    shop.repository.commit_compose(&web(
        "volumes: ['./uploads:/uploads', './uploads:/public:ro', './uploads/index:/index:ro']",
    ));
    shop.sync();
    shop.exec("web", "echo mine >/uploads/settings");
    let content = || shop.exec("web", "echo $(cat /index /public/*)");
    assert_eq!(content(), "one one one photo mine");

    shop.repository.git(&["rm", "uploads/old"]);
    shop.repository.write("uploads/index", "two\n");
    shop.repository.write("uploads/settings", "two\n");
    shop.repository.commit("Change the tracked files");
    shop.sync();
    assert_eq!(content(), "two two photo mine");
    shop.lab.wait_for_problem("/srv/fizz/uploads/uploads/settings");
    shop.run(&["alert", "ack", "volume:/srv/fizz/uploads/uploads"]);

    shop.run(&["rollback", "--yes"]);
    assert_eq!(content(), "one one one photo mine");
}

#[test]
fn a_container_that_outlasts_a_failed_commit_gets_its_files_back() {
    let shop = Project::new("recopied");
    shop.repository.write("conf/mode", "good");
    shop.repository.commit_compose(&web(
        "volumes: ['./conf:/conf'], pre_start: [{command: [grep, good, /conf/mode]}]",
    ));
    shop.add(&["--allow", "data"]);
    let containers = shop.containers();
    shop.repository.write("conf/mode", "bad");
    shop.repository.commit("Break the configuration");
    assert_contains(&shop.expect_sync_error(), "rolled back");
    shop.lab
        .nodes
        .wait_until("the file is restored", || shop.exec("web", "cat /conf/mode") == "good");
    assert_eq!(shop.containers(), containers);
}

#[test]
fn large_files_survive_a_prune_a_rollback_and_a_dead_node() {
    let shop = Project::in_lab(Lab::start(&["a", "b"]), "shop");
    let nodes = &shop.lab.nodes;
    for number in 0..100 {
        shop.repository.write(&format!("site/pages/{number}"), "page");
    }
    shop.repository.link("site/home", "pages/0");
    shop.repository.write("model", vec![1; 5_000_000]);
    shop.repository.commit_compose(&web(
        "volumes: ['./site:/site:ro', './model:/site/model:ro'], tmpfs: /site/cache, expose: [80]",
    ));
    let output = shop.add(&[]);
    assert!(!output.contains("warning"), "{output}");
    let script = "echo $(ls /site/pages | wc -l) $(cat /site/home) $(wc -c </site/model)";
    assert_eq!(shop.exec("web", script), "100 page 5000000");
    assert_contains(
        &shop.exec("web", "touch /site/cache/a /site/b 2>&1 || true"),
        "/site/b: Read-only",
    );

    shop.repository.write("model", vec![2; 6_000_000]);
    shop.repository.commit("Change the model");
    shop.sync();
    assert_eq!(shop.exec("web", script), "100 page 6000000");
    shop.run(&["git", "pause"]);
    shop.run(&["image", "prune", "--yes"]);
    shop.run(&["rollback", "--yes"]);
    nodes.wait_until("both nodes have both sets", || {
        let images = shop.json(&["image", "ls"]);
        let used = images.as_array().unwrap().iter().filter(|it| it["services"][0] == "shop/web");
        used.filter(|it| it["nodes"][1].is_string()).count() == 2
    });

    let is_on_a = !shop.lab.shell("a", "docker ps -q --filter name=shop-web").is_empty();
    let (dead, other) = if is_on_a { ("a", "b") } else { ("b", "a") };
    nodes.lab("kill", &[dead]);
    nodes.wait_until("the other node runs the service with its files", || {
        let exec = format!("docker exec shop-web-1 sh -c '{script}' 2>&1 || true");
        shop.lab.shell(other, &exec) == "100 page 5000000"
    });
}

#[test]
fn a_sync_stores_lost_files_again() {
    let shop = Project::in_lab(Lab::start(&["a"]), "shop");
    shop.repository.write("model", vec![1; 2_000_000]);
    shop.repository
        .commit_compose(&web("volumes: ['./model:/model:ro'], environment: {WORD: back}"));
    shop.add(&[]);
    shop.lab.shell("a", &format!("rm {}/images/blobs/*", shop.lab.nodes.data_dir("a").display()));
    shop.lab.shell("a", "docker rm --force shop-web-1");
    shop.lab.nodes.wait_until("the service waits", || {
        shop.lab.status().contains("waiting for mounted files from Git")
    });
    assert_contains(&shop.sync(), "Nothing has changed");
    shop.wait_for_word("web", "back");
    assert_eq!(shop.exec("web", "wc -c </model"), "2000000");
}

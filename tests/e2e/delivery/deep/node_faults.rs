//! Each commit is deployed once, although nodes die, restart, or lose each other.

use super::builds::{build_keys, gate, write_dockerfile};
use crate::{
    cluster::THREE_ALIVE,
    delivery::{lab::Lab, project::Project, repository::web},
};

const BOTH_ALIVE: [(&str, &str); 2] = [("a", "alive"), ("b", "alive")];

#[test]
fn a_commit_is_deployed_once_after_its_node_dies_in_the_build() {
    let shop = Project::in_lab(Lab::start(&["a", "b"]), "shop");
    let nodes = &shop.lab.nodes;
    let keys = format!(
        "{}, volumes: ['data:/data'], x-fizz: {{placement: {{nodes: [a]}}}}",
        build_keys(&shop)
    );
    write_dockerfile(&shop, "one", "true");
    shop.repository.commit_compose(&(web(&keys) + "volumes: {data: {}}"));
    shop.add(&["--trusted"]);
    nodes
        .wait_until("b knows the data", || nodes.run("b", &["volume", "ls"]).contains("shop_data"));

    write_dockerfile(&shop, "two", &format!("until {}; do sleep 0.2; done", gate(&shop)));
    let commit = shop.repository.commit("Build slowly");
    shop.run(&["git", "sync", "--detach"]);
    nodes.wait_until("the build runs", || !shop.lab.requests("shop.open").is_empty());
    // It has no data.
    assert_eq!(shop.source()["node"], "b");
    nodes.lab("kill", &["b"]);
    shop.lab.set_flag("shop.open", true);
    shop.wait_for_commit("a", &commit);
    assert_eq!(shop.word(), "two");
    let containers = shop.containers();

    nodes.lab("start", &["b"]);
    shop.lab.prepare("b");
    nodes.wait_for_members("a", &BOTH_ALIVE);
    shop.wait_for_commit("b", &commit);
    // A new daemon, as after an upgrade, finds nothing to deploy.
    nodes.restart_daemon("a");
    nodes.run("b", &["git", "sync", "shop"]);
    assert_eq!(shop.deployments_of(&commit), 1);
    assert_eq!(shop.history().len(), 2);
    assert_eq!(shop.containers(), containers);
}

/// Commits a project with a container on each node.
fn commit_global(shop: &Project, word: &str) -> String {
    let deploy = "deploy: {mode: global, update_config: {monitor: 200ms}}";
    shop.repository.commit_compose(&web(&format!("{deploy}, environment: {{WORD: {word}}}")))
}

fn wait_for_word(shop: &Project, node: &str, word: &str) {
    let nodes = &shop.lab.nodes;
    nodes.wait_until(&format!("{node} runs only `{word}`"), || {
        nodes.running_containers(node, "web").len() == 1
            && nodes.exec_in_service(node, "web", "echo $WORD").is_some_and(|it| it == word)
    });
}

#[test]
fn equal_sides_of_a_partition_replace_each_container_once() {
    let shop = Project::in_lab(Lab::start(&["a", "b"]), "shop");
    let nodes = &shop.lab.nodes;
    commit_global(&shop, "one");
    shop.add(&[]);
    let partition = || {
        nodes.lab("partition", &["a/b"]);
        nodes.wait_for_members("a", &[("a", "alive"), ("b", "dead")]);
        nodes.wait_for_members("b", &[("a", "dead"), ("b", "alive")]);
    };
    let heal = |commit: &str| {
        nodes.lab("heal", &[]);
        for node in ["a", "b"] {
            nodes.wait_for_members(node, &BOTH_ALIVE);
            shop.wait_for_commit(node, commit);
            nodes.run(node, &["git", "sync", "shop"]);
        }
    };
    let containers = || ["a", "b"].map(|node| nodes.running_containers(node, "web"));

    partition();
    let commit = commit_global(&shop, "two");
    for node in ["a", "b"] {
        nodes.run(node, &["git", "sync", "shop"]);
        wait_for_word(&shop, node, "two");
    }
    let before = containers();
    heal(&commit);
    assert_eq!(containers(), before);
    assert!(shop.history().iter().all(|it| it["version"].as_u64().unwrap() <= 2));
    nodes.wait_until("the status is all right", || {
        nodes.fizz("a", &["status"]).output().unwrap().status.success()
    });

    // The side with more versions has the older commit.
    partition();
    for word in ["three", "four"] {
        commit_global(&shop, word);
        nodes.run("a", &["git", "sync", "shop"]);
    }
    let newest = commit_global(&shop, "five");
    nodes.run("b", &["git", "sync", "shop"]);
    heal(&newest);
    ["a", "b"].iter().for_each(|node| wait_for_word(&shop, node, "five"));
}

#[test]
fn only_the_larger_side_of_a_partition_deploys() {
    let shop = Project::in_lab(Lab::start(&["a", "b", "c"]), "shop");
    let nodes = &shop.lab.nodes;
    let first = commit_global(&shop, "one");
    shop.add(&[]);
    nodes.lab("partition", &["a,b/c"]);
    nodes.wait_for_members("a", &[("a", "alive"), ("b", "alive"), ("c", "dead")]);
    nodes.wait_for_members("c", &[("a", "dead"), ("b", "dead"), ("c", "alive")]);
    let commit = commit_global(&shop, "two");
    nodes.run("c", &["git", "sync", "--detach", "shop"]);
    shop.sync();
    assert_eq!(shop.source_on("c")["running"]["id"], *first);

    nodes.lab("heal", &[]);
    nodes.wait_for_members("a", &THREE_ALIVE);
    wait_for_word(&shop, "c", "two");
    shop.wait_for_commit("c", &commit);
    shop.sync();
    assert_eq!(shop.deployments_of(&commit), 1);
    assert_eq!(shop.history().len(), 2);
}

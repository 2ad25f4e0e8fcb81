//! Registries that need a login, or limit the rate of requests.

use crate::delivery::{
    assert_contains,
    image_updates::outdated,
    lab::SERVER,
    project::Project,
    registry::{CLOSED, push},
    repository::web,
};

#[test]
fn a_stored_login_serves_commits_checks_and_updates() {
    let shop = Project::new("private");
    push(&shop.lab, "private:stable", "one");
    let log_in = |password: &str| {
        shop.lab.nodes.run_with_input("a", &["image", "login", CLOSED, "-u", "plain"], password);
    };
    shop.repository.commit_compose(&web(&format!(
        "image: '{CLOSED}/private:stable', x-fizz: {{auto_update: {{}}}}"
    )));
    assert_contains(
        &shop.expect_error(&["git", "add", &shop.repository.url]),
        "the nodes keep trying",
    );
    log_in("plain\n");
    shop.sync();
    assert_eq!(shop.word(), "one");

    log_in("wrong\n");
    push(&shop.lab, "private:stable", "two");
    assert_contains(&outdated(&shop), "unknown");
    log_in("plain\n");
    outdated(&shop);
    shop.wait_for_word("web", "two");
    shop.run(&["image", "logout", CLOSED]);
    assert_contains(&outdated(&shop), "unknown");
}

#[test]
fn checks_use_head_and_status_429_pauses_all_of_a_registry() {
    let shop = Project::new("limited");
    let blog = shop.sibling("limited-too");
    for project in [&shop, &blog] {
        push(&shop.lab, &format!("{}:stable", project.name), "one");
        project.up(&web(&format!("image: '{SERVER}/{}:stable'", project.name)));
    }
    let requests = || shop.lab.requests("/v2/limited");
    let pulls = requests().len();
    assert_contains(&shop.run(&["image", "outdated", "--all"]), "current");
    assert_eq!(requests()[pulls..], ["HEAD /v2/limited/manifests/stable"]);

    shop.lab.set_flag("limited", true);
    assert_contains(&outdated(&shop), "limits the rate of requests");
    shop.lab.set_flag("limited", false);
    for project in [&shop, &blog] {
        assert_contains(&outdated(project), "has asked for a pause");
    }
    assert_eq!(requests().len(), pulls + 2);
    assert_eq!([shop.word(), blog.word()], ["one", "one"]);
}

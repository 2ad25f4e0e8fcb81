//! Previews of branches. The browser's part of their login is in the tests of the console.

mod data;
mod deep;
mod site;

use super::{assert_contains, lab::Lab};
use site::{REAL, Site};

#[test]
fn a_branch_has_a_site_behind_a_login_until_it_is_deleted() {
    let site = Site::new(Lab::start(&["a"]), &[]);
    let (shop, nodes) = (&site.shop, &site.shop.lab.nodes);
    shop.run(&["env", "set", "--previews", "WORD=fake"]);
    let real_containers = shop.containers();
    site.push(
        "feature/Größe",
        &format!("{REAL}  cache: {{<<: *idle, volumes: ['./files:/files']}}"),
    );
    shop.sync();
    let preview = site.wait_for_preview("feature/Größe");
    assert_eq!(nodes.run("a", &["-p", &preview.project, "ps", "-q"]).lines().count(), 2);
    assert_contains(&shop.run(&["git", "logs", &preview.project]), "ports: is left out");
    assert_contains(&nodes.run("a", &["history", &preview.project]), "Ann (git)");

    assert_contains(&site.get(&preview.host, "/", ""), "console is not published");
    shop.run(&["console", "publish", "console.test"]);
    site.wait_for_response(&preview.host, "/", "", "location: https://console.test/visit/");
    let [team, other] = ["shop", "blog"].map(|project| {
        nodes.run("a", &["access", "create", project, "--role", "read", "--project", project])
    });
    assert_eq!(site.pass(&other, &preview.project, &preview.host)["status"], 403);
    assert_eq!(site.pass(&team, &preview.project, "other.test")["status"], 422);
    let pass = site.pass(&team, &preview.project, &preview.host);
    let cookies = format!("own=1; __Host-fizz_preview={}", pass["pass"].as_str().unwrap());
    let page = site.wait_for_response(
        &preview.host,
        "/cgi-bin/page",
        &cookies,
        "word fake, cookies own=1.",
    );
    assert_contains(&page, "x-robots-tag: noindex");
    shop.run(&["access", "revoke", "shop"]);
    site.wait_for_response(
        &preview.host,
        "/cgi-bin/page",
        &cookies,
        "location: https://console.test/",
    );

    shop.repository.git(&["branch", "-D", "feature/Größe"]);
    shop.sync();
    site.wait_until_nothing_is_left(&["a"]);
    assert_eq!(shop.containers(), real_containers);
    assert_contains(&site.get("shop.test", "/cgi-bin/page", ""), "word real,");
}

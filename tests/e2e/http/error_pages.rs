//! A stopped site shows its own page.

use std::fs;

use super::deploy;
use crate::{
    cluster::{TempFile, nodes::Nodes},
    harness::EngineKind,
};

const SITE: &str = r#"
name: site
services:
  web:
    image: busybox
    command: ["sh", "-c", "mkdir /www; printf open > /www/index.html; exec httpd -f -p 80 -h /www"]
    expose: [80]
    stop_signal: SIGKILL
    x-fizz:
      http: {host: site.test, tls: "off"}
      error_page: closed
configs:
  closed: {file: PAGE}
"#;

#[test]
fn a_stopped_site_shows_the_page_of_its_version() {
    let nodes = Nodes::standalone_on(1, EngineKind::from_env());
    nodes.load_busybox(&["a".to_owned()]);
    let page = TempFile::new("closed.html");
    let deploy_page = |content: &str| {
        fs::write(&page.0, content).unwrap();
        deploy(&nodes, "a", &SITE.replace("PAGE", &page.0));
    };
    // A request that is held takes longer than this.
    let curl = "curl -s --noproxy '*' -m 20 -w ' %{http_code}' -H 'Host: site.test' http://127.0.0.1/; true";
    let wait_for = |expected: &str| {
        nodes.wait_until(&format!("the site shows `{expected}`"), || {
            nodes.shell("a", curl) == expected
        });
    };
    let containers = || nodes.run("a", &["-p", "site", "ps", "--all", "-q"]);

    deploy_page("<p>First: $5");
    wait_for("open 200");
    let before = containers();
    deploy_page("<p>Second");
    nodes.run("a", &["-p", "site", "stop"]);
    assert_eq!(nodes.shell("a", curl), "<p>Second 503");

    nodes.run("a", &["-p", "site", "rollback"]);
    wait_for("open 200");
    assert_eq!(containers(), before);
    nodes.run("a", &["-p", "site", "scale", "web=0"]);
    wait_for("<p>First: $5 503");
}
